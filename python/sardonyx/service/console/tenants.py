"""Pages of tenants: all of them for the operator, and its own for a tenant."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from itertools import islice
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Form, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SettingsError
from sardonyx.publishing.quotas import Quotas
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import tenants as management
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.keys import LinkFields, sign_in_link
from sardonyx.service.api.tenants import state_of
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.console.summary import streams
from sardonyx.service.service import Service
from sardonyx.store.scope import NOTICES, Tenant
from sardonyx.wording import duration

__all__ = ["router"]

_ROWS = 50
_UNLIMITED = "unlimited"
_LABELS = {
    "keys": "API keys",
    "subscriptions": "Alerts",
    "endpoints": "Recipients",
    "feed_interval_seconds": "Shortest polling interval (seconds)",
    "delay_seconds": "Longest delay (seconds)",
    "event_streams": "Open event streams",
    "cpu_seconds_per_minute": "CPU seconds per minute",
    "cost_limit": "Cost limit per document",
    "once_per_seconds": "Memory of repeats (seconds)",
    "join_window_seconds": "Join window (seconds)",
    "join_state_bytes": "Join state (bytes)",
    "subscription_bytes": "Size of alerts and recipients (bytes)",
    "notification_bytes_per_day": "Stored notifications (bytes per day)",
    "backlog_bytes": "Undelivered notifications (bytes)",
    "buffered_bytes": "Buffered notifications (bytes)",
}
_QUOTAS = {name: _LABELS.get(name, name.replace("_", " ").capitalize()) for name in Quotas.model_fields}
_Invitation = Literal["read", "read publish", "subscribe", "subscribe publish", "admin"]
"""The scopes of a sign-in link."""


def _quota_text(value: Any, separator: str = "") -> str:
    """A quota for a page; without a `separator`, for a form.

    >>> _quota_text(604800.0, ","), _quota_text(0.5), _quota_text(None)
    ('604,800', '0.5', 'unlimited')
    """
    if not isinstance(value, int | float):
        return _UNLIMITED if value is None else str(value)
    return f"{int(value) if value == int(value) else value:{separator}}"


def _quota(name: str, text: str) -> float | None:
    for number in (int, float):
        with suppress(ValueError):
            return number(text)
    if text.lower() != _UNLIMITED:
        raise SettingsError(f"quotas.{name} is {text!r}; it must be a number without separators")
    return None


def _streams(text: str, known: Collection[str]) -> tuple[str, ...]:
    """The streams on separate lines or between commas. A line that is the name of a known stream stays whole.

    >>> _streams("a, b\\nc,d\\n a", known=["c,d"])
    ('a', 'b', 'c,d')
    """
    lines = map(str.strip, text.splitlines())
    names = (name.strip() for line in lines for name in ([line] if line in known else line.split(",")))
    return tuple(dict.fromkeys(filter(None, names)))


def _tenant(service: Service, name: str, form: Mapping[str, str]) -> Tenant:
    """The tenant of a form, in which an empty quota means the default. Raises `SettingsError`. It blocks."""
    known = streams(service)
    if (owner := service.tenants.get(name)) is not None and (former := owner.scope.tenant) is not None:
        known += [*former.streams, *former.publish_streams]
    read, published = (_streams(form.get(each, ""), known) for each in ("streams", "publish_streams"))
    return Tenant(name, read, published, {each: _quota(each, form[each]) for each in _QUOTAS if form.get(each)})


async def _read_form(request: Request) -> dict[str, str]:
    async with request.form() as form:
        return {name: value.strip() for name, value in form.items() if isinstance(value, str)}


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of tenants. Only `/tenant` is open to a tenant's key."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def account_of(tenant_id: str) -> Account:
        if (account := service.account(tenant_id)) is None:
            raise HTTPException(404, f"there is no tenant {tenant_id!r}")
        return account

    def page(request: Request, template: str, error: object, **values: Any) -> Response:
        is_operator = request.state.account.tenant_id is None
        known = [name for name in streams(service) if name != NOTICES and name[0] != "@"] if is_operator else []
        values |= {
            "labels": _QUOTAS,
            "quota_text": _quota_text,
            "duration": duration,
            "defaults": service.settings.quotas,
            "known": known,
        }
        return pages(request, template, status=200 if error is None else 422, error=error, **values)

    def listing(request: Request, form: Mapping[str, str], error: object, q: str = "", after: str = "") -> Response:
        names = (name for name in service.tenants if name > after and q.lower() in name.lower())
        found = [state_of(each) for each in map(service.account, islice(names, _ROWS + 1)) if each is not None]
        return page(request, "tenants.html", error, tenants=found[:_ROWS], has_more=len(found) > _ROWS, q=q, form=form)

    def one(
        request: Request, account: Account, form: Mapping[str, str] | None = None, error: object = None
    ) -> Response:
        state = state_of(account)
        stored = {name: _quota_text(value) for name, value in state.quotas.items()}
        stored |= {"streams": "\n".join(state.streams), "publish_streams": "\n".join(state.publish_streams)}
        return page(request, "tenant.html", error, shown=state, form=stored if form is None else form)

    @routes.get("/tenant")
    def own(account: Caller, request: Request) -> Response:
        return one(request, account)

    @routes.get("/tenants")
    def every(request: Request, q: str = "", after: str = "") -> Response:
        return listing(request, {}, None, q.strip(), after)

    @routes.post("/tenants")
    async def create(request: Request) -> Response:
        form = await _read_form(request)
        name = form.get("tenant_id", "")
        try:
            if service.tenants.get(name) is not None:
                raise SettingsError(f"there is a tenant {name!r} already; change it on its page")
            await management.put(service, await asyncio.to_thread(_tenant, service, name, form))
        except SettingsError as error:
            return await asyncio.to_thread(listing, request, form, error)
        return RedirectResponse(place("tenants", name), 303)

    @routes.get("/tenants/{tenant_id}")
    def look(request: Request, tenant_id: str) -> Response:
        return one(request, account_of(tenant_id))

    @routes.post("/tenants/{tenant_id}")
    async def change(request: Request, tenant_id: str) -> Response:
        form, account = await _read_form(request), account_of(tenant_id)
        try:
            await management.put(service, await asyncio.to_thread(_tenant, service, tenant_id, form))
        except SettingsError as error:
            return await asyncio.to_thread(one, request, account, form, f"Not saved: {error}")
        return RedirectResponse(place("tenants", tenant_id), 303)

    @routes.post("/tenants/{tenant_id}/remove")
    async def remove(request: Request, tenant_id: str) -> Response:
        form, account = await _read_form(request), account_of(tenant_id)
        if form.get("confirmation") != tenant_id:
            return await asyncio.to_thread(one, request, account, None, f"Not removed: type {tenant_id} to confirm.")
        await management.remove(service, tenant_id)
        return RedirectResponse("/tenants", 303)

    @routes.post("/tenants/{tenant_id}/sign-in-link")
    async def link(
        account: Caller, request: Request, tenant_id: str, scopes: Annotated[_Invitation, Form()] = "subscribe"
    ) -> Response:
        fields = LinkFields.model_validate({"scopes": scopes.split()})
        made = await sign_in_link(account, request, tenant_id, fields)
        return await asyncio.to_thread(
            pages, request, "link.html", link=made.url, owner=tenant_id, scopes=fields.scopes
        )

    return routes
