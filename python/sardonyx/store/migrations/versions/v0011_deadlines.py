"""Joins over time: advances, uptime, outages, and the details of notifications.

On SQLite the table of derived documents is copied once. No other table is rewritten.
"""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0011"
down_revision = "0010"

NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")
MOMENT = sa.DateTime(timezone=True)
_DERIVED = "sardonyx_derived_document"


def upgrade() -> None:
    """Add the tables, columns and indexes."""
    op.add_column("notification", sa.Column("details", sa.Text))
    is_timed = sa.text("details IS NOT NULL")
    op.create_index(
        "sardonyx_notification_timed", "notification", ["document_id"], sqlite_where=is_timed, postgresql_where=is_timed
    )
    op.create_index("sardonyx_dead_letter_kind", "dead_letter", ["kind", "refused_at"])
    op.add_column("sardonyx_join_snapshot", sa.Column("advance", NUMBER))
    _allow_derived_without_document()
    op.create_table(
        "sardonyx_join_advance",
        sa.Column("number", NUMBER, nullable=False, autoincrement=False),
        sa.Column("tenant", sa.Text, nullable=False),
        *(sa.Column(name, NUMBER, nullable=False) for name in ("document", "time_us", "most", "calls")),
        sa.Column("held", sa.Text, nullable=False),
        sa.Column("advanced_at", MOMENT, nullable=False),
        sa.Column("pause", sa.Text),
        sa.PrimaryKeyConstraint("number", name="sardonyx_join_advance_pkey"),
    )
    op.create_table(
        "sardonyx_join_clock",
        sa.Column("tenant", sa.Text, nullable=False),
        *(sa.Column(name, NUMBER, nullable=False) for name in ("clock_us", "since_us")),
        sa.PrimaryKeyConstraint("tenant", name="sardonyx_join_clock_pkey"),
    )
    op.create_table(
        "sardonyx_uptime",
        sa.Column("total_us", NUMBER, nullable=False, autoincrement=False),
        sa.Column("running_at", MOMENT, nullable=False),
        sa.PrimaryKeyConstraint("total_us", name="sardonyx_uptime_pkey"),
    )
    op.create_table(
        "sardonyx_outage",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("source", "stream")),
        sa.Column("place", sa.Integer, nullable=False, autoincrement=False),
        sa.Column("cause", sa.Text, nullable=False),
        sa.Column("since", MOMENT, nullable=False),
        sa.Column("until", MOMENT),
        sa.PrimaryKeyConstraint("source", "stream", "place", name="sardonyx_outage_pkey"),
    )
    added = ("sardonyx_join_advance", "sardonyx_join_clock", "sardonyx_uptime", "sardonyx_outage")
    copy_privileges(*((name, "sardonyx_join_snapshot") for name in added))


def _allow_derived_without_document() -> None:
    if op.get_bind().dialect.name == "postgresql":
        op.alter_column(_DERIVED, "document", nullable=True)
        op.add_column(_DERIVED, sa.Column("made_at", MOMENT))
        return
    # Renaming a table would make SQLite check, and rewrite, the views and triggers of the user's.
    op.execute(f"CREATE TEMPORARY TABLE sardonyx_derived_copy AS SELECT * FROM {_DERIVED}")
    op.drop_table(_DERIVED)
    op.create_table(
        _DERIVED,
        sa.Column("document", NUMBER),
        *(sa.Column(name, sa.Text, nullable=False) for name in ("document_id", "stream")),
        sa.Column("payload", sa.LargeBinary, nullable=False),
        sa.Column("made_at", MOMENT),
        sa.PrimaryKeyConstraint("document_id", name=f"{_DERIVED}_pkey"),
        sa.ForeignKeyConstraint(["document"], ["document.number"], f"{_DERIVED}_document_fkey", ondelete="CASCADE"),
    )
    op.create_index(f"{_DERIVED}_document", _DERIVED, ["document"])
    columns = "document, document_id, stream, payload"
    op.execute(f"INSERT INTO {_DERIVED} ({columns}) SELECT {columns} FROM temp.sardonyx_derived_copy")
    op.execute("DROP TABLE temp.sardonyx_derived_copy")
