"""Looking after a subscription: pause, resume, rename and remove it. Each is a change for `Account.edit`."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from sardonyx.errors import InvalidFieldError, SubscriptionError
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone
from sardonyx.service.accounts.changes import Change, Definition, existing
from sardonyx.service.accounts.moving import on_new_thread
from sardonyx.service.accounts.names import require_free
from sardonyx.store.records import Registered, StoredSubscription
from sardonyx.store.service.delivery import backlog
from sardonyx.store.status import Status

__all__ = ["edit", "losses_by_pause", "pause", "remove_and_discard", "rename", "require", "resume", "waiting_count"]


def require(account: Account, subscription_id: str) -> StoredSubscription:
    """The subscription of an id. Raises `UnknownSubscriptionError`."""
    return existing(account.subscription(subscription_id), subscription_id)


def losses_by_pause(account: Account, known: StoredSubscription) -> list[str]:
    """What pausing a join costs besides the matches of the pause. It blocks."""
    join = known.subscription
    if join.language != "xscl" or not known.is_active:
        return []
    losses = []
    with suppress(SubscriptionError):  # the limits may have been lowered since
        if account.is_rebuilding(join.subscription_id) and not account.awaits_replies(join):
            losses.append("its replay is unfinished, so the notifications that wait for it are dropped")
        if stream := alone(account, join).index.published_stream(join.subscription_id):
            losses.append(f"the stream {stream} gets nothing from it")
    return losses


def pause(account: Account, subscription_id: str) -> Registered:
    """Match no further documents with a subscription; what it has matched is still delivered.

    The warnings are those of `losses_by_pause`. It blocks. Raises `UnknownSubscriptionError`, and `InvalidFieldError`
    for a join whose stream a running join reads.
    """
    losses: list[str] = []

    def paused(known: StoredSubscription | None) -> Status:
        losses[:] = losses_by_pause(account, existing(known, subscription_id))
        return Status(paused=True)

    made = account.edit(subscription_id, paused)
    return replace(made, warnings=(*losses, *made.warnings))


def resume(account: Account, subscription_id: str, *, may_publish: bool = True) -> Registered:
    """End a pause or a suspension.

    A paused join reads the stored documents, and reports the requests that have gone unanswered meanwhile. Any other
    result of the documents since the pause or suspension began notifies nobody.

    It blocks. Raises `UnknownSubscriptionError`, and what `Account.register` does.
    """

    def resumed(known: StoredSubscription | None) -> Definition:
        known = existing(known, subscription_id)
        return Definition(known.subscription, known.wishes, known.delay, Status(paused=False))

    return account.edit(subscription_id, resumed, may_publish=may_publish)


def rename(account: Account, subscription_id: str, name: str) -> None:
    """Give a subscription a name that no other has. It blocks. Raises `InvalidFieldError`."""
    if not (name := name.strip()):
        raise InvalidFieldError("type a name")
    if name != require(account, subscription_id).shown_name:
        require_free(account, name, subscription_id)
        account.edit(subscription_id, lambda _: Status("" if name == subscription_id else name))


def waiting_count(account: Account, subscription_id: str) -> int:
    """How many of a subscription's notifications are still to be delivered, counted up to 10,000. It blocks."""
    return backlog.waiting(account.store, account.scope.stored(subscription_id)).total()


def remove_and_discard(account: Account, subscription_id: str) -> None:
    """Remove a subscription, and deliver none of its waiting notifications.

    It blocks, and waits for the event loop, as `Account.edit` may. Raises `UnknownSubscriptionError`.
    """
    stored_id = account.scope.stored(subscription_id)
    current = account.scope.stored(require(account, subscription_id).endpoint)
    endpoint_ids = sorted(filter(None, {current, *backlog.waiting(account.store, stored_id)}))

    def remove() -> None:
        account.unregister(subscription_id)
        backlog.discard(account.store, stored_id, endpoint_ids)

    account.stages.delivery.while_stopped(endpoint_ids, remove)


async def edit(account: Account, subscription_id: str, change: Change, **options: Any) -> Registered:
    """`Account.edit` for the event loop."""
    return await on_new_thread(partial(account.edit, subscription_id, change, **options))
