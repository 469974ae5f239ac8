"""The page of notices: what is wrong, what was said of it, and who is told."""

from __future__ import annotations

import asyncio
from typing import Annotated

from fastapi import APIRouter, Form, Query, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SardonyxError
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import notices
from sardonyx.service.accounts.account import Account
from sardonyx.service.console.rendering import Pages, route_class
from sardonyx.store.scope import NOTICES

__all__ = ["router"]

_SHOWN = 50
_DOCUMENTS = 20


def router(pages: Pages) -> APIRouter:
    """The routes of the page."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def page(
        account: Account, request: Request, offset: int = 0, typed: tuple[str, str] | None = None, error: str = ""
    ) -> Response:
        faults, address = notices.faults(account, with_new=True)[offset:], notices.address(account)
        pages.load_titles(documents := account.documents(stream=NOTICES, limit=_DOCUMENTS))
        channel, recipient = typed or (("", "") if address is None else (address.channel, address.recipient or ""))
        return pages(
            request,
            "notices.html",
            status=422 if error else 200,
            faults=faults[:_SHOWN],
            following=offset + _SHOWN if len(faults) > _SHOWN else None,
            documents=documents,
            unhealthy=account.delivery_totals().unhealthy,
            is_first_page=not offset,
            address=address,
            is_in_settings=notices.is_in_settings(account),
            channels=[each.name for each in account.stages.channels.usable_by(account.tenant_id)],
            form={"channel": channel, "recipient": recipient},
            error=error,
        )

    @routes.get("/notices")
    def look(account: Caller, request: Request, offset: Annotated[int, Query(ge=0)] = 0) -> Response:
        return page(account, request, offset)

    @routes.post("/notices")
    async def change(
        account: Caller, request: Request, channel: Annotated[str, Form()] = "",
        recipient: Annotated[str, Form()] = "", do: Annotated[str, Form()] = "",
    ) -> Response:  # fmt: skip
        try:
            if do == "remove":
                await notices.unset(account)
            else:
                await notices.set_address(account, channel, recipient.strip() or None)
        except SardonyxError as error:
            return await asyncio.to_thread(page, account, request, 0, (channel, recipient), f"Not saved: {error}")
        return RedirectResponse("/notices", 303)

    return routes
