"""SQLite and PostgreSQL themselves: connections, transactions, the schema, bulk transfer and errors."""
