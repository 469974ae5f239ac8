"""Removed subscriptions keep their names, and the console's hourly alerts wait for their endpoint's schedule."""

import re
import secrets
from collections import defaultdict
from typing import Any

import sqlalchemy as sa
from alembic import op

from sardonyx.wording import numbered

revision = "0039"
down_revision = "0038"

_HOURLY = sa.text("""
SELECT s.subscription_id, s.endpoint, s.query LIKE :comment OR l.subscription IS NOT NULL AS is_marked
FROM subscription AS s LEFT JOIN sardonyx_linked_subscription AS l ON l.subscription = s.number
WHERE s.delay_seconds = 3600 ORDER BY s.number
""").bindparams(comment="%\n(: rule %")
_ENDPOINT = sa.text("SELECT * FROM endpoint WHERE endpoint_id = :name")
_USERS = sa.text("SELECT count(*) FROM subscription WHERE endpoint = :name")
_SCHEDULE = sa.text("""
UPDATE endpoint SET digest_at = :digest_at, time_zone = coalesce(time_zone, 'UTC') WHERE endpoint_id = :name
""")
_COPIED = """url, secret, former_secret, former_secret_expires_at, headers, with_document, owner, channel, recipient,
    paused_at, paused_reason, time_zone, quiet_hours, reader_links"""
_COPY = sa.text(f"""
INSERT INTO endpoint (endpoint_id, cursor, link_secret, unsubscribe_token, confirmation, {_COPIED})
SELECT :copy, (SELECT coalesce(max(number), 0) FROM notification), :link_secret,
    CASE WHEN unsubscribe_token IS NOT NULL THEN :token END,
    CASE WHEN confirmation = 'pending' THEN 'unsent' ELSE confirmation END, {_COPIED}
FROM endpoint WHERE endpoint_id = :name
""")
_END_DELAY = sa.text("UPDATE subscription SET delay_seconds = NULL, endpoint = :new WHERE subscription_id = :name")
_REDIRECT = "UPDATE {} SET endpoint = :new WHERE subscription_id = :name AND endpoint = :old"
_TENANT = re.compile(r"\A@[^:]*:")


def upgrade() -> None:
    """Up to release 0.7.0, the console saved an hourly alert as a subscription with a delay."""
    connection = op.get_bind()
    op.add_column("unregistered", sa.Column("display_name", sa.Text))
    op.create_index("sardonyx_unregistered_id", "unregistered", ["subscription_id", "version"])
    by_endpoint: dict[str | None, list[Any]] = defaultdict(list)
    for row in connection.execute(_HOURLY).all():
        by_endpoint[row.endpoint].append(row)
    for endpoint_id, subscriptions in by_endpoint.items():
        endpoint = connection.execute(_ENDPOINT, {"name": endpoint_id}).first()
        is_of_console = endpoint is not None and _is_named_by_console(endpoint)
        if alerts := [row.subscription_id for row in subscriptions if is_of_console or row.is_marked]:
            _convert(connection, alerts, endpoint)


def _is_named_by_console(endpoint: Any) -> bool:
    """The console names an endpoint after its recipient."""
    stem = re.sub(r"[^A-Za-z0-9._]+", "-", endpoint.recipient or "").strip("-.")[:60]
    name = _TENANT.sub("", endpoint.endpoint_id)
    return "@" in (endpoint.recipient or "") and name.startswith(stem)


def _convert(connection: sa.Connection, alerts: list[str], endpoint: Any) -> None:
    """The triggers for direct writes keep each alert in `former_subscription`, for the documents that wait for it."""
    old = None if endpoint is None else endpoint.endpoint_id
    new = old
    if endpoint is not None and endpoint.digest_at is None:
        if connection.scalar(_USERS, {"name": old}) > len(alerts):
            new = _copy(connection, endpoint.endpoint_id)
        connection.execute(_SCHEDULE, {"name": new, "digest_at": _full_hours(endpoint.quiet_hours)})
    rows = [{"name": name, "old": old, "new": new} for name in alerts]
    connection.execute(_END_DELAY, rows)
    for table in ("former_subscription", "sardonyx_held_notification") if new != old else ():
        connection.execute(sa.text(_REDIRECT.format(table)), rows)


def _copy(connection: sa.Connection, endpoint_id: str) -> str:
    """Make another endpoint for the same webhook or recipient, who need not confirm again; returns its id."""
    name = _TENANT.sub("", endpoint_id)
    candidates = numbered(f"{endpoint_id.removesuffix(name)}{name[:80]}-hourly", "-")
    copy = next(each for each in candidates if connection.execute(_ENDPOINT, {"name": each}).first() is None)
    tokens = {"link_secret": secrets.token_hex(16), "token": secrets.token_hex(16)}
    connection.execute(_COPY, {"name": endpoint_id, "copy": copy, **tokens})
    return copy


def _full_hours(quiet_hours: str | None) -> str | None:
    hours = [f"{hour:02}:00" for hour in range(24)]
    if quiet_hours is not None:
        start, end = quiet_hours.split("-")
        hours = [hour for hour in hours if (not start <= hour < end if start < end else end <= hour < start)]
    return " ".join(hours) or None
