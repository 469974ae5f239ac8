"""What several writers share: the outlines of unwanted documents, and tenants' daily quotas and strikes."""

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
    strike = op.create_table(
        "sardonyx_strike",
        sa.Column("subscription_id", sa.Text),
        sa.Column("document", sa.BigInteger, autoincrement=False),
        sa.Column("version", sa.BigInteger, nullable=False),
        sa.Column("struck_at", sa.DateTime(timezone=True), nullable=False),
        sa.PrimaryKeyConstraint("subscription_id", "document", name="sardonyx_strike_pkey"),
    )
    copy_privileges(
        (outline.name, "sardonyx_document_alias"), (usage.name, "sardonyx_tenant"), (strike.name, "sardonyx_tenant")
    )
