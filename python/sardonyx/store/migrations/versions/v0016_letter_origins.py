"""What is needed to read the body of a dead letter as its source would have, and its event time."""

import sqlalchemy as sa
from alembic import op

revision = "0016"
down_revision = "0015"


def upgrade() -> None:
    """Add the columns."""
    for name in ("source_id", "content_type", "content_encoding"):
        op.add_column("dead_letter", sa.Column(name, sa.Text))
    op.add_column("dead_letter", sa.Column("timestamp", sa.DateTime(timezone=True)))
