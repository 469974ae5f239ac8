"""Additions for the service. None of them rewrites a table."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.feed_credentials import remove_feed_credentials
from sardonyx.store.migrations.privileges import copy_privileges

revision = "0006"
down_revision = "0005"

NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")


def upgrade() -> None:
    """Apply each addition."""
    _add_secret_expiry()
    _add_document_aliases()
    _upgrade_sources()
    _add_notification_tables()
    op.add_column("store", sa.Column("notification_id_rules", sa.Text))
    copy_privileges(
        ("sardonyx_held_notification", "waiting_document"),
        ("sardonyx_held_notification", "notification"),
        ("sardonyx_shared_result", "notification"),
        ("sardonyx_derived_document", "notification"),
        ("sardonyx_document_alias", "document"),
    )


def _add_secret_expiry() -> None:
    op.add_column("endpoint", sa.Column("former_secret_expires_at", sa.DateTime(timezone=True)))


def _add_document_aliases() -> None:
    name = "sardonyx_document_alias"
    op.create_table(
        name,
        sa.Column("document", NUMBER, nullable=False, autoincrement=False),
        sa.Column("alias", sa.Text, nullable=False),
        sa.PrimaryKeyConstraint("document", "alias", name=f"{name}_pkey"),
        sa.ForeignKeyConstraint(["document"], ["document.number"], name=f"{name}_document_fkey", ondelete="CASCADE"),
    )
    op.create_index(f"{name}_alias_document", name, ["alias", "document"])


def _upgrade_sources() -> None:
    op.add_column("source", sa.Column("repairs", sa.Text))
    remove_feed_credentials(op.get_bind())


def _add_notification_tables() -> None:
    """Held notifications, shared results and derived documents."""

    def texts(*names: str, nullable: bool = False) -> list[sa.Column[str]]:
        return [sa.Column(name, sa.Text, nullable=nullable) for name in names]

    def create(name: str, key: list[str], indexed: list[str], *columns: sa.schema.SchemaItem) -> None:
        op.create_table(
            name,
            sa.Column("document", NUMBER, nullable=False),
            *columns,
            sa.PrimaryKeyConstraint(*key, name=f"{name}_pkey"),
            sa.ForeignKeyConstraint(["document"], ["document.number"], f"{name}_document_fkey", ondelete="CASCADE"),
        )
        for column in indexed:
            op.create_index(f"{name}_{column}", name, [column])

    create(
        "sardonyx_held_notification",
        ["document", "subscription_id"],
        ["subscription_id", "due_at"],
        *texts("subscription_id", "document_id"),
        *texts("result", "notification_id", "endpoint", nullable=True),
        sa.Column("delay_seconds", sa.Double, nullable=False),
        sa.Column("due_at", sa.DateTime(timezone=True), nullable=False),
    )
    create("sardonyx_shared_result", ["document", "digest"], [], *texts("digest", "notifications", "result"))
    payload = sa.Column("payload", sa.LargeBinary, nullable=False)
    create("sardonyx_derived_document", ["document_id"], ["document"], *texts("document_id", "stream"), payload)
