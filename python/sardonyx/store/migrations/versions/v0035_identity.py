"""The time until which equal content and Kafka's keys have counted as ids, and the headers of envelopes."""

import time

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0035"
down_revision = "0034"


def upgrade() -> None:
    """Add the table of headers, and the time."""
    number = sa.BigInteger().with_variant(sa.Integer, "sqlite")
    name = "sardonyx_document_header"
    op.create_table(
        name,
        sa.Column("document", number, autoincrement=False),
        sa.Column("header", sa.LargeBinary, nullable=False),
        sa.PrimaryKeyConstraint("document", name=f"{name}_pkey"),
        sa.ForeignKeyConstraint(["document"], ["document.number"], name=f"{name}_document_fkey", ondelete="CASCADE"),
    )
    copy_privileges((name, "sardonyx_document_alias"))
    _note_time()


def _note_time() -> None:
    """Note the present time, unless the store has no document that could come again."""
    op.execute("DELETE FROM source_item WHERE source_id = 'kafka:fetched'")
    statement = sa.text(
        "INSERT INTO source_item (source_id, stream, item, mark) "
        "SELECT 'upgrade:ids', '', '', :now WHERE EXISTS (SELECT 1 FROM document)"
    )
    op.get_bind().execute(statement, {"now": str(time.time())})
