"""An account's notices: what is wrong at present, and the address that is told.

Nothing else is stored of the address than an endpoint and a subscription to the stream `notices`.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial

from sardonyx.errors import SettingsError
from sardonyx.model import Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.destination import Destination, check_destination
from sardonyx.service.accounts.moving import on_new_thread
from sardonyx.service.notices.condition_texts import heading, name_of, subject_labels, text_with_advice
from sardonyx.service.notices.conditions import KINDS
from sardonyx.store import Delivery
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.records import EndpointState, StoredSubscription
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.delivery.endpoints import BacklogError
from sardonyx.wording import numbered

__all__ = [
    "SUBSCRIPTION",
    "Fault",
    "address",
    "check_settings",
    "faults",
    "follow_settings",
    "is_for_address",
    "is_in_settings",
    "set_address",
    "unset",
]

SUBSCRIPTION = "all notices"
_QUERY = "/notice[not(@kind = 'subscription-silent' or @kind = 'endpoint-failing' or @kind = 'endpoint-paused')]"
"""Those kinds go to the subscription or the `owner`. An endpoint without an owner causes `endpoint-unreachable`."""
_log = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class Fault:
    """A condition as its owner sees it."""

    kind: str
    subject: str | None
    stream: str | None
    title: str
    text: str
    since: datetime
    until: datetime | None
    events: int

    def is_recent(self, now: datetime) -> bool:
        """Whether it lasts, or has happened in the last 24 hours."""
        if self.kind == "endpoint-repeat":  # it is reported only once the endpoint answers again
            return False
        return self.until is None or (self.events > 0 and now - self.until < timedelta(days=1))


def faults(account: Account, *, with_new: bool = False) -> list[Fault]:
    """An account's conditions: those that last, and then those of the last week, each newest first. It blocks.

    `with_new` adds those that have not yet lasted long enough for a notice, unless they are normal if brief.
    """
    prefix, now = account.scope.prefix, account.clock.now()
    own = {
        key: each
        for key, each in account.stages.publishing.conditions.all().items()
        if prefix_in(key.subject) == prefix and key.kind in KINDS
        if each.events or each.due_at <= now or (with_new and not KINDS[key.kind].is_normal_if_brief)
    }
    titles = subject_labels(account.store, own)
    found = [
        Fault(
            key.kind, name_of(key) or None, account.scope.shown(key.stream) or None, heading(key, titles),
            text_with_advice(key, each), each.since, each.until, each.events,
        )
        for key, each in own.items()
    ]  # fmt: skip
    return sorted(found, key=lambda each: (each.until is None, each.until or each.since), reverse=True)


def address(account: Account) -> EndpointState | None:
    """The endpoint that gets an account's notices. It blocks."""
    known = account.subscription(SUBSCRIPTION)
    if known is None or known.endpoint is None or known.subscription.stream != NOTICES:
        return None
    return account.endpoint(known.endpoint)


def is_for_address(known: StoredSubscription) -> bool:
    """Whether a subscription is as `set_address` makes it."""
    return (known.subscription.query, known.subscription.stream) == (_QUERY, NOTICES)


def is_in_settings(account: Account) -> bool:
    """Whether the settings file names the address, which then cannot be changed here."""
    return account.tenant_id is None and account.settings.notices is not None


async def set_address(account: Account, channel: str, recipient: str | None) -> EndpointState:
    """Send an account's notices to a recipient on a channel. Raises `SettingsError` and `QuotaError`."""
    _require_changeable(account)
    return await _set(account, channel, recipient)


async def unset(account: Account) -> None:
    """Send an account's notices to nobody. Raises `SettingsError`."""
    _require_changeable(account)
    if (current := await asyncio.to_thread(address, account)) is not None:
        await asyncio.to_thread(account.unregister, SUBSCRIPTION)
        if await asyncio.to_thread(account.user_of, current.endpoint_id) is None:
            with suppress(BacklogError):  # the endpoint stays until its notifications are delivered or discarded
                await endpoints.remove(account, current.endpoint_id)


def check_settings(operator: Account) -> None:
    """Raise `SettingsError` if the channel of the setting `notices` cannot send to its recipient."""
    if (wanted := operator.settings.notices) is not None:
        try:
            check_destination(operator.stages, NOTICES, Destination(None, None, None, wanted.channel, wanted.recipient))
        except SettingsError as error:
            raise SettingsError(f"notices: {error}") from None


async def follow_settings(operator: Account) -> None:
    """Apply the setting `notices`. Raises `SettingsError`."""
    if (wanted := operator.settings.notices) is not None:
        try:
            await _set(operator, wanted.channel, wanted.recipient, resumes=False)
        except DATABASE_ERRORS as error:  # the service has to start on a full disk too
            _log.error("the setting notices is ignored until the next start: %s", getattr(error, "orig", error))


def _require_changeable(account: Account) -> None:
    if is_in_settings(account):
        raise SettingsError("the settings file names the address for notices; change it there")


async def _set(account: Account, channel: str, recipient: str | None, *, resumes: bool = True) -> EndpointState:
    current = await asyncio.to_thread(address, account)
    if current is not None and (current.channel, current.recipient) == (channel, recipient):
        return await endpoints.resume(account, current.endpoint_id) if current.paused_at and resumes else current
    name = await asyncio.to_thread(_endpoint_name, account, current)
    is_kept = current is not None and name == current.endpoint_id
    state = await endpoints.put(account, name, channel=channel, recipient=recipient, ask=False)
    try:
        subscription = Subscription(SUBSCRIPTION, _QUERY, stream=NOTICES)
        await on_new_thread(partial(account.register, subscription, Delivery(endpoint=name)))
    except Exception:
        if not is_kept:
            await endpoints.remove(account, name)
        raise
    if state.confirmation == "unsent":
        await endpoints.ask_to_confirm(account, name)
    # The notices that a mistyped address has refused still wait.
    return state if state.paused_at is None else await endpoints.resume(account, name)


def _endpoint_name(account: Account, current: EndpointState | None) -> str:
    """An endpoint that alerts use too keeps its address."""
    if current is None and account.subscription(SUBSCRIPTION) is not None:
        raise SettingsError(f"the subscription {SUBSCRIPTION!r} is in the way; remove it, or give it another id")
    if current is not None and len(account.users_of(current.endpoint_id, 2)) == 1:
        return current.endpoint_id
    return next(each for each in numbered(NOTICES, "-") if account.endpoint(each) is None)
