"""Feeds that are added while the service runs, and their streams."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0014"
down_revision = "0013"


def upgrade() -> None:
    """Add the tables."""
    moment = sa.DateTime(timezone=True)
    op.create_table(
        "sardonyx_feed",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("source_id", "stream", "tenant", "url")),
        sa.Column("title", sa.Text),
        sa.Column("every_seconds", sa.Double, nullable=False),
        sa.Column("notify_backlog", sa.Boolean, nullable=False),
        sa.Column("added_at", moment, nullable=False),
        sa.Column("paused_at", moment),
        sa.Column("removed_at", moment),
        sa.PrimaryKeyConstraint("source_id", "stream", name="sardonyx_feed_pkey"),
    )
    op.create_index("sardonyx_feed_tenant", "sardonyx_feed", ["tenant"])
    op.create_table(
        "sardonyx_stream",
        sa.Column("stream", sa.Text, nullable=False),
        sa.Column("profile", sa.Text),
        sa.Column("keep_days", sa.Double),
        sa.PrimaryKeyConstraint("stream", name="sardonyx_stream_pkey"),
    )
    # The address of a feed may hold a password, as that of an endpoint does.
    copy_privileges(("sardonyx_feed", "endpoint"), ("sardonyx_stream", "source"))
