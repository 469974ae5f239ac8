"""The sizes of tenants' subscriptions, and the areas of former subscriptions. No table is rewritten."""

import sqlalchemy as sa
from alembic import op

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    """Add the columns."""
    op.add_column("former_subscription", sa.Column("area", sa.Text))
    # The area of the successor is the best that is known.
    op.execute(
        "UPDATE former_subscription SET area = "
        "(SELECT area FROM subscription WHERE subscription_id = former_subscription.subscription_id)"
    )
    for table in ("subscription", "former_subscription"):
        op.add_column(table, sa.Column("size_bytes", sa.BigInteger().with_variant(sa.Integer, "sqlite")))
