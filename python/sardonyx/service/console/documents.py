"""Pages of documents: the live view, and the story of one document."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import suppress
from typing import Annotated

from fastapi import APIRouter, Header, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx import json_as_xml
from sardonyx._core import is_json
from sardonyx.errors import DocumentError
from sardonyx.model import Document
from sardonyx.publishing.areas import selection as areas
from sardonyx.service.access.event_streams import EventStream
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import download, turn_by_number
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.models import Number
from sardonyx.service.console.drawing import drawn
from sardonyx.service.console.reading import Reading, reading_of
from sardonyx.service.console.rendering import HEADERS, Pages, place, route_class
from sardonyx.service.console.source_text import as_text, attachment, lines
from sardonyx.service.console.summary import facts_of, profile_of, streams
from sardonyx.service.delivery import timed
from sardonyx.service.service import Service
from sardonyx.store.reading.queries import MANY
from sardonyx.store.records import StoredDocument

__all__ = ["router"]

_LOOK_SECONDS = 0.5
_SHOWN = 50
_TREE_BYTES = 100_000
"""A larger JSON document is not also shown as XML."""
_QUIET_LOOKS = 30
"""After so many looks without news a comment tells the browser, and everybody between, that the line still works."""


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of documents."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def newest(account: Account, limit: int, stream: str | None = None) -> list[StoredDocument]:
        found = account.documents(limit=limit, stream=stream or None)
        pages.load_titles(found)
        return found

    @routes.get("/live")
    def live(account: Caller, request: Request, stream: str = "", matched: bool = False) -> Response:
        documents = newest(account, _SHOWN, stream)
        last = documents[0].number if documents else 0
        if matched:
            # Not among all: perhaps nothing has matched for years.
            documents = account.documents(
                stream=stream or None, after=max(last - MANY, 0), limit=_SHOWN, only_matched=True
            )
            pages.load_titles(documents)
        return pages(
            request,
            "live.html",
            documents=documents,
            last=last,
            matched=matched,
            stream=stream,
            streams=streams(account, stream),
        )

    @routes.get("/live/events")
    async def events(
        account: Caller,
        request: Request,
        after: Number,
        stream: str = "",
        matched: bool = False,
        last_event_id: Annotated[Number | None, Header()] = None,
    ) -> Response:
        def since(last: int) -> list[StoredDocument]:
            if matched and (newest := account.documents(limit=1)):
                # If nothing matches for days, each look would take longer than the one before.
                last = max(last, newest[0].number - MANY)
            return account.documents(after=last, stream=stream or None, limit=_SHOWN, only_matched=matched)

        async def new() -> AsyncGenerator[str, None]:
            # A browser whose line was interrupted says what it has.
            last, quiet = after if last_event_id is None else last_event_id, 0
            while not service.log.is_closed:
                found = await asyncio.to_thread(since, last)
                if not request.state.is_authorized():
                    return
                if len(found) == _SHOWN:
                    yield "data: <li class='soft'>More were received than can be shown; here are the newest.</li>\n\n"
                await asyncio.to_thread(pages.load_titles, found)
                for document in reversed(found):
                    text = pages.part("live-document.html", document=document, is_new=True)
                    last = document.number
                    yield f"id: {last}\n" + "".join(f"data: {line}\n" for line in text.splitlines()) + "\n"
                quiet = 0 if found else quiet + 1
                if quiet % _QUIET_LOOKS == 1:
                    yield ": still here\n\n"
                await asyncio.sleep(_LOOK_SECONDS)

        return EventStream(account, new(), "text/event-stream", HEADERS)

    @routes.get("/documents/{number}", dependencies=turn_by_number(Account.document_size))
    def document(account: Caller, request: Request, number: int) -> Response:
        story = account.story(number, results=False)
        if story is None:
            raise HTTPException(404, f"there is no document {number}; old ones are deleted after a while")
        pages.load_titles([story.document])
        payload = story.document.payload or b""
        facts, warning, area, referenced, tree = None, None, areas.DocumentArea(), [], None
        reading = Reading()
        # A limit may have been lowered since it came.
        with suppress(DocumentError):
            if is_json(payload) and len(payload) <= _TREE_BYTES:
                tree = lines(json_as_xml(payload, service.settings.broker.limits), is_dense=True)
            profile = profile_of(account, story.document.stream, payload)
            if profile is not None:
                facts, warning = facts_of(profile, payload), profile.mismatch(payload)
                own = Document(story.document.document_id, payload, story.document.stream)
                area, referenced = account.references.area(profile, own, number), account.references.of(own, number)
            reading = reading_of(payload, facts)
        text, left_out = lines(as_text(payload))
        return pages(
            request,
            "document.html",
            story=story,
            is_withheld=bool(account.references.lookup.withheld([number])),
            suppressed=account.suppressed(number),
            timed=timed,
            facts=facts,
            reading=reading,
            names=account.display_names([each.subscription_id for each in story.notifications]),
            warning=warning,
            referenced=referenced,
            area=area,
            drawing=drawn([("document", area.shape)]),
            lines=text,
            left_out=left_out,
            tree=tree,
        )

    @routes.get("/documents/{number}/payload", dependencies=turn_by_number(Account.document_size))
    def payload(account: Caller, number: int) -> Response:
        found = account.document(number)
        if found is None:
            raise HTTPException(404, f"there is no document {number}")
        # Not as XML, which a browser would interpret.
        headers = {**HEADERS, "Content-Disposition": attachment(f"document-{number}", found.payload or b"")}
        return download(found.payload or b"", "application/octet-stream", headers, service.settings.data)

    @routes.get("/streams/{stream}/documents/{document_id:path}")
    def by_id(account: Caller, stream: str, document_id: str) -> Response:
        number = account.document_number(stream, document_id)
        if number is None:
            raise HTTPException(404, f"the stream {stream!r} has no document {document_id!r}")
        return RedirectResponse(place("documents", number), 303)

    return routes
