"""The page behind a digest's "and N more". The token of the link is all that it needs."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import Annotated

from fastapi import APIRouter, Query
from fastapi.responses import Response

from sardonyx.service.connectors.apprise.items import item_of, outside_link
from sardonyx.service.connectors.apprise.messages import TEXT_CHARACTERS, Item
from sardonyx.service.console.rendering import Pages
from sardonyx.service.delivery.digests import Rest, read
from sardonyx.service.delivery.text import cut, excerpt, one_line, plain
from sardonyx.service.service import Service
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.delivery.digests import extent

__all__ = ["router"]

_ROWS = 100
_TITLE_CHARACTERS = 300
_EXCERPT_CHARACTERS = 600
"""Of a text whose link leads to the whole."""


def router(service: Service, pages: Pages) -> APIRouter:
    """The route of recipients."""
    routes = APIRouter(include_in_schema=False)

    def shown(tenant: str | None, notification: StoredNotification) -> Item:
        context = service.stages.channels.context
        item = item_of(context, tenant, notification, name=context.name_of(tenant, notification.subscription_id))
        link = outside_link(context, item)
        characters = _EXCERPT_CHARACTERS if link and not (item.essential or notification.result) else TEXT_CHARACTERS
        text = excerpt(plain(item.text), characters, item.essential)
        title = cut(one_line(item.title), _TITLE_CHARACTERS)
        return replace(item, title=title, text=text, link=link, essential=frozenset())

    @routes.get("/digest/{token}")
    def rest_of_digest(token: str, after: Annotated[int, Query(ge=0, lt=2**63)] = 0) -> Response:
        store = service.stages.store
        if (rest := Rest.of(store, token)) is None:
            return pages.public("digest.html", status=404, rest=None)
        name, after = rest.endpoint_id, min(max(after, rest.after), rest.up_to)
        kept, last = extent(store, name, rest.after, rest.up_to)
        found = islice(read(store, name, after, rest.up_to), _ROWS)
        rows = [(each.number, each.notified_at, shown(tenant_of(name), each)) for each in found]
        return pages.public(
            "digest.html",
            rest=rest,
            rows=rows,
            start=extent(store, name, rest.after, after)[0] + 1,
            kept=kept,
            next_after=rows[-1][0] if rows and rows[-1][0] < last else None,
        )

    return routes
