"""How near each key of a total is to its threshold, calculated from the stored documents.

The join state cannot list its totals. So the documents of the current window are joined again, all with one timestamp
and under a condition that always holds. That gives one notification for each key, with its total.
"""

from __future__ import annotations

import time
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal, InvalidOperation
from typing import NamedTuple
from xml.etree.ElementTree import fromstring

from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.outline import outline_of
from sardonyx.joins.reception import Reception
from sardonyx.model import Document, Notification, to_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, holding
from sardonyx.service.joins.details.rule_comments import without_comment
from sardonyx.store.reading import history
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.activity import resumed_at, untimely_documents

__all__ = ["Standing", "Standings", "standings_of"]

_DOCUMENTS = 1000
_KEYS = 10_000
_SHOWN = 10


class Standing(NamedTuple):
    """The total of one key."""

    key: str
    total: Decimal


@dataclass(frozen=True, slots=True)
class Standings:
    """The largest totals, or the smallest if the alert waits for a total to fall."""

    first: list[Standing]
    key_count: int
    threshold: Decimal
    is_partial: bool
    """Whether the join may have counted documents or keys that are left out here."""


def standings_of(account: Account, known: StoredSubscription) -> Standings | None:
    """The totals of the documents in the current window that have arrived since a subscription was saved or resumed.

    None unless it is an active total over one block of stored documents, whose query ends with its only comparison.
    It blocks, within the limits of a backtest. Raises `SubscriptionError` and `QuotaError`.
    """
    join, name = known.subscription, known.subscription.subscription_id
    if join.language != "xscl" or not known.is_active or known.area:
        return None
    stored_id, publishing = account.scope.stored(name), account.stages.publishing
    if (running := publishing.deadlines.find(stored_id)) is None:
        return None
    owner, _, running_outline = running
    if running_outline.reads_derived:
        return None
    join = replace(join, query=without_comment(join.query))
    with account.metered():
        outline = outline_of(alone(account, join).index, name)
        if outline is None or outline.window_us is None or outline.has_constructor:
            return None
        ends_with_having = outline.having and join.query.rstrip().endswith(outline.having)
        if (len(outline.blocks), len(outline.comparisons)) != (1, 1) or not ends_with_having:
            return None
        _, operator, threshold = outline.comparisons[0]
        index = alone(account, replace(join, query=f"{join.query} or count() > 0")).index
        settings, limits, now = account.owner.budget(), account.settings.limits, account.clock.now()
        engine = JoinEngine(index, settings.joins.for_core(), settings.limits.cost_limit)
        reception, window = Reception(settings.joins, is_replay=True), timedelta(microseconds=outline.window_us)
        saved_at = max(known.changed_at, resumed_at(account, name) or known.changed_at)
        period = min(window, now - saved_at)
        is_partial = _outlasts_retention(account, outline.streams[0], period)
        refused = untimely_documents(account, stored_id, owner, now - period)
        deadline, size = time.thread_time() + limits.backtest_seconds, 0
        newest = datetime.min.replace(tzinfo=UTC)
        for count, row in enumerate(history.newest_published(account.store, outline.streams[0], account.scope)):
            if row.received_at < saved_at or now - row.received_at > window:
                break
            if (
                count == _DOCUMENTS
                or (size := size + row.size) > limits.backtest_bytes
                or time.thread_time() > deadline
            ):
                is_partial = True
                break
            if row.number in refused:
                continue
            newest = max(newest, timestamp := row.timestamp or row.received_at)
            if now - timestamp > window:
                is_partial |= newest - timestamp <= window  # the join's clock may be as far behind as its documents
                continue
            with holding(row.size):
                payload = row.payload or history.payload_of(account.store, row.number) or b""
                arrived = reception.receive([Document(str(row.number), payload, row.stream or None, now)], now)
                is_partial |= bool(engine.join(arrived).objects(arrived).dead_letters)
        now_us = to_microseconds(now)
        fired = engine.advance(now_us + 1, now_us, limit=_KEYS).objects(now_us)
        found = [standing for standing in map(_standing, fired.notifications) if standing is not None]
    found.sort(key=lambda standing: (standing.total if "<" in operator else -standing.total, standing.key))
    is_partial |= len(fired) >= _KEYS or len(found) < len(fired)
    return Standings(found[:_SHOWN], len(found), Decimal(threshold), is_partial)


def _outlasts_retention(account: Account, stream: str | None, period: timedelta) -> bool:
    """Whether retention may have deleted documents of the last `period`, in one stream or else in any."""
    keep_days = account.stages.publishing.population.keep_days
    limits = (keep_days.get(name) for name in (account.streams if stream is None else [stream]))
    return any(days is not None and days < period / timedelta(days=1) for days in limits)


def _standing(notification: Notification) -> Standing | None:
    result = fromstring(notification.result or "<result/>")  # noqa: S314  the core has written it, without a DTD
    try:
        total = Decimal(result.findtext("total", ""))
    except InvalidOperation:
        return None
    return Standing(", ".join(filter(None, notification.key))[:200], total) if total.is_finite() else None
