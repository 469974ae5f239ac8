"""How far retention has deleted each stream, and indexes for the notifications that refer to no document."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0034"
down_revision = "0033"

_NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")
_INDEXES = {
    "sardonyx_notification_detached": ["document", "number"],
    "sardonyx_notification_detached_id": ["document_id", "document"],
}


def upgrade() -> None:
    """Add the indexes and the table. A store that has been used gets the row that `former_retention` replaces."""
    connection = op.get_bind()
    if connection.dialect.name == "postgresql":
        op.execute("SET LOCAL statement_timeout = 0")  # the indexes take as long as the store is large
    is_detached = sa.text("document IS NULL")
    for name, columns in _INDEXES.items():
        op.create_index(name, "notification", columns, sqlite_where=is_detached, postgresql_where=is_detached)
    table = op.create_table(
        "sardonyx_retention",
        sa.Column("stream", sa.Text),
        sa.Column("complete_since_us", _NUMBER),
        sa.PrimaryKeyConstraint("stream", name="sardonyx_retention_pkey"),
    )
    copy_privileges((table.name, "document"))
    if any(connection.scalar(sa.text(f"SELECT EXISTS (SELECT 1 FROM {name})")) for name in ("document", "api_key")):
        connection.execute(table.insert().values(stream=""))
