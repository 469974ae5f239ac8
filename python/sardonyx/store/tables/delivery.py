"""The tables of endpoints, channels and readers."""

from __future__ import annotations

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Double,
    Index,
    Integer,
    Table,
    Text,
    false,
)

from sardonyx.store.column_types import MESSAGE, MOMENT
from sardonyx.store.tables.base import NOW, NUMBER, index_by_tenant, metadata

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
    Column("changed_at", MOMENT, nullable=False, server_default=NOW),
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
    Column("with_document", Boolean, nullable=False, server_default=false()),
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
With `with_document`, the results of transformations and of joins with `SELECT` come with their documents.
"""

index_by_tenant(endpoint, "endpoint_id", "endpoint_id")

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

channel = Table(
    "sardonyx_channel",
    metadata,
    Column("name", Text, primary_key=True),
    *(Column(name, Text, nullable=False) for name in ("fields", "secret")),
    Column("changed_at", MOMENT, nullable=False),
)
"""Channels added in the console. `fields` is a JSON object; `secret` is the plain password, token or URL."""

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
