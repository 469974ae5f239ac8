"""The documents that wait for the joins of one owner, the clock of an added stream, and Spark's count of repairs."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0025"
down_revision = "0024"


def upgrade() -> None:
    """Add the table and the columns."""
    op.add_column("sardonyx_stream", sa.Column("clock", sa.Text))
    op.add_column("sardonyx_pipeline", sa.Column("repaired", sa.BigInteger, nullable=False, server_default="0"))
    number = sa.BigInteger().with_variant(sa.Integer, "sqlite")
    queue = op.create_table(
        "sardonyx_join_queue",
        sa.Column("document", number, nullable=False, autoincrement=False),
        sa.Column("tenant", sa.Text, nullable=False),
        sa.Column("stream", sa.Text),
        *(sa.Column(name, number) for name in ("time_us", "payload_bytes")),
        sa.PrimaryKeyConstraint("document", "tenant", name="sardonyx_join_queue_pkey"),
        sa.ForeignKeyConstraint(
            ["document"], ["document.number"], name="sardonyx_join_queue_document_fkey", ondelete="CASCADE"
        ),
    )
    is_waiting = sa.text("stream IS NOT NULL")
    op.create_index(
        "sardonyx_join_queue_waiting",
        queue.name,
        ["tenant", "stream", "time_us", "document"],
        sqlite_where=is_waiting,
        postgresql_where=is_waiting,
    )
    copy_privileges((queue.name, "sardonyx_join_advance"))
