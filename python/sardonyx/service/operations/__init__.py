"""The server process, its standby, and backups."""
