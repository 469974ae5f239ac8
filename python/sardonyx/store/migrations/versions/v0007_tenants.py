"""Tenants, suspension, join snapshots and the fence. No table is rewritten; the new indexes read theirs once."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0007"
down_revision = "0006"

NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")
MOMENT = sa.DateTime(timezone=True)


def upgrade() -> None:
    """Add the tables, columns and indexes."""
    op.create_table(
        "sardonyx_tenant",
        *(sa.Column(name, sa.Text, nullable=False) for name in ("tenant_id", "streams", "publish_streams", "quotas")),
        sa.Column("changed_at", MOMENT, nullable=False, server_default=sa.func.current_timestamp()),
        sa.PrimaryKeyConstraint("tenant_id", name="sardonyx_tenant_pkey"),
    )
    op.create_table(
        "sardonyx_join_snapshot",
        sa.Column("tenant", sa.Text, nullable=False),
        sa.Column("part", sa.Integer, nullable=False, autoincrement=False),
        sa.Column("document", NUMBER, nullable=False),
        sa.Column("content", sa.LargeBinary, nullable=False),
        sa.PrimaryKeyConstraint("tenant", "part", name="sardonyx_join_snapshot_pkey"),
    )
    copy_privileges(("sardonyx_tenant", "api_key"), ("sardonyx_join_snapshot", "api_key"))
    op.create_table(
        "sardonyx_fence",
        sa.Column("token", sa.Text, nullable=False),
        sa.PrimaryKeyConstraint("token", name="sardonyx_fence_pkey"),
    )
    copy_privileges(("sardonyx_fence", "api_key"))
    op.add_column("api_key", sa.Column("tenant", sa.Text))
    op.add_column("api_key", sa.Column("parent", NUMBER))
    op.add_column("subscription", sa.Column("is_isolated", sa.Boolean))
    op.add_column("subscription", sa.Column("suspended_at", MOMENT))
    op.add_column("subscription", sa.Column("suspended_reason", sa.Text))
    for name, column in (("isolated", "is_isolated"), ("suspended", "suspended_at")):
        op.execute(f"CREATE INDEX sardonyx_subscription_{name} ON subscription (number) WHERE {column} IS NOT NULL")
    position = "strpos" if op.get_bind().dialect.name == "postgresql" else "instr"
    for table, name, order in (
        ("subscription", "subscription_id", "number"),
        ("notification", "subscription_id", "number"),
        ("dead_letter", "subscription_id", "number"),
        ("endpoint", "endpoint_id", "endpoint_id"),
    ):
        op.execute(
            f"CREATE INDEX sardonyx_{table}_prefix ON {table} (substr({name}, 1, {position}({name}, ':')), {order}) "
            f"WHERE substr({name}, 1, 1) = '@'"
        )
