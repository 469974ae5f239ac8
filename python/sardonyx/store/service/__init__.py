"""The statements that only the service runs: delivery, maintenance, keys, the state of its joins, and the console."""
