"""Suppression: `once_per` of subscriptions, and the backlog of sources. No table is rewritten."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.direct_writes import create_triggers, drop_triggers
from sardonyx.store.migrations.privileges import copy_privileges

revision = "0012"
down_revision = "0011"

NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")
MOMENT = sa.DateTime(timezone=True)


def upgrade() -> None:
    """Add the tables, columns and indexes, and let the triggers know the new options."""
    for table in ("subscription", "former_subscription"):
        op.add_column(table, sa.Column("once_per", sa.Text))
        op.add_column(table, sa.Column("once_per_seconds", sa.Double))
    is_set = sa.text("once_per IS NOT NULL")
    op.create_index(
        "sardonyx_subscription_once_per", "subscription", ["number"], sqlite_where=is_set, postgresql_where=is_set
    )
    drop_triggers()
    create_triggers(("once_per", "once_per_seconds"))
    op.add_column("source", sa.Column("backlog_since", MOMENT))
    op.add_column("source", sa.Column("withheld_count", NUMBER))
    op.create_table(
        "sardonyx_once_key",
        *(sa.Column(name, NUMBER, nullable=False) for name in ("digest", "rule", "notified_ms")),
        sa.Column("document", NUMBER),
        sa.PrimaryKeyConstraint("digest", "rule", name="sardonyx_once_key_pkey"),
        sqlite_with_rowid=False,
    )
    op.create_table(
        "sardonyx_suppressed",
        sa.Column("document", NUMBER, nullable=False),
        sa.Column("subscription_id", sa.Text, nullable=False),
        sa.Column("repeats", NUMBER),
        sa.PrimaryKeyConstraint("document", "subscription_id", name="sardonyx_suppressed_pkey"),
        _of_document("sardonyx_suppressed"),
        sqlite_with_rowid=False,
    )
    op.create_table(
        "sardonyx_suppressed_total",
        sa.Column("subscription", NUMBER, nullable=False, autoincrement=False),
        sa.Column("total", NUMBER, nullable=False),
        sa.Column("last_at", MOMENT, nullable=False),
        sa.PrimaryKeyConstraint("subscription", name="sardonyx_suppressed_total_pkey"),
    )
    op.create_table(
        "sardonyx_withheld",
        sa.Column("document", NUMBER, nullable=False, autoincrement=False),
        sa.PrimaryKeyConstraint("document", name="sardonyx_withheld_pkey"),
        _of_document("sardonyx_withheld"),
    )
    added = ("sardonyx_once_key", "sardonyx_suppressed", "sardonyx_suppressed_total", "sardonyx_withheld")
    copy_privileges(*((name, "source_item") for name in added))


def _of_document(table: str) -> sa.ForeignKeyConstraint:
    return sa.ForeignKeyConstraint(["document"], ["document.number"], f"{table}_document_fkey", ondelete="CASCADE")
