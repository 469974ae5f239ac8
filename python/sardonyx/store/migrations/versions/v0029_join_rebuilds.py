"""The edited joins whose state the service rebuilds from the stored documents."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0029"
down_revision = "0028"


def upgrade() -> None:
    """Add the table. A join that was edited earlier counts as having begun with that edit."""
    number = sa.BigInteger().with_variant(sa.Integer, "sqlite")
    table = op.create_table(
        "sardonyx_join_rebuild",
        sa.Column("subscription", number, autoincrement=False),
        sa.Column("version", number, nullable=False),
        sa.Column("began_us", number),
        *(sa.Column(name, sa.Text) for name in ("former", "settled")),
        *(sa.Column(name, number) for name in ("document", "advance", "notification")),
        sa.PrimaryKeyConstraint("subscription", name="sardonyx_join_rebuild_pkey"),
    )
    is_due = sa.text("document IS NOT NULL")
    op.create_index(
        "sardonyx_join_rebuild_due", table.name, ["subscription"], sqlite_where=is_due, postgresql_where=is_due
    )
    copy_privileges((table.name, "subscription"))
