"""Pages of subscriptions: search among all, and one with what it matched."""

from __future__ import annotations

from urllib.parse import urlencode

from fastapi import APIRouter, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.service.areas.geometry import read_area
from sardonyx.service.backtesting import broker_of, cautions
from sardonyx.service.console.drawing import drawn
from sardonyx.service.console.hints import why_none
from sardonyx.service.console.rendering import Pages, is_only_here, route_class
from sardonyx.service.console.summary import streams
from sardonyx.service.service import Service
from sardonyx.store.reading import history

__all__ = ["router"]

_ROWS = 50


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of subscriptions."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    @routes.get("/subscriptions")
    def search(request: Request, q: str = "", stream: str = "", after: int = 0) -> Response:
        found = service.subscriptions(q.strip(), stream=stream or None, after=after, limit=_ROWS + 1)
        return pages(
            request,
            "subscriptions.html",
            found=found[:_ROWS],
            has_more=len(found) > _ROWS,
            q=q,
            stream=stream,
            after=after,
            streams=streams(service, stream),
        )

    @routes.get("/subscriptions/{subscription_id:text}")
    def look(request: Request, subscription_id: str) -> Response:
        return one(request, subscription_id)

    def one(request: Request, subscription_id: str, feed: str | None = None) -> Response:
        known = service.subscription(subscription_id)
        if known is None:
            raise HTTPException(404, f"there is no subscription {subscription_id!r}")
        told = history.newest_notifications(service.store, subscription_id, 20)
        documents = {each.number: each for each in service.documents(numbers=[each.document for each in told])}
        pages.load_titles(documents.values())
        area = None if known.area is None else read_area(known.area)
        is_join = known.subscription.language == "xscl"
        holder = service.broker if subscription_id in service.broker else broker_of(service, known.subscription)
        backtest = None if is_join else service.backtest(known.subscription, area=known.area, payloads=False)
        return pages(
            request,
            "subscription.html",
            known=known,
            told=[(each, documents.get(each.document or 0)) for each in told],
            backtest=backtest,
            hint=None if backtest is None else why_none(service, known.subscription, known.area, backtest),
            cautions=cautions(holder, subscription_id),
            drawing=drawn([("subscription", area)]),
            feed=feed,
            is_only_here=is_only_here(request),
        )

    @routes.post("/feed-address/{subscription_id:text}")
    def feed_address(request: Request, subscription_id: str) -> Response:
        """The address of the subscription's own feed, with a key that can only read."""
        if service.subscription(subscription_id) is None:
            raise HTTPException(404, f"there is no subscription {subscription_id!r}")
        key = service.keys.make(f"feed of {subscription_id}", ["read"], subscription_id=subscription_id)
        asked = urlencode({"subscription_id": subscription_id, "key": key})
        return one(request, subscription_id, f"{request.base_url}v1/feed.atom?{asked}")

    @routes.post("/remove-subscription/{subscription_id:text}")
    def remove(subscription_id: str) -> Response:
        try:
            service.unregister(subscription_id)
        except UnknownSubscriptionError as error:
            raise HTTPException(404, str(error)) from None
        return RedirectResponse("/subscriptions", 303)

    return routes
