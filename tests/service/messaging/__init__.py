"""Sources and channels on message brokers."""
