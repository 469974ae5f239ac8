"""API keys over HTTP."""

from __future__ import annotations

from typing import Annotated, Any
from urllib.parse import urlencode

from fastapi import APIRouter, Query, Request, Response

from sardonyx.service.access.rules import Caller
from sardonyx.service.api.models import FeedFields, KeyFields, KeyState, NewFeed, NewKey, Number
from sardonyx.service.problems import Problem, documented

__all__ = ["router"]


def router() -> APIRouter:
    """The routes of API keys."""
    routes = APIRouter(prefix="/v1", tags=["keys"])

    @routes.get("/keys", response_model=list[KeyState], responses=documented())
    def keys(
        account: Caller,
        after: Annotated[Number, Query(description="The last number of the previous page.")] = 0,
        limit: Annotated[int | None, Query(ge=1, le=1000, description="The page size. By default all keys.")] = None,
    ) -> Any:
        """The valid API keys, oldest first, without their secrets."""
        return [
            {**{name: getattr(key, name) for name in KeyState.model_fields}, "scopes": sorted(key.scopes)}
            for key in account.api_keys(after, limit)
        ]

    @routes.post("/keys", status_code=201, response_model=NewKey, responses=documented())
    def make_key(account: Caller, fields: KeyFields) -> Any:
        """Create an API key. One that a tenant creates is its own."""
        return {"key": account.make_key(fields.name, fields.scopes, fields.expires_at, fields.tenant)}

    @routes.delete("/keys/{number}", status_code=204, response_class=Response, responses=documented(404))
    def remove_key(account: Caller, number: Number) -> None:
        """Revoke an API key."""
        if not account.revoke_key(number):
            raise Problem(404, "unknown_key", f"there is no key {number}")

    @routes.post("/feeds", status_code=201, response_model=NewFeed, responses=documented(404))
    def make_feed(account: Caller, request: Request, fields: FeedFields) -> Any:
        """Create the URL of a subscription's Atom feed, with a key that reads nothing else."""
        asked = urlencode(
            {"subscription_id": fields.subscription_id, "key": account.make_feed_key(fields.subscription_id)}
        )
        return {"url": f"{request.base_url}v1/feed.atom?{asked}"}

    return routes
