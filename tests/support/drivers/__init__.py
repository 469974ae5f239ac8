"""Ways to drive the product: the core, scenarios, threads in a child process."""
