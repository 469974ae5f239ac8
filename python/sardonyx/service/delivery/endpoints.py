"""Endpoints: made, changed, moved in the log, and removed."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Coroutine
from datetime import datetime, timedelta
from functools import wraps
from typing import TYPE_CHECKING, Any, ParamSpec, TypeVar

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.model import Subscription
from sardonyx.service import outgoing
from sardonyx.service.delivery.dispatcher import moved
from sardonyx.service.delivery.webhooks import new_secret
from sardonyx.store import Delivery, tables
from sardonyx.store.counting import NOTICES
from sardonyx.store.records import EndpointState

if TYPE_CHECKING:
    from sardonyx.service.service import Service

__all__ = ["pause", "put", "remove", "resume"]

_Given = ParamSpec("_Given")
_Made = TypeVar("_Made")
_NAME = re.compile(r"[A-Za-z0-9._-]{1,100}")
_endpoint, _told, _subscription = tables.endpoint.c, tables.notification.c, tables.subscription.c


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

    Without a `secret` it keeps its own, or gets a new one. Requests are signed with the former one too, until it
    changes again. `owner` is another endpoint, which is told when this one does not work. Raises `SettingsError`.
    """
    if not _NAME.fullmatch(endpoint_id):
        raise SettingsError(f"{endpoint_id!r} is no name of an endpoint; it may have letters, digits, '.', '_', '-'")
    await asyncio.to_thread(outgoing.check_url, url, service.settings.allowed_networks)
    known = await asyncio.to_thread(service.endpoint, endpoint_id)
    if owner is not None and (owner == endpoint_id or await asyncio.to_thread(service.endpoint, owner) is None):
        raise SettingsError(f"owner is {owner!r}; it must be another endpoint")
    values: dict[str, Any] = {"url": url, "owner": owner, "changed_at": service.clock.now()}
    if secret is not None and known is not None and secret != known.secret:
        values |= {"secret": secret, "former_secret": known.secret}
    if known is not None and url != known.url:
        # What went wrong at the former address says nothing of this one.
        values |= {"attempts": 0, "failing_since": None, "due_at": None}

    def change(connection: sa.Connection) -> None:
        if known is None:
            end = sa.select(sa.func.coalesce(sa.func.max(_told.number), 0)).scalar_subquery()
            new = {"endpoint_id": endpoint_id, "secret": secret or new_secret(), "cursor": end, **values}
            connection.execute(sa.insert(tables.endpoint).values(new))
        else:
            connection.execute(sa.update(tables.endpoint).where(_endpoint.endpoint_id == endpoint_id).values(values))

    await service.delivery.change(endpoint_id, change)
    await asyncio.to_thread(_tell_owner, service, endpoint_id, owner)
    made = await asyncio.to_thread(service.endpoint, endpoint_id)
    assert made is not None
    return made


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
    user = await asyncio.to_thread(service.user_of, endpoint_id)
    if user is not None:
        raise SettingsError(f"the subscription {user!r} is delivered to {endpoint_id!r}; change it first")
    known = await _known(service, endpoint_id)

    def change(connection: sa.Connection) -> None:
        # Whoever registers subscriptions holds this row, and looks for the endpoint again afterwards.
        connection.execute(sa.select(tables.store.c.version).with_for_update())
        user = connection.scalar(sa.select(_subscription.subscription_id).where(_subscription.endpoint == endpoint_id))
        if user is not None:
            raise SettingsError(f"the subscription {user!r} is delivered to {endpoint_id!r} now; change it first")
        connection.execute(sa.delete(tables.endpoint).where(_endpoint.endpoint_id == endpoint_id))

    await service.delivery.change(endpoint_id, change)
    await asyncio.to_thread(_tell_owner, service, endpoint_id, None)
    return known.waiting


@_in_turn
async def pause(service: Service, endpoint_id: str) -> EndpointState:
    """Deliver nothing until `resume`; everything waits. Raises `SettingsError`."""
    await _known(service, endpoint_id)

    def change(connection: sa.Connection) -> None:
        works = (_endpoint.endpoint_id == endpoint_id) & _endpoint.paused_at.is_(None)
        values = {"paused_at": service.clock.now(), "paused_reason": "somebody paused it"}
        connection.execute(sa.update(tables.endpoint).where(works).values(values))

    await service.delivery.change(endpoint_id, change)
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
        after = await asyncio.to_thread(_place, service, since)
    _, last = await asyncio.to_thread(service.ends)
    if after > max(last, known.cursor):
        raise SettingsError(f"after is {after}; the last notification has the number {last}")
    await service.delivery.change(endpoint_id, moved(endpoint_id, after, service.clock.now()))
    return await _known(service, endpoint_id)


def _place(service: Service, since: datetime | None) -> int:
    """The number before the first notification made since a time; without one the last number."""
    last = sa.select(sa.func.coalesce(sa.func.max(_told.number), 0))
    with service.store.reading() as connection:
        found = None
        if since is not None:
            # SQLite keeps whole seconds, and compares them as text.
            since = since.replace(microsecond=0)
            since = since if since.year == 1 else since - timedelta(microseconds=1)
            found = connection.scalar(sa.select(sa.func.min(_told.number)).where(_told.notified_at >= since))
        return int(connection.scalar(last) or 0) if found is None else int(found) - 1


async def _known(service: Service, endpoint_id: str) -> EndpointState:
    known = await asyncio.to_thread(service.endpoint, endpoint_id)
    if known is None:
        raise SettingsError(f"there is no endpoint {endpoint_id!r}")
    return known
