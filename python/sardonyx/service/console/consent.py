"""The pages behind the links that confirm, unsubscribe, or stop one alert. Their token is all that they need.

Only a POST changes anything: mail scanners follow links.
"""

from __future__ import annotations

import asyncio
from typing import Any

from fastapi import APIRouter
from fastapi.responses import Response

from sardonyx.service.accounts import consent
from sardonyx.service.console.rendering import Pages, route_class
from sardonyx.service.delivery.reader_links import STOP_PREFIX, alert_to_stop
from sardonyx.service.service import Service
from sardonyx.store.scope import prefix_in, tenant_of

__all__ = ["router"]


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of recipients."""
    routes = APIRouter(route_class=route_class(pages, is_public=True), include_in_schema=False)

    def page(step: str, endpoint: Any | None) -> Response:
        recipient, tenant = (None, None) if endpoint is None else (endpoint.recipient, tenant_of(endpoint.endpoint_id))
        status = 404 if endpoint is None else 200
        return pages.public("consent.html", status=status, step=step, recipient=recipient, tenant=tenant)

    def stop_page(token: str, is_undone: bool = False) -> Response:
        if (alert := alert_to_stop(service.store, token)) is None:
            return pages.public("reader-stop.html", status=404, alert=None)
        name = alert.display_name or alert.subscription_id.removeprefix(prefix_in(alert.endpoint_id))
        return pages.public("reader-stop.html", alert=alert, name=name, is_undone=is_undone)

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
        if token.startswith(STOP_PREFIX):
            return stop_page(token)
        endpoint = consent.to_unsubscribe(service.stages, token)
        is_done = endpoint is not None and endpoint.confirmation == "unsubscribed"
        return page("unsubscribed" if is_done else "unsubscribe", endpoint)

    @routes.post("/unsubscribe/{token}")
    async def unsubscribe(token: str, undo: bool = False) -> Response:
        if token.startswith(STOP_PREFIX):
            if (alert := await asyncio.to_thread(alert_to_stop, service.store, token)) is not None:
                await service.stages.stops.change(alert, is_stopped=not undo)
            return await asyncio.to_thread(stop_page, token, undo)
        if (endpoint := await asyncio.to_thread(consent.to_unsubscribe, service.stages, token)) is not None:
            await consent.unsubscribe(service.stages, endpoint)
        return page("unsubscribed", endpoint)

    return routes
