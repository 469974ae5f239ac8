"""Adapts the paths and addresses in the rows of a stored fixture."""

from tests.support.databases import Database, sql


def replace_in_store(store: Database, old: str, new: str, only_table: str | None = None) -> None:
    """Replace a text in all text columns of the default schema. The store is not opened, and so not migrated."""
    if isinstance(store, str):
        columns = sql(
            store,
            "SELECT table_name, column_name FROM information_schema.columns JOIN pg_tables "
            "ON (schemaname, tablename) = (table_schema, table_name) "
            "WHERE table_schema = 'public' AND data_type IN ('text', 'character varying')",
        )
    else:
        columns = sql(
            store,
            "SELECT t.name, c.name FROM sqlite_schema AS t, pragma_table_info(t.name) AS c "
            "WHERE t.sql LIKE 'CREATE TABLE%' AND (c.type = 'TEXT' OR c.type LIKE 'VARCHAR%')",
        )
    statements = [
        f"""UPDATE "{table}" SET "{column}" = replace("{column}", '{old}', '{new}') WHERE "{column}" LIKE '%{old}%'"""
        for table, column in columns
        if only_table in (None, table)
    ]
    # Without triggers and foreign keys, so that nothing else changes. In SQLite, VACUUM removes the former texts.
    sql(
        store,
        *(
            ["SET session_replication_role = replica", *statements]
            if isinstance(store, str)
            else [*statements, "VACUUM"]
        ),
    )
