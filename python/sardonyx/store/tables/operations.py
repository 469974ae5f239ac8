"""The tables of API keys, tenants, and the service's watch for faults."""

from __future__ import annotations

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Double,
    Table,
    Text,
)

from sardonyx.store.column_types import EXACT_TEXT, MESSAGE, MOMENT
from sardonyx.store.tables.base import NOW, NUMBER, metadata

fence = Table("sardonyx_fence", metadata, Column("token", Text, primary_key=True))
"""On PostgreSQL, one row: the fencing token of the service that last claimed the store."""

api_key = Table(
    "api_key",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("name", Text, nullable=False),
    Column("hash", Text, nullable=False, unique=True),
    Column("scopes", Text, nullable=False),
    Column("subscription_id", Text),
    Column("made_at", MOMENT, nullable=False, server_default=NOW),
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
    Column("changed_at", MOMENT, nullable=False, server_default=NOW),
)
"""The tenants of the service. The streams are JSON lists; `quotas` is a JSON object of the overridden quotas.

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
"""The current and recent faults, and the state of their notices; see `store.service.conditions`."""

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

stream_gaps = Table(
    "sardonyx_stream_gaps", metadata, Column("stream", Text, primary_key=True), Column("history", Text, nullable=False)
)
"""The gaps between the documents of each stream, as JSON; see `service.notices.quiet_streams`."""
