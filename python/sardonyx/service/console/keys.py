"""The page of API keys."""

from __future__ import annotations

from datetime import timedelta
from typing import Annotated

from fastapi import APIRouter, Form, HTTPException, Request
from fastapi.responses import RedirectResponse, Response
from pydantic import BaseModel, Field

from sardonyx.errors import QuotaError, SettingsError
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.models import Number
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.tenants.keys import SCOPES

__all__ = ["router"]

_ROWS = 50


class _Fields(BaseModel):
    name: str = Field(default="", max_length=200)
    scopes: list[str] = []
    days: int = Field(default=0, ge=0, le=3650)
    """Until it expires; 0: never."""
    tenant: str = ""
    for_operator: bool = False
    newest_key: Number | None = None
    """The number of the newest key when the page was made."""


def _require_unmade(account: Account, given: _Fields) -> None:
    """Refuse a form that has made its key. `Submissions` knows that too, but not after a restart."""
    if given.newest_key is None:
        return
    wanted = (given.name.strip(), given.tenant.strip() or account.tenant_id)
    if any((key.name, key.tenant) == wanted for key in account.api_keys(given.newest_key)):
        raise SettingsError(
            f"the API key {wanted[0]!r} has been created already. If you have not got its secret, revoke it, and then "
            "create it again"
        )


def router(pages: Pages) -> APIRouter:
    """The routes of API keys."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def listing(
        account: Account,
        request: Request,
        given: _Fields,
        after: int = 0,
        secret: str | None = None,
        error: Exception | None = None,
    ) -> Response:
        """With `given.tenant`, the operator sees the keys of that tenant alone."""
        owner = account.stages.tenants.get(given.tenant) if account.tenant_id is None else None
        shown = account if owner is None else account.account_of(owner.scope.prefix)
        found = shown.api_keys(after, _ROWS + 1)
        return pages(
            request,
            "keys.html",
            status=200 if error is None else 422,
            keys=found[:_ROWS],
            has_more=len(found) > _ROWS,
            after=after,
            only=None if owner is None else owner.tenant_id,
            scopes=SCOPES,
            given=given,
            newest_key=account.stages.keys.newest_number(),
            secret=secret,
            error=error,
        )

    @routes.get("/keys")
    def every(account: Caller, request: Request, after: Number = 0, tenant: str = "") -> Response:
        return listing(account, request, _Fields(tenant=tenant), after)

    @routes.post("/keys")
    def create(account: Caller, request: Request, given: Annotated[_Fields, Form()]) -> Response:
        expiry = account.clock.now() + timedelta(days=given.days) if given.days else None
        try:
            if not given.name.strip() or not given.scopes:
                raise SettingsError("an API key needs a name and at least one scope")
            has_choice = account.tenant_id is None and len(account.stages.tenants)
            if has_choice and given.for_operator == bool(given.tenant.strip()):
                raise SettingsError("either name the tenant of the API key, or tick that it is the operator's")
            _require_unmade(account, given)
            secret = account.make_key(given.name.strip(), given.scopes, expiry, given.tenant.strip() or None)
        except (SettingsError, QuotaError) as error:
            return listing(account, request, given, error=error)
        return listing(account, request, _Fields(tenant=given.tenant.strip()), secret=secret)

    @routes.post("/keys/{number}/revoke")
    def revoke(account: Caller, number: Number, after: Number = 0, tenant: str = "") -> Response:
        if not account.revoke_key(number):
            raise HTTPException(404, f"there is no API key {number}")
        return RedirectResponse(place("keys", tenant=tenant, after=after or None), 303)

    return routes
