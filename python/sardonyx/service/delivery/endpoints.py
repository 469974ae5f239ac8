"""Endpoints: made, changed, moved in the log, and removed."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine
from datetime import datetime, timedelta
from functools import wraps
from typing import Any, ParamSpec, TypeVar

from sardonyx.errors import SettingsError
from sardonyx.model import Subscription
from sardonyx.service import outgoing
from sardonyx.service.delivery.webhooks import new_secret
from sardonyx.service.service import Service
from sardonyx.store import Delivery, Store
from sardonyx.store.delivery import endpoints, log
from sardonyx.store.maintenance.counting import NOTICES
from sardonyx.store.records import EndpointState

__all__ = ["pause", "put", "remove", "resume"]

_Given = ParamSpec("_Given")
_Made = TypeVar("_Made")
_NAME = re.compile(r"[A-Za-z0-9._-]{1,100}")


def _in_turn(work: Callable[_Given, Coroutine[Any, Any, _Made]]) -> Callable[_Given, Coroutine[Any, Any, _Made]]:
    """Let those who change endpoints take turns: each looks first, and changes what it saw."""

    @wraps(work)
    async def wait(*given: _Given.args, **named: _Given.kwargs) -> _Made:
        service: Any = given[0]
        async with service.changing_endpoints:
            return await work(*given, **named)

    return wait


@_in_turn
async def put(
    service: Service, endpoint_id: str, url: str, *, secret: str | None = None, owner: str | None = None
) -> EndpointState:
    """Make an endpoint, which gets notifications from now on, or change one, which goes on where it is.

    Without a `secret` it keeps its own, or gets a new one. A replaced secret signs too, for `former_secret_days`.
    `owner` is another endpoint, which is told when this one does not work. Raises `SettingsError`.
    """
    if not _NAME.fullmatch(endpoint_id):
        raise SettingsError(f"{endpoint_id!r} is no name of an endpoint; it may have letters, digits, '.', '_', '-'")
    await asyncio.to_thread(outgoing.check_url, url, service.settings.allowed_networks)
    known = await asyncio.to_thread(service.endpoint, endpoint_id)
    if owner is not None and (owner == endpoint_id or await asyncio.to_thread(service.endpoint, owner) is None):
        raise SettingsError(f"owner is {owner!r}; it must be another endpoint")
    values: dict[str, Any] = {"url": url, "owner": owner, "changed_at": service.clock.now()}
    if secret is not None and known is not None and secret != known.secret:
        days = service.settings.webhooks.former_secret_days
        expiry = None if days is None else service.clock.now() + timedelta(days=days)
        values |= {"secret": secret, "former_secret": known.secret, "former_secret_expires_at": expiry}
    if known is not None and url != known.url:
        # What went wrong at the former address says nothing of this one.
        values |= {"attempts": 0, "failing_since": None, "due_at": None}
    if known is None:
        values["secret"] = secret or new_secret()
    await service.delivery.change(endpoint_id, endpoints.create if known is None else endpoints.update, **values)
    await asyncio.to_thread(_tell_owner, service, endpoint_id, owner)
    return await _known(service, endpoint_id)


def _tell_owner(service: Service, endpoint_id: str, owner: str | None) -> None:
    """Subscribe the owner to notices about an endpoint."""
    name = f"notices about {endpoint_id}"
    if owner is not None:
        notices = Subscription(name, f"/notice[@endpoint = '{endpoint_id}']", stream=NOTICES)
        service.register(notices, Delivery(endpoint=owner))
    elif service.subscription(name) is not None:
        service.unregister(name)


@_in_turn
async def remove(service: Service, endpoint_id: str) -> int:
    """Remove an endpoint; returns how many notifications still waited for it, counted up to 10,000.

    Raises `SettingsError` if there is none, or subscriptions are delivered to it.
    """
    known = await _known(service, endpoint_id)

    def delete(store: Store, name: str) -> None:
        nonlocal known
        known = service.endpoint(name) or known  # only now is the worker's last cursor saved
        endpoints.delete(store, name)

    await service.delivery.change(endpoint_id, delete)
    await asyncio.to_thread(_tell_owner, service, endpoint_id, None)
    return known.waiting


@_in_turn
async def pause(service: Service, endpoint_id: str) -> EndpointState:
    """Deliver nothing until `resume`; everything waits. Raises `SettingsError`."""
    values: dict[str, Any] = {"paused_at": service.clock.now(), "paused_reason": "somebody paused it"}
    await service.delivery.change(endpoint_id, endpoints.update, unless_paused=True, **values)
    return await _known(service, endpoint_id)


@_in_turn
async def resume(
    service: Service, endpoint_id: str, *, after: int | None = None, since: datetime | None = None, newest: bool = False
) -> EndpointState:
    """End a pause, and go on where delivery stopped.

    Or go on behind the notification of number `after`, with those made `since` a time, or with the `newest` alone,
    that is with what comes from now on. What arrived before is delivered again. Raises `SettingsError`.
    """
    known = await _known(service, endpoint_id)
    if after is None:
        after = known.cursor
    if newest or since is not None:
        after = await asyncio.to_thread(log.number_before, service.store, since)
    _, last = await asyncio.to_thread(service.ends)
    if after > max(last, known.cursor):
        raise SettingsError(f"after is {after}; the last notification has the number {last}")
    values: dict[str, Any] = dict.fromkeys(("tried_up_to", "failing_since", "due_at", "paused_at", "paused_reason"))
    values |= {"attempts": 0, "cursor": after, "changed_at": service.clock.now()}
    await service.delivery.change(endpoint_id, endpoints.update, **values)
    return await _known(service, endpoint_id)


async def _known(service: Service, endpoint_id: str) -> EndpointState:
    known = await asyncio.to_thread(service.endpoint, endpoint_id)
    if known is None:
        raise SettingsError(f"there is no endpoint {endpoint_id!r}")
    return known
