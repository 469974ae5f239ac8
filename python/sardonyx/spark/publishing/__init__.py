"""Publishing into the service's store: executors decode, match and write, and the service joins and delivers."""
