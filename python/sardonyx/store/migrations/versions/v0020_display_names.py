"""Display names of subscriptions, and when a pause ended. No table is rewritten; the new index reads its table once."""

import sqlalchemy as sa
from alembic import op

revision = "0020"
down_revision = "0019"


def upgrade() -> None:
    """Add the columns and the index."""
    op.add_column("subscription", sa.Column("display_name", sa.Text))
    op.add_column("subscription", sa.Column("resumed_at", sa.DateTime(timezone=True)))
    is_set = sa.text("display_name IS NOT NULL")
    op.create_index(
        "sardonyx_subscription_named", "subscription", ["number"], sqlite_where=is_set, postgresql_where=is_set
    )
