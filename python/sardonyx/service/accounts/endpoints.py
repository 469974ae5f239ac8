"""Endpoints: made, changed, moved in the log, and removed. Ids are those of the account that is given."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine, Mapping, Sequence
from datetime import datetime
from functools import partial, wraps
from typing import Any, ParamSpec, TypeVar

from sardonyx.errors import SettingsError
from sardonyx.model import Subscription
from sardonyx.service.accounts import consent
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.destination import Destination, check_destination, columns_of
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.quotas import exceeded
from sardonyx.service.schedules import Schedule
from sardonyx.service.tenants.admission import check_endpoint
from sardonyx.store import Delivery, Store
from sardonyx.store.delivery import endpoints, log
from sardonyx.store.records import EndpointState
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.tenants import Holdings

__all__ = ["ask_to_confirm", "pause", "put", "remove", "resume", "test"]

_Given = ParamSpec("_Given")
_Made = TypeVar("_Made")
_NAME = re.compile(r"[A-Za-z0-9._-]{1,100}")


def _in_turn(work: Callable[_Given, Coroutine[Any, Any, _Made]]) -> Callable[_Given, Coroutine[Any, Any, _Made]]:
    """Let those who change endpoints take turns: each looks first, and changes what it saw."""

    @wraps(work)
    async def wait(*given: _Given.args, **named: _Given.kwargs) -> _Made:
        account: Any = given[0]
        endpoint_id = given[1] if len(given) > 1 else named["endpoint_id"]
        async with account.stages.changing_endpoints[prefix_in(account.scope.stored(endpoint_id))]:
            return await work(*given, **named)

    return wait


async def put(
    account: Account, endpoint_id: str, url: str | None = None, *, secret: str | None = None, owner: str | None = None,
    headers: Mapping[str, str] | None = None, channel: str | None = None, recipient: str | None = None,
    digest_at: Sequence[str] = (), quiet_hours: str | None = None, time_zone: str | None = None, ask: bool = True,
) -> EndpointState:  # fmt: skip
    """Make an endpoint, which gets notifications from now on, or change one, which goes on where it is.

    A webhook has a `url`. Without `secret` or `headers` it keeps its own; a replaced secret signs too, for
    `former_secret_days`. Any other endpoint has a `channel`, and a new `recipient` may be asked to confirm. `owner` is
    another endpoint, which is told when this one does not work. `digest_at`, such as `["08:00"]`, and `quiet_hours`,
    such as `"22:00-07:00"`, are in the `time_zone`, by default that of the settings. Without `ask`, the caller
    calls `ask_to_confirm`. Raises `SettingsError`, and `QuotaError`, also for too many confirmation requests.
    """
    destination = Destination(url, secret, headers, channel, recipient)
    read_schedule = partial(Schedule.of, time_zone or account.stages.settings.time_zone, digest_at, quiet_hours)
    state = await _put(account, endpoint_id, destination, owner, read_schedule)
    if state.confirmation != "unsent" or not ask:
        return state
    await ask_to_confirm(account, endpoint_id)
    return await _known(account, endpoint_id)


@_in_turn
async def _put(
    account: Account, endpoint_id: str, destination: Destination, owner: str | None,
    read_schedule: Callable[[], Schedule],
) -> EndpointState:  # fmt: skip
    schedule = await asyncio.to_thread(read_schedule)  # in turn, so that changes keep their order
    name = account.scope.stored(endpoint_id)
    await asyncio.to_thread(check_destination, account.stages, name, destination)
    holder = account.account_of(name)  # the operator may name a tenant's
    if not _NAME.fullmatch(holder.scope.shown(name)):
        raise SettingsError(f"{endpoint_id!r} is not a valid endpoint name; it may have letters, digits, '.', '_', '-'")
    known = await asyncio.to_thread(account.endpoint, endpoint_id)
    if owner is not None:
        is_other = owner != endpoint_id and prefix_in(account.scope.stored(owner)) == holder.scope.prefix
        if not is_other or await asyncio.to_thread(account.endpoint, owner) is None:
            raise SettingsError(f"owner is {owner!r}; it must be another endpoint")
    owner = account.scope.stored(owner)
    quotas = holder.quotas
    if known is None and quotas is not None and await asyncio.to_thread(holder.endpoint_count) >= quotas.endpoints:
        raise exceeded("endpoints", quotas.endpoints, "too many endpoints")
    values = await asyncio.to_thread(columns_of, account.stages, name, destination, known)
    if quotas is not None:
        await asyncio.to_thread(check_endpoint, Holdings(account.store), quotas, name, values)
    values |= {"owner": owner, "changed_at": account.clock.now(), **schedule.columns()}
    await asyncio.to_thread(_tell_owner, account, name, owner)  # first, as a quota may refuse it
    await account.stages.delivery.change(name, endpoints.create if known is None else endpoints.update, **values)
    return await _known(account, endpoint_id)


def _tell_owner(caller: Account, endpoint_id: str, owner: str | None) -> None:
    """Subscribe the owner to notices about an endpoint; both ids are stored ones."""
    account = caller.account_of(endpoint_id)
    shown = account.scope.shown(endpoint_id)
    name = f"notices about {shown}"
    if owner is not None:
        notices = Subscription(name, f"/notice[@endpoint = '{shown}']", stream=NOTICES)
        account.register(notices, Delivery(endpoint=account.scope.shown(owner)))
    elif account.subscription(name) is not None:
        account.unregister(name)


@_in_turn
async def remove(account: Account, endpoint_id: str) -> int:
    """Remove an endpoint; returns how many notifications still waited for it, counted up to 10,000.

    Raises `SettingsError` if there is none, or subscriptions are delivered to it.
    """
    known = await _known(account, endpoint_id)

    def delete(store: Store, name: str) -> None:
        nonlocal known
        known = account.endpoint(endpoint_id) or known  # only now is the worker's last cursor saved
        endpoints.delete(store, name)

    await account.stages.delivery.change(account.scope.stored(endpoint_id), delete)
    await asyncio.to_thread(_tell_owner, account, account.scope.stored(endpoint_id), None)
    return known.waiting


@_in_turn
async def pause(account: Account, endpoint_id: str) -> EndpointState:
    """Deliver nothing until `resume`; everything waits. Raises `SettingsError`."""
    values: dict[str, Any] = {"paused_at": account.clock.now(), "paused_reason": endpoints.PAUSED_BY_USER}
    await account.stages.delivery.change(
        account.scope.stored(endpoint_id), endpoints.update, unless_paused=True, **values
    )
    return await _known(account, endpoint_id)


@_in_turn
async def resume(
    account: Account, endpoint_id: str, *, after: int | None = None, since: datetime | None = None, newest: bool = False
) -> EndpointState:
    """End a pause, and go on where delivery stopped.

    Or go on behind the notification of number `after`, with those made `since` a time, or with the `newest` alone,
    that is with what comes from now on. What arrived before is delivered again. Raises `SettingsError`.
    """
    known = await _known(account, endpoint_id)
    if newest or since is not None:
        after = await asyncio.to_thread(log.number_before, account.store, since)
    _, last = await asyncio.to_thread(account.ends)
    if after is not None and after > max(last, known.cursor):
        raise SettingsError(f"after is {after}; the last notification has the number {last}")
    values: dict[str, Any] = {"changed_at": account.clock.now()}
    if after is not None:  # otherwise the worker's cursor holds, which may be ahead of `known.cursor`
        values |= {"cursor": after, "held_until": None, "digest_up_to": None}
    await account.stages.delivery.change(account.scope.stored(endpoint_id), endpoints.resume, **values)
    return await _known(account, endpoint_id)


async def test(account: Account, endpoint_id: str) -> Attempt:
    """Send a message of the type `test` now. Raises `SettingsError` for an unknown endpoint."""
    await _known(account, endpoint_id)
    return await account.stages.delivery.test(account.scope.stored(endpoint_id))


async def ask_to_confirm(account: Account, endpoint_id: str) -> Attempt:
    """Send the recipient a new confirmation link. Raises `SettingsError` and `TooManyConfirmationsError`."""
    await _known(account, endpoint_id)
    return await consent.request(account.stages, account.scope.stored(endpoint_id))


async def _known(account: Account, endpoint_id: str) -> EndpointState:
    known = await asyncio.to_thread(account.endpoint, endpoint_id)
    if known is None:
        raise SettingsError(f"there is no endpoint {endpoint_id!r}")
    return known
