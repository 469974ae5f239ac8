"""The tables of the store, for SQLite and PostgreSQL alike."""

from __future__ import annotations

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Double,
    ForeignKey,
    Index,
    Integer,
    LargeBinary,
    MetaData,
    Table,
    Text,
    UniqueConstraint,
    false,
    func,
)

from sardonyx.store.column_types import EVENT_TIME, EXACT_TEXT, MESSAGE
from sardonyx.store.column_types import MOMENT as MOMENT
from sardonyx.store.prefixes import has_prefix, prefix_of

__all__ = [
    "alert_outline",
    "api_key",
    "attempt",
    "condition",
    "dated_stream",
    "dead_letter",
    "deleted",
    "derived_document",
    "document",
    "document_alias",
    "document_day",
    "document_key",
    "endpoint",
    "feed",
    "former_subscription",
    "held_notification",
    "indexed",
    "join_advance",
    "join_clock",
    "join_queue",
    "join_snapshot",
    "metadata",
    "notification",
    "notification_batch",
    "once_key",
    "outage",
    "pipeline",
    "pipeline_document",
    "pipeline_offset",
    "sample",
    "seen",
    "shared_result",
    "single_watermark",
    "source",
    "source_item",
    "store",
    "stream",
    "strike",
    "subscription",
    "suppressed",
    "suppressed_total",
    "tenant",
    "unregistered",
    "uptime",
    "usage",
    "waiting_document",
    "watch",
    "withheld",
]

metadata = MetaData(
    naming_convention={
        "ix": "%(table_name)s_%(column_0_N_name)s",
        "uq": "%(table_name)s_%(column_0_N_name)s_key",
        "fk": "%(table_name)s_%(column_0_name)s_fkey",
        "pk": "%(table_name)s_pkey",
    }
)

NUMBER = BigInteger().with_variant(Integer, "sqlite")
"""Only an `INTEGER` counts up by itself in SQLite; it holds 64 bits there."""

_NOW = func.current_timestamp()

store = Table(
    "store",
    metadata,
    Column("identity", Text, primary_key=True),
    Column("version", NUMBER, nullable=False),
    Column("deleted_up_to", NUMBER, nullable=False, server_default="0"),
    Column("counted_up_to", NUMBER, nullable=False, server_default="0"),
    Column("counting_up_to", NUMBER, nullable=False, server_default="0"),
    Column("counted_subscription", NUMBER, nullable=False, server_default="0"),
    Column("notification_id_rules", Text),
    Column("is_registering", Boolean),
)
"""One row: what tells this store from others, and the number of its last change.

`deleted_up_to` is the highest number of a notification that was deleted with its old document; those up to
`counted_up_to` are in the counts of their subscriptions, and those up to `counting_up_to` in the counts of
subscriptions up to the number `counted_subscription`. `notification_id_rules` is a JSON list of `[number, rule]`: up
to the first number the service issued ids by its default rule, and after each number by that rule. On SQLite,
`is_registering` is set inside a transaction that registers or removes subscriptions, for the triggers to skip it.
"""

fence = Table("sardonyx_fence", metadata, Column("token", Text, primary_key=True))
"""On PostgreSQL, one row: the fencing token of the service that last claimed the store."""

subscription = Table(
    "subscription",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("subscription_id", Text, nullable=False, unique=True),
    Column("query", Text, nullable=False),
    Column("language", Text, nullable=False, server_default="xpath"),
    Column("namespaces", Text),
    Column("ignore_namespaces", Boolean, nullable=False, server_default=false()),
    Column("stream", Text),
    Column("notify_empty", Boolean, nullable=False, server_default=false()),
    Column("version", NUMBER, nullable=False, index=True),
    Column("changed_at", MOMENT, nullable=False, server_default=_NOW),
    Column("delay_seconds", Double),
    Column("endpoint", Text),
    Column("area", Text),
    Column("expect_every_seconds", Double),
    Column("match_count", NUMBER, nullable=False, server_default="0"),
    Column("first_matched_at", MOMENT),
    Column("last_matched_at", MOMENT),
    Column("silence_told_at", MOMENT),
    Column("is_isolated", Boolean),
    Column("suspended_at", MOMENT),
    Column("suspended_reason", MESSAGE),
    Column("size_bytes", NUMBER),
    Column("once_per", Text),
    Column("once_per_seconds", Double),
    Column("display_name", Text),
    Column("resumed_at", MOMENT),
    sqlite_autoincrement=True,
)
"""The subscriptions as they are now. `version` is the change that brought each one, `namespaces` a JSON object.

`delay_seconds` is how long notifications may wait; null: they are made at once. The service delivers them to
`endpoint`, notifies only of documents about `area` (GeoJSON), and tells the owner if no document matches for
`expect_every_seconds`. It counts the matches since the last change, some time after they happen.
A suspended subscription is not matched, and a paused one is suspended for the reason `status.PAUSED`;
its last pause ended at `resumed_at`.
One that `is_isolated` is a tenant's join, which only the service matches. People see `display_name` in place of the id.
`size_bytes` is what a tenant's subscription counts against its quota; null if the service has not measured it.
The service notifies once in `once_per_seconds` for each value of the XPath `once_per`.
"""

_has_delay = subscription.c.delay_seconds.is_not(None)
Index("subscription_delay_seconds", subscription.c.delay_seconds, sqlite_where=_has_delay, postgresql_where=_has_delay)

_has_endpoint = subscription.c.endpoint.is_not(None)
Index("subscription_endpoint", subscription.c.endpoint, sqlite_where=_has_endpoint, postgresql_where=_has_endpoint)
Index(
    "subscription_delivered",
    subscription.c.subscription_id,
    subscription.c.endpoint,
    sqlite_where=_has_endpoint,
    postgresql_where=_has_endpoint,
)
_has_area = subscription.c.area.is_not(None)
Index("subscription_area", subscription.c.number, sqlite_where=_has_area, postgresql_where=_has_area)
_is_expected = subscription.c.expect_every_seconds.is_not(None)
Index("subscription_expected", subscription.c.number, sqlite_where=_is_expected, postgresql_where=_is_expected)
_RARELY_SET = {"isolated": "is_isolated", "suspended": "suspended_at", "once_per": "once_per", "named": "display_name"}
for _name, _column in _RARELY_SET.items():
    _is_set = subscription.c[_column].is_not(None)
    Index(f"sardonyx_subscription_{_name}", subscription.c.number, sqlite_where=_is_set, postgresql_where=_is_set)

unregistered = Table(
    "unregistered",
    metadata,
    Column("version", NUMBER, primary_key=True),
    Column("subscription", NUMBER, primary_key=True),
    Column("subscription_id", Text, nullable=False),
    Column("changed_at", MOMENT, nullable=False, server_default=_NOW),
)
"""The subscriptions that are no longer there, and the change that removed each one."""

document = Table(
    "document",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("document_id", Text, nullable=False),
    Column("stream", Text, nullable=False, server_default=""),
    Column("timestamp", EVENT_TIME),
    Column("received_at", MOMENT, nullable=False, server_default=_NOW),
    Column("payload", LargeBinary, nullable=False),
    UniqueConstraint("stream", "document_id"),
    Index(None, "stream", "number"),
    sqlite_autoincrement=True,
)
"""The documents, their bytes as received. A document of no stream has the empty one."""

document_alias = Table(
    "sardonyx_document_alias",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
    Column("alias", Text, primary_key=True),
    Index(None, "alias", "document"),
)
"""Hashes of the sender and id that an alert states and, after a `>`, of those that it refers to.
The alias of the id that the alert is stored under may be empty."""

document_key = Table(
    "sardonyx_document_key",
    metadata,
    Column("document", NUMBER, primary_key=True, autoincrement=False),
    Column("search_key", LargeBinary, index=True),
    Column("day", Integer),
)
"""The number that a document states, without case and punctuation, and the ordinal of the date that it states.

A foreign key would make PostgreSQL lock and write each document again, so retention deletes these rows itself."""

document_day = Table(
    "sardonyx_document_day",
    metadata,
    Column("is_stated", Boolean, primary_key=True),
    Column("day", Integer, primary_key=True, autoincrement=False),
    *(Column(name, NUMBER, nullable=False) for name in ("first_document", "last_document")),
)
"""The range of the documents that arrived on a day, or that state it. An undated document states its day of arrival."""

indexed = Table(
    "sardonyx_indexed",
    metadata,
    Column("profiles", Text, primary_key=True),
    Column("last_document", NUMBER, nullable=False),
)
"""At most one row: how far `document_key` and `document_day` are complete, and a hash of the profiles behind them."""

sample = Table(
    "sardonyx_sample",
    metadata,
    Column("number", NUMBER, primary_key=True, autoincrement=False),
    *(Column(name, Text, nullable=False) for name in ("owner", "stream", "digest", "document_id")),
    Column("received_at", MOMENT, nullable=False),
    Column("search_key", LargeBinary, index=True),
    Column("day", Integer),
    Column("payload", LargeBinary, nullable=False),
    UniqueConstraint("owner", "stream", "digest"),
    Index(None, "stream", "number"),
)
"""The documents that were uploaded without being published; see `store.samples`.

`owner` is a tenant's prefix, or empty. `digest` is a hash of the payload. `search_key` and `day` are as in
`document_key`."""

alert_outline = Table(
    "sardonyx_alert_outline",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("stream", "document_id")),
    Column("alias", Text, nullable=False, index=True),
    Column("outline", Text, nullable=False),
    Column("received_at", MOMENT, nullable=False),
    Index(None, "stream", "received_at"),
)
"""The documents that nobody wanted, and that a pipeline or a prefilter has therefore not stored in `document`.

`alias` is that of `document_alias`, or empty. `outline` is a JSON object with a hash of the content, and for an alert
with its id, sender, time, area and keys of `once_per`.
"""

notification = Table(
    "notification",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("notification_id", Text),
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE")),
    Column("document_id", Text, nullable=False),
    Column("subscription_id", Text, nullable=False),
    Column("result", Text),
    Column("notified_at", MOMENT, nullable=False, server_default=_NOW),
    Column("endpoint", Text),
    Column("details", Text),
    UniqueConstraint("document", "notification_id"),
    Index(None, "subscription_id", "number"),
    sqlite_autoincrement=True,
)
"""The log of notifications; whoever delivers them keeps the last `number` that was delivered.

`document` is null where a join made the document, which is not stored, and where a join found the document
of its last block in an earlier call of `Store.publish`. `notification_id` is null where it
follows from the two other ids (`sardonyx.notification_ids`). `endpoint` is where the subscription's notifications went
when this one was made. `result` is null for filters, and where it is in `shared_result`.
`details` is a JSON object for a notification that was made because time passed, such as an absence. Its `document`
is null, so that it is kept even if its document is already old. An uncertain pair of `NEXT` may have both.
The service also uses `details` to name the document of a last block that came in an earlier batch.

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
    Column("refused_at", MOMENT, nullable=False, server_default=_NOW),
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
read it. `timestamp` is the event time that the document came with.
"""

former_subscription = Table(
    "former_subscription",
    metadata,
    Column("number", NUMBER, primary_key=True),
    *(
        Column(name, subscription.c[name].type, nullable=subscription.c[name].nullable)
        for name in (
            "subscription_id",
            "query",
            "language",
            "namespaces",
            "ignore_namespaces",
            "stream",
            "notify_empty",
            "delay_seconds",
            "version",
            "endpoint",
        )
    ),
    Column("until_version", NUMBER, nullable=False),
    Column("changed_at", MOMENT, nullable=False, server_default=_NOW),
    Column("area", Text),
    Column("size_bytes", NUMBER),
    Column("once_per", Text),
    Column("once_per_seconds", Double),
)
"""Subscriptions with a delay that were replaced or removed by the change `until_version`: documents before it wait."""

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

derived_document = Table(
    "sardonyx_derived_document",
    metadata,
    Column("document_id", Text, primary_key=True),
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), index=True),
    Column("stream", Text, nullable=False),
    Column("payload", LargeBinary, nullable=False),
    Column("made_at", MOMENT),
)
"""Documents that a join published and somebody was notified of; they are deleted with the `document` that led there.

Those that were published because time passed have `made_at` instead, and are kept as long as their notifications.
"""

endpoint = Table(
    "endpoint",
    metadata,
    Column("endpoint_id", Text, primary_key=True),
    Column("url", Text, nullable=False),
    Column("secret", Text, nullable=False),
    Column("former_secret", Text),
    Column("owner", Text),
    Column("cursor", NUMBER, nullable=False),
    Column("tried_up_to", NUMBER),
    Column("attempts", Integer, nullable=False, server_default="0"),
    Column("failing_since", MOMENT),
    Column("due_at", MOMENT),
    Column("paused_at", MOMENT),
    Column("paused_reason", MESSAGE),
    Column("gap_up_to", NUMBER),
    Column("changed_at", MOMENT, nullable=False, server_default=_NOW),
    Column("former_secret_expires_at", MOMENT),
    Column("headers", Text),
    Column("channel", Text),
    Column("recipient", Text),
    Column("confirmation", Text),
    Column("unsubscribe_token", Text),
    *(Column(name, Text) for name in ("time_zone", "digest_at", "quiet_hours", "link_secret")),
    Column("held_until", MOMENT),
    Column("digest_up_to", NUMBER),
    Column("reader_links", Boolean, nullable=False, server_default=false()),
    Index("sardonyx_endpoint_unsubscribe_token", "unsubscribe_token"),
)
"""Where the service delivers notifications: those up to the number `cursor` have arrived.

After a failure the same notifications are sent again, up to `tried_up_to`, at `due_at`. `owner` is another endpoint,
which is told when this one is paused. Notifications up to `gap_up_to` were deleted before they could be delivered.
Requests are also signed with `former_secret` until `former_secret_expires_at`; null: until the next rotation.
`headers` is a JSON object. An endpoint with a `channel` has an empty `url`. `confirmation` is null where the
`recipient` need not agree, and otherwise `unsent`, `pending`, `confirmed` or `unsubscribed`.
`digest_at` has times of day with spaces between them. Notifications wait for the schedule until `held_until`, and
those up to `digest_up_to` are then sent as a digest. `link_secret` signs the links to what a digest leaves out,
and to single matches. With `reader_links`, the messages of all subscriptions have links that need no API key.
"""

linked_subscription = Table(
    "sardonyx_linked_subscription", metadata, Column("subscription", BigInteger, primary_key=True, autoincrement=False)
)
"""The numbers of the subscriptions that have reader links, whatever their endpoint's `reader_links` says."""

stop = Table(
    "sardonyx_stop",
    metadata,
    Column("reader", Text, primary_key=True),
    Column("subscription", BigInteger, primary_key=True, autoincrement=False, index=True),
    Column("subscription_id", Text, nullable=False),
    Column("stopped_at", MOMENT, nullable=False),
    Column("removed_after", BigInteger),
)
"""The subscriptions that a reader has stopped; see `store.service.delivery.readers`.

`removed_after` is the number of the log's last notification at the time when the subscription was removed."""

stop_secret = Table("sardonyx_stop_secret", metadata, Column("secret", Text, primary_key=True))
"""One row: the key that signs stop links, which outlive endpoints."""

stream_gaps = Table(
    "sardonyx_stream_gaps", metadata, Column("stream", Text, primary_key=True), Column("history", Text, nullable=False)
)
"""The gaps between the documents of each stream, as JSON; see `service.notices.quiet_streams`."""

channel = Table(
    "sardonyx_channel",
    metadata,
    Column("name", Text, primary_key=True),
    *(Column(name, Text, nullable=False) for name in ("fields", "secret")),
    Column("changed_at", MOMENT, nullable=False),
)
"""Channels beside those of the settings. `fields` is a JSON object; `secret` is the plain password, token or URL."""

confirmation = Table(
    "sardonyx_confirmation",
    metadata,
    Column("token_hash", Text, primary_key=True),
    *(Column(name, Text, nullable=False) for name in ("unsubscribe_token", "tenant", "channel", "mailbox")),
    Column("requested_at", MOMENT, nullable=False),
    *(Index(f"sardonyx_confirmation_{name}", name) for name in ("tenant", "mailbox", "requested_at")),
)
"""Unanswered requests that a recipient confirm an endpoint. They outlive the endpoint, since they are rate-limited.

`unsubscribe_token` identifies the endpoint and its recipient; `mailbox` is a hash of the normalised recipient.
"""

attempt = Table(
    "attempt",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("endpoint", Text, nullable=False),
    Column("first_notification", NUMBER, nullable=False),
    Column("last_notification", NUMBER, nullable=False),
    Column("attempted_at", MOMENT, nullable=False),
    Column("duration_ms", Double, nullable=False),
    Column("status", Integer),
    Column("answer", MESSAGE),
    Index(None, "endpoint", "last_notification"),
    sqlite_autoincrement=True,
)
"""Requests to endpoints, each with the notifications that it brought. `status` is null where there was no answer."""

source = Table(
    "source",
    metadata,
    Column("source_id", Text, primary_key=True),
    Column("stream", Text, primary_key=True),
    Column("etag", EXACT_TEXT),
    Column("last_modified", EXACT_TEXT),
    Column("checked_at", MOMENT),
    Column("succeeded_at", MOMENT),
    Column("due_at", MOMENT),
    Column("failures", Integer, nullable=False, server_default="0"),
    Column("error", MESSAGE),
    Column("repairs", Text),
    Column("backlog_since", MOMENT),
    Column("withheld_count", NUMBER),
    Column("first_polled_at", MOMENT),
)
"""What the service knows of feeds and folders that it reads.

`source_id` is the path, or the URL without credentials. `repairs` names the faults repaired in the last response,
separated by spaces. `backlog_since` is when a first poll began that does not notify, until that poll is complete.
`first_polled_at` keeps that time. `withheld_count` is how many documents the source has stored without notifying.
"""

source_item = Table(
    "source_item",
    metadata,
    Column("source_id", Text, primary_key=True),
    Column("stream", Text, primary_key=True),
    Column("item", EXACT_TEXT, primary_key=True),
    Column("mark", EXACT_TEXT, nullable=False),
)
"""The entries and files of sources that are published; what is no longer in its source stays for a week.

`item` is the hash of an entry or the name of a file, `mark` tells one content of it from another.
"""

seen = Table(
    "sardonyx_seen",
    metadata,
    *(Column(name, BigInteger, primary_key=True, autoincrement=False) for name in ("source", "part", "digest")),
    *(Column(name, BigInteger, nullable=False) for name in ("content", "published_s", "seen_s")),
    sqlite_with_rowid=False,
)
"""The records of snapshots, and the dated entries that have long left a feed. Key and `content` are hashes."""

feed = Table(
    "sardonyx_feed",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("source_id", "stream")),
    *(Column(name, Text, nullable=False) for name in ("tenant", "url")),
    Column("title", MESSAGE),
    Column("every_seconds", Double, nullable=False),
    Column("notify_backlog", Boolean, nullable=False),
    Column("added_at", MOMENT, nullable=False),
    Column("paused_at", MOMENT),
    Column("removed_at", MOMENT),
    Index("sardonyx_feed_tenant", "tenant"),
)
"""The feeds that were added through the API or the console. The operator is the empty tenant.

The key is that of `source`; a tenant's `source_id` begins with its prefix. `url` has the credentials. A removed feed
has an empty `url`, and stays as long as its items are remembered.
"""

stream = Table(
    "sardonyx_stream",
    metadata,
    Column("stream", Text, primary_key=True),
    Column("profile", Text),
    Column("keep_days", Double),
    Column("clock", Text),
)
"""The streams of feeds and uploads. Only one that was made for them has settings, which the settings file outranks."""

api_key = Table(
    "api_key",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("name", Text, nullable=False),
    Column("hash", Text, nullable=False, unique=True),
    Column("scopes", Text, nullable=False),
    Column("subscription_id", Text),
    Column("made_at", MOMENT, nullable=False, server_default=_NOW),
    Column("expires_at", MOMENT),
    Column("tenant", Text),
    Column("parent", NUMBER),
    sqlite_autoincrement=True,
)
"""Keys to the service: their SHA-256, and what they allow, separated by spaces.

One with a `subscription_id` reads the feed of this subscription, and nothing else. A key without a `tenant` is the
operator's. One with a `parent` is a browser session, which is revoked with the key that it signed in with
(0: none).
"""

tenant = Table(
    "sardonyx_tenant",
    metadata,
    Column("tenant_id", Text, primary_key=True),
    Column("streams", Text, nullable=False),
    Column("publish_streams", Text, nullable=False),
    Column("quotas", Text, nullable=False),
    Column("changed_at", MOMENT, nullable=False, server_default=_NOW),
)
"""The tenants of the service. The streams are JSON lists; `quotas` is a JSON object of those that are not the default.

The ids of a tenant's subscriptions, endpoints and own streams are stored with the prefix `@TENANT:`.
"""

usage = Table(
    "sardonyx_usage", metadata, Column("prefix", Text, primary_key=True), Column("full_at", Double, nullable=False)
)
"""On PostgreSQL, the POSIX time at which the tenant with a prefix has all of `notification_bytes_per_day` again."""

strike = Table(
    "sardonyx_strike",
    metadata,
    Column("subscription_id", Text, primary_key=True),
    Column("document", BigInteger, primary_key=True, autoincrement=False),
    Column("version", BigInteger, nullable=False),
    Column("struck_at", MOMENT, nullable=False),
)
"""On PostgreSQL, hashes of the documents on which a subscription has exceeded a quota, as it was at a version."""

for _table, _id, _order in (
    (subscription, "subscription_id", "number"),
    (notification, "subscription_id", "number"),
    (dead_letter, "subscription_id", "number"),
    (endpoint, "endpoint_id", "endpoint_id"),
):
    _is_owned = has_prefix(_table.c[_id])
    _key = (prefix_of(_table.c[_id]), _table.c[_order])
    Index(f"sardonyx_{_table.name}_prefix", *_key, sqlite_where=_is_owned, postgresql_where=_is_owned)

join_snapshot = Table(
    "sardonyx_join_snapshot",
    metadata,
    Column("tenant", Text, primary_key=True),
    Column("part", Integer, primary_key=True, autoincrement=False),
    Column("document", NUMBER, nullable=False),
    Column("content", LargeBinary, nullable=False),
    Column("advance", NUMBER),
)
"""The state of a tenant's joins after a `document` and an `advance`, in parts. The operator is the empty tenant."""

join_advance = Table(
    "sardonyx_join_advance",
    metadata,
    Column("number", NUMBER, primary_key=True, autoincrement=False),
    Column("tenant", Text, nullable=False),
    *(Column(name, NUMBER, nullable=False) for name in ("document", "time_us", "most", "calls")),
    Column("held", Text, nullable=False),
    Column("advanced_at", MOMENT, nullable=False),
    Column("pause", Text),
)
"""After a `document`, the deadlines of a tenant's joins that were due before `time_us` have fired.

That took so many `calls`, each of which ended after about `most` notifications. It left out the readers of the streams
in `held`, a JSON list. A row with a `pause` has fired nothing, but has begun or ended pauses of absences at `time_us`.
"""

join_clock = Table(
    "sardonyx_join_clock",
    metadata,
    Column("tenant", Text, primary_key=True),
    *(Column(name, NUMBER, nullable=False) for name in ("clock_us", "since_us")),
)
"""The largest timestamp of each stream set of a tenant's joins, and the service's uptime when it was reached.

`tenant` has the tenant, a space and the id of the stream set."""

dated_stream = Table(
    "sardonyx_dated_stream",
    metadata,
    Column("stream", EXACT_TEXT, primary_key=True),
    Column("is_dated", Boolean, nullable=False),
)
"""Whether the last document that joins got from a stream has stated its own time."""

single_watermark = Table(
    "sardonyx_single_watermark", metadata, Column("last_document", NUMBER, primary_key=True, autoincrement=False)
)
"""At most one row: the last document that a release before 0.4.0 has stored."""

uptime = Table(
    "sardonyx_uptime",
    metadata,
    Column("total_us", NUMBER, primary_key=True, autoincrement=False),
    Column("running_at", MOMENT, nullable=False),
)
"""At most one row: for how long services had run with joins over time, at the last heartbeat."""

outage = Table(
    "sardonyx_outage",
    metadata,
    *(Column(name, EXACT_TEXT, primary_key=True) for name in ("source", "stream")),
    Column("place", Integer, primary_key=True, autoincrement=False),
    Column("cause", Text, nullable=False),
    Column("since", MOMENT, nullable=False),
    Column("until", MOMENT),
)
"""When a source was not read, in the order of `place`. The empty `source` is the service itself."""

condition = Table(
    "sardonyx_condition",
    metadata,
    *(Column(name, EXACT_TEXT, primary_key=True) for name in ("subject", "stream", "kind", "cause")),
    Column("text", MESSAGE, nullable=False),
    Column("since", MOMENT, nullable=False),
    Column("due_at", MOMENT, nullable=False),
    Column("until", MOMENT),
    Column("events", BigInteger, nullable=False),
    Column("told_events", BigInteger, nullable=False),
    Column("state", Text, nullable=False),
    Column("has_returned", Boolean, nullable=False),
)
"""What is or was lately wrong, and what notices have said of that; see `store.service.conditions`."""

watch = Table(
    "sardonyx_watch",
    metadata,
    Column("last_letter", BigInteger, primary_key=True, autoincrement=False),
    Column("is_running", Boolean, nullable=False),
    Column("last_document", BigInteger),
)
"""At most one row: the last dead letter that notices have counted, whether a service has yet to stop in order, and
a document after which the service has published none."""

rule_check = Table(
    "sardonyx_rule_check", metadata, Column("last_document", BigInteger, primary_key=True, autoincrement=False)
)
"""One row: the last document that the service has checked for the fields that rules read."""

deleted = Table(
    "sardonyx_deleted", metadata, Column("reader", Text, primary_key=True), Column("up_to", BigInteger, nullable=False)
)
"""As `store.deleted_up_to`, for one subscription or a tenant's prefix. The row of the empty `reader` counts for all."""

pipeline = Table(
    "sardonyx_pipeline",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("source_id", "stream")),
    Column("options", Text, nullable=False),
    Column("is_revoked", Boolean, nullable=False),
    Column("run", Text, unique=True),
    Column("error", MESSAGE),
    Column("topic_id", Text),
    *(Column(name, MOMENT) for name in ("reported_at", "completed_until", "lost_at")),
    Column("interval_seconds", Double),
    Column("end_offsets", NUMBER),
    *(
        Column(name, NUMBER, nullable=False, server_default="0")
        for name in ("batches", "documents", "stored", "duplicates", "dead_letters", "notifications")
    ),
    *(Column(name, BigInteger, nullable=False, server_default="0") for name in ("reformatted", "replays", "repaired")),
    *(Column(name, Text) for name in ("attempted_batch", "attempted_settings")),
)
"""The sources that the service leaves to Spark; see `pipelines.Pipeline`. Only the driver with the token `run` may
publish one. `end_offsets` is the sum of the ends of its topic's partitions. `attempted_batch` names the batch that a
job may repeat, and `attempted_settings` is the token of the settings with which it last began that batch."""

pipeline_offset = Table(
    "sardonyx_pipeline_offset",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("source_id", "stream")),
    Column("partition", Integer, primary_key=True, autoincrement=False),
    Column("next_offset", NUMBER, nullable=False),
)
"""How far Spark has published the partitions of a topic."""

shared_settings = Table(
    "sardonyx_shared_settings",
    metadata,
    Column("token", Text, primary_key=True),
    Column("content", Text, nullable=False),
    Column("is_draining", Boolean, nullable=False),
)
"""One row while the service leaves sources to Spark: its publishing settings as JSON, without secrets. While it
`is_draining`, the service is about to replace it, and no task gets a lease."""

settings_lease = Table(
    "sardonyx_settings_lease",
    metadata,
    Column("lease", Text, primary_key=True),
    *(Column(name, Text, nullable=False) for name in ("source_id", "stream")),
)
"""A row for each portion of messages that a task has begun to publish, and not finished."""

pipeline_document = Table(
    "sardonyx_pipeline_document",
    metadata,
    Column(
        "document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True, autoincrement=False
    ),
    *(Column(name, Text) for name in ("source_id", "stream")),
    *(Column(name, NUMBER) for name in ("batch", "time_us")),
)
"""The documents that Spark has stored. Joins meet them where an advance names them, not in the order of their numbers.

While one waits for the joins, it has the key of its pipeline, its batch, and its event time."""

_is_unjoined = pipeline_document.c.source_id.is_not(None)
Index(
    "sardonyx_pipeline_document_unjoined",
    *(pipeline_document.c[name] for name in ("source_id", "stream", "time_us", "document")),
    sqlite_where=_is_unjoined,
    postgresql_where=_is_unjoined,
)

join_queue = Table(
    "sardonyx_join_queue",
    metadata,
    Column(
        "document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True, autoincrement=False
    ),
    Column("tenant", Text, primary_key=True),
    Column("stream", Text),
    *(Column(name, NUMBER) for name in ("time_us", "payload_bytes")),
)
"""The documents that were too far ahead for a tenant's joins. These joins meet them where an advance names them.

The columns after the key are null once the document is joined. The operator is the empty tenant."""

_is_waiting = join_queue.c.stream.is_not(None)
Index(
    "sardonyx_join_queue_waiting",
    *(join_queue.c[name] for name in ("tenant", "stream", "time_us", "document")),
    sqlite_where=_is_waiting,
    postgresql_where=_is_waiting,
)
