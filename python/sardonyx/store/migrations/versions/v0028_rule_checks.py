"""How far documents have been checked for the fields of rules, and stops that notice a removal in SQL."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.direct_writes import create_triggers, drop_triggers
from sardonyx.store.migrations.privileges import copy_privileges

revision = "0028"
down_revision = "0027"


def upgrade() -> None:
    """Add the table and the index. The documents that are already stored are not checked."""
    table = op.create_table(
        "sardonyx_rule_check",
        sa.Column("last_document", sa.BigInteger, autoincrement=False),
        sa.PrimaryKeyConstraint("last_document", name="sardonyx_rule_check_pkey"),
    )
    op.execute("INSERT INTO sardonyx_rule_check SELECT coalesce(max(number), 0) FROM document")
    copy_privileges((table.name, "source_item"))
    op.create_index("sardonyx_stop_subscription", "sardonyx_stop", ["subscription"])
    drop_triggers()
    create_triggers(("once_per", "once_per_seconds"), has_stops=True)
