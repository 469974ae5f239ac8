"""The changes of a subscription that `Account.edit` applies."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.model import Subscription
from sardonyx.store import Delivery
from sardonyx.store.records import StoredSubscription
from sardonyx.store.status import Status

__all__ = ["Change", "ChangedMeanwhileError", "Definition", "existing", "written_state"]


@dataclass(frozen=True, slots=True)
class Definition:
    """A whole subscription, as it is to be registered. Registering it ends a suspension."""

    subscription: Subscription
    wishes: Delivery = field(default_factory=Delivery)
    delay: timedelta | None = None
    status: Status = field(default_factory=Status)


type Change = Callable[[StoredSubscription | None], Definition | Status | None]
"""Gets the stored subscription, if there is one, and may be called again with a newer state.

A `Status` renames or pauses the subscription without compiling its query. None removes the subscription.
"""


class ChangedMeanwhileError(Exception):
    """Rolls back an edit whose subscription has changed since it was read."""


def existing(known: StoredSubscription | None, subscription_id: str) -> StoredSubscription:
    """The subscription that an edit needs. Raises `UnknownSubscriptionError`."""
    if known is None:
        raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription_id)
    return known


def written_state(known: StoredSubscription | None) -> object:
    """The fields of a subscription that edits write, without its counters."""
    if known is None:
        return None
    status = (known.display_name, known.paused_at, known.suspended_at)
    return known.number, known.subscription, known.wishes, known.delay_seconds, status
