"""API keys over HTTP."""

from __future__ import annotations

from datetime import datetime
from functools import cache
from typing import Annotated, Any, Literal
from urllib.parse import urlencode

from fastapi import APIRouter, Query, Request, Response
from pydantic import Field

from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.description import operation_id
from sardonyx.service.api.models import FeedFields, KeyFields, KeyState, Model, NewFeed, NewKey, Number
from sardonyx.service.problems import Problem, documented
from sardonyx.service.tenants.links import LINK_LIFETIME

__all__ = ["LinkFields", "make_feed_url", "router", "sign_in_link"]


class LinkFields(Model):
    """A sign-in link to be created."""

    scopes: list[Literal["subscribe", "publish", "read", "admin"]] = Field(
        default=["subscribe"], min_length=1, description="What the session may do; by default `subscribe`."
    )


class NewLink(Model):
    """A one-time link to the console."""

    url: str = Field(description="Whoever opens it first is signed in.")
    expires_at: datetime = Field(description="When it expires, unless the service restarts earlier.")


def make_feed_url(account: Account, request: Request, subscription_id: str) -> str:
    """The URL of a subscription's Atom feed, with a new key. Raises as `Account.make_feed_key`."""
    asked = urlencode({"subscription_id": subscription_id, "key": account.make_feed_key(subscription_id)})
    return f"{request.base_url}v1/feed.atom?{asked}"


async def sign_in_link(account: Account, request: Request, tenant_id: str, fields: LinkFields) -> NewLink:
    """Create a tenant's sign-in link for the operator. Raises `Problem` (404)."""
    async with account.stages.tenants.changing:  # a link must not outlive a removal that is under way
        if account.tenant_id is not None or account.stages.tenants.get(tenant_id) is None:
            raise Problem(404, "unknown_tenant", f"there is no tenant {tenant_id!r}")
        expiry = account.clock.now() + LINK_LIFETIME
        code = account.stages.keys.tenant_code(tenant_id, fields.scopes, request.state.key)
    return NewLink(url=f"{request.base_url}sign-in?code={code}", expires_at=expiry)


@cache  # the routes hold no state, so all applications of a process share them
def router() -> APIRouter:
    """The routes of API keys."""
    routes = APIRouter(prefix="/v1", tags=["keys"], generate_unique_id_function=operation_id)

    @routes.get("/keys", response_model=list[KeyState], responses=documented())
    def list_keys(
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
    def create_key(account: Caller, fields: KeyFields) -> Any:
        """Create an API key. One that a tenant creates is its own.

        Once there are tenants, the operator must state `tenant`.
        """
        if account.tenant_id is None and len(account.stages.tenants) and "tenant" not in fields.model_fields_set:
            raise Problem(422, "invalid_request", 'tenant: name the owner of the key; "tenant": null is the operator')
        return {"key": account.make_key(fields.name, fields.scopes, fields.expires_at, fields.tenant)}

    @routes.delete("/keys/{number}", status_code=204, response_class=Response, responses=documented(404))
    def revoke_key(account: Caller, number: Number) -> None:
        """Revoke an API key."""
        if not account.revoke_key(number):
            raise Problem(404, "unknown_key", f"there is no key {number}")

    @routes.post("/tenants/{tenant_id}/sign-in-links", status_code=201, responses=documented(404))
    async def create_sign_in_link(account: Caller, request: Request, tenant_id: str, fields: LinkFields) -> NewLink:
        """Create a one-time link that signs a browser in as a tenant. Revoking the calling key ends that session."""
        return await sign_in_link(account, request, tenant_id, fields)

    @routes.post("/feeds", status_code=201, response_model=NewFeed, responses=documented(404))
    def create_atom_feed(account: Caller, request: Request, fields: FeedFields) -> Any:
        """Create the URL of a subscription's Atom feed, with a key that reads nothing else."""
        return {"url": make_feed_url(account, request, fields.subscription_id)}

    return routes
