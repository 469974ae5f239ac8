"""What several writers share: the outlines of unwanted alerts, and tenants' daily quotas."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0019"
down_revision = "0018"


def upgrade() -> None:
    """Add the tables."""
    outline = op.create_table(
        "sardonyx_alert_outline",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("stream", "document_id", "alias", "outline")),
        sa.Column("received_at", sa.DateTime(timezone=True), nullable=False),
        sa.PrimaryKeyConstraint("stream", "document_id", name="sardonyx_alert_outline_pkey"),
    )
    op.create_index("sardonyx_alert_outline_alias", outline.name, ["alias"])
    op.create_index("sardonyx_alert_outline_stream_received_at", outline.name, ["stream", "received_at"])
    usage = op.create_table(
        "sardonyx_usage",
        sa.Column("prefix", sa.Text),
        sa.Column("full_at", sa.Double, nullable=False),
        sa.PrimaryKeyConstraint("prefix", name="sardonyx_usage_pkey"),
    )
    copy_privileges((outline.name, "sardonyx_document_alias"), (usage.name, "sardonyx_tenant"))
