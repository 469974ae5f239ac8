"""Endpoints for mail, chat and push, their recipients' consent, and custom headers of webhooks."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0008"
down_revision = "0007"


def upgrade() -> None:
    """Add the table, columns and indexes."""
    for name in ("headers", "channel", "recipient", "confirmation", "unsubscribe_token"):
        op.add_column("endpoint", sa.Column(name, sa.Text))
    op.create_index("sardonyx_endpoint_unsubscribe_token", "endpoint", ["unsubscribe_token"])
    texts = ("token_hash", "unsubscribe_token", "tenant", "channel", "mailbox")
    op.create_table(
        "sardonyx_confirmation",
        *(sa.Column(name, sa.Text, nullable=False) for name in texts),
        sa.Column("requested_at", sa.DateTime(timezone=True), nullable=False),
        sa.PrimaryKeyConstraint("token_hash", name="sardonyx_confirmation_pkey"),
    )
    for name in ("tenant", "mailbox", "requested_at"):
        op.create_index(f"sardonyx_confirmation_{name}", "sardonyx_confirmation", [name])
    copy_privileges(("sardonyx_confirmation", "endpoint"))
