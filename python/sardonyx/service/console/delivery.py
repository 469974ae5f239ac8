"""Pages of delivery: endpoints with what they answered, and dead letters with another chance."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import Annotated, Any

from fastapi import APIRouter, Form, HTTPException, Query, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SettingsError
from sardonyx.model import DeadLetter, Document
from sardonyx.service.access.stored import download, turn_by_number
from sardonyx.service.console.rendering import HEADERS, Pages, place, route_class
from sardonyx.service.console.source_text import Mark, as_text, lines
from sardonyx.service.delivery import endpoints
from sardonyx.service.delivery.webhooks import Answer
from sardonyx.service.service import Service
from sardonyx.store.delivery.endpoints import endpoint_names
from sardonyx.store.maintenance import retention
from sardonyx.store.reading.activity import batch_sizes
from sardonyx.store.records import Published

__all__ = ["router"]

_ROWS = 50
_AT_ONCE = 1000
"""Dead letters that one click publishes again."""
_EDITABLE = 200_000
"""Characters of a document that can be corrected in the browser."""

Text = Annotated[str, Form()]


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of endpoints and dead letters."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)
    _add_endpoints(routes, service, pages)
    _add_dead_letters(routes, service, pages)
    return routes


def _add_endpoints(routes: APIRouter, service: Service, pages: Pages) -> None:
    def one(
        request: Request,
        endpoint_id: str,
        answer: Answer | None = None,
        error: SettingsError | None = None,
        before: int | None = None,
    ) -> Response:
        known = service.endpoint(endpoint_id)
        if known is None:
            raise HTTPException(404, f"there is no endpoint {endpoint_id!r}")
        found = service.attempts(endpoint_id, _ROWS + 1, before=before)
        attempts = found[:_ROWS]
        return pages(
            request,
            "endpoint.html",
            status=200 if error is None else 422,
            endpoint=known,
            attempts=list(zip(attempts, batch_sizes(service, attempts), strict=True)),
            answer=answer,
            has_more=len(found) > _ROWS,
            names=endpoint_names(service.store),
            error=error,
            # Whoever has it can write notifications that seem to come from here.
            has_secret=request.state.key.allows("subscribe"),
        )

    def listing(request: Request, q: str = "", after: str = "", unhealthy: bool = False, **form: Any) -> Response:
        found = service.endpoints(q.strip(), after=after, limit=_ROWS + 1, only_unhealthy=unhealthy)
        form |= {"q": q.strip(), "unhealthy": unhealthy, "names": endpoint_names(service.store)}
        return pages(request, "endpoints.html", endpoints=found[:_ROWS], has_more=len(found) > _ROWS, **form)

    @routes.get("/endpoints")
    def every(
        request: Request, q: Annotated[str, Query(max_length=500)] = "", after: str = "", unhealthy: bool = False
    ) -> Response:
        return listing(request, q, after, unhealthy, error=None, given={})

    @routes.post("/endpoints")
    async def put(request: Request, endpoint_id: Text = "", url: Text = "", owner: Text = "") -> Response:
        try:
            if await asyncio.to_thread(service.endpoint, endpoint_id.strip()) is not None:
                raise SettingsError(f"there is an endpoint {endpoint_id.strip()!r} already; its page can change it")
            await endpoints.put(service, endpoint_id.strip(), url.strip(), owner=owner or None)
        except SettingsError as error:
            given = {"endpoint_id": endpoint_id, "url": url, "owner": owner}
            return await asyncio.to_thread(listing, request, status=422, error=error, given=given)
        return RedirectResponse(place("endpoints", endpoint_id.strip()), 303)

    @routes.get("/endpoints/{endpoint_id}")
    def look(request: Request, endpoint_id: str, before: int | None = None) -> Response:
        return one(request, endpoint_id, before=before)

    @routes.post("/endpoints/{endpoint_id}/change")
    async def change(request: Request, endpoint_id: str, url: Text = "", owner: Text = "") -> Response:
        if await asyncio.to_thread(service.endpoint, endpoint_id) is None:
            raise HTTPException(404, f"there is no endpoint {endpoint_id!r}")
        try:
            await endpoints.put(service, endpoint_id, url.strip(), owner=owner or None)
        except SettingsError as error:
            return await asyncio.to_thread(one, request, endpoint_id, None, error)
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/test")
    async def test(request: Request, endpoint_id: str) -> Response:
        answer = await service.delivery.test(endpoint_id)
        return await asyncio.to_thread(one, request, endpoint_id, answer)

    @routes.post("/endpoints/{endpoint_id}/resume")
    async def resume(endpoint_id: str, start: Text = "all", since: Text = "") -> Response:
        moment = None
        if start == "since":
            try:
                moment = datetime.fromisoformat(since).replace(tzinfo=UTC)
            except ValueError:
                raise HTTPException(422, f"{since!r} is no time; write it as 2026-05-04T14:30") from None
        await endpoints.resume(service, endpoint_id, since=moment, newest=start == "newest")
        return RedirectResponse(place("endpoints", endpoint_id), 303)

    @routes.post("/endpoints/{endpoint_id}/remove")
    async def remove(endpoint_id: str) -> Response:
        await endpoints.remove(service, endpoint_id)
        return RedirectResponse("/endpoints", 303)


def _add_dead_letters(routes: APIRouter, service: Service, pages: Pages) -> None:
    @routes.get("/dead-letters")
    def every(request: Request, kind: str = "", before: int | None = None, published: int | None = None) -> Response:
        found = service.dead_letters(kind=kind or None, before=before, limit=_ROWS + 1)
        return pages(
            request,
            "dead-letters.html",
            causes=service.causes(),
            letters=found[:_ROWS],
            has_more=len(found) > _ROWS,
            kind=kind,
            published=published,
        )

    @routes.post("/dead-letters")
    async def all_of_a_kind(kind: Text, do: Text) -> Response:
        """Publish the documents of one kind again, or discard the letters; the newest thousand."""
        published = 0
        letters = await asyncio.to_thread(service.dead_letters, kind=kind, limit=_AT_ONCE)
        for letter in letters:
            if do == "discard":
                await asyncio.to_thread(retention.delete_dead_letter, service.store, letter.number)
            elif letter.has_payload:
                answer = await service.replay(letter.number)
                published += answer is not None and answer.refused is None
        return RedirectResponse(place("dead-letters", published=None if do == "discard" else published), 303)

    def one(request: Request, number: int, refused: DeadLetter | None = None, corrected: str = "") -> Response:
        found = service.dead_letters(before=number + 1, limit=1)
        if not found or found[0].number != number:
            raise HTTPException(404, f"there is no dead letter {number}; it may have been published again")
        letter = found[0]
        known = service.dead_letter_payload(number)
        text = "" if known is None else as_text(known[2])
        shown, left_out = lines(text, _fault(text, letter.line, letter.column))
        return pages(
            request,
            "dead-letter.html",
            status=200 if refused is None else 422,
            letter=letter,
            lines=shown,
            left_out=left_out,
            text=corrected or (text if len(text) <= _EDITABLE else ""),
            refused=refused,
        )

    @routes.get("/dead-letters/{number}", dependencies=turn_by_number(service.dead_letter_size))
    def look(request: Request, number: int) -> Response:
        return one(request, number)

    @routes.get("/dead-letters/{number}/payload", dependencies=turn_by_number(service.dead_letter_size))
    def payload(number: int) -> Response:
        known = service.dead_letter_payload(number)
        if known is None:
            raise HTTPException(404, f"the dead letter {number} holds no document")
        headers = {**HEADERS, "Content-Disposition": f'attachment; filename="dead-letter-{number}.xml"'}
        return download(known[2], "application/octet-stream", headers, service.settings.data)

    async def correct(number: int, text: str) -> Published | None:
        """Publish another text instead of the document of a dead letter; only one of both letters stays."""
        known = await asyncio.to_thread(service.dead_letter_payload, number)
        if known is None:
            return None
        answer = await service.publish(Document(known[0], text, known[1]))
        gone = number if answer.refused is None else answer.dead_letter
        if gone is not None and (answer.refused is None or gone != number):
            await asyncio.to_thread(retention.delete_dead_letter, service.store, gone)
        return answer

    @routes.post("/dead-letters/{number}", dependencies=turn_by_number(service.dead_letter_size))
    async def again(request: Request, number: int, do: Text, text: Text = "") -> Response:
        if do == "discard":
            await asyncio.to_thread(retention.delete_dead_letter, service.store, number)
            return RedirectResponse("/dead-letters", 303)
        text = text.replace("\r\n", "\n") if do == "correct" else ""
        answer = await (correct(number, text) if text else service.replay(number))
        if answer is None:
            raise HTTPException(404, f"the dead letter {number} holds no document")
        if answer.refused is not None:
            return await asyncio.to_thread(one, request, number, answer.refused, text)
        return RedirectResponse(place("documents", answer.number), 303)


def _fault(text: str, line: int | None, column: int | None) -> list[Mark]:
    """The place of a fault.

    >>> _fault("<a>\\n<b></a>", 2, 4)
    [Mark(start=7, end=8, kind='failed')]
    """
    if line is None or not text:
        return []
    start = sum(len(each) + 1 for each in text.split("\n")[: line - 1]) + (column or 1) - 1
    return [Mark(start, start + 1, "failed")]
