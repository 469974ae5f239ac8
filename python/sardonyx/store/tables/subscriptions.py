"""The tables of the subscriptions, their changes and the store's version."""

from __future__ import annotations

from sqlalchemy import (
    Boolean,
    Column,
    Double,
    Index,
    Table,
    Text,
    false,
)

from sardonyx.store.column_types import MESSAGE, MOMENT
from sardonyx.store.tables.base import NOW, NUMBER, index_by_tenant, metadata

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
    Column("without_stream_up_to", NUMBER, nullable=False, server_default="0"),
)
"""One row: what tells this store from others, and the number of its last change.

`deleted_up_to` is the highest number of a notification that was deleted with its old document; those up to
`counted_up_to` are in the counts of their subscriptions, and those up to `counting_up_to` in the counts of
subscriptions up to the number `counted_subscription`. `notification_id_rules` is a JSON list of `[number, rule]`: up
to the first number the service issued ids by its default rule, and after each number by that rule. Other readers that
choose no rule get the ids up to the number `without_stream_up_to` by the rule `without_stream`. On SQLite,
`is_registering` is set inside a transaction that registers or removes subscriptions, for the triggers to skip it.
"""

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
    Column("changed_at", MOMENT, nullable=False, server_default=NOW),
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
    Column("pauses", Text),
    sqlite_autoincrement=True,
)
"""The subscriptions as they are now. `version` is the change that brought each one, `namespaces` a JSON object.

`delay_seconds` is how long notifications may wait; null: they are made at once. The service delivers them to
`endpoint`, notifies only of documents about `area` (GeoJSON), and tells the owner if no document matches for
`expect_every_seconds`. It counts the matches since the last change, some time after they happen.
A suspended subscription is not matched, and a paused one is suspended for the reason `status.PAUSED`;
its last pause ended at `resumed_at`. `pauses` is JSON with the starts and ends of its last pauses, in microseconds.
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

index_by_tenant(subscription, "subscription_id", "number")

unregistered = Table(
    "unregistered",
    metadata,
    Column("version", NUMBER, primary_key=True),
    Column("subscription", NUMBER, primary_key=True),
    Column("subscription_id", Text, nullable=False),
    Column("changed_at", MOMENT, nullable=False, server_default=NOW),
    Column("display_name", Text),
    Index("sardonyx_unregistered_id", "subscription_id", "version"),
)
"""The subscriptions that are no longer there, and the change that removed each one.

Their stored notifications are still shown under `display_name`. A removal in SQL does not record it.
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
    Column("changed_at", MOMENT, nullable=False, server_default=NOW),
    Column("area", Text),
    Column("size_bytes", NUMBER),
    Column("once_per", Text),
    Column("once_per_seconds", Double),
)
"""Subscriptions with a delay that were replaced or removed by the change `until_version`: documents before it wait."""
