"""Triggers that record a direct write to `subscription` as a change of the store. No table is rewritten."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.direct_writes import create_triggers

revision = "0010"
down_revision = "0009"


def upgrade() -> None:
    """Add the triggers."""
    op.add_column("store", sa.Column("is_registering", sa.Boolean))
    create_triggers()
