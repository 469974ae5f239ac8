"""The tables of notifications, dead letters, and matches that are delayed or suppressed."""

from __future__ import annotations

from typing import Any

from sqlalchemy import (
    BigInteger,
    Column,
    Double,
    ForeignKey,
    Index,
    LargeBinary,
    Table,
    Text,
    UniqueConstraint,
)

from sardonyx.store.column_types import EVENT_TIME, EXACT_TEXT, MESSAGE, MOMENT
from sardonyx.store.tables.base import NOW, NUMBER, index_by_tenant, metadata

notification = Table(
    "notification",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("notification_id", Text),
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE")),
    Column("document_id", Text, nullable=False),
    Column("subscription_id", Text, nullable=False),
    Column("result", Text),
    Column("notified_at", MOMENT, nullable=False, server_default=NOW),
    Column("endpoint", Text),
    Column("details", Text),
    Column("issued_id", Text),
    UniqueConstraint("document", "notification_id"),
    Index(None, "subscription_id", "number"),
    sqlite_autoincrement=True,
)
"""The log of notifications; each consumer keeps the last `number` that it has delivered.

`document` is null where a join made the document, which is not stored, and where a join found the document
of its last block in an earlier call of `Store.publish`. `notification_id` is null where it
follows from the two other ids (`sardonyx.notification_ids`). `endpoint` is where the subscription's notifications went
when this one was made. `result` is null for filters, and where it is in `shared_result`.
`details` is a JSON object for a notification that was made because time passed, such as an absence. Its `document`
is null, so that it is kept even if its document is already old. An uncertain pair of `NEXT` may have both.
The service also uses `details` to name the document of a last block that came in an earlier batch.
`issued_id` is the id under which the service delivers the row, if no rule gives it.

In PostgreSQL a transaction may commit after one with greater numbers: use `sardonyx.relational.listen` there.
"""

_is_delivered = notification.c.endpoint.is_not(None)
Index(
    "notification_endpoint_number",
    notification.c.endpoint,
    notification.c.number,
    sqlite_where=_is_delivered,
    postgresql_where=_is_delivered,
)
_is_timed = notification.c.details.is_not(None)
Index("sardonyx_notification_timed", notification.c.document_id, sqlite_where=_is_timed, postgresql_where=_is_timed)
_IF_DETACHED: dict[str, Any] = {
    "sqlite_where": notification.c.document.is_(None),
    "postgresql_where": notification.c.document.is_(None),
}
Index("sardonyx_notification_detached", notification.c.document, notification.c.number, **_IF_DETACHED)
Index("sardonyx_notification_detached_id", notification.c.document_id, notification.c.document, **_IF_DETACHED)

index_by_tenant(notification, "subscription_id", "number")

notification_batch = Table(
    "notification_batch",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), nullable=False, index=True),
    Column("subscription_ids", Text, nullable=False),
    sqlite_autoincrement=True,
)
"""Notifications of documents that very many subscriptions match, as JSON lists: the service makes rows of them soon."""

dead_letter = Table(
    "dead_letter",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), index=True),
    Column("subscription_id", Text),
    Column("kind", Text, nullable=False),
    Column("message", MESSAGE, nullable=False),
    Column("line", NUMBER),
    Column("column", NUMBER),
    Column("refused_at", MOMENT, nullable=False, server_default=NOW),
    Column("document_id", EXACT_TEXT, index=True),
    Column("stream", EXACT_TEXT),
    Column("payload", LargeBinary),
    Column("endpoint", Text),
    Column("notification", NUMBER),
    Column("source_id", Text),
    Column("content_type", MESSAGE),
    Column("content_encoding", MESSAGE),
    Column("timestamp", EVENT_TIME),
    Index("sardonyx_dead_letter_kind", "kind", "refused_at"),
    sqlite_autoincrement=True,
)
"""Documents that could not be processed, and subscriptions that could not be evaluated on one.

The service does not store a document that it refuses: its id, stream and bytes are here. `endpoint` is one that refused
a `notification`. If `payload` is a message that its source has not decoded, `source_id` and the two headers say how to
read it. `timestamp` is the event time that the document came with. A tenant's broken sample has that tenant's prefix
alone as its `subscription_id`, which makes it the tenant's.
"""

index_by_tenant(dead_letter, "subscription_id", "number")

waiting_document = Table(
    "waiting_document",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
    Column("first_version", NUMBER, nullable=False),
    Column("last_version", NUMBER, nullable=False),
    Column("due_at", MOMENT, nullable=False),
)
"""Documents that the subscriptions with a delay have not been matched with yet.

Those without one were, as they stood at some version from `first_version` to `last_version`.
"""

held_notification = Table(
    "sardonyx_held_notification",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
    Column("subscription_id", Text, primary_key=True, index=True),
    Column("document_id", Text, nullable=False),
    Column("result", Text),
    Column("notification_id", Text),
    Column("endpoint", Text),
    Column("delay_seconds", Double, nullable=False),
    Column("due_at", MOMENT, nullable=False, index=True),
)
"""Notifications that are matched, but whose delay is not over. When one is due, all of its delay move to the log."""

once_key = Table(
    "sardonyx_once_key",
    metadata,
    *(Column(name, NUMBER, primary_key=True) for name in ("digest", "rule")),
    Column("notified_ms", NUMBER, nullable=False),
    Column("document", NUMBER),
    sqlite_with_rowid=False,
)
"""The keys of `once_per` that subscriptions were notified of, with the arrival of that `document` in POSIX time.

`digest` is a hash of the key, and comes first so that the recipients of one document share a page. `rule` is a hash of
the subscription's number, `once_per` and area.
"""

suppressed = Table(
    "sardonyx_suppressed",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
    Column("subscription_id", Text, primary_key=True),
    Column("repeats", NUMBER),
    sqlite_with_rowid=False,
)
"""The notifications that `once_per` has suppressed. `repeats` is the earlier document, which may be deleted."""

suppressed_total = Table(
    "sardonyx_suppressed_total",
    metadata,
    Column("subscription", NUMBER, primary_key=True, autoincrement=False),
    Column("total", NUMBER, nullable=False),
    Column("last_at", MOMENT, nullable=False),
)
"""How many notifications of a subscription were suppressed. Publishing must not lock the subscription's own row."""

withheld = Table(
    "sardonyx_withheld",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
)
"""The documents that notified nobody, because they were the backlog of a source."""

shared_result = Table(
    "sardonyx_shared_result",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
    Column("digest", Text, primary_key=True),
    Column("notifications", Text, nullable=False),
    Column("result", Text, nullable=False),
)
"""Results that the service stores once, since their copies would exceed its setting `result_copies_bytes`.

`notifications` names the rows of `notification` that have it: a JSON list of `[subscription_id, notification_id]`.
The `digest` of a tenant's result begins with the tenant's prefix.
"""

deleted = Table(
    "sardonyx_deleted", metadata, Column("reader", Text, primary_key=True), Column("up_to", BigInteger, nullable=False)
)
"""As `store.deleted_up_to`, for one subscription or a tenant's prefix. The row of the empty `reader` counts for all."""
