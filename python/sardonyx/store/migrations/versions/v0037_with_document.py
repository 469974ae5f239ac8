"""An endpoint gets the document beside a result only if it asks for it, and gets no result that leaks."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations import leaking_results

revision = "0037"
down_revision = "0036"


def upgrade() -> None:
    """No stored endpoint has asked."""
    op.add_column("endpoint", sa.Column("with_document", sa.Boolean, nullable=False, server_default=sa.false()))
    leaking_results.withhold(op.get_bind())
