"""The operator's pages of channels. No secret is ever put into a form."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass
from typing import Any, Literal

from fastapi import APIRouter, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SettingsError
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import channels, notices
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.channels import known
from sardonyx.service.connectors.apprise.fields import ChannelFields, fields_of
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.contracts.transports import ALL_TENANTS

__all__ = ["router"]

_SHOWN = {
    "mail": ("host", "port", "encryption", "user", "sender_address", "sender_name"),
    "push": ("server",),
    "chat": (),
}
_OAUTH_SHOWN = ("token_url", "client_id", "scope")
_SECRET = {"mail": "password", "push": "token", "chat": "url"}
_MAY_HOLD_SECRET = re.compile(r"@|\?|://.*/.")
"""In the field of a server: a whole URL was pasted there."""

Form = dict[str, str]


@dataclass(frozen=True, slots=True)
class _Result:
    """What a form says after it was sent."""

    text: str
    is_good: bool = False
    status: int = 200


async def _read(request: Request) -> Form:
    given = {name: value for name, value in (await request.form()).items() if isinstance(value, str)}
    return {name: value if name == "password" else value.strip() for name, value in given.items()}


def _kind(form: Form) -> str:
    return form["kind"] if form.get("kind") in _SHOWN else "mail"


def _fields(form: Form) -> ChannelFields:
    """An empty secret stands for the stored one. Raises `SettingsError`."""
    kind, tenants = _kind(form), form.get("tenants", "").replace(",", " ").split()
    values: dict[str, Any] = {name: form.get(name, "") for name in _SHOWN[kind]}
    values = {name: value for name, value in values.items() if value or name not in ("port", "encryption")}
    secret = form.get(_SECRET[kind]) or ("" if form.get("clear_token") else None)
    if kind == "mail" and any(map(form.get, _OAUTH_SHOWN)):
        # One input takes either secret, since password managers misread a form with two.
        values["oauth"] = {name: form.get(name, "") for name in _OAUTH_SHOWN} | {"client_secret": secret}
        secret = None
    return fields_of(
        {**values, "kind": kind, _SECRET[kind]: secret, "tenants": None if ALL_TENANTS in tenants else tenants}
    )


def _form_of(fields: ChannelFields) -> Form:
    tenants = ALL_TENANTS if fields.tenants is None else " ".join(fields.tenants)
    values = fields.model_dump()
    values |= values.pop("oauth", None) or {}
    return {name: str(value or "") for name, value in values.items()} | {"tenants": tenants}


def _address_on(account: Account, name: str | None) -> str | None:
    """The operator's address for the form of a channel; None if the form is not to ask, because another has it."""
    if notices.is_in_settings(account):
        return None
    current = notices.address(account)
    return "" if current is None else current.recipient if current.channel == name else None


async def _save_address(account: Account, name: str, form: Form) -> _Result | None:
    """After a mail server was saved; None unless the address is refused."""
    if "notices" not in form or (current := await asyncio.to_thread(_address_on, account, name)) is None:
        return None
    try:
        if form["notices"]:
            await notices.set_address(account, name, form["notices"])
        elif current:
            await notices.unset(account)
    except SettingsError as error:
        return _Result(f"The channel is saved, but not your address; give it on the page Health: {error}", status=422)
    return None


async def _submit(account: Account, name: str, form: Form, *, is_new: bool, has_fields: bool = True) -> _Result | None:
    """Send a test, or save; None if the channel was saved."""
    try:
        fields = _fields(form) if has_fields else None
        if fields is not None and form.get("do") != "test":
            await channels.put(account.stages, name, fields, only_new=is_new)
            return await _save_address(account, name, form)
        # A new channel must not be tried with the secret of another that has its name.
        attempt = await channels.test(
            account.stages, "(new)" if is_new else name, form.get("recipient") or None, fields
        )
    except SettingsError as error:
        return _Result(f"{'Not sent' if form.get('do') == 'test' else 'Not saved'}: {error}", status=422)
    if not attempt.is_taken:
        return _Result(f"The test failed. {attempt.text}")
    to = form.get("recipient") or form.get("sender_address")
    return _Result(
        f"The test was sent{f' to {to}' if to else ''}.{' Nothing is saved yet.' * has_fields}", is_good=True
    )


def router(pages: Pages) -> APIRouter:
    """The routes of channels."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def page(request: Request, template: str, form: Form, result: _Result | None, **values: Any) -> Response:
        if result is not None and "HX-Request" in request.headers:  # the form stays, with the secret that was typed
            return pages.public("channel-result.html", result=result)
        kind = _kind(form)
        shown = {name: form.get(name, "") for name in (*_SHOWN[kind], "name", "tenants", "recipient", "clear_token")}
        changed = values["channel"].name if "channel" in values else None
        if kind == "mail" and (address := _address_on(request.state.account, changed)) is not None:
            shown["notices"] = form.get("notices", address)
        shown |= {name: "" for name in ("host", "server") if _MAY_HOLD_SECRET.search(shown.get(name, ""))}
        shown |= {name: form.get(name, "") for name in _OAUTH_SHOWN}
        if re.search("@|client_secret=", shown["token_url"]):
            shown["token_url"] = ""
        return pages(
            request,
            template,
            status=200 if result is None else result.status,
            kind=kind,
            form=shown,
            result=result,
            must_retype=bool(form.get(_SECRET[kind])),
            **values,
        )

    def listing(account: Account, request: Request, form: Form, result: _Result | None, saved: str = "") -> Response:
        found, stages = channels.described(account.stages), account.stages
        form.setdefault("name", "" if _kind(form) in found else _kind(form))
        links = None if stages.settings.public_url else stages.channels.base_url
        values = {"channels": list(found.values()), "saved": found.get(saved), "links": links}
        return page(request, "channels.html", form, result, **values)

    def one(account: Account, request: Request, name: str, form: Form | None, result: _Result | None) -> Response:
        channel = known(account, name)
        if form is None:
            form = {} if channel.fields is None else _form_of(channel.fields)
        return page(request, "channel.html", form, result, channel=channel)

    @routes.get("/channels")
    def every(
        account: Caller, request: Request, kind: Literal["mail", "push", "chat"] = "mail", saved: str = ""
    ) -> Response:
        return listing(account, request, {"kind": kind}, None, saved)

    @routes.post("/channels")
    async def add(account: Caller, request: Request) -> Response:
        form = await _read(request)
        if result := await _submit(account, name := form.get("name", ""), form, is_new=True):
            return await asyncio.to_thread(listing, account, request, form, result)
        return RedirectResponse(place("channels", saved=name), 303)

    @routes.get("/channels/{name}")
    def look(account: Caller, request: Request, name: str) -> Response:
        return one(account, request, name, None, None)

    @routes.post("/channels/{name}")
    async def change(account: Caller, request: Request, name: str) -> Response:
        channel, form = await asyncio.to_thread(known, account, name), await _read(request)
        has_fields = not (channel.in_settings and form.get("do") == "test")
        if result := await _submit(account, name, form, is_new=False, has_fields=has_fields):
            return await asyncio.to_thread(one, account, request, name, form, result)
        return RedirectResponse(place("channels", saved=name), 303)

    @routes.post("/channels/{name}/remove")
    async def remove(account: Caller, request: Request, name: str) -> Response:
        try:
            await channels.remove(account.stages, name)
        except channels.ChannelConflictError as error:
            return await asyncio.to_thread(
                one, account, request, name, None, _Result(f"Not removed: {error}", status=409)
            )
        return RedirectResponse("/channels", 303)

    return routes
