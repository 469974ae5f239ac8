"""Digests and quiet hours of endpoints."""

import secrets

import sqlalchemy as sa
from alembic import op

revision = "0013"
down_revision = "0012"


def upgrade() -> None:
    """Add the columns, and give each endpoint of a channel the secret of its links."""
    for name in ("time_zone", "digest_at", "quiet_hours", "link_secret"):
        op.add_column("endpoint", sa.Column(name, sa.Text))
    op.add_column("endpoint", sa.Column("held_until", sa.DateTime(timezone=True)))
    op.add_column("endpoint", sa.Column("digest_up_to", sa.BigInteger().with_variant(sa.Integer, "sqlite")))
    connection = op.get_bind()
    names = connection.scalars(sa.text("SELECT endpoint_id FROM endpoint WHERE channel IS NOT NULL"))
    if rows := [{"name": name, "secret": secrets.token_hex(16)} for name in names]:
        connection.execute(sa.text("UPDATE endpoint SET link_secret = :secret WHERE endpoint_id = :name"), rows)
