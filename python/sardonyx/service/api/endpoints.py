"""Endpoints over HTTP."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from typing import Annotated, Any

from fastapi import APIRouter, Path, Query
from fastapi.concurrency import run_in_threadpool

from sardonyx.service.access.responses import json_list
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import endpoints
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.tenants import NAME
from sardonyx.service.api.description import operation_id
from sardonyx.service.api.models import (
    AttemptState,
    EndpointFields,
    EndpointState,
    Number,
    Place,
    RemovedState,
)
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.problems import Problem, documented

__all__ = ["router"]

Name = Annotated[str, Path(pattern=rf"^(@{NAME}:)?[A-Za-z0-9._-]{{1,100}}$", description="The name of the endpoint.")]
Discard = Annotated[bool, Query(description="Whether to give up the notifications that still wait for it.")]


@cache  # the routes hold no state, so all applications of a process share them
def router() -> APIRouter:
    """The routes of endpoints."""
    routes = APIRouter(prefix="/v1", generate_unique_id_function=operation_id)
    tags: Any = ["endpoints"]

    def known(account: Account, endpoint_id: str) -> Any:
        found = account.endpoint(endpoint_id)
        if found is None:
            raise Problem(404, "unknown_endpoint", f"there is no endpoint {endpoint_id!r}")
        return found

    async def require(account: Account, endpoint_id: str) -> None:
        await run_in_threadpool(known, account, endpoint_id)

    @routes.get("/endpoints", response_model=list[EndpointState], responses=documented(), tags=tags)
    async def list_endpoints(
        account: Caller,
        search: Annotated[str, Query(description="A text that the name or destination contains.", max_length=500)] = "",
        unhealthy: Annotated[bool, Query(description="Only endpoints that are failing or paused.")] = False,
        after: Annotated[str, Query(description="The last name of the previous page.")] = "",
        limit: Annotated[int | None, Query(ge=1, le=1000, description="The page size. By default all.")] = None,
    ) -> Any:
        """Endpoints by name, without their secrets."""
        parts = account.endpoint_parts(search, after=after, limit=limit, only_unhealthy=unhealthy)
        return await json_list(parts, lambda each: EndpointState.model_validate(replace(each, secret=None)))

    @routes.get("/endpoints/{endpoint_id}", response_model=EndpointState, responses=documented(404), tags=tags)
    def get_endpoint(account: Caller, endpoint_id: Name) -> Any:
        """An endpoint and its delivery status. Its secret is shown when it is created."""
        return replace(known(account, endpoint_id), secret=None)

    @routes.put("/endpoints/{endpoint_id}", response_model=EndpointState, responses=documented(), tags=tags)
    async def put_endpoint(account: Caller, endpoint_id: Name, fields: EndpointFields) -> Any:
        """Create an endpoint, which gets notifications from now on, or change one.

        A recipient that must confirm is sent a link. Webhooks are signed as https://www.standardwebhooks.com says.
        A replaced secret signs for 7 more days by default.

        If `owner`, `digest_at`, `quiet_hours` or `time_zone` is left out, it keeps its value; null clears it.
        """
        return await endpoints.put(
            account, endpoint_id, **fields.model_dump(exclude_unset=True), only_first_secret=True
        )

    @routes.delete("/endpoints/{endpoint_id}", response_model=RemovedState, responses=documented(404, 409), tags=tags)
    async def remove_endpoint(account: Caller, endpoint_id: Name, discard: Discard = False) -> Any:
        """Remove an endpoint that no subscription uses. If notifications wait for it, that needs `discard`."""
        await require(account, endpoint_id)
        user = await run_in_threadpool(account.user_of, endpoint_id)
        if user is not None:
            raise Problem(409, "endpoint_in_use", f"the subscription {user!r} is delivered to it; change it first")
        return {"undelivered": await endpoints.remove(account, endpoint_id, discard=discard)}

    @routes.post("/endpoints/{endpoint_id}/test", response_model=AttemptState, responses=documented(404), tags=tags)
    async def test_endpoint(account: Caller, endpoint_id: Name) -> Any:
        """Send a message of the type `test` now, and return the endpoint's response."""
        await require(account, endpoint_id)
        return _attempt(endpoint_id, await endpoints.test(account, endpoint_id))

    @routes.post(
        "/endpoints/{endpoint_id}/confirmation", response_model=AttemptState, responses=documented(404), tags=tags
    )
    async def ask_to_confirm(account: Caller, endpoint_id: Name) -> Any:
        """Send a new confirmation link to a recipient that has not confirmed, or has unsubscribed."""
        await require(account, endpoint_id)
        return _attempt(endpoint_id, await endpoints.ask_to_confirm(account, endpoint_id))

    @routes.post("/endpoints/{endpoint_id}/pause", response_model=EndpointState, responses=documented(404), tags=tags)
    async def pause_endpoint(account: Caller, endpoint_id: Name) -> Any:
        """Deliver nothing to an endpoint until it is resumed. Its notifications wait."""
        await require(account, endpoint_id)
        return replace(await endpoints.pause(account, endpoint_id), secret=None)

    @routes.post("/endpoints/{endpoint_id}/resume", response_model=EndpointState, responses=documented(404), tags=tags)
    async def resume_endpoint(account: Caller, endpoint_id: Name, place: Place | None = None) -> Any:
        """Resume delivery at the endpoint's cursor, or at another position; an earlier one replays notifications."""
        await require(account, endpoint_id)
        place = place or Place()
        state = await endpoints.resume(account, endpoint_id, after=place.after, since=place.since, newest=place.newest)
        return replace(state, secret=None)

    @routes.get(
        "/endpoints/{endpoint_id}/attempts", response_model=list[AttemptState], responses=documented(404), tags=tags
    )
    def list_attempts(
        account: Caller,
        endpoint_id: Name,
        before: Annotated[Number | None, Query(description="The last number of the previous page.")] = None,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """The delivery attempts of an endpoint, newest first."""
        known(account, endpoint_id)
        return account.attempts(endpoint_id, limit, before=before)

    return routes


def _attempt(endpoint_id: str, answer: Attempt) -> dict[str, Any]:
    return {
        "endpoint": endpoint_id,
        "first_notification": 0,
        "last_notification": 0,
        "attempted_at": answer.started,
        "duration_ms": answer.duration.total_seconds() * 1000,
        "status": answer.status,
        "answer": answer.text,
    }
