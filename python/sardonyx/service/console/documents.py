"""The page of one document, and its download."""

from __future__ import annotations

from contextlib import suppress

from fastapi import APIRouter, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx import json_as_xml
from sardonyx._core import is_json
from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import as_text
from sardonyx.model import Document
from sardonyx.publishing.areas import selection as areas
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import download, turn_by_number
from sardonyx.service.accounts.account import Account
from sardonyx.service.console.drawing import drawn
from sardonyx.service.console.reading import Reading, reading_of
from sardonyx.service.console.rendering import HEADERS, Pages, place, route_class
from sardonyx.service.console.source_text import attachment, lines
from sardonyx.service.console.states import addresses
from sardonyx.service.console.summary import facts_of, profile_of
from sardonyx.service.delivery import timed
from sardonyx.service.rules import invoices_paid_by, states_of
from sardonyx.service.service import Service
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store import waiting
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.store.service.names import first_names

__all__ = ["router"]

_TREE_BYTES = 100_000
"""A larger JSON document is not also shown as XML."""
_OFFERED_ALERTS = 200


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of documents."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    @routes.get("/documents/{number}", dependencies=turn_by_number(Account.document_size))
    def document(account: Caller, request: Request, number: int) -> Response:
        story = account.story(number, results=False)
        if story is None:
            raise HTTPException(404, f"there is no document {number}; old ones are deleted after a while")
        pages.load_titles([story.document])
        payload = story.document.payload or b""
        facts, warning, area, referenced, tree = None, None, areas.DocumentArea(), [], None
        reading = Reading()
        profile = None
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
        states = None
        settled = []
        with suppress(ThrottledError), account.metered():  # the page says so
            states = states_of(account, [story.document])
            settled = invoices_paid_by(account, story.document) if profile and profile.payments else []
        linked = {
            number
            for state in (states.by_number.get(number, ()) if states else ())
            for payment in state.payments
            for number in payment.messages
        }
        messages = account.documents(numbers=list(linked), limit=len(linked)) if linked else []
        pages.load_titles([*messages, *(invoice for found in settled for invoice, _ in found.payments)])
        text, left_out = lines(as_text(payload))
        suppressed = account.suppressed(number)
        named = [notification.subscription_id for notification in story.notifications]
        named += [letter.subscription_id or "" for letter in story.dead_letters]
        return pages(
            request,
            "document.html",
            story=story,
            states=states,
            settled=settled,
            messages={message.number: message for message in messages},
            is_withheld=bool(DocumentOutcomes(account.references.lookup.source).withheld([number])),
            is_waiting=bool(waiting.among(account.store, account.scope, [number])),
            suppressed=suppressed,
            offered_alerts=first_names(account, _OFFERED_ALERTS),
            timed=timed,
            facts=facts,
            reading=reading,
            names=account.display_names([*named, *suppressed[:_OFFERED_ALERTS]]),
            addresses=addresses(account) or {},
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
