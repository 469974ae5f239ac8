"""Pages of endpoints, with their delivery attempts."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import Annotated, Any

from fastapi import APIRouter, Form, HTTPException, Query, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import QuotaError, SardonyxError, SettingsError
from sardonyx.service.access.rules import Caller
from sardonyx.service.account import Account
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.delivery import endpoints
from sardonyx.service.delivery.webhooks import Answer
from sardonyx.store.reading.activity import batch_sizes

__all__ = ["router"]

_ROWS = 50

Text = Annotated[str, Form()]


def router(pages: Pages) -> APIRouter:
    """The routes of endpoints."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def one(
        account: Account,
        request: Request,
        endpoint_id: str,
        answer: Answer | None = None,
        error: SardonyxError | None = None,
        before: int | None = None,
    ) -> Response:
        known = account.endpoint(endpoint_id)
        if known is None:
            raise HTTPException(404, f"there is no endpoint {endpoint_id!r}")
        found = account.attempts(endpoint_id, _ROWS + 1, before=before)
        attempts = found[:_ROWS]
        return pages(
            request,
            "endpoint.html",
            status=200 if error is None else 422,
            endpoint=known,
            attempts=list(zip(attempts, batch_sizes(account, attempts), strict=True)),
            answer=answer,
            has_more=len(found) > _ROWS,
            names=account.endpoint_names(),
            error=error,
            # Whoever has it can write notifications that seem to come from here.
            has_secret=request.state.key.allows("subscribe"),
        )

    def listing(
        account: Account, request: Request, q: str = "", after: str = "", unhealthy: bool = False, **form: Any
    ) -> Response:
        found = account.endpoints(q.strip(), after=after, limit=_ROWS + 1, only_unhealthy=unhealthy)
        form |= {"q": q.strip(), "unhealthy": unhealthy, "names": account.endpoint_names()}
        return pages(request, "endpoints.html", endpoints=found[:_ROWS], has_more=len(found) > _ROWS, **form)

    @routes.get("/endpoints")
    def every(
        account: Caller,
        request: Request,
        q: Annotated[str, Query(max_length=500)] = "",
        after: str = "",
        unhealthy: bool = False,
    ) -> Response:
        return listing(account, request, q, after, unhealthy, error=None, given={})

    @routes.post("/endpoints")
    async def put(
        account: Caller, request: Request, endpoint_id: Text = "", url: Text = "", owner: Text = ""
    ) -> Response:
        try:
            if await asyncio.to_thread(account.endpoint, endpoint_id.strip()) is not None:
                raise SettingsError(f"there is an endpoint {endpoint_id.strip()!r} already; its page can change it")
            await endpoints.put(account, endpoint_id.strip(), url.strip(), owner=owner or None)
        except (SettingsError, QuotaError) as error:
            given = {"endpoint_id": endpoint_id, "url": url, "owner": owner}
            return await asyncio.to_thread(listing, account, request, status=422, error=error, given=given)
        return RedirectResponse(place("endpoints", endpoint_id.strip()), 303)

    @routes.get("/endpoints/{endpoint_id}")
    def look(account: Caller, request: Request, endpoint_id: str, before: int | None = None) -> Response:
        return one(account, request, endpoint_id, before=before)

    @routes.post("/endpoints/{endpoint_id}/change")
    async def change(account: Caller, request: Request, endpoint_id: str, url: Text = "", owner: Text = "") -> Response:
        if await asyncio.to_thread(account.endpoint, endpoint_id) is None:
            raise HTTPException(404, f"there is no endpoint {endpoint_id!r}")
        try:
            await endpoints.put(account, endpoint_id, url.strip(), owner=owner or None)
        except (SettingsError, QuotaError) as error:
            return await asyncio.to_thread(one, account, request, endpoint_id, None, error)
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/test")
    async def test(account: Caller, request: Request, endpoint_id: str) -> Response:
        answer = await endpoints.test(account, endpoint_id)
        return await asyncio.to_thread(one, account, request, endpoint_id, answer)

    @routes.post("/endpoints/{endpoint_id}/resume")
    async def resume(account: Caller, endpoint_id: str, start: Text = "all", since: Text = "") -> Response:
        moment = None
        if start == "since":
            try:
                moment = datetime.fromisoformat(since).replace(tzinfo=UTC)
            except ValueError:
                raise HTTPException(422, f"{since!r} is no time; write it as 2026-05-04T14:30") from None
        await endpoints.resume(account, endpoint_id, since=moment, newest=start == "newest")
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/remove")
    async def remove(account: Caller, endpoint_id: str) -> Response:
        await endpoints.remove(account, endpoint_id)
        return RedirectResponse("/endpoints", 303)

    return routes
