"""The routes of the page Documents, its live updates and its export."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator
from functools import partial
from itertools import islice
from typing import Annotated, NamedTuple

from fastapi import APIRouter, Header, Query, Request
from fastapi.responses import Response
from pydantic import Field

from sardonyx.profiles.display import DisplayField
from sardonyx.service.access.event_streams import EventStream
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import download
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.models import Number
from sardonyx.service.console.listing.export import as_csv
from sardonyx.service.console.listing.filters import Filters
from sardonyx.service.console.listing.gaps import gaps_of
from sardonyx.service.console.listing.rows import Row, add_outcomes, columns_of, row_of
from sardonyx.service.console.listing.search import PAGE_ROWS, Budget, Search
from sardonyx.service.console.rendering import HEADERS, Pages, route_class
from sardonyx.service.console.summary import streams
from sardonyx.service.problems import Problem
from sardonyx.service.rules import first_alert_of, states_of, unanswered_of
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.scope import NOTICES

__all__ = ["router"]

_FIRST_PAGE = Budget(rows=20_000, payloads=1000, payload_bytes=32 * 2**20)
_LATER_PAGE = Budget(rows=200_000, payloads=25_000, payload_bytes=256 * 2**20)
"""The first page answers at once. A user who asks for older documents will wait a few seconds."""
_OFFERED = 100
"""Subscriptions that the filter offers. The page of any other links to its matches."""
_LOOK_SECONDS = 0.5
_QUIET_LOOKS = 30
"""After so many looks without news, a comment keeps the connection open."""


class _LiveFilters(Filters):
    after: Number
    columns: str = Field(default="", max_length=1000)
    """The labels of the columns that the page has, a line each."""


class _Page(NamedTuple):
    search: Search
    rows: list[Row]
    next_before: int | None
    """None on the last page."""
    has_more_alerts: bool


def _page(account: Account, filters: Filters, after: int = 0) -> _Page:
    with account.metered():
        search = Search(account, filters, _FIRST_PAGE if filters.before is None else _LATER_PAGE, after)
        found = list(islice(search.rows(partial(row_of, account)), PAGE_ROWS + 1))
        rows = found[:PAGE_ROWS]
        add_outcomes(account, rows, are_matches=filters.lists_matches, subscription_id=filters.subscription)
        states = states_of(account, [row.document for row in rows if row.document])
    for row in rows:
        row.state = states.first(row.candidate.number)
        row.is_searched_for_payments = row.candidate.number in states.searched_for_payments
    last = rows[-1].candidate if len(found) > PAGE_ROWS else search.stopped_at
    return _Page(search, rows, None if last is None else last.position, states.has_more_alerts)


def _wrong_period(filters: Filters) -> Problem | None:
    if filters.since and filters.until and filters.since > filters.until:
        return Problem(422, "http", f"the first day, {filters.since}, is after the last day, {filters.until}")
    return None


def _alert_names(account: Account) -> dict[str, str]:
    offered, _ = next(account.subscription_parts(limit=_OFFERED))
    alerts = (alert for alert in offered if alert.subscription.stream != NOTICES and not first_alert_of(account, alert))
    return {alert.subscription.subscription_id: alert.shown_name for alert in alerts}


def router(pages: Pages) -> APIRouter:
    """The routes of the list."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    @routes.get("/documents")
    def documents(account: Caller, request: Request, filters: Annotated[Filters, Query()]) -> Response:
        return listing(account, request, filters, _wrong_period(filters))

    def listing(account: Account, request: Request, filters: Filters, error: Problem | None) -> Response:
        known = account.subscription(filters.subscription) if filters.subscription else None
        unanswered = None if known is None else unanswered_of(account, known)
        with account.metered():
            page = _page(account, filters)
            gaps = gaps_of(account, filters) if error is None and (filters.q or filters.days) else None
        names = _alert_names(account)
        if filters.subscription:  # the matches of a removed subscription stay
            names[filters.subscription] = account.shown_name(filters.subscription)
        return pages(
            request,
            "documents.html",
            status=200 if error is None else error.status_code,
            error=None if error is None else error.detail,
            filters=filters,
            page=page,
            stopped_at=page.search.stopped_at if len(page.rows) < PAGE_ROWS else None,
            columns=columns_of(page.rows),
            gaps=gaps,
            names=sorted(names.items(), key=lambda item: item[1].casefold()),
            known=known,
            unanswered=unanswered,
            deadlines=account.pending(filters.subscription, 0) if filters.subscription else None,
            streams=streams(account, filters.stream),
        )

    @routes.get("/matches")
    def matches(account: Caller, request: Request, filters: Annotated[Filters, Query()]) -> Response:
        return documents(account, request, Filters.model_validate(filters.model_dump() | {"matched": True}))

    @routes.get("/live")
    def live(account: Caller, request: Request, filters: Annotated[Filters, Query()]) -> Response:
        return documents(account, request, filters.model_copy(update={"live": not filters.waiting}))

    @routes.get("/documents.csv")
    def export(account: Caller, request: Request, filters: Annotated[Filters, Query()]) -> Response:
        if error := _wrong_period(filters):
            return listing(account, request, filters, error)
        try:
            table = as_csv(account, filters)
        except Problem as problem:
            return listing(account, request, filters, problem)
        headers = {"Content-Disposition": 'attachment; filename="documents.csv"', "Cache-Control": "no-store"}
        return download(table, "text/csv", HEADERS | headers, account.settings.data)

    @routes.get("/live/events")
    async def events(
        account: Caller,
        request: Request,
        filters: Annotated[_LiveFilters, Query()],
        last_event_id: Annotated[Number | None, Header()] = None,
    ) -> Response:
        filters.live, filters.waiting = True, False

        def rows_after(last: int) -> tuple[int, str]:
            try:
                page = _page(account, filters, last)
            except ThrottledError:  # the next look finds the same rows
                return last, ""
            if not page.rows and page.next_before is None:
                return page.search.newest_position, ""
            known = {column.label: column for row in page.rows if row.profile for column in row.profile.display}
            labels = filters.columns.splitlines()
            columns = [known.get(label) or DisplayField.model_construct(label=label, path=()) for label in labels]
            return page.search.newest_position, pages.part(
                "documents-new.html", page=page, columns=columns, filters=filters
            )

        async def new_rows() -> AsyncGenerator[str]:
            # After an interruption, the browser sends the id of its last event.
            last, quiet = filters.after if last_event_id is None else last_event_id, 0
            while not account.stages.log.is_closed:
                started = time.monotonic()
                last, text = await asyncio.to_thread(rows_after, last)
                seconds = time.monotonic() - started  # the states of requests can keep the joins waiting
                if not request.state.is_authorized():
                    return
                if text:
                    yield f"id: {last}\n" + "".join(f"data: {line}\n" for line in text.strip().splitlines()) + "\n"
                quiet = 0 if text else quiet + 1
                if quiet % _QUIET_LOOKS == 1:
                    yield ": still here\n\n"
                await asyncio.sleep(max(_LOOK_SECONDS, 3 * seconds))

        return EventStream(account, new_rows(), "text/event-stream", HEADERS)

    return routes
