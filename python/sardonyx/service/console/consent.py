"""The pages behind the links that confirm and unsubscribe. Their token is all that they need.

Only a POST changes anything: mail scanners follow links.
"""

from __future__ import annotations

import asyncio
from typing import Any

from fastapi import APIRouter
from fastapi.responses import Response

from sardonyx.service.accounts import consent
from sardonyx.service.console.rendering import Pages
from sardonyx.service.service import Service
from sardonyx.store.scope import tenant_of

__all__ = ["router"]


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of recipients."""
    routes = APIRouter(include_in_schema=False)

    def page(step: str, endpoint: Any | None) -> Response:
        recipient, tenant = (None, None) if endpoint is None else (endpoint.recipient, tenant_of(endpoint.endpoint_id))
        status = 404 if endpoint is None else 200
        return pages.public("consent.html", status=status, step=step, recipient=recipient, tenant=tenant)

    @routes.get("/confirm/{token}")
    def ask_to_confirm(token: str) -> Response:
        return page("confirm", consent.to_confirm(service.stages, token))

    @routes.post("/confirm/{token}")
    async def confirm(token: str) -> Response:
        if (endpoint := await asyncio.to_thread(consent.to_confirm, service.stages, token)) is not None:
            await consent.confirm(service.stages, endpoint)
        return page("confirmed", endpoint)

    @routes.get("/unsubscribe/{token}")
    def ask_to_unsubscribe(token: str) -> Response:
        endpoint = consent.to_unsubscribe(service.stages, token)
        is_done = endpoint is not None and endpoint.confirmation == "unsubscribed"
        return page("unsubscribed" if is_done else "unsubscribe", endpoint)

    @routes.post("/unsubscribe/{token}")
    async def unsubscribe(token: str) -> Response:
        if (endpoint := await asyncio.to_thread(consent.to_unsubscribe, service.stages, token)) is not None:
            await consent.unsubscribe(service.stages, endpoint)
        return page("unsubscribed", endpoint)

    return routes
