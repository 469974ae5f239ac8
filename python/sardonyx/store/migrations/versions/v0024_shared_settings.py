"""The settings by which Spark publishes, and the leases of its tasks."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0024"
down_revision = "0023"


def upgrade() -> None:
    """Add the tables and columns, and end the runs of the previous release, which would ignore them."""
    settings = op.create_table(
        "sardonyx_shared_settings",
        sa.Column("token", sa.Text),
        sa.Column("content", sa.Text, nullable=False),
        sa.Column("is_draining", sa.Boolean, nullable=False),
        sa.PrimaryKeyConstraint("token", name="sardonyx_shared_settings_pkey"),
    )
    leases = op.create_table(
        "sardonyx_settings_lease",
        sa.Column("lease", sa.Text),
        *(sa.Column(name, sa.Text, nullable=False) for name in ("source_id", "stream")),
        sa.PrimaryKeyConstraint("lease", name="sardonyx_settings_lease_pkey"),
    )
    copy_privileges((settings.name, "sardonyx_pipeline"), (leases.name, "sardonyx_pipeline_offset"))
    op.add_column("sardonyx_pipeline", sa.Column("replays", sa.BigInteger, nullable=False, server_default="0"))
    for name in ("attempted_batch", "attempted_settings"):
        op.add_column("sardonyx_pipeline", sa.Column(name, sa.Text))
    op.execute("UPDATE sardonyx_pipeline SET run = NULL")
