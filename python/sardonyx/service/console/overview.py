"""The first page."""

from __future__ import annotations

import shlex
from typing import Annotated
from urllib.parse import quote

from fastapi import APIRouter, Form, HTTPException, Request
from fastapi.responses import RedirectResponse, Response

from sardonyx.model import Document
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import notices
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.sources import may_add
from sardonyx.service.console.rendering import Pages, route_class
from sardonyx.service.service import Service
from sardonyx.store.records import StoredDocument
from sardonyx.store.scope import NOTICES
from sardonyx.store.service.activity import activity

__all__ = ["router"]

_SHOWN = 50


def _publish_command(service: Service, request: Request) -> str:
    """A shell command that publishes a first document. It names the file of the API key, never the key."""
    stream = next((name for name in service.settings.streams if name != NOTICES), "shop")
    url = f"{request.base_url}v1/streams/{quote(stream, safe='')}/documents/order-1"
    authorization = f"Authorization: Bearer $(cat {shlex.quote(str(service.settings.data / 'key'))})"
    return f"""curl -H "{authorization}" -X PUT -d '<order total="250"/>' {shlex.quote(url)}"""


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of the first page."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def newest(account: Account, limit: int, stream: str | None = None) -> list[StoredDocument]:
        found = account.documents(limit=limit, stream=stream or None)
        pages.load_titles(found)
        return found

    @routes.get("/")
    def overview(
        account: Caller, request: Request, healthy: bool = False, source: str = "", stream: str = ""
    ) -> Response:
        """The parameters are the cursor of the list of sources, in which failing ones come first."""
        keyed = {(not each.error, each.source_id, each.stream): each for each in account.sources()}
        sources = [keyed[key] for key in sorted(keyed) if key > (healthy, source, stream)]
        return pages(
            request,
            "overview.html",
            activity=activity(account),
            sources=sources[:_SHOWN],
            has_more=len(sources) > _SHOWN,
            has_sources=bool(keyed),
            may_add_feeds=may_add(account),
            has_channels=bool(account.stages.channels.usable_by(account.tenant_id)),
            documents=newest(account, 8),
            endpoints=account.endpoints(only_unhealthy=True, limit=5),
            suspended=account.subscriptions(only_suspended=True, limit=6),
            deadlines=account.deadlines(),
            faults=[each for each in notices.faults(account) if each.is_recent(account.clock.now())],
            is_told=notices.address(account) is not None,
            delivery=account.delivery_totals(),
            unrecognised={} if account.tenant_id else account.stages.remarks.unrecognised,
            in_force=None if account.tenant_id else account.stages.in_force,
            streams=account.streams,
            publish_command=None if account.tenant_id else _publish_command(service, request),
        )

    @routes.post("/samples")
    async def publish_samples(stream: Annotated[str, Form()]) -> Response:
        """Publish the samples of a stream's profile: something to look at before the first real document."""
        profile = service.profile(stream)
        if profile is None:
            raise HTTPException(404, f"the stream {stream!r} has no profile")
        found = [(profile.facts(profile.sample(name)).document_id or name, name) for name in profile.samples()]
        await service.publish_many([Document(name, profile.sample(sample), stream) for name, sample in found])
        return RedirectResponse("/", 303)

    return routes
