"""The ledgers of the rules for missing payments. The service fills them from the stored documents when it starts."""

import sqlalchemy as sa
from alembic import op

from sardonyx.store.migrations.privileges import copy_privileges

revision = "0041"
down_revision = "0040"

_NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")
_MOMENT = sa.DateTime(timezone=True)


def _create(name: str, key: list[str], *columns: sa.schema.SchemaItem, has_rowid: bool = True) -> None:
    key = ["subscription", *key]
    op.create_table(
        name,
        *(sa.Column(column, _NUMBER, autoincrement=False) for column in key),
        *columns,
        sa.PrimaryKeyConstraint(*key, name=f"{name}_pkey"),
        sqlite_with_rowid=has_rowid,
    )
    copy_privileges((name, "source_item"))


def _index_where_set(name: str, table: str, columns: list[str], column: str) -> None:
    is_set = sa.text(f"{column} IS NOT NULL")
    op.create_index(name, table, columns, sqlite_where=is_set, postgresql_where=is_set)


def upgrade() -> None:
    """Add the tables."""
    numbers = ("revision", "meaning", "first_document", "last_document", "last_sample", "rebuilt_at_document")
    _create(
        "sardonyx_ledger",
        [],
        *(sa.Column(name, _NUMBER, nullable=False) for name in numbers),
        *(sa.Column(name, sa.Text) for name in ("direction", "invoice_stream", "bank_stream")),
        *(sa.Column(name, _MOMENT) for name in ("included_at", "unseen_before", "unreadable_at")),
        sa.Column("query_checksum", _NUMBER, nullable=False),
    )
    copy_privileges(("sardonyx_ledger", "subscription"))  # a prefilter reads it with the subscriptions
    _create(
        "sardonyx_ledger_entry",
        ["entry"],
        sa.Column("document", _NUMBER, nullable=False),
        *(sa.Column(name, sa.Text, nullable=False) for name in ("stream", "fact")),
        sa.Column("needed_until", _MOMENT),
    )
    _index_where_set("sardonyx_ledger_entry_needed", "sardonyx_ledger_entry", ["document"], "needed_until")
    _create("sardonyx_ledger_link", ["topic", "entry"], has_rowid=False)
    op.create_index("sardonyx_ledger_link_entry", "sardonyx_ledger_link", ["subscription", "entry", "topic"])
    _create("sardonyx_ledger_key", ["search_key", "time_us", "entry"], has_rowid=False)
    balances = "sardonyx_invoice_balance"
    _create(
        balances,
        ["document"],
        sa.Column("is_watched", sa.Boolean, nullable=False),
        *(sa.Column(name, _NUMBER) for name in ("latest", "reported_return")),
        *(sa.Column(name, _MOMENT) for name in ("report_at", "overdue_since")),
        sa.Column("balance", sa.Text),
    )
    _index_where_set(f"{balances}_pending", balances, ["subscription", "report_at", "document"], "report_at")
    _index_where_set(f"{balances}_overdue", balances, ["subscription", "document"], "overdue_since")
