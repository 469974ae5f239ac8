"""A subscription keeps the times of its last pauses."""

import sqlalchemy as sa
from alembic import op

revision = "0040"
down_revision = "0039"


def upgrade() -> None:
    """The starts of the pauses that have ended are unknown."""
    op.add_column("subscription", sa.Column("pauses", sa.Text))
