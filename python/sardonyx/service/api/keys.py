"""API keys over HTTP."""

from __future__ import annotations

from typing import Annotated, Any

from fastapi import APIRouter, Query, Response

from sardonyx.service.api.models import KeyFields, KeyState, NewKey, Number
from sardonyx.service.problems import Problem, documented
from sardonyx.service.service import Service

__all__ = ["router"]


def router(service: Service) -> APIRouter:
    """The routes of API keys."""
    routes = APIRouter(prefix="/v1", tags=["keys"])

    @routes.get("/keys", response_model=list[KeyState], responses=documented())
    def keys(
        after: Annotated[Number, Query(description="The last number of the previous page.")] = 0,
        limit: Annotated[int | None, Query(ge=1, le=1000, description="The page size. By default all keys.")] = None,
    ) -> Any:
        """The valid API keys, oldest first, without their secrets."""
        return [
            {**{name: getattr(key, name) for name in KeyState.model_fields}, "scopes": sorted(key.scopes)}
            for key in service.keys.all(after, limit)
        ]

    @routes.post("/keys", status_code=201, response_model=NewKey, responses=documented())
    def make_key(fields: KeyFields) -> Any:
        """Create an API key."""
        return {"key": service.keys.make(fields.name, fields.scopes, fields.expires_at)}

    @routes.delete("/keys/{number}", status_code=204, response_class=Response, responses=documented(404))
    def remove_key(number: Number) -> None:
        """Revoke an API key."""
        if not service.keys.remove(number):
            raise Problem(404, "unknown_key", f"there is no key {number}")

    return routes
