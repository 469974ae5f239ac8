"""Channels that are added while the service runs."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0015"
down_revision = "0014"


def upgrade() -> None:
    """Add the table. It holds passwords, so only the roles that have the API keys get it."""
    op.create_table(
        "sardonyx_channel",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("name", "fields", "secret")),
        sa.Column("changed_at", sa.DateTime(timezone=True), nullable=False),
        sa.PrimaryKeyConstraint("name", name="sardonyx_channel_pkey"),
    )
    copy_privileges(("sardonyx_channel", "api_key"))
