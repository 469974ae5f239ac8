"""The conditions that the service reports in notices, and whose notifications retention has deleted."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0021"
down_revision = "0020"


def upgrade() -> None:
    """Add the tables. Dead letters from before the upgrade are no news."""
    key = ("subject", "stream", "kind", "cause")
    condition = op.create_table(
        "sardonyx_condition",
        *(sa.Column(name, sa.Text, nullable=False) for name in (*key, "text")),
        *(sa.Column(name, sa.DateTime(timezone=True), nullable=False) for name in ("since", "due_at")),
        sa.Column("until", sa.DateTime(timezone=True)),
        *(sa.Column(name, sa.BigInteger, nullable=False) for name in ("events", "told_events")),
        sa.Column("state", sa.Text, nullable=False),
        sa.Column("has_returned", sa.Boolean, nullable=False),
        sa.PrimaryKeyConstraint(*key, name="sardonyx_condition_pkey"),
    )
    watch = op.create_table(
        "sardonyx_watch",
        sa.Column("last_letter", sa.BigInteger, autoincrement=False),
        sa.Column("is_running", sa.Boolean, nullable=False),
        sa.PrimaryKeyConstraint("last_letter", name="sardonyx_watch_pkey"),
    )
    op.execute("INSERT INTO sardonyx_watch SELECT number, false FROM dead_letter ORDER BY number DESC LIMIT 1")
    deleted = op.create_table(
        "sardonyx_deleted",
        sa.Column("reader", sa.Text),
        sa.Column("up_to", sa.BigInteger, nullable=False),
        sa.PrimaryKeyConstraint("reader", name="sardonyx_deleted_pkey"),
    )
    op.execute("INSERT INTO sardonyx_deleted SELECT '', deleted_up_to FROM store WHERE deleted_up_to > 0")
    copy_privileges((condition.name, "source"), (watch.name, "source"), (deleted.name, "endpoint"))
