"""The metadata and the definitions that all tables share."""

from __future__ import annotations

from sqlalchemy import (
    BigInteger,
    Index,
    Integer,
    MetaData,
    Table,
    func,
)

from sardonyx.store.prefixes import has_prefix, prefix_of

metadata = MetaData(
    naming_convention={
        "ix": "%(table_name)s_%(column_0_N_name)s",
        "uq": "%(table_name)s_%(column_0_N_name)s_key",
        "fk": "%(table_name)s_%(column_0_name)s_fkey",
        "pk": "%(table_name)s_pkey",
    }
)

NUMBER = BigInteger().with_variant(Integer, "sqlite")
"""Only an `INTEGER` counts up by itself in SQLite; it holds 64 bits there."""

NOW = func.current_timestamp()


def index_by_tenant(table: Table, id_column: str, order_column: str) -> None:
    """Add the index that lists the rows of one tenant, by the prefix of their ids."""
    is_owned, key = has_prefix(table.c[id_column]), (prefix_of(table.c[id_column]), table.c[order_column])
    Index(f"sardonyx_{table.name}_prefix", *key, sqlite_where=is_owned, postgresql_where=is_owned)
