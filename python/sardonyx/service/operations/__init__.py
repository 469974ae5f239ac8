"""Start-up, the server process, metrics, retention and backups."""
