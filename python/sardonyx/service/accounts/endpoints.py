"""Endpoints: made, changed, moved in the log, and removed. Ids are those of the account that is given."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import wraps
from typing import Any, TypedDict, Unpack

from sardonyx.errors import SettingsError
from sardonyx.model import Subscription
from sardonyx.service.accounts import consent
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.destination import Destination, check_destination, columns_of
from sardonyx.service.accounts.moving import on_new_thread
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.schedules import Schedule
from sardonyx.service.tenants.admission import EndpointRoom
from sardonyx.store import Delivery, Store
from sardonyx.store.reading.queries import as_endpoint
from sardonyx.store.records import EndpointState
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.delivery import endpoints, log
from sardonyx.store.tenants import Holdings

__all__ = [
    "SWITCHES",
    "Planner",
    "ask_to_confirm",
    "notices_about",
    "pause",
    "put",
    "remove",
    "resume",
    "resume_if_corrected",
    "tell_owner",
    "test",
]

SWITCHES = ("reader_links", "with_document")
"""The options of an endpoint that are off at first, and that None leaves as they are."""
_NAME = re.compile(r"[A-Za-z0-9._-]{1,100}")


class Options(TypedDict, total=False):
    """The options of an endpoint. One that is left out keeps its value, and None clears any but the `SWITCHES`."""

    owner: str | None
    digest_at: Sequence[str] | None
    quiet_hours: str | None
    time_zone: str | None
    reader_links: bool | None
    with_document: bool | None


def _in_turn[**Given, Made](
    work: Callable[Given, Coroutine[Any, Any, Made]],
) -> Callable[Given, Coroutine[Any, Any, Made]]:
    """Let those who change endpoints take turns: each looks first, and changes what it saw."""

    @wraps(work)
    async def wait(*given: Given.args, **named: Given.kwargs) -> Made:
        account: Any = given[0]
        endpoint_id = given[1] if len(given) > 1 else named["endpoint_id"]
        async with account.stages.changing_endpoints[prefix_in(account.scope.stored(endpoint_id))]:
            return await work(*given, **named)

    return wait


async def put(
    account: Account, endpoint_id: str, url: str | None = None, *, secret: str | None = None,
    headers: Mapping[str, str] | None = None, channel: str | None = None, recipient: str | None = None,
    ask: bool = True, only_first_secret: bool = False, exists: bool | None = None, **options: Unpack[Options],
) -> EndpointState:  # fmt: skip
    """Make an endpoint, which gets notifications from now on, or change one, which goes on where it is.

    A webhook has a `url`. Without `secret` or `headers` it keeps its own; a replaced secret signs too, for
    `former_secret_days`. Any other endpoint has a `channel`, and a new `recipient` may be asked to confirm. `owner` is
    another endpoint, which is told when this one does not work. `digest_at`, such as `["08:00"]`, and `quiet_hours`,
    such as `"22:00-07:00"`, are in the `time_zone`, by default that of the settings. Without `ask`, the caller
    calls `ask_to_confirm`. With `only_first_secret`, the result has no secret if it was a webhook before.
    With `reader_links`, the links in messages to people need no API key. With `with_document`, the results of
    transformations and of joins with `SELECT` come with their documents. None keeps either setting.
    With `exists`, the endpoint must exist already, or must not.
    Raises `SettingsError`, and `QuotaError`, also for too many confirmation requests.
    """
    destination = Destination(url, secret, headers, channel, recipient)
    state, had_secret = await _put(account, endpoint_id, destination, options, exists)
    state = replace(state, secret=None) if had_secret and only_first_secret else state
    if state.confirmation != "unsent" or not ask:
        return state
    await ask_to_confirm(account, endpoint_id)
    return await _known(account, endpoint_id)


@_in_turn
async def _put(
    account: Account, endpoint_id: str, destination: Destination, options: Mapping[str, Any], exists: bool | None
) -> tuple[EndpointState, bool]:
    """The endpoint as it is now, and whether it was a webhook before."""
    owner: str | None = options.get("owner")
    name = account.scope.stored(endpoint_id)
    stored_owner = account.scope.stored(owner)

    def plan() -> tuple[dict[str, Any], Any]:
        known = {row.endpoint_id: row for row in endpoints.named(account.store, filter(None, (name, stored_owner)))}
        if exists and name not in known:
            raise SettingsError(f"there is no endpoint {endpoint_id!r}")
        if exists is False and name in known:
            raise SettingsError(f"there is an endpoint {endpoint_id!r} already; its page can change it")
        planner = Planner(account, prefix_in(name))
        schedule = planner.schedule(options, known.get(name))
        check_destination(account.stages, name, destination)
        planner.check_names(endpoint_id, owner, stored_owner in known)
        values = planner.columns(name, destination, schedule, known.get(name), options)
        values |= {"owner": stored_owner} if "owner" in options else {}
        planner.take_room(values, known.get(name))
        if "owner" in options:
            tell_owner(account, name, stored_owner)  # first, as a quota may refuse it
        return values, known.get(name)

    values, before = await on_new_thread(plan)
    new, changed = ({name: values}, {}) if before is None else ({}, {name: values})
    await account.stages.delivery.change_many([name], lambda store, _: endpoints.write(store, new, changed))
    return await _known(account, endpoint_id), before is not None and before.channel is None


class Planner:
    """Checks changes of the endpoints that have one prefix, and makes their columns. It blocks; use it in turn."""

    def __init__(self, account: Account, prefix: str) -> None:
        self._account, self._holder = account, account.account_of(prefix)  # the operator may name a tenant's
        quotas = self._holder.quotas
        self._room = None if quotas is None else EndpointRoom(Holdings(account.store), quotas, prefix)

    def check_names(self, endpoint_id: str, owner: str | None, owner_exists: bool) -> None:
        """Raise `SettingsError` for an invalid name or owner; both are as the account writes them."""
        stored, holder = self._account.scope.stored, self._holder.scope
        if not _NAME.fullmatch(holder.shown(stored(endpoint_id))):
            rule = "it may have letters, digits, '.', '_', '-'"
            raise SettingsError(f"{endpoint_id[:200]!r} is not a valid endpoint name; {rule}")
        if owner is not None and (
            owner == endpoint_id or prefix_in(stored(owner)) != holder.prefix or not owner_exists
        ):
            raise SettingsError(f"owner is {owner[:200]!r}; it must be another endpoint")

    def schedule(self, options: Mapping[str, Any], row: Any) -> Schedule:
        """The given schedule, with the parts that it omits from the stored `row`. Raises `SettingsError`."""
        if row is not None:
            kept = {"time_zone": row.time_zone, "quiet_hours": row.quiet_hours}
            options = {**kept, "digest_at": (row.digest_at or "").split(), **options}
        zone = options.get("time_zone") or self._account.stages.settings.time_zone
        return Schedule.of(zone, options.get("digest_at") or (), options.get("quiet_hours"))

    def columns(
        self, name: str, destination: Destination, schedule: Schedule, row: Any, options: Mapping[str, Any]
    ) -> dict[str, Any]:
        """What to write under a stored id; a new one has no `row`. Raises `SettingsError` and `QuotaError`."""
        if row is None and self._room is not None:
            self._room.require_one_more()
        values = columns_of(self._account.stages, name, destination, row and as_endpoint(row))
        values |= {switch: options[switch] for switch in SWITCHES if options.get(switch) is not None}
        return values | {"changed_at": self._account.clock.now(), **schedule.columns()}

    def take_room(self, columns: Mapping[str, Any], row: Any) -> None:
        """Count columns that will be written against a tenant's quotas. Raises `QuotaError`."""
        if self._room is not None:
            self._room.take(columns, row)


def notices_about(endpoint_id: str) -> Subscription:
    """The subscription of an endpoint's owner; the id is as its tenant writes it."""
    return Subscription(f"notices about {endpoint_id}", f"/notice[@endpoint = '{endpoint_id}']", stream=NOTICES)


def tell_owner(caller: Account, endpoint_id: str, owner: str | None) -> None:
    """Subscribe the owner to notices about an endpoint, or else nobody; both ids are stored ones."""
    account = caller.account_of(endpoint_id)
    notices = notices_about(account.scope.shown(endpoint_id))
    if owner is not None:
        account.register(notices, Delivery(endpoint=account.scope.shown(owner)))
    elif account.subscription(notices.subscription_id) is not None:
        account.unregister(notices.subscription_id)


@_in_turn
async def remove(account: Account, endpoint_id: str, *, discard: bool = False) -> int:
    """Remove an endpoint; returns how many notifications it discards, counted up to 10,000.

    Raises `SettingsError` if there is none, or subscriptions are delivered to it. Without `discard`, raises
    `BacklogError` if notifications wait for it.
    """
    await _known(account, endpoint_id)
    name = account.scope.stored(endpoint_id)
    if await asyncio.to_thread(endpoints.has_unmatched, account.store, name):
        await asyncio.to_thread(account.stages.publishing.delayed.catch_up)
    discarded = 0

    def delete(store: Store, _: str) -> None:
        nonlocal discarded
        discarded = endpoints.delete(store, name, discard=discard)  # only now is the worker's last cursor saved

    await account.stages.delivery.change(name, delete)
    await asyncio.to_thread(tell_owner, account, name, None)
    return discarded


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


async def resume_if_corrected(account: Account, before: EndpointState) -> None:
    """Resume an endpoint that failures have paused, if it has got another destination since it was as `before`."""
    if before.paused_reason not in (None, endpoints.PAUSED_BY_USER):
        now = await _known(account, before.endpoint_id)
        if (now.url, now.channel, now.recipient) != (before.url, before.channel, before.recipient):
            await resume(account, before.endpoint_id)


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
