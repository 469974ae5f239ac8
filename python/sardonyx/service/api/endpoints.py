"""Endpoints and keys over HTTP."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Any

from fastapi import APIRouter, Path
from fastapi.concurrency import run_in_threadpool

from sardonyx.service.api.models import (
    AttemptState,
    EndpointFields,
    EndpointState,
    Place,
    RemovedState,
)
from sardonyx.service.delivery import endpoints
from sardonyx.service.problems import Problem, documented
from sardonyx.service.service import Service

__all__ = ["router"]

Name = Annotated[str, Path(pattern=r"^[A-Za-z0-9._-]+$", max_length=100, description="The name of the endpoint.")]


def router(service: Service) -> APIRouter:
    """The routes of endpoints and keys."""
    routes = APIRouter(prefix="/v1")
    tags: Any = ["endpoints"]

    def known(endpoint_id: str) -> Any:
        found = service.endpoint(endpoint_id)
        if found is None:
            raise Problem(404, "unknown_endpoint", f"there is no endpoint {endpoint_id!r}")
        return found

    async def require(endpoint_id: str) -> None:
        await run_in_threadpool(known, endpoint_id)

    @routes.get("/endpoints", response_model=list[EndpointState], responses=documented(), tags=tags)
    def read_all() -> Any:
        """All endpoints."""
        return [replace(each, secret=None) for each in service.endpoints()]

    @routes.get("/endpoints/{endpoint_id}", response_model=EndpointState, responses=documented(404), tags=tags)
    def read(endpoint_id: Name) -> Any:
        """An endpoint, and how delivery to it goes. Its secret is shown when it is made."""
        return replace(known(endpoint_id), secret=None)

    @routes.put("/endpoints/{endpoint_id}", response_model=EndpointState, responses=documented(), tags=tags)
    async def put(endpoint_id: Name, fields: EndpointFields) -> Any:
        """Make an endpoint, which gets notifications from now on, or change one.

        Requests are signed as https://www.standardwebhooks.com says; after the secret changed, with the former one too.
        """
        is_new = await run_in_threadpool(service.endpoint, endpoint_id) is None
        made = await endpoints.put(service, endpoint_id, fields.url, secret=fields.secret, owner=fields.owner)
        return made if is_new else replace(made, secret=None)

    @routes.delete("/endpoints/{endpoint_id}", response_model=RemovedState, responses=documented(404, 409), tags=tags)
    async def remove(endpoint_id: Name) -> Any:
        """Remove an endpoint that no subscription uses. What still waited for it is not delivered any more."""
        await require(endpoint_id)
        user = await run_in_threadpool(service.user_of, endpoint_id)
        if user is not None:
            raise Problem(409, "endpoint_in_use", f"the subscription {user!r} is delivered to it; change it first")
        return {"undelivered": await endpoints.remove(service, endpoint_id)}

    @routes.post("/endpoints/{endpoint_id}/test", response_model=AttemptState, responses=documented(404), tags=tags)
    async def test(endpoint_id: Name) -> Any:
        """Send a message of the type `test` now, and say what the endpoint answers."""
        await require(endpoint_id)
        answer = await service.delivery.test(endpoint_id)
        return {
            "endpoint": endpoint_id,
            "first_notification": 0,
            "last_notification": 0,
            "attempted_at": answer.started,
            "duration_ms": answer.duration.total_seconds() * 1000,
            "status": answer.status,
            "answer": answer.text,
        }

    @routes.post("/endpoints/{endpoint_id}/pause", response_model=EndpointState, responses=documented(404), tags=tags)
    async def pause(endpoint_id: Name) -> Any:
        """Deliver nothing to an endpoint until it is resumed. Its notifications wait."""
        await require(endpoint_id)
        return replace(await endpoints.pause(service, endpoint_id), secret=None)

    @routes.post("/endpoints/{endpoint_id}/resume", response_model=EndpointState, responses=documented(404), tags=tags)
    async def resume(endpoint_id: Name, place: Place) -> Any:
        """End a pause, and go on where delivery stopped, or from any other place: what arrived is delivered again."""
        await require(endpoint_id)
        state = await endpoints.resume(service, endpoint_id, after=place.after, since=place.since, newest=place.newest)
        return replace(state, secret=None)

    @routes.get(
        "/endpoints/{endpoint_id}/attempts", response_model=list[AttemptState], responses=documented(404), tags=tags
    )
    def attempts(endpoint_id: Name) -> Any:
        """The last 50 requests to an endpoint, the newest first."""
        known(endpoint_id)
        return service.attempts(endpoint_id)

    return routes
