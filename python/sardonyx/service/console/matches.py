"""The list of matches, of all subscriptions or of one."""

from __future__ import annotations

from fastapi import APIRouter, Request
from fastapi.responses import Response

from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.matches import match_page
from sardonyx.service.api.models import Number
from sardonyx.service.console.rendering import Pages, route_class
from sardonyx.store.scope import NOTICES

__all__ = ["router"]

_OFFERED = 100
"""Subscriptions that the filter offers. The page of any other links to its matches."""


def router(pages: Pages) -> APIRouter:
    """The route of the list."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    @routes.get("/matches")
    def matches(account: Caller, request: Request, subscription: str = "", before: Number | None = None) -> Response:
        offered, _ = next(account.subscription_parts(limit=_OFFERED))
        names = {
            each.subscription.subscription_id: each.shown_name
            for each in offered
            if each.subscription.stream != NOTICES
        }
        known = account.subscription(subscription) if subscription else None
        if subscription:  # the matches of a removed subscription stay
            names[subscription] = subscription if known is None else known.shown_name
        return pages(
            request,
            "matches.html",
            page=match_page(account, subscription or None, before=before),
            names=sorted(names.items(), key=lambda each: each[1].casefold()),
            subscription=subscription,
            known=known,
            before=before,
        )

    return routes
