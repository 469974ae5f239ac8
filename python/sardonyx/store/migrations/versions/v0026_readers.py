"""Links for the readers of messages, the alerts that readers have stopped, and the usual gaps of streams."""

import secrets

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0026"
down_revision = "0025"


def upgrade() -> None:
    """Add the tables and the column. No existing endpoint or subscription gets reader links."""
    op.add_column("endpoint", sa.Column("reader_links", sa.Boolean, nullable=False, server_default=sa.false()))
    linked = op.create_table(
        "sardonyx_linked_subscription",
        sa.Column("subscription", sa.BigInteger, autoincrement=False),
        sa.PrimaryKeyConstraint("subscription", name="sardonyx_linked_subscription_pkey"),
    )
    stop = op.create_table(
        "sardonyx_stop",
        sa.Column("reader", sa.Text),
        sa.Column("subscription", sa.BigInteger, autoincrement=False),
        sa.Column("subscription_id", sa.Text, nullable=False),
        sa.Column("stopped_at", sa.DateTime(timezone=True), nullable=False),
        sa.Column("removed_after", sa.BigInteger),
        sa.PrimaryKeyConstraint("reader", "subscription", name="sardonyx_stop_pkey"),
    )
    secret = op.create_table(
        "sardonyx_stop_secret",
        sa.Column("secret", sa.Text),
        sa.PrimaryKeyConstraint("secret", name="sardonyx_stop_secret_pkey"),
    )
    op.bulk_insert(secret, [{"secret": secrets.token_hex(32)}])
    gaps = op.create_table(
        "sardonyx_stream_gaps",
        sa.Column("stream", sa.Text),
        sa.Column("history", sa.Text, nullable=False),
        sa.PrimaryKeyConstraint("stream", name="sardonyx_stream_gaps_pkey"),
    )
    copy_privileges(*((table.name, "endpoint") for table in (linked, stop, secret, gaps)))
