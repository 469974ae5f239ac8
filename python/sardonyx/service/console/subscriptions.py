"""The page of one alert, with its matches and its actions."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Annotated

from fastapi import APIRouter, Form, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SardonyxError, SubscriptionError, UnknownSubscriptionError
from sardonyx.publishing.areas.geometry import read_area
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import editing, inclusion
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, cautions
from sardonyx.service.accounts.matches import match_page
from sardonyx.service.api.keys import make_feed_url
from sardonyx.service.console import joins
from sardonyx.service.console.alert_list import rows_of
from sardonyx.service.console.charts import RangeName, axis_of
from sardonyx.service.console.drawing import drawn
from sardonyx.service.console.hints import ignored_area, offer_of, why_none
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.notices.notices import TIE, has_tie
from sardonyx.service.rules import (
    coverage_of,
    first_alert_of,
    ids_with_second_alerts,
    opposite_rule,
    remove_alert,
    second_alerts_of,
    shown_alert,
    shown_rule,
    unanswered_of,
)
from sardonyx.service.service import Service
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.once import DEFAULT_SECONDS
from sardonyx.store.records import Backtest, StoredSubscription
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.matches import matches_since_change
from sardonyx.wording import duration

__all__ = ["router"]

_NEWEST = 10


def _known(account: Account, subscription_id: str) -> StoredSubscription:
    if (known := account.subscription(subscription_id)) is None:
        raise HTTPException(404, "there is no such alert")
    return known


def _backtest(account: Account, known: StoredSubscription) -> tuple[Backtest | None, str | None]:
    """A backtest with its hint. The page must open without, so that a costly subscription can be removed."""
    if known.suspended_at is not None:
        return None, None
    try:
        area = None if ignored_area(account, known.subscription, known.area) else known.area
        backtest = account.backtest(known.subscription, area=area, payloads=False, with_samples=False)
        backtest = replace(backtest, open_deadlines=None)  # the page shows those of the running join
        return backtest, why_none(account, known.subscription, known.area, backtest, with_samples=False)
    except ThrottledError as error:
        return None, f"No backtest: {error}"


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of subscriptions."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    @routes.get("/subscriptions/{subscription_id:text}")
    def look(account: Caller, request: Request, subscription_id: str, span: RangeName = "week") -> Response:
        return one(account, request, subscription_id, span=span)

    def one(
        account: Account,
        request: Request,
        subscription_id: str,
        feed: str | None = None,
        error: str | None = None,
        span: str = "week",
    ) -> Response:
        known, axis = _known(account, subscription_id), axis_of(account, span)
        is_rebuilding = account.is_rebuilding(subscription_id)  # asked first, since the replay may end meanwhile
        (row,) = rows_of(account, [known], axis)
        match_count = matches_since_change(account, known.number)
        deadlines = account.pending(subscription_id, _NEWEST)
        openers = joins.openers(account, known.subscription, deadlines.pending if deadlines else ())
        pages.load_titles(openers.values())
        told = None
        with suppress(ThrottledError):  # the page must open, so that a costly subscription can be paused
            told = match_page(account, subscription_id, limit=_NEWEST)
        area = None if known.area is None else read_area(known.area)
        # A saved index has the warnings of filters only.
        is_filter = known.subscription.language in ("xpath", "xpath3")
        is_shared = is_filter and account is service and subscription_id in service.broker
        question = None
        rule = shown_rule(account, known)
        is_replayed = has_ledger = rule is not None and rule.awaits_payments
        left_out = None
        try:
            left_out = inclusion.left_out(account, known)
            if known.subscription.language == "xscl":
                question = joins.ask(account, known.subscription, request.query_params.getlist("document"))
                is_replayed = account.keeps_state_in_pause(known) and account.awaits_replies(known.subscription)
            broker = service.broker if is_shared else alone(account, known.subscription)
            notes = cautions(broker, subscription_id, known.subscription.query)
            notes += (f"Note: {reason}" for reason in account.unindexed_reasons(subscription_id))
            notes += [f"Note: {TIE}"] if known.subscription.language == "xscl" and has_tie(account, known) else []
            backtest, hint = (None, None) if has_ledger else _backtest(account, known)
        except SubscriptionError as refusal:  # such as a look-up that was withdrawn; the page can change or remove it
            notes, backtest, hint = [f"It cannot be matched: {refusal.message}"], None, None
        has_matches = match_count > 0 or (backtest is not None and backtest.matched > 0)
        return pages(
            request,
            "subscription.html",
            status=200 if error is None else 422,
            known=known,
            alert=shown_alert(account, known),
            rule=rule,
            is_own=not prefix_in(subscription_id),
            left_out=left_out,
            opposite=None
            if rule is None or prefix_in(subscription_id)
            else opposite_rule(account, rule, subscription_id),
            unanswered=unanswered_of(account, known),
            is_replayed=is_replayed,
            first_alert=first_alert_of(account, known),
            second_alerts=rows_of(account, second_alerts_of(account, subscription_id), axis),
            coverage=coverage_of(account, known),
            offer=offer_of(known.subscription, has_matches),
            endpoint=None if known.endpoint is None else account.endpoint(known.endpoint),
            match_count=match_count,
            window=duration(known.once_per_seconds or DEFAULT_SECONDS),
            row=row,
            axis=axis,
            openers=openers,
            told=told,
            deadlines=deadlines,
            is_rebuilding=is_rebuilding or (deadlines is not None and deadlines.is_rebuilding),
            losses=editing.losses_by_pause(account, known),
            waiting=sum(
                editing.waiting_count(account, name) for name in ids_with_second_alerts(account, subscription_id)
            ),
            question=question,
            backtest=backtest,
            hint=hint,
            cautions=[*notes, *ignored_area(account, known.subscription, known.area)],
            drawing=drawn([("subscription", area)]),
            feed=feed,
            error=error,
        )

    @routes.post("/subscriptions/{subscription_id:text}")
    def resume(account: Caller, request: Request, subscription_id: str) -> Response:
        _known(account, subscription_id)
        for name in ids_with_second_alerts(account, subscription_id):
            try:
                editing.resume(account, name, may_publish=request.state.key.allows("publish"))
            except SardonyxError as error:
                return one(account, request, name, error=f"Not resumed: {error.message}")
        return RedirectResponse(place("subscriptions", subscription_id), 303)

    @routes.post("/pause-subscription/{subscription_id:text}")
    def pause(account: Caller, request: Request, subscription_id: str) -> Response:
        _known(account, subscription_id)
        for name in ids_with_second_alerts(account, subscription_id):
            try:
                editing.pause(account, name)
            except SardonyxError as error:
                return one(account, request, name, error=f"Not paused: {error.message}")
        return RedirectResponse(place("subscriptions", subscription_id), 303)

    @routes.post("/include-stored/{subscription_id:text}")
    def include_stored(account: Caller, request: Request, subscription_id: str) -> Response:
        _known(account, subscription_id)
        try:
            inclusion.include(account, subscription_id)
        except SardonyxError as error:
            return one(account, request, subscription_id, error=f"Not included: {error.message}")
        return RedirectResponse(place("subscriptions", subscription_id), 303)

    @routes.post("/rename-subscription/{subscription_id:text}")
    def rename(account: Caller, request: Request, subscription_id: str, name: Annotated[str, Form()] = "") -> Response:
        _known(account, subscription_id)
        try:
            editing.rename(account, subscription_id, name)
        except SardonyxError as error:
            return one(account, request, subscription_id, error=f"Not renamed: {error.message}")
        return RedirectResponse(place("subscriptions", subscription_id), 303)

    @routes.post("/feed-address/{subscription_id:text}")
    def feed_address(account: Caller, request: Request, subscription_id: str) -> Response:
        """The address of the subscription's own feed, with a key that can only read."""
        _known(account, subscription_id)
        return one(account, request, subscription_id, make_feed_url(account, request, subscription_id))

    @routes.post("/remove-subscription/{subscription_id:text}")
    async def remove(account: Caller, subscription_id: str) -> Response:
        try:
            for name in await asyncio.to_thread(ids_with_second_alerts, account, subscription_id):
                await remove_alert(account, name)
        except UnknownSubscriptionError:
            raise HTTPException(404, "there is no such alert") from None
        return RedirectResponse("/subscriptions", 303)

    return routes
