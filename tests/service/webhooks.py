"""Subscribing webhooks, and publishing to them."""

from __future__ import annotations

import asyncio
from typing import Any

from aiohttp import web

from sardonyx import Document, Subscription
from sardonyx.service import Service
from sardonyx.service.accounts import endpoints, tenants
from sardonyx.service.accounts.account import Account
from sardonyx.store import Delivery
from sardonyx.store.scope import Tenant
from tests.service.receiver import Receiver


async def without_backlog(service: Service) -> Account:
    """A tenant that reads the stream `s`, and loses all its undelivered notifications in each run of retention."""
    await tenants.put(service, Tenant("acme", ("s",), quotas={"backlog_bytes": 1}))
    account = service.account("acme")
    assert account is not None
    return account


async def subscribed(service: Account, name: str, receiver: Receiver, query: str = "/a") -> None:
    """An endpoint with a subscription of the same name."""
    await endpoints.put(service, name, receiver.url)
    await asyncio.to_thread(service.register, Subscription(name, query), Delivery(endpoint=name))


async def publish(service: Service, first: int, last: int) -> list[str]:
    names = [f"d{number}" for number in range(first, last)]
    await service.publish_many([Document(name, f"<a n='{name}'/>", "s") for name in names])
    return names


async def hangs(_request: web.Request, _message: dict[str, Any]) -> web.StreamResponse:
    await asyncio.sleep(3600)
    return web.Response()
