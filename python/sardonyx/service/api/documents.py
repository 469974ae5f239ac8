"""Publishing over HTTP, and what became of documents."""

from __future__ import annotations

import hashlib
import json
from datetime import datetime
from typing import Annotated, Any

from fastapi import APIRouter, Path, Query, Request, Response
from fastapi.concurrency import run_in_threadpool
from pydantic_core import to_json

from sardonyx.errors import DocumentError
from sardonyx.model import Document, is_unicode
from sardonyx.service.api.models import DocumentState, LetterState, Number, PublishedState, StoryState
from sardonyx.service.delivery.log import as_fields
from sardonyx.service.problems import Problem, documented, of_letter
from sardonyx.service.service import Service
from sardonyx.store.records import Published

__all__ = ["router"]

_SHOWN = 100
_LINES = ("application/x-ndjson", "application/jsonl", "application/json-lines")
_UNSAFE = {
    # A document may hold pages with scripts of its own.
    "Content-Security-Policy": "default-src 'none'; sandbox",
    "X-Content-Type-Options": "nosniff",
}

Stream = Annotated[str, Path(min_length=1, max_length=200, description="The stream.")]
Timestamp = Annotated[datetime | None, Query(description="When it happened, for joins.")]


def fields_of(published: Published) -> dict[str, Any]:
    """The answer for a document; raises `Problem` if it was refused."""
    if published.refused is not None:
        raise of_letter(published.refused, published.dead_letter)
    fields: dict[str, Any] = {
        "document_id": published.document_id,
        "number": published.number,
        "generation": published.generation,
        "notifications": len(published.subscriptions),
        "subscriptions": published.subscriptions[:_SHOWN],
        "duplicate": published.is_duplicate,
    }
    if published.undecided:
        names = ("kind", "message", "document_id", "subscription_id", "line", "column")
        fields["undecided"] = [{name: getattr(each, name) for name in names} for each in published.undecided]
    return fields


def router(service: Service) -> APIRouter:
    """The routes of documents."""
    routes = APIRouter(prefix="/v1", tags=["documents"])
    xml = {"application/xml": {"schema": {"type": "string"}}}
    lines = {"application/x-ndjson": {"schema": {"type": "string"}}}

    @routes.put(
        "/streams/{stream}/documents/{document_id:path}",
        response_model=PublishedState,
        responses=documented(409, 429, 507),
        openapi_extra={"requestBody": {"required": True, "content": xml}},
    )
    async def publish(
        stream: Stream,
        document_id: Annotated[str, Path(min_length=1, max_length=1000, description="The publisher's name for it.")],
        request: Request,
        timestamp: Timestamp = None,
    ) -> Response:
        """Publish a document.

        The answer comes when the document and its notifications are on the disk. The same bytes again are a duplicate,
        and change nothing; other bytes under the same id are refused, and so is what is no XML.
        """
        document = Document(document_id, await request.body(), _name(stream), timestamp)
        return Response(to_json(fields_of(await service.publish(document))), media_type="application/json")

    @routes.post(
        "/streams/{stream}/documents",
        response_model=PublishedState | list[dict[str, Any]],
        responses=documented(409, 429, 507),
        openapi_extra={"requestBody": {"required": True, "content": {**xml, **lines}}},
    )
    async def publish_without_id(stream: Stream, request: Request, timestamp: Timestamp = None) -> Response:
        """Publish a document whose id stands in it, where the stream's profile says; otherwise a hash becomes its id.

        Or publish many: JSON lines with `payload`, and optionally `document_id` and `timestamp`, of the type
        `application/x-ndjson`. The answer then is a list, in which documents that were refused are problems.
        """
        body = await request.body()
        stream = _name(stream)
        kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if kind not in _LINES:
            # Reading a large document takes a while.
            name = await run_in_threadpool(_id_of, service, stream, body)
            document = Document(name, body, stream, timestamp)
            return Response(to_json(fields_of(await service.publish(document))), media_type="application/json")
        documents = await run_in_threadpool(lambda: list(_read_lines(service, stream, body)))
        answers = []
        for published in await service.publish_many(documents) if documents else []:
            try:
                answers.append(fields_of(published))
            except Problem as problem:
                name = published.document_id.encode("utf-8", "replace").decode()
                answers.append({**problem.fields(), "document_id": name})
        return Response(to_json(answers), media_type="application/json")

    @routes.get("/documents", response_model=list[DocumentState], responses=documented())
    def documents(
        stream: str | None = None,
        before: Annotated[Number | None, Query(description="The last number of the page before.")] = None,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """The newest documents first."""
        return service.documents(stream=stream, before=before, limit=limit)

    @routes.get(
        "/documents/{number}",
        response_class=Response,
        responses={**documented(404), 200: {"description": "The document", "content": xml}},
    )
    def document(number: Number) -> Response:
        """The bytes of a document, as they were received."""
        found = service.document(number)
        if found is None:
            raise Problem(404, "unknown_document", f"there is no document of number {number}")
        return Response(found.payload, media_type="application/xml", headers=_UNSAFE)

    @routes.get("/documents/{number}/story", response_model=StoryState, responses=documented(404))
    def story(number: Number) -> Any:
        """What happened to a document, from its arrival to its delivery."""
        found = service.story(number)
        if found is None:
            raise Problem(404, "unknown_document", f"there is no document of number {number}")
        return {
            "document": found.document,
            "notifications": [as_fields(each) for each in found.notifications],
            "attempts": found.attempts,
            "delivered_up_to": found.delivered_up_to,
            "dead_letters": found.dead_letters,
        }

    @routes.get("/dead-letters", response_model=list[LetterState], responses=documented())
    def dead_letters(
        kind: str | None = None,
        before: Annotated[Number | None, Query(description="The last number of the page before.")] = None,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """The newest dead letters first."""
        return service.dead_letters(kind=kind, before=before, limit=limit)

    @routes.post("/dead-letters/{number}", response_model=PublishedState, responses=documented(404, 409, 429, 507))
    async def replay(number: Number) -> Any:
        """Publish the document of a dead letter again; if it is accepted, the dead letter is gone."""
        published = await service.replay(number)
        if published is None:
            raise Problem(404, "unknown_dead_letter", f"there is no dead letter {number} that holds a document")
        return fields_of(published)

    return routes


def _name(stream: str) -> str:
    if not is_unicode(stream):
        raise Problem(422, "invalid_field", "the stream is not UTF-8")
    return stream


def _id_of(service: Service, stream: str, payload: bytes | str) -> str:
    """The id that a document says, or a hash of it: the same bytes are the same document."""
    profile = service.population.profile(stream)
    if profile is not None:
        try:
            said = profile.facts(payload).document_id
        except DocumentError:
            said = None
        if said:
            return said
    data = payload.encode("utf-8", "surrogatepass") if isinstance(payload, str) else payload
    return hashlib.blake2b(data, digest_size=16).hexdigest()


def _read_lines(service: Service, stream: str, body: bytes) -> Any:
    """The documents of JSON lines."""
    for number, line in enumerate(body.split(b"\n"), 1):
        if not line.strip():
            continue
        try:
            fields = json.loads(line)
            payload = fields.pop("payload")
            name = fields.pop("document_id", None) or _id_of(service, stream, payload)
            moment = fields.pop("timestamp", None)
            if fields:
                raise ValueError(f"unknown field {next(iter(fields))!r}")
            yield Document(name, payload, stream, None if moment is None else datetime.fromisoformat(moment))
        except (ValueError, TypeError, AttributeError, KeyError, RecursionError) as error:
            reason = "`payload` is missing" if isinstance(error, KeyError) else str(error)
            raise Problem(422, "invalid_line", f"line {number}: {reason}", line=number) from None
