"""Including the stored documents and samples in a join that has started without them."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, NamedTuple

from sardonyx.errors import InvalidFieldError
from sardonyx.joins.outline import outline_of
from sardonyx.joins.rebuilt import reach_us
from sardonyx.model import from_microseconds, to_microseconds
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone
from sardonyx.service.accounts.changes import existing
from sardonyx.service.accounts.ownership import with_owner
from sardonyx.store.joins import included_samples, join_rebuilds
from sardonyx.store.reading import history
from sardonyx.store.records import StoredSubscription
from sardonyx.store.subscriptions import lock_subscriptions, next_version

__all__ = ["LeftOut", "include", "left_out"]


class LeftOut(NamedTuple):
    """The documents that a join does not count, although they are stored and were received within the join's window."""

    has_documents: bool = False
    samples: Sequence[int] = ()

    def __bool__(self) -> bool:
        return self.has_documents or bool(self.samples)


class _Window(NamedTuple):
    streams: Sequence[str | None]
    since: datetime


def left_out(account: Account, known: StoredSubscription) -> LeftOut:
    """Nothing unless the subscription is a running join or payment rule. It blocks, and raises `SubscriptionError`."""
    if known.is_active and (of_ledger := account.stages.ledgers.left_out(known.number)) is not None:
        return LeftOut(*of_ledger)
    if known.subscription.language != "xscl" or not known.is_active:
        return LeftOut()
    owner, known = with_owner(account, known)
    window = _window(owner, known)
    with owner.store.reading() as connection:
        began = join_rebuilds.beginning(connection, owner.scope.stored(known.subscription.subscription_id))
        samples = included_samples.left_out(connection, owner.scope, known.number, *window)
    if began is None or began <= window.since:
        return LeftOut(False, samples)
    newest = (
        next(history.published_until(owner.store, name, owner.scope, began), None) for name in set(window.streams)
    )
    return LeftOut(any(row is not None and row.received_at >= window.since for row in newest), samples)


def include(account: Account, subscription_id: str) -> None:
    """Let a running join count its `left_out` documents, as if it had done so from its start.

    Its open deadlines stay, and nothing is reported again. It blocks. Raises `UnknownSubscriptionError`,
    `SubscriptionError`, and `InvalidFieldError` if the subscription is not running.
    """
    owner, known = with_owner(account, existing(account.subscription(subscription_id), subscription_id))
    if not known.is_active:
        raise InvalidFieldError("resume the alert first")
    if not left_out(owner, known) or account.stages.ledgers.include(known.number):
        return
    window = _window(owner, known)
    with owner.store.writing() as connection:
        lock_subscriptions(connection)
        _write(connection, owner, known, window)
    owner.stages.publishing.refresh()
    owner.stages.joins.rebuild(after_registration=True)


def _write(connection: Any, owner: Account, known: StoredSubscription, window: _Window) -> None:
    name = known.subscription.subscription_id
    current = existing(owner.subscription_in(connection, name), name)
    if (current.subscription, current.is_active) != (known.subscription, True):
        raise InvalidFieldError("the alert has just been changed; try again")
    next_version(connection)  # so that a replay which is running starts again
    samples = included_samples.left_out(connection, owner.scope, current.number, *window)
    included_samples.add(connection, current.number, samples)
    join_rebuilds.include(connection, owner.scope.stored(name), samples, owner.clock.now())


def _window(owner: Account, known: StoredSubscription) -> _Window:
    name = known.subscription.subscription_id
    index = alone(owner, known.subscription).index
    outline = outline_of(index, name)
    assert outline is not None
    since_us = to_microseconds(owner.clock.now()) - reach_us(index, name)
    return _Window(outline.streams, from_microseconds(max(since_us, 0)))
