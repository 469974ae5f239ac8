"""Which timestamps are only arrivals or have no zone, the clocks of streams, and the `lateness` of the log of joins."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0033"
down_revision = "0032"

_NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")


def upgrade() -> None:
    """Add the column and the tables, and describe the stored documents in them."""
    _mark_stamps()
    op.add_column("document", sa.Column("time_form", sa.Integer))
    _end_earlier_releases(op.get_bind())
    _add_stream_clocks()


def _add_stream_clocks() -> None:
    op.create_table(
        "sardonyx_stream_clock",
        sa.Column("stream", sa.Text),
        sa.Column("clock", sa.Text, nullable=False),
        sa.PrimaryKeyConstraint("stream", name="sardonyx_stream_clock_pkey"),
    )
    copy_privileges(("sardonyx_stream_clock", "sardonyx_dated_stream"))


def _mark_stamps() -> None:
    """Up to release 0.7.0, the store knew only for the last document of each stream whether it was stamped."""
    op.add_column("document", sa.Column("is_stamped", sa.Boolean))
    if op.get_bind().dialect.name == "postgresql":
        op.execute("SET LOCAL statement_timeout = 0")  # the update takes as long as the store is large
    op.execute(
        "UPDATE document SET is_stamped = true WHERE timestamp IS NOT NULL "
        "AND stream IN (SELECT stream FROM sardonyx_dated_stream WHERE NOT is_dated)"
    )


def _end_earlier_releases(connection: sa.Connection) -> None:
    table = op.create_table(
        "sardonyx_join_period",
        sa.Column("number", sa.Integer, autoincrement=False),
        *(sa.Column(name, _NUMBER) for name in ("last_document", "last_advance", "lateness_us")),
        sa.PrimaryKeyConstraint("number", name="sardonyx_join_period_pkey"),
    )
    copy_privileges((table.name, "sardonyx_join_snapshot"))
    last_document, last_advance = (
        connection.scalar(sa.text(f"SELECT coalesce(max(number), 0) FROM {name}"))
        for name in ("document", "sardonyx_join_advance")
    )
    if last_document or last_advance:
        connection.execute(table.insert().values(number=0, last_document=last_document, last_advance=last_advance))
