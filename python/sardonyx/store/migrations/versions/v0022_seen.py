"""What sources have published long ago, and the time of their first poll."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0022"
down_revision = "0021"


def upgrade() -> None:
    """Add the table and the column."""
    seen = op.create_table(
        "sardonyx_seen",
        *(sa.Column(name, sa.BigInteger, autoincrement=False) for name in ("source", "part", "digest")),
        *(sa.Column(name, sa.BigInteger, nullable=False) for name in ("content", "published_s", "seen_s")),
        sa.PrimaryKeyConstraint("source", "part", "digest", name="sardonyx_seen_pkey"),
        sqlite_with_rowid=False,
    )
    copy_privileges((seen.name, "source_item"))
    op.add_column("source", sa.Column("first_polled_at", sa.DateTime(timezone=True)))
