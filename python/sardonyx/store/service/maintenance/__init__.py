"""Start-up checks, match counts, retention and backups."""
