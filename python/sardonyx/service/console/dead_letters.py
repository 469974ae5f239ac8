"""Pages of dead letters, which can be retried there."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Annotated

from fastapi import APIRouter, Form, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import InvalidFieldError, SettingsError
from sardonyx.inputs.bodies import is_packed
from sardonyx.inputs.encoding import as_bytes
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.identity import content_id
from sardonyx.service.access.bodies import BodyLimit
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import download, turn_by_number
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import UPLOADS
from sardonyx.service.accounts.retries import refused_message, uploader_of
from sardonyx.service.console.corrections import corrected_payload, editable_text
from sardonyx.service.console.listing.uploading import Uploading
from sardonyx.service.console.rendering import HEADERS, Pages, place, route_class
from sardonyx.service.console.source_text import Mark, attachment, lines
from sardonyx.service.console.states import endpoints_named
from sardonyx.service.service import Service
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.records import Published, StoredLetter

__all__ = ["router"]

_ROWS = 50
_AT_ONCE = 1000
"""Dead letters that one click retries."""
_EDITABLE = 200_000
"""Characters of a document that can be corrected in the browser."""

Text = Annotated[str, Form()]


@dataclass(slots=True)
class _Outcome:
    """What came of retrying several dead letters."""

    published: int = 0
    decided: int = 0
    failed: int = 0
    reason: str = ""
    """Why the last one failed."""


async def _again(
    service: Service, request: Request, number: int, text: str = "", stream: str | None = None
) -> Published | None:
    """Retry a dead letter, or publish a corrected `text` in its place. None if it has nothing to retry.

    An uploaded file is uploaded again, so that a sample stays a sample, and each format reaches its stream.
    Raises `InvalidFieldError` and `SettingsError`.
    """
    account: Account = request.state.account
    upload = await asyncio.to_thread(uploader_of, account, number)
    if upload is None and not text:
        return await account.replay(number)
    if (known := await asyncio.to_thread(refused_message, account, number, account.settings.broker.limits)) is None:
        return None
    message, _ = known
    payload = as_bytes(message.payload)
    if text:
        payload = await asyncio.to_thread(corrected_payload, payload, text)
    name = message.name or content_id(payload)
    if upload is None:
        answer = await account.publish(Document(name, payload, message.stream, message.timestamp))
        # Only one of both letters stays.
        gone = number if answer.refused is None else answer.dead_letter
        if gone is not None and (answer.refused is None or gone != number):
            await asyncio.to_thread(account.discard, gone)
        return answer
    if not request.state.key.allows("publish"):
        raise InvalidFieldError("retrying an upload needs the scope 'publish'")
    if (uploader := account.account_of(upload.prefix)).scope.prefix != upload.prefix:
        raise InvalidFieldError("the tenant that uploaded the file has been removed; discard the dead letter")
    request.state.body_limit = BodyLimit(account.settings.broker.limits.document_bytes, "", 1)  # as for an upload
    uploading = Uploading(service, request, uploader, "samples" if upload.is_sample else "publish")
    await uploading.store([(name, payload)], _upload_stream(message.stream) if stream is None else stream.strip(), {})
    if uploading.report.refused:
        return Published(name, message.stream, 0, refused=uploading.report.refused[0][1], dead_letter=number)
    if not uploading.report.streams:
        raise InvalidFieldError("the file has no documents; discard the dead letter")
    await asyncio.to_thread(account.discard, number)
    target, stored = next(iter(uploading.report.streams.items()))
    return Published(name, target, 0, stored.example)


def _upload_stream(stream: str | None) -> str:
    """The stream that the uploader of a broken file has named."""
    return "" if stream in (None, UPLOADS) else str(stream)


async def _retry_all(service: Service, request: Request, letters: list[StoredLetter]) -> _Outcome:
    """Oldest first, so that notifications keep the order of their documents."""
    outcome, waiting = _Outcome(), [each for each in letters if each.has_payload or each.is_undecided]
    while waiting:
        letter = waiting.pop()
        try:
            answer = await _again(service, request, letter.number)
        except ThrottledError as error:
            outcome.failed, outcome.reason = outcome.failed + 1 + len(waiting), str(error)
            break
        except (InvalidFieldError, SettingsError) as error:
            outcome.failed, outcome.reason = outcome.failed + 1, str(error)
            continue
        if answer is None or answer.refused is not None:
            outcome.failed += 1
            outcome.reason = answer.refused.message if answer and answer.refused else "its document is no longer stored"
        elif letter.has_payload:
            outcome.published += 1
        else:
            outcome.decided += 1
    return outcome


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of dead letters."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def listing(
        account: Account, request: Request, kind: str, before: int | None = None, outcome: _Outcome | None = None
    ) -> Response:
        found = account.dead_letters(kind=kind or None, before=before, limit=_ROWS + 1)
        return pages(
            request,
            "dead-letters.html",
            causes=account.causes(),
            letters=found[:_ROWS],
            names=account.display_names([letter.subscription_id for letter in found if letter.subscription_id]),
            has_more=len(found) > _ROWS,
            kind=kind,
            outcome=outcome,
        )

    @routes.get("/dead-letters")
    def every(account: Caller, request: Request, kind: str = "", before: int | None = None) -> Response:
        return listing(account, request, kind, before)

    @routes.post("/dead-letters")
    async def all_of_a_kind(account: Caller, request: Request, kind: Text, do: Text) -> Response:
        """Retry or discard the newest thousand letters of one kind."""
        letters = await asyncio.to_thread(account.dead_letters, kind=kind, limit=_AT_ONCE)
        if do == "discard":
            for letter in letters:
                await asyncio.to_thread(account.discard, letter.number)
            return RedirectResponse("/dead-letters", 303)
        outcome = await _retry_all(service, request, letters)
        return await asyncio.to_thread(listing, account, request, "", None, outcome)

    def one(
        account: Account,
        request: Request,
        number: int,
        refused: DeadLetter | InvalidFieldError | SettingsError | None = None,
        corrected: str = "",
    ) -> Response:
        letter = account.dead_letter(number)
        if letter is None:
            raise HTTPException(404, f"there is no dead letter {number}; it may have been retried or discarded")
        known = refused_message(account, number, account.settings.broker.limits)
        is_file = known is not None and is_packed(known[0].payload or b"")
        upload = uploader_of(account, number)
        text = "" if known is None or is_file else editable_text(as_bytes(known[0].payload))
        shown, left_out = lines(text, _fault(text, letter.line, letter.column))
        return pages(
            request,
            "dead-letter.html",
            status=200 if refused is None else 422,
            letter=letter,
            names=account.display_names([letter.subscription_id or ""]),
            endpoint=endpoints_named(account, [letter.endpoint]).get(letter.endpoint or ""),
            lines=shown,
            left_out=left_out,
            text=corrected or (text if len(text) <= _EDITABLE else ""),
            refused=refused,
            is_packed=is_file,
            is_sample=upload is not None and upload.is_sample,
            upload_stream=None if upload is None else _upload_stream(letter.stream),
        )

    @routes.get("/dead-letters/{number}", dependencies=turn_by_number(Account.dead_letter_size))
    def look(account: Caller, request: Request, number: int) -> Response:
        return one(account, request, number)

    @routes.get("/dead-letters/{number}/payload", dependencies=turn_by_number(Account.dead_letter_size))
    def payload(account: Caller, number: int) -> Response:
        known = account.dead_letter_payload(number)
        if known is None:
            raise HTTPException(404, f"the dead letter {number} holds no document")
        headers = {**HEADERS, "Content-Disposition": attachment(f"dead-letter-{number}", known[2])}
        return download(known[2], "application/octet-stream", headers, account.settings.data)

    @routes.post("/dead-letters/{number}", dependencies=turn_by_number(Account.dead_letter_size))
    async def again(account: Caller, request: Request, number: int, do: Text, text: Text = "") -> Response:
        if do == "discard":
            await asyncio.to_thread(account.discard, number)
            return RedirectResponse("/dead-letters", 303)
        text = text.replace("\r\n", "\n") if do == "correct" else ""
        stream = (await request.form()).get("stream")  # FastAPI would take an empty field for a missing field
        try:
            answer = await _again(service, request, number, text, stream if isinstance(stream, str) else None)
        except (InvalidFieldError, SettingsError) as error:
            return await asyncio.to_thread(one, account, request, number, error, text)
        if answer is None:
            raise HTTPException(404, f"the dead letter {number} holds no document")
        if answer.refused is not None:
            return await asyncio.to_thread(one, account, request, number, answer.refused, text)
        return RedirectResponse(place("documents", answer.number), 303)

    return routes


def _fault(text: str, line: int | None, column: int | None) -> list[Mark]:
    """The place of a fault.

    >>> _fault("<a>\\n<b></a>", 2, 4)
    [Mark(start=7, end=8, kind='failed')]
    """
    if line is None or not text:
        return []
    start = sum(len(each) + 1 for each in text.split("\n")[: line - 1]) + (column or 1) - 1
    return [Mark(start, start + 1, "failed")]
