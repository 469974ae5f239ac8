"""Publishing over HTTP, and what became of documents."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import islice
from typing import Annotated, Any

import pyarrow as pa
import pyarrow.compute as pc
from fastapi import APIRouter, Path, Query, Request, Response
from pydantic_core import to_json

from sardonyx._core import concatenated, is_json, json_texts
from sardonyx.inputs.items import json_array
from sardonyx.model import is_unicode
from sardonyx.publishing.identity import causal_order
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import download, turn_by_number
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.retries import uploader_of
from sardonyx.service.api.description import BYTES, downloadable, operation_id
from sardonyx.service.api.models import DocumentState, LetterState, Number, PublishedState, StoryState, Time
from sardonyx.service.api.pages import story_response
from sardonyx.service.api.uploads import Upload
from sardonyx.service.problems import Problem, documented, of_letter
from sardonyx.service.service import Service
from sardonyx.store.columns import PublishedColumns, parts_of
from sardonyx.store.headers import Headers
from sardonyx.store.records import Published

__all__ = ["publish_upload", "router"]

_SHOWN = 100
_UNSAFE = {
    # A document may hold pages with scripts of its own.
    "Content-Security-Policy": "default-src 'none'; sandbox",
    "X-Content-Type-Options": "nosniff",
}

Stream = Annotated[str, Path(min_length=1, max_length=200, description="The stream.")]
Timestamp = Annotated[Time | None, Query(description="The event time, for joins.")]
Record = Annotated[
    str | None,
    Query(
        max_length=1000, description="Splits the body: the element or JSON key of a document, or `*` for JSON Lines."
    ),
]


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
    if published.warning is not None:
        fields["warning"] = published.warning
    return fields


async def publish_upload(account: Account, upload: Upload) -> Response:
    """Publish the documents of a request in one transaction. Raises `Problem`."""
    account.require_publishing(upload.stream)
    if (plain := await upload.start()) is not None:
        (only,) = await account.publish_many([plain])
        return Response(to_json(fields_of(only)), media_type="application/json")
    async with upload.read():
        documents = upload.batch
        if isinstance(documents, list) and len(documents) > 1 and not upload.is_lines:
            # Archives and envelopes have no order of their own: an alert goes before its cancellation.
            order = causal_order(documents)
            published = await account.publish_many([documents[at] for at in order])
            published = [outcome for _, outcome in sorted(zip(order, published, strict=True))]
        else:
            published = await account.publish_many(documents) if documents else []
    if upload.is_lines or upload.members:
        return Response(_results_json(published, upload), media_type="application/json")
    response = _summary(list(map(_result, published)))
    if "status" not in response:
        return Response(to_json(response), media_type="application/json")
    del response["document_id"]
    return Response(to_json(response), response["status"], media_type="application/problem+json")


def _results_json(published: Sequence[Published], upload: Upload) -> bytes:
    """The list of the answers for all items. The outcomes of an envelope's documents are never in Arrow."""
    lists, item = [], 0
    for part in parts_of(published):
        if isinstance(part, PublishedColumns):
            lists.append(_part_json(part, upload.members[item : item + len(part)]))
            item += len(part)
            continue
        results, responses = map(_result, part), []
        for first in results:
            response = _summary([first, *islice(results, upload.counts[item] - 1)])
            responses.append(response | {"member": upload.members[item]} if item < len(upload.members) else response)
            item += 1
        lists.append(to_json(responses))
    return lists[0] if len(lists) == 1 else b"[%s]" % b",".join(each[1:-1] for each in lists)


def _part_json(published: PublishedColumns, members: Sequence[str]) -> bytes:
    rows = published.fan_outs
    counts = pc.list_value_length(rows.subscription_ids)
    is_cut = pc.greater(counts, _SHOWN).true_count
    shown = pc.list_slice(rows.subscription_ids, 0, _SHOWN) if is_cut else rows.subscription_ids
    parts = [
        '{"document_id":', json_texts(rows.document_ids), ',"number":', json_texts(rows.documents),
        f',"generation":{published.generation},"notifications":', json_texts(counts),
        ',"subscriptions":', json_texts(shown), ',"duplicate":false',
        *((',"member":', json_texts(pa.array(members, pa.large_string()))) if members else ()), "}",
    ]  # fmt: skip
    return json_array(concatenated(parts))


def _result(published: Published) -> dict[str, Any]:
    try:
        return fields_of(published)
    except Problem as problem:
        return {**problem.fields(), "document_id": published.document_id.encode("utf-8", "replace").decode()}


def _summary(results: list[dict[str, Any]]) -> dict[str, Any]:
    """One object for an envelope: its first refusal, or else its first document, with all results in `documents`."""
    if len(results) == 1:
        return results[0]
    return {**next((each for each in results if "status" in each), results[0]), "documents": results}


def router(service: Service) -> APIRouter:
    """The routes of documents."""
    routes = APIRouter(prefix="/v1", tags=["documents"], generate_unique_id_function=operation_id)
    xml = {"application/xml": {"schema": {"type": "string"}}}
    # Generated clients choose the media type by the class of the body, so JSON needs a schema that has a class.
    single = {**BYTES, **xml, "application/json": {"schema": {"type": "object", "additionalProperties": True}}}
    lines = {"application/x-ndjson": {"schema": {"type": "string"}}}

    @routes.put(
        "/streams/{stream}/documents/{document_id:path}",
        response_model=PublishedState,
        responses=documented(409, 429, 507),
        openapi_extra={"requestBody": {"required": True, "content": single}},
    )
    async def publish_document(
        account: Caller,
        stream: Stream,
        document_id: Annotated[str, Path(min_length=1, max_length=1000, description="The document id.")],
        request: Request,
        timestamp: Timestamp = None,
    ) -> Response:
        """Publish a document, which may be compressed.

        The response comes once the document and its notifications are committed. The same bytes again are a duplicate
        and change nothing. Other bytes under the same id get 409, and a malformed document gets 422.
        JSON needs the setting `broker.limits.json_documents`.
        """
        return await publish_upload(account, Upload(service, request, _name(stream), document_id, timestamp))

    @routes.post(
        "/streams/{stream}/documents",
        response_model=PublishedState | list[dict[str, Any]],
        responses=documented(409, 429, 507),
        openapi_extra={"requestBody": {"required": True, "content": {**single, **lines}}},
    )
    async def publish_documents(
        account: Caller, stream: Stream, request: Request, timestamp: Timestamp = None, record: Record = None
    ) -> Response:
        """Publish a document under the id that the stream's profile finds in it, or else under a new id.

        Or publish many: a zip or tar archive, or `application/x-ndjson` lines with `payload` and optionally
        `document_id`, `idempotency_key` and `timestamp`, or a body that `record` splits. The response is then a list,
        with a result or a problem for each member, line or record.

        Send a unique value in the header `Idempotency-Key`, and repeat it in a retry. Otherwise the retry is a new
        document, unless the stream has `events: false`.
        """
        return await publish_upload(account, Upload(service, request, _name(stream), None, timestamp, record))

    @routes.get(
        "/documents", response_model=list[DocumentState], response_model_exclude_defaults=True, responses=documented()
    )
    def list_documents(
        account: Caller,
        stream: str | None = None,
        before: Annotated[Number | None, Query(description="The cursor: the last number of the previous page.")] = None,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """The newest documents first."""
        return account.documents(stream=stream, before=before, limit=limit)

    @routes.get(
        "/documents/{number}",
        dependencies=turn_by_number(Account.document_size),
        response_class=Response,
        responses={**documented(404), 200: downloadable("The document", {**xml, "application/json": {"schema": {}}})},
    )
    def get_document(account: Caller, number: Number) -> Response:
        """The bytes of a document, as they were received."""
        found = account.document(number)
        if found is None:
            raise Problem(404, "unknown_document", f"there is no document number {number}")
        payload = found.payload or b""
        return download(
            payload, "application/json" if is_json(payload) else "application/xml", _UNSAFE, service.settings.data
        )

    @routes.get(
        "/documents/{number}/header",
        response_class=Response,
        responses={**documented(404), 200: downloadable("The header", xml)},
    )
    def get_header(account: Caller, number: Number) -> Response:
        """The header of the envelope that a document was taken out of, such as Peppol's SBDH."""
        header = Headers(account.store).of(number, account.scope)
        if header is None:
            raise Problem(404, "unknown_document", f"there is no document number {number} that has a header")
        return download(header, "application/xml", _UNSAFE, service.settings.data)

    @routes.get(
        "/documents/{number}/story",
        dependencies=turn_by_number(Account.document_size),
        response_model=StoryState,
        responses=documented(404),
    )
    async def get_story(account: Caller, number: Number) -> Any:
        """What happened to a document, from its arrival to its delivery."""
        return await story_response(account, number)

    @routes.get("/dead-letters", response_model=list[LetterState], responses=documented())
    def list_dead_letters(
        account: Caller,
        kind: str | None = None,
        before: Annotated[Number | None, Query(description="The cursor: the last number of the previous page.")] = None,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """The newest dead letters first."""
        return account.dead_letters(kind=kind, before=before, limit=limit)

    @routes.post(
        "/dead-letters/{number}",
        dependencies=turn_by_number(Account.dead_letter_size),
        response_model=PublishedState,
        response_model_exclude_unset=True,
        responses=documented(404, 409, 429, 507),
    )
    async def retry_dead_letter(account: Caller, number: Number) -> Any:
        """Retry a dead letter: republish its document, or re-evaluate its undecided subscription.

        That uses its current query, alone on the caller's budget. On success the dead letter is gone.
        """
        if await asyncio.to_thread(uploader_of, account, number):  # it may be a sample, and have no stream yet
            detail = f"the dead letter {number} is an uploaded file; retry it on the console's page Dead letters"
            raise Problem(422, "invalid_request", detail)
        published = await account.replay(number)
        if published is None:
            raise Problem(404, "unknown_dead_letter", f"there is no dead letter {number} that can be retried")
        fields = fields_of(published)
        return {**fields, "undecided": [{"source": None, **each} for each in fields.get("undecided", ())]}

    return routes


def _name(stream: str) -> str:
    if not is_unicode(stream):
        raise Problem(422, "invalid_field", "the stream is not UTF-8")
    return stream
