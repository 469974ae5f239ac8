"""The page Documents: its filters, search, rows, export and upload."""
