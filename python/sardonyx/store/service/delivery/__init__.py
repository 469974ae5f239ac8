"""What delivery needs: the notification log by number, endpoints with their cursors, and the single-process claim."""
