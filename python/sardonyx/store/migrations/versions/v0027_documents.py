"""Uploaded samples, and the index of documents' stated numbers and dates. The service fills the index later."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0027"
down_revision = "0026"


def upgrade() -> None:
    """Add the tables."""
    number = sa.BigInteger().with_variant(sa.Integer, "sqlite")
    sample = op.create_table(
        "sardonyx_sample",
        sa.Column("number", number, nullable=False, autoincrement=False),
        *(sa.Column(name, sa.Text, nullable=False) for name in ("owner", "stream", "digest", "document_id")),
        sa.Column("received_at", sa.DateTime(timezone=True), nullable=False),
        sa.Column("search_key", sa.LargeBinary),
        sa.Column("day", sa.Integer),
        sa.Column("payload", sa.LargeBinary, nullable=False),
        sa.PrimaryKeyConstraint("number", name="sardonyx_sample_pkey"),
        sa.UniqueConstraint("owner", "stream", "digest", name="sardonyx_sample_owner_stream_digest_key"),
    )
    op.create_index("sardonyx_sample_stream_number", sample.name, ["stream", "number"])
    op.create_index("sardonyx_sample_search_key", sample.name, ["search_key"])
    key = op.create_table(
        "sardonyx_document_key",
        sa.Column("document", number, nullable=False, autoincrement=False),
        sa.Column("search_key", sa.LargeBinary),
        sa.Column("day", sa.Integer),
        sa.PrimaryKeyConstraint("document", name="sardonyx_document_key_pkey"),
    )
    op.create_index("sardonyx_document_key_search_key", key.name, ["search_key"])
    day = op.create_table(
        "sardonyx_document_day",
        sa.Column("is_stated", sa.Boolean, nullable=False),
        sa.Column("day", sa.Integer, nullable=False, autoincrement=False),
        *(sa.Column(name, number, nullable=False) for name in ("first_document", "last_document")),
        sa.PrimaryKeyConstraint("is_stated", "day", name="sardonyx_document_day_pkey"),
    )
    indexed = op.create_table(
        "sardonyx_indexed",
        sa.Column("profiles", sa.Text, nullable=False),
        sa.Column("last_document", number, nullable=False),
        sa.PrimaryKeyConstraint("profiles", name="sardonyx_indexed_pkey"),
    )
    copy_privileges(*((table.name, "source_item") for table in (sample, key, day, indexed)))
