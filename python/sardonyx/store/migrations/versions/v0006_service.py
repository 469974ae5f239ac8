"""Additions for the service. None of them rewrites a table."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.feed_credentials import remove_feed_credentials

revision = "0006"
down_revision = "0005"

NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")


def upgrade() -> None:
    """Apply each addition."""
    _add_secret_expiry()
    _add_document_aliases()
    _upgrade_sources()


def _add_secret_expiry() -> None:
    op.add_column("endpoint", sa.Column("former_secret_expires_at", sa.DateTime(timezone=True)))


def _add_document_aliases() -> None:
    name = "sardonyx_document_alias"
    op.create_table(
        name,
        sa.Column("document", NUMBER, nullable=False, autoincrement=False),
        sa.Column("alias", sa.Text, nullable=False),
        sa.PrimaryKeyConstraint("document", name=f"{name}_pkey"),
        sa.ForeignKeyConstraint(["document"], ["document.number"], name=f"{name}_document_fkey", ondelete="CASCADE"),
    )
    op.create_index(f"{name}_alias_document", name, ["alias", "document"])


def _upgrade_sources() -> None:
    op.add_column("source", sa.Column("repairs", sa.Text))
    remove_feed_credentials(op.get_bind())
