"""The sources that Spark publishes, their offsets, and the documents that they have stored."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0018"
down_revision = "0017"


def upgrade() -> None:
    """Add the tables."""
    number, moment = sa.BigInteger().with_variant(sa.Integer, "sqlite"), sa.DateTime(timezone=True)
    counts = ("batches", "documents", "stored", "duplicates", "dead_letters", "notifications")
    op.create_table(
        "sardonyx_pipeline",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("source_id", "stream", "options")),
        sa.Column("is_revoked", sa.Boolean, nullable=False),
        *(sa.Column(name, sa.Text) for name in ("run", "error", "topic_id")),
        *(sa.Column(name, moment) for name in ("reported_at", "completed_until", "lost_at")),
        sa.Column("interval_seconds", sa.Double),
        sa.Column("end_offsets", number),
        *(sa.Column(name, number, nullable=False, server_default="0") for name in counts),
        sa.PrimaryKeyConstraint("source_id", "stream", name="sardonyx_pipeline_pkey"),
        sa.UniqueConstraint("run", name="sardonyx_pipeline_run_key"),
    )
    op.create_table(
        "sardonyx_pipeline_offset",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("source_id", "stream")),
        sa.Column("partition", sa.Integer, nullable=False, autoincrement=False),
        sa.Column("next_offset", number, nullable=False),
        sa.PrimaryKeyConstraint("source_id", "stream", "partition", name="sardonyx_pipeline_offset_pkey"),
    )
    op.create_table(
        "sardonyx_pipeline_document",
        sa.Column("document", number, nullable=False, autoincrement=False),
        *(sa.Column(name, sa.Text) for name in ("source_id", "stream")),
        *(sa.Column(name, number) for name in ("batch", "time_us")),
        sa.PrimaryKeyConstraint("document", name="sardonyx_pipeline_document_pkey"),
        sa.ForeignKeyConstraint(
            ["document"], ["document.number"], name="sardonyx_pipeline_document_document_fkey", ondelete="CASCADE"
        ),
    )
    is_unjoined = sa.text("source_id IS NOT NULL")
    op.create_index(
        "sardonyx_pipeline_document_unjoined",
        "sardonyx_pipeline_document",
        ["source_id", "stream", "time_us", "document"],
        sqlite_where=is_unjoined,
        postgresql_where=is_unjoined,
    )
    copy_privileges(
        ("sardonyx_pipeline", "source"),
        ("sardonyx_pipeline_offset", "source_item"),
        ("sardonyx_pipeline_document", "document"),
    )
