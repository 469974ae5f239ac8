"""The pages behind a digest's "and N more", and behind the link to one match. Their token is all that they need."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import islice
from typing import Annotated

from fastapi import APIRouter, Query
from fastapi.responses import Response

from sardonyx._core import is_json
from sardonyx.inputs.encoding import as_text
from sardonyx.service.access.responses import Bounded
from sardonyx.service.connectors.apprise.items import item_of, outside_link, with_reader_links
from sardonyx.service.connectors.apprise.messages import TEXT_CHARACTERS, Item
from sardonyx.service.console.rendering import HEADERS, Pages, route_class
from sardonyx.service.console.source_text import attachment
from sardonyx.service.delivery.digests import Rest, read
from sardonyx.service.delivery.reader_links import MATCH_PREFIX, VALIDITY, LinkSigner, open_match
from sardonyx.service.delivery.text import cut, excerpt, one_line, plain, readable, readable_json
from sardonyx.service.problems import problem_of
from sardonyx.service.service import Service
from sardonyx.service.tenants.buffers import Buffer
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.delivery import endpoints
from sardonyx.store.service.delivery.digests import extent

__all__ = ["router"]

_ROWS = 100
_TITLE_CHARACTERS = 300
_EXCERPT_CHARACTERS = 600
"""Of a text whose link leads to the whole."""
_LISTED_BYTES = 2**20
"""The values of a larger document are only in its download."""
_VALUE_CHARACTERS = 2000
"""A longer value, such as an embedded PDF file, is cut."""
_CONCURRENT_READS, _BUFFER_BYTES = 2, 32 * 2**20
"""These requests have no account whose quotas would limit them."""


def router(service: Service, pages: Pages) -> APIRouter:
    """The route of recipients."""
    routes = APIRouter(route_class=route_class(pages, is_public=True), include_in_schema=False)
    buffer = Buffer(_BUFFER_BYTES, _CONCURRENT_READS)

    @routes.get("/digest/{token}")
    async def look(token: str, after: Annotated[int, Query(ge=0, lt=2**63)] = 0, download: bool = False) -> Response:
        async def render() -> Response:
            async with buffer.reading:
                try:
                    if token.startswith(MATCH_PREFIX):
                        return await asyncio.to_thread(_one_match, service, pages, token, download)
                    return await asyncio.to_thread(_rest_of_digest, service, pages, token, after)
                except DATABASE_ERRORS as error:  # this runs after the route has returned
                    return pages.public_problem(problem_of(error))

        return Bounded(render, buffer)

    return routes


def _shown(service: Service, tenant: str | None, notification: StoredNotification, signer: LinkSigner) -> Item:
    context = service.stages.channels.context
    item = item_of(context, tenant, notification, name=context.name_of(tenant, notification.subscription_id))
    is_excerpt = outside_link(context, item) and not (item.essential or notification.result)
    text = excerpt(plain(item.text), _EXCERPT_CHARACTERS if is_excerpt else TEXT_CHARACTERS, item.essential)
    item = with_reader_links(context, item, notification, signer(notification))
    title = cut(one_line(item.title), _TITLE_CHARACTERS)
    return replace(item, title=title, text=text, link=outside_link(context, item), essential=frozenset())


def _rest_of_digest(service: Service, pages: Pages, token: str, after: int) -> Response:
    store = service.stages.store
    if (rest := Rest.of(store, token)) is None or not (known := endpoints.named(store, [rest.endpoint_id])):
        return pages.public("digest.html", status=404, rest=None)
    name, after = rest.endpoint_id, min(max(after, rest.after), rest.up_to)
    # This page does not expire, so a visit must not renew the links to its matches.
    signer = LinkSigner(store, service.settings.root_path, known[0])
    kept, last = extent(store, name, rest.after, rest.up_to)
    found = islice(read(store, name, after, rest.up_to), _ROWS)
    rows = [(each.number, each.notified_at, _shown(service, tenant_of(name), each, signer)) for each in found]
    return pages.public(
        "digest.html",
        rest=rest,
        rows=rows,
        start=extent(store, name, rest.after, after)[0] + 1,
        kept=kept,
        next_after=rows[-1][0] if rows and rows[-1][0] < last else None,
    )


def _one_match(service: Service, pages: Pages, token: str, is_download: bool) -> Response:
    store = service.stages.store
    if (match := open_match(store, token, service.clock.now())) is None:
        return _no_match(pages)
    tenant, notification = tenant_of(match.endpoint.endpoint_id), match.notification
    if (content := _content(service, tenant, notification)) is None:
        return _no_match(pages)
    if is_download and content:
        disposition = attachment(f"match-{notification.number}", content)
        headers = {**HEADERS, "Cache-Control": "no-store", "Content-Disposition": disposition}
        return Response(content, headers=headers, media_type="application/octet-stream")
    item = _shown(service, tenant, notification, LinkSigner(store, service.settings.root_path, match.endpoint))
    values = _values(content) if notification.result is None and len(content) <= _LISTED_BYTES else ""
    values = "" if one_line(values) == one_line(item.text) else values
    return pages.public("reader-match.html", item=item, match=match, size=len(content), values=values)


def _no_match(pages: Pages) -> Response:
    return pages.public("reader-match.html", status=404, item=None, days=VALIDITY.days)


def _content(service: Service, tenant: str | None, notification: StoredNotification) -> bytes | None:
    """What the subscription delivers: its result, or for a filter the document, if the owner may still read that."""
    if notification.result is not None:
        return notification.result.encode()
    if notification.document is None:
        return notification.payload or b""
    account = service.account(tenant)
    document = None if account is None else account.document(notification.document)
    return None if document is None else document.payload


def _values(payload: bytes) -> str:
    text = (readable_json if is_json(payload) else readable)(as_text(payload))
    return "\n".join(cut(line, _VALUE_CHARACTERS) for line in text.split("\n"))
