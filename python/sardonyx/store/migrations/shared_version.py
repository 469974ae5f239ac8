"""The stores of release 0.1.0, which had their version in Alembic's default table, where the user's may be too."""

from __future__ import annotations

from collections.abc import Collection

from sardonyx.errors import SettingsError
from sardonyx.store.db.catalog import Catalog, Component
from sardonyx.store.db.components import VERSION_TABLE

__all__ = ["SHARED_TABLE", "revisions_in", "shared_revision", "take_over_version"]

SHARED_TABLE = "alembic_version"
_LAST_SHARED_REVISION = "0005"


def revisions_in(catalog: Catalog, table: str) -> list[str]:
    """The rows of a version table; empty if there is no such table."""
    if not catalog.matching_tables({table: ["version_num"]}):
        return []
    return [
        revision for (revision,) in catalog.execute(f"SELECT version_num FROM {catalog.namespace.qualified(table)}")
    ]


def shared_revision(catalog: Catalog, known: Collection[str]) -> str:
    """The revision of a store that has no version table of its own."""
    if catalog.matching_tables({"store": ["counted_subscription"]}):
        return _LAST_SHARED_REVISION
    recorded = revisions_in(catalog, SHARED_TABLE)
    if len(recorded) == 1 and recorded[0] in known:
        return recorded[0]
    raise SettingsError(f"neither {VERSION_TABLE} nor {SHARED_TABLE} has the store's version; restore a backup")


def take_over_version(catalog: Catalog, revision: str) -> None:
    """Give a store that has none its own version table.

    `alembic_version` is ours only if it holds exactly the revision of the store beside it.
    """
    catalog.require_unused(Component({}, [VERSION_TABLE], implicit=[f"{VERSION_TABLE}_pkc"]))
    shared, own = map(catalog.namespace.qualified, (SHARED_TABLE, VERSION_TABLE))
    is_ours = revisions_in(catalog, SHARED_TABLE) == [revision]
    if is_ours and catalog.dialect == "postgresql":
        # Renaming keeps the table's privileges.
        statements = [
            f"ALTER TABLE {shared} RENAME TO {VERSION_TABLE}",
            f"ALTER TABLE {own} RENAME CONSTRAINT {SHARED_TABLE}_pkc TO {VERSION_TABLE}_pkc",
        ]
    else:
        statements = [
            f"CREATE TABLE {own} (version_num VARCHAR(32) NOT NULL CONSTRAINT {VERSION_TABLE}_pkc PRIMARY KEY)",
            f"INSERT INTO {own} VALUES ('{revision}')",
            *([f"DROP TABLE {shared}"] if is_ours else []),
        ]
    for statement in statements:
        catalog.execute(statement)
