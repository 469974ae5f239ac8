"""What happens outside the service and must become a notice."""

import sqlalchemy as sa
from alembic import op

revision = "0023"
down_revision = "0022"


def upgrade() -> None:
    """Add the columns."""
    op.add_column("sardonyx_watch", sa.Column("last_document", sa.BigInteger))
    op.add_column("sardonyx_pipeline", sa.Column("reformatted", sa.BigInteger, nullable=False, server_default="0"))
