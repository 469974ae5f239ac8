"""A recipient's consent: confirmation requests with their rate limits, confirming, and unsubscribing."""

from __future__ import annotations

import asyncio
import hashlib
import secrets
from datetime import timedelta
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.contracts.transports import CONFIRMATION_DAYS
from sardonyx.service.delivery.attempts import Attempt, Supervised
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.service.wiring import Stages
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.delivery import confirmations, endpoints

__all__ = [
    "TooManyConfirmationsError",
    "check_rate",
    "confirm",
    "new_token",
    "request",
    "to_confirm",
    "to_unsubscribe",
    "unsubscribe",
]

_VALID = timedelta(days=CONFIRMATION_DAYS)
"""How long a link confirms, and an unanswered request counts against its recipient's limits."""
_PER_TENANT, _IN_ALL = 3, 10
"""Unanswered requests to one recipient."""


class TooManyConfirmationsError(ThrottledError):
    """A recipient or a tenant has too many unanswered confirmation requests."""

    kinds = ("too_many_confirmations",)
    retry_after = 86_400


def new_token() -> str:
    """A secret for a link; hexadecimal, since chats take `_` for markup."""
    return secrets.token_hex(16)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _mailbox(recipient: str) -> str:
    """The same for the usual spellings of one mailbox.

    >>> _mailbox("A.na+storms@Example.org") == _mailbox("ana@example.org")
    True
    """
    local, at, domain = recipient.lower().lstrip("+").partition("@")
    return _digest(local.partition("+")[0].replace(".", "").replace("-", "") + at + domain)


def check_rate(stages: Stages, channel: Supervised, tenant: str | None, recipient: str) -> None:
    """Raise `TooManyConfirmationsError` if no further confirmation may be requested of a recipient."""
    now, store, mailbox = stages.clock.now(), stages.store, _mailbox(recipient)
    reason = None
    if (
        confirmations.count(store, now - _VALID, mailbox=mailbox, tenant=tenant or "") >= _PER_TENANT
        or confirmations.count(store, now - _VALID, mailbox=mailbox) >= _IN_ALL
    ):
        reason = f"this recipient has too many unanswered confirmation requests; each counts for {_VALID.days} days"
    elif tenant is not None:
        most = channel.transport.confirmations_per_day
        if confirmations.count(store, now - timedelta(days=1), tenant=tenant, channel=channel.name) >= most:
            reason = f"{most} confirmation requests of the last 24 hours are unanswered (confirmations_per_day)"
    if reason is not None:
        raise TooManyConfirmationsError(reason)


async def request(stages: Stages, endpoint_id: str) -> Attempt:
    """Ask an endpoint's recipient to confirm, and record the attempt. Raises `SettingsError`, and as `check_rate`."""
    token, store = new_token(), stages.store

    def reserve() -> Any:
        row = next(iter(endpoints.load(store, endpoint_id=endpoint_id)), None)
        if row is None or row.confirmation in (None, "confirmed"):
            raise SettingsError("this endpoint needs no confirmation")
        tenant, now = tenant_of(endpoint_id), stages.clock.now()
        check_rate(stages, stages.channels.find(row.channel, tenant), tenant, row.recipient)
        confirmations.add(
            store, now - _VALID, token_hash=_digest(token), unsubscribe_token=row.unsubscribe_token,
            tenant=tenant or "", channel=row.channel, mailbox=_mailbox(row.recipient), requested_at=now,
        )  # fmt: skip
        return row

    # It counts before it is sent, so neither concurrent nor aborted requests exceed the limits.
    async with stages.channels.reserving:
        row = await asyncio.to_thread(reserve)
    attempt = await stages.delivery.ask_to_confirm(row, f"{stages.channels.base_url}/confirm/{token}")
    if attempt.is_taken:
        await asyncio.to_thread(confirmations.mark_sent, store, row.unsubscribe_token)
    elif attempt.outcome.is_unsent:
        await asyncio.to_thread(confirmations.withdraw, store, _digest(token))
    return attempt


def to_confirm(stages: Stages, token: str) -> Any | None:
    """The row of the endpoint that a confirmation link is for; None if it is unknown, used or expired."""
    return confirmations.endpoint_of(stages.store, _digest(token), stages.clock.now() - _VALID)


def to_unsubscribe(stages: Stages, token: str) -> Any | None:
    """The row of the endpoint that an unsubscribe link is for; None if it is gone or has another recipient."""
    return next(iter(endpoints.load(stages.store, unsubscribe_token=token)), None)


async def confirm(stages: Stages, endpoint: Any) -> None:
    """Begin to deliver to an endpoint, given as its row, with what has waited for it."""
    await _answer(stages, endpoint, "confirmed")


async def unsubscribe(stages: Stages, endpoint: Any) -> None:
    """Deliver nothing to an endpoint, given as its row, until its recipient confirms again."""
    if endpoint.confirmation != "unsubscribed":
        await _answer(stages, endpoint, "unsubscribed")


async def _answer(stages: Stages, endpoint: Any, confirmation: str) -> None:
    await stages.delivery.change(
        endpoint.endpoint_id, confirmations.answer, unsubscribe_token=endpoint.unsubscribe_token,
        confirmation=confirmation, mailbox=_mailbox(endpoint.recipient),
    )  # fmt: skip
