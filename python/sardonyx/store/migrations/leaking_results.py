"""Up to release 0.7.0, a query such as `/* except //card` was accepted, and its results kept the named nodes."""

from __future__ import annotations

import sqlalchemy as sa

from sardonyx.broker import QuietBroker
from sardonyx.store.tenants import as_subscription

__all__ = ["withhold"]

_REFUSAL = "`except` leaves out only whole items"
_CANDIDATES = sa.text(
    "SELECT subscription_id, query, language, namespaces, stream, ignore_namespaces, notify_empty FROM subscription "
    "WHERE language IN ('xquery', 'xscl') AND query LIKE '%except%' ORDER BY number"
).columns(ignore_namespaces=sa.Boolean, notify_empty=sa.Boolean)
_DETACH_WAITING = (
    sa.text(
        "UPDATE notification SET endpoint = NULL WHERE subscription_id = :name "
        "AND number > (SELECT endpoint.cursor FROM endpoint WHERE endpoint_id = notification.endpoint)"
    ),
    sa.text(
        "UPDATE sardonyx_held_notification SET endpoint = NULL WHERE subscription_id = :name AND endpoint IS NOT NULL"
    ),
)
_REPORT = sa.text("INSERT INTO dead_letter (subscription_id, kind, message) VALUES (:name, :kind, :message)")


def withhold(connection: sa.Connection) -> None:
    """Send no waiting result of such a query. The results stay in the log, and a dead letter counts them."""
    candidates = [as_subscription(row) for row in connection.execute(_CANDIDATES)]
    if not candidates:
        return
    for refusal in QuietBroker().register_many(candidates).refused:
        if _REFUSAL not in refusal.message:
            continue
        subscription = {"name": refusal.subscription_id}
        if count := sum(connection.execute(update, subscription).rowcount for update in _DETACH_WAITING):
            message = f"the results that waited at the upgrade are not delivered ({count:,}): {refusal.message}"
            connection.execute(_REPORT, {**subscription, "kind": refusal.kind, "message": message})
