"""Pages of subscriptions: search among all, and one with what it matched."""

from __future__ import annotations

from urllib.parse import urlencode

from fastapi import APIRouter, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.service.access.rules import Caller
from sardonyx.service.account import Account
from sardonyx.service.areas.geometry import read_area
from sardonyx.service.backtesting import broker_of, cautions
from sardonyx.service.console.drawing import drawn
from sardonyx.service.console.hints import why_none
from sardonyx.service.console.rendering import Pages, is_only_here, route_class
from sardonyx.service.console.summary import streams
from sardonyx.service.service import Service

__all__ = ["router"]

_ROWS = 50


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of subscriptions."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    @routes.get("/subscriptions")
    def search(account: Caller, request: Request, q: str = "", stream: str = "", after: int = 0) -> Response:
        found = account.subscriptions(q.strip(), stream=stream or None, after=after, limit=_ROWS + 1)
        return pages(
            request,
            "subscriptions.html",
            found=found[:_ROWS],
            has_more=len(found) > _ROWS,
            q=q,
            stream=stream,
            after=after,
            streams=streams(account, stream),
        )

    @routes.get("/subscriptions/{subscription_id:text}")
    def look(account: Caller, request: Request, subscription_id: str) -> Response:
        return one(account, request, subscription_id)

    def one(account: Account, request: Request, subscription_id: str, feed: str | None = None) -> Response:
        known = account.subscription(subscription_id)
        if known is None:
            raise HTTPException(404, f"there is no subscription {subscription_id!r}")
        told = account.newest_matches(subscription_id, 20)
        documents = {each.number: each for each in account.documents(numbers=[each.document for each in told])}
        pages.load_titles(documents.values())
        area = None if known.area is None else read_area(known.area)
        is_join = known.subscription.language == "xscl"
        is_shared = account is service and subscription_id in service.broker
        holder = service.broker if is_shared else broker_of(account, known.subscription)
        backtest = None if is_join else account.backtest(known.subscription, area=known.area, payloads=False)
        return pages(
            request,
            "subscription.html",
            known=known,
            told=[(each, documents.get(each.document or 0)) for each in told],
            backtest=backtest,
            hint=None if backtest is None else why_none(account, known.subscription, known.area, backtest),
            cautions=cautions(holder, subscription_id),
            drawing=drawn([("subscription", area)]),
            feed=feed,
            is_only_here=is_only_here(request),
        )

    @routes.post("/feed-address/{subscription_id:text}")
    def feed_address(account: Caller, request: Request, subscription_id: str) -> Response:
        """The address of the subscription's own feed, with a key that can only read."""
        if account.subscription(subscription_id) is None:
            raise HTTPException(404, f"there is no subscription {subscription_id!r}")
        key = account.make_feed_key(subscription_id)
        asked = urlencode({"subscription_id": subscription_id, "key": key})
        return one(account, request, subscription_id, f"{request.base_url}v1/feed.atom?{asked}")

    @routes.post("/remove-subscription/{subscription_id:text}")
    def remove(account: Caller, subscription_id: str) -> Response:
        try:
            account.unregister(subscription_id)
        except UnknownSubscriptionError as error:
            raise HTTPException(404, str(error)) from None
        return RedirectResponse("/subscriptions", 303)

    return routes
