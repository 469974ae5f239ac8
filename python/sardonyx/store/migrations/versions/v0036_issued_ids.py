"""Logged notifications keep their ids under the default rule `with_stream`. Documents get the place of their file."""

import json
from typing import Any

import sqlalchemy as sa
from alembic import op

from sardonyx.notification_ids import notification_id

revision = "0036"
down_revision = "0035"

_NUMBER = sa.BigInteger().with_variant(sa.Integer, "sqlite")
_ROWS = 5_000
_CANDIDATES = sa.text(
    "SELECT n.number, n.notification_id, n.document, n.document_id, n.subscription_id, n.details, d.stream "
    "FROM notification AS n LEFT JOIN document AS d ON d.number = n.document "
    "WHERE n.number > :after AND (n.notification_id IS NOT NULL OR n.document IS NULL) "
    f"ORDER BY n.number LIMIT {_ROWS}"
)


def upgrade() -> None:
    """Up to release 0.7.0, the default was `without_stream`, and the service had a third rule as its default."""
    op.add_column("notification", sa.Column("issued_id", sa.Text))
    op.add_column("document", sa.Column("place", sa.BigInteger))
    op.add_column("store", sa.Column("without_stream_up_to", _NUMBER, nullable=False, server_default="0"))
    connection = op.get_bind()
    if connection.dialect.name == "postgresql":
        op.execute("SET LOCAL statement_timeout = 0")  # a statement may read the whole log
    op.execute("UPDATE store SET without_stream_up_to = (SELECT coalesce(max(number), 0) FROM notification)")
    history = json.loads(connection.scalar(sa.text("SELECT notification_id_rules FROM store")) or "[]")
    _fix_ids(connection, history)
    if history:
        rules = json.dumps([(after, rule or "with_stream") for after, rule in history])
        connection.execute(sa.text("UPDATE store SET notification_id_rules = :rules"), {"rules": rules})


def _fix_ids(connection: sa.Connection, history: list[tuple[int, str | None]]) -> None:
    update = sa.text("UPDATE notification SET issued_id = :issued_id WHERE number = :number")
    after = 0
    while rows := connection.execute(_CANDIDATES, {"after": after}).all():
        after = rows[-1].number
        fixed = [
            {"number": row.number, "issued_id": issued_id}
            for row in rows
            if next((rule for start, rule in reversed(history) if row.number > start), None) is None
            if (issued_id := _id_by_third_rule(connection, row)) is not None
        ]
        if fixed:
            connection.execute(update, fixed)


def _id_by_third_rule(connection: sa.Connection, row: Any) -> str | None:
    """The id of a row, or None if `with_stream` gives the same.

    The third rule hashed a join's id with the stream of its document again, unless it had waited for time to pass.
    It left out the stream of a derived document.
    """
    plain = notification_id(row.document_id, row.subscription_id)
    details = json.loads(row.details or "{}")
    if row.document is None and not details.get("is_reordered"):
        return plain if row.notification_id in (None, plain) else None
    stream = row.stream
    if details.get("document") or details.get("stream"):
        stream = details.get("stream")
    if details.get("document"):
        asked = sa.text("SELECT stream FROM document WHERE number = :number")
        stream = connection.scalar(asked, {"number": details["document"]}) or stream
    if not stream or row.notification_id in (None, plain, notification_id(stream, plain)):
        return None
    return notification_id(stream, row.notification_id)
