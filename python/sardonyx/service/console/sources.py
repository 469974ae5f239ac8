"""The page of sources, with the forms that add and edit feeds."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any, Literal

from fastapi import APIRouter, Form, Query, Request, UploadFile
from fastapi.responses import RedirectResponse, Response
from pydantic import BaseModel, Field

from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.inputs.feeds.links import public_url
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import sources
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import document_profiles, open_streams
from sardonyx.service.api.sources import LONGEST_SECONDS
from sardonyx.service.console.charts import axis_of
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.problems import problem_of
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.counters import histograms

__all__ = ["router"]

_KEEP_DAYS = 30
"""The retention of a stream that is made for a feed. The forms show it."""
_ROWS = 50
_STREAMS = 12
_INTERVALS = {
    60: "every minute",
    300: "every 5 minutes",
    900: "every 15 minutes",
    3600: "every hour",
    86_400: "every day",
}
_OPTIONAL = ("seen", "error", "report", "import_error", "edit", "changes", "edit_error", "saved", "checked")
_Page = Annotated[int, Query(ge=0, le=10**6)]


class _Fields(BaseModel):
    url: str = ""
    choice: str = ""
    stream: str = ""
    profile: str = ""
    every_seconds: float | None = Field(default=None, ge=1, le=LONGEST_SECONDS)
    notify_backlog: bool = False
    do: Literal["add", "preview"] = "add"


class _Changes(BaseModel):
    url: str = ""
    title: str = Field(default="", max_length=200)
    every_seconds: float | None = Field(default=None, ge=1, le=LONGEST_SECONDS)
    notify_backlog: bool = False


def _intervals(account: Account) -> dict[float, str]:
    shortest = 0 if account.quotas is None else account.quotas.feed_interval_seconds
    allowed: dict[float, str] = {seconds: text for seconds, text in _INTERVALS.items() if seconds >= shortest}
    return allowed or {shortest: f"every {shortest:,.0f} seconds"}


def router(pages: Pages) -> APIRouter:
    """The routes of sources."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def listing(
        account: Account, request: Request, q: str = "", page: int = 0, added: str = "", **shown: Any
    ) -> Response:
        """The source that was just `added` comes first, and then the failing sources.

        The page is that of a source that is being edited, or was just saved or checked, since that may have moved it.
        """
        every = sources.listed(account, with_internal=True)
        every.sort(key=lambda each: (each.id != added, not each.state.error, (each.title or each.address).casefold()))
        own = shown.get("edit") or shown.get("saved") or shown.get("checked")
        texts = ((each, f"{each.title or ''} {each.address} {each.stream}") for each in every)
        found = [each for each, text in texts if q.casefold() in text.casefold() or each.id == own]
        page = next((at // _ROWS for at, each in enumerate(found) if each.id == own), page)
        error = shown.get("error") or shown.get("import_error") or shown.get("edit_error")
        seen, axis = shown.get("seen"), axis_of(account, "week")
        streams = [name for name in account.stored_streams() if not prefix_in(name) and name != NOTICES]
        return pages(
            request,
            "sources.html",
            status=200 if error is None else problem_of(error).status_code,
            sources=found[page * _ROWS : (page + 1) * _ROWS],
            axis=axis,
            arrivals=histograms.of_streams(account, axis.starts, streams[:_STREAMS]),
            has_more_streams=len(streams) > _STREAMS,
            total=len(every),
            has_more=len(found) > (page + 1) * _ROWS,
            q=q,
            page=page,
            added=next((each for each in every if each.id == added), None),
            new_keep_days=_KEEP_DAYS,
            keep_days=account.stages.publishing.population.keep_days,
            may_add=sources.may_add(account),
            needs_channel=account.tenant_id is None and not account.stages.channels.usable_by(None),
            streams=open_streams(account),
            profiles=document_profiles(account),
            intervals=_intervals(account),
            address=seen and seen.found.url and public_url(seen.found.url),
            **{"given": _Fields(), **dict.fromkeys(_OPTIONAL)} | shown,
        )

    @routes.get("/sources")
    def every(
        account: Caller, request: Request, q: str = "", page: _Page = 0, added: str = "", edit: str = "",
        saved: str = "", checked: str = "",
    ) -> Response:  # fmt: skip
        return listing(account, request, q, page, added, edit=edit, saved=saved, checked=checked)

    @routes.post("/sources")
    async def add(account: Caller, request: Request, given: Annotated[_Fields, Form()]) -> Response:
        seen, error = None, None
        try:
            stream, profile = given.stream.strip() or None, given.profile or None
            seen = await sources.preview(account, given.url, stream, profile, given.choice)
            if given.do == "add" and seen.place is not None:
                new = await sources.add(
                    account, seen, None, given.every_seconds, notify_backlog=given.notify_backlog, keep_days=_KEEP_DAYS
                )
                return RedirectResponse(place("sources", added=new.id), 303)
        except SardonyxError as refusal:
            error = refusal
        return await asyncio.to_thread(listing, account, request, given=given, seen=seen, error=error)

    @routes.post("/sources/import")
    async def import_file(
        account: Caller,
        request: Request,
        file: UploadFile | None = None,
        notify_backlog: Annotated[bool, Form()] = False,
    ) -> Response:
        try:
            if not (payload := b"" if file is None else await file.read()):
                raise SettingsError("choose an OPML file")
            report = await sources.import_opml(
                account, payload, None, None, None, notify_backlog=notify_backlog, keep_days=_KEEP_DAYS
            )
        except SardonyxError as error:
            return await asyncio.to_thread(listing, account, request, import_error=error)
        return await asyncio.to_thread(listing, account, request, report=report)

    @routes.post("/sources/{source_id}/change")
    async def change(
        account: Caller, request: Request, source_id: str, given: Annotated[_Changes, Form()], q: str = ""
    ) -> Response:
        await asyncio.to_thread(sources.find, account, source_id)
        try:
            new = await sources.change(
                account, source_id, given.url, given.title, given.every_seconds, given.notify_backlog
            )
        except SardonyxError as error:
            return await asyncio.to_thread(
                listing, account, request, q, edit=source_id, changes=given, edit_error=error
            )
        return _back(q, 0, new.id, saved=new.id)

    @routes.post("/sources/{source_id}/check")
    async def check(account: Caller, source_id: str, q: str = "") -> Response:
        await sources.check(account, source_id)
        return _back(q, 0, source_id, checked=source_id)

    @routes.post("/sources/{source_id}/pause")
    async def pause(account: Caller, source_id: str, q: str = "", page: _Page = 0) -> Response:
        await sources.pause(account, source_id)
        return _back(q, page, source_id)

    @routes.post("/sources/{source_id}/resume")
    async def resume(account: Caller, source_id: str, q: str = "", page: _Page = 0) -> Response:
        await sources.pause(account, source_id, is_paused=False)
        return _back(q, page, source_id)

    @routes.post("/sources/{source_id}/remove")
    async def remove(account: Caller, source_id: str, q: str = "", page: _Page = 0) -> Response:
        await sources.remove(account, source_id)
        return _back(q, page, "list")

    return routes


def _back(q: str, page: int, anchor: str, **done: str) -> Response:
    return RedirectResponse(f"{place('sources', q=q, page=page or None, **done)}#source-{anchor}", 303)
