"""A recipient's consent: confirmation requests with their rate limits and retries, confirming, and unsubscribing."""

from __future__ import annotations

import asyncio
import hashlib
import secrets
from datetime import timedelta
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.contracts.transports import CONFIRMATION_DAYS, Outcome
from sardonyx.service.delivery.attempts import Attempt, Supervised
from sardonyx.service.delivery.worker import TOLD_AFTER
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.service.wiring import Stages
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.delivery import confirmations, endpoints
from sardonyx.system.backoff import Backoff

__all__ = [
    "TooManyConfirmationsError",
    "check_rate",
    "confirm",
    "new_token",
    "request",
    "retry",
    "to_confirm",
    "to_unsubscribe",
    "unsubscribe",
]

_VALID = timedelta(days=CONFIRMATION_DAYS)
"""How long a link confirms, and an unanswered request counts against its recipient's limits."""
_PER_TENANT, _IN_ALL = 3, 10
"""Unanswered requests to one recipient."""
_BACKOFF, _COUNTED_BACKOFF = Backoff(30, longest=600), Backoff(600, longest=3600)
"""After a request that never left, and after any other, which uses up the recipient's limits."""
_UNDER_WAY = timedelta(minutes=10)
"""A request without an outcome, as after a crash, is tried again after so long."""
_NEW = timedelta(minutes=1)
"""For so long the first request is left to the call that has made the endpoint."""
_RETRIED = 100
"""Endpoints in one call of `retry`."""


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


class _NotDueError(Exception):
    """Since an endpoint was found due, it has been asked, changed or removed."""


async def request(stages: Stages, endpoint_id: str, *, only_if_due: bool = False) -> Attempt:
    """Ask an endpoint's recipient to confirm, and record the attempt. Raises `SettingsError`, and as `check_rate`."""
    token, store = new_token(), stages.store

    def reserve() -> Any:
        if only_if_due and not _due(stages, endpoint_id=endpoint_id):
            raise _NotDueError
        row = next(iter(endpoints.load(store, endpoint_id=endpoint_id)), None)
        if row is None or row.confirmation in (None, "confirmed"):
            raise SettingsError("this endpoint needs no confirmation")
        tenant, now = tenant_of(endpoint_id), stages.clock.now()
        check_rate(stages, stages.channels.find(row.channel, tenant), tenant, row.recipient)
        confirmations.add(
            store, now - _VALID, token_hash=_digest(token), unsubscribe_token=row.unsubscribe_token,
            tenant=tenant or "", channel=row.channel, mailbox=_mailbox(row.recipient), requested_at=now,
        )  # fmt: skip
        confirmations.note_unsent(store, row.unsubscribe_token, due_at=now + _UNDER_WAY)
        return row

    # It counts before it is sent, so neither concurrent nor aborted requests exceed the limits.
    async with stages.channels.reserving:
        row = await asyncio.to_thread(reserve)
    attempt = await stages.delivery.ask_to_confirm(row, f"{stages.channels.base_url}/confirm/{token}")
    if attempt.is_taken:
        await asyncio.to_thread(confirmations.mark_sent, store, row.unsubscribe_token)
        return attempt
    if attempt.outcome.is_unsent:
        await asyncio.to_thread(confirmations.withdraw, store, _digest(token))
    await _note_failure(stages, row.unsubscribe_token, attempt.outcome)
    return attempt


async def retry(stages: Stages) -> None:
    """Send the first confirmation requests that have failed and are due again, as far as the rate limits allow."""
    for row in await asyncio.to_thread(_due, stages):
        if stages.is_displaced:
            return
        try:
            await request(stages, row.endpoint_id, only_if_due=True)
        except _NotDueError:
            continue
        except (SettingsError, TooManyConfirmationsError) as error:
            await _note_failure(stages, row.unsubscribe_token, Outcome("retry", error.message))


def _due(stages: Stages, **wanted: str) -> list[Any]:
    now = stages.clock.now()
    return confirmations.due(stages.store, now, now - _NEW, _RETRIED, **wanted)


async def _note_failure(stages: Stages, unsubscribe_token: str, outcome: Outcome) -> None:
    """Back off or pause, and tell the owner, as an endpoint's worker does. It has none before its confirmation."""
    row = await asyncio.to_thread(to_unsubscribe, stages, unsubscribe_token)
    if row is None or row.confirmation != "unsent":
        return
    now, tell = stages.clock.now(), stages.publishing.notices.about_endpoint
    since, reason = row.failing_since or now, f"the confirmation link was not delivered: {outcome}"
    seconds = (_BACKOFF if outcome.is_unsent else _COUNTED_BACKOFF).seconds(row.attempts + 1, outcome.wait)
    values = {"attempts": row.attempts + 1, "failing_since": since, "due_at": now + timedelta(seconds=seconds)}
    if row.paused_at is not None or outcome.verdict == "gone":
        values["due_at"] = None
    if outcome.verdict == "gone" and row.paused_reason != endpoints.PAUSED_BY_USER:
        await tell("endpoint-paused", row.endpoint_id, since, reason)
        values |= {"paused_at": now, "paused_reason": reason}
    elif now - since >= TOLD_AFTER:
        await tell("endpoint-failing", row.endpoint_id, since, reason)
    await asyncio.to_thread(confirmations.note_unsent, stages.store, unsubscribe_token, **values)


def to_confirm(stages: Stages, token: str) -> Any | None:
    """The row of the endpoint that a confirmation link is for; None if it is unknown, used or expired."""
    return confirmations.endpoint_of(stages.store, _digest(token), stages.clock.now() - _VALID)


def to_unsubscribe(stages: Stages, token: str) -> Any | None:
    """The row of the endpoint that an unsubscribe link is for; None if it is gone or has another recipient."""
    return next(iter(endpoints.load(stages.store, unsubscribe_token=token)), None)


async def confirm(stages: Stages, endpoint: Any) -> None:
    """Begin to deliver to an endpoint, given as its row. Its backlog is sent too, unless it was unsubscribed."""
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
