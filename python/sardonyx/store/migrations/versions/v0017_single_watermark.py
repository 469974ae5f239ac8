"""Where the log of joins changes from a single watermark to a watermark for each stream set; dated streams."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0017"
down_revision = "0016"


def upgrade() -> None:
    """Add the tables; the first gets the number of the newest document."""
    table = op.create_table(
        "sardonyx_single_watermark",
        sa.Column("last_document", sa.BigInteger().with_variant(sa.Integer, "sqlite"), autoincrement=False),
        sa.PrimaryKeyConstraint("last_document", name="sardonyx_single_watermark_pkey"),
    )
    number = sa.table("document", sa.column("number")).c.number
    op.execute(table.insert().from_select(["last_document"], sa.select(number).order_by(number.desc()).limit(1)))
    dated = op.create_table(
        "sardonyx_dated_stream",
        sa.Column("stream", sa.Text),
        sa.Column("is_dated", sa.Boolean, nullable=False),
        sa.PrimaryKeyConstraint("stream", name="sardonyx_dated_stream_pkey"),
    )
    copy_privileges((table.name, "sardonyx_join_snapshot"), (dated.name, "sardonyx_join_snapshot"))
