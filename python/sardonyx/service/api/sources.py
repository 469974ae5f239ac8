"""Sources over HTTP."""

from __future__ import annotations

from dataclasses import asdict
from datetime import datetime
from functools import cache
from typing import Annotated, Any

from fastapi import APIRouter, Path, Query, Request, Response
from pydantic import Field

from sardonyx.inputs.feeds.links import public_url
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts import sources
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.sources import Listed, Status
from sardonyx.service.api.description import BYTES, operation_id
from sardonyx.service.api.models import Model
from sardonyx.service.problems import Problem, documented

__all__ = ["LONGEST_SECONDS", "opml_response", "router"]

LONGEST_SECONDS = 7 * 86_400
_OPML = "text/x-opml"
_BACKLOG = (
    "Whether old entries notify, such as those of the first poll. If not, they are only stored, except public alerts "
    "that are in force."
)
Id = Annotated[str, Path(max_length=100, description="The id of the source.")]


class FeedAddress(Model):
    """Where a feed is, and where its documents go."""

    url: str = Field(
        description="The address of a feed, of a site that names its feed, or of a document. Lists show only its "
        "scheme and host.",
        examples=["https://example.org/news.rss"],
    )
    stream: str | None = Field(
        default=None, description="By default `feeds`, or a stream with the detected profile; a new one is created."
    )
    profile: str | None = Field(
        default=None,
        description="Replaces the detection: `rss` or `atom` for the entries themselves, or the format of the "
        "documents that they carry or link to, such as `cap`.",
    )


class SourceFields(FeedAddress):
    """A new feed."""

    title: str | None = Field(default=None, max_length=200, description="By default the feed's own.")
    every_seconds: float | None = Field(
        default=None, ge=1, le=LONGEST_SECONDS, description="The polling interval; by default 60 seconds."
    )
    notify_backlog: bool = Field(default=True, description=_BACKLOG)


class SourceChanges(Model):
    """What is to change of an added feed. A field that is left out stays as it is."""

    url: str | None = Field(default=None, description="A new address, with its credentials. The shown one keeps it.")
    title: str | None = Field(default=None, max_length=200, description="A new title.")
    every_seconds: float | None = Field(default=None, ge=1, le=LONGEST_SECONDS, description="The polling interval.")
    notify_backlog: bool | None = Field(default=None, description=_BACKLOG)


class PipelineProgress(Model):
    """How far Spark has published a source. The counts are of its completed batches."""

    lag_seconds: float | None = Field(description="All that the source had so long ago is published.")
    lag_records: int | None = Field(description="For a topic, the unread offsets when the driver last looked.")
    documents: int = Field(description="The documents that were read.")
    stored: int = Field(description="Those that were wanted.")
    duplicates: int = Field(description="Those that the store had already.")
    dead_letters: int = Field(description="The dead letters that they caused.")
    notifications: int = Field(description="Their notifications, without those of joins and delayed subscriptions.")


class SourceStatus(Model):
    """A source, and how reading it goes."""

    id: str = Field(description="Its id in these routes.")
    address: str = Field(description="The scheme, the host and a hash of its URL, or its path or topic.")
    title: str | None = Field(description="The title of an added feed.")
    stream: str = Field(description="The stream of its documents.")
    tenant: str | None = Field(description="The tenant that has added it.")
    is_configured: bool = Field(description="Whether it is from the settings, and so cannot be changed here.")
    every_seconds: float | None = Field(description="The polling interval; null for a source that stays connected.")
    notify_backlog: bool = Field(description=_BACKLOG)
    status: Status = Field(description="How it fares. It is `waiting` until its first poll.")
    added_at: datetime | None = Field(description="When it was added.")
    paused_at: datetime | None = Field(description="Since when it is paused.")
    suspended_reason: str | None = Field(description="Which right its tenant has lost.")
    checked_at: datetime | None = Field(description="The time of the last poll.")
    succeeded_at: datetime | None = Field(description="The time of the last poll without errors.")
    due_at: datetime | None = Field(description="The time of the next poll.")
    failures: int = Field(description="Failed polls in a row.")
    error: str | None = Field(description="What went wrong at the last poll.")
    warnings: list[str] = Field(
        default=[], description="Why its status is `warning`, such as a destination that is not durable, or a loss."
    )
    repairs: list[str] = Field(
        description="The kinds of faults that were repaired in the last response, and `masked_secret` once a secret "
        "that the server repeats was replaced by `***`."
    )
    withheld_count: int | None = Field(description="How many old documents it has stored without notifying.")
    pipeline: PipelineProgress | None = Field(default=None, description="For a source that Spark publishes.")


class FeedChoice(Model):
    """A feed that a site names."""

    url: str = Field(description="Its address.")
    title: str | None = Field(description="What the site calls it.")


class EntryExcerpt(Model):
    """The beginning of an entry, as plain text."""

    title: str | None = Field(description="Its title.")
    text: str | None = Field(description="Its first 300 characters.")
    timestamp: datetime | None = Field(description="Its date.")


class FeedPreview(Model):
    """What an address holds."""

    url: str | None = Field(description="What would be polled, without credentials; null if the site has several.")
    choices: list[FeedChoice] = Field(description="The feeds of a site that names several. Ask again with one of them.")
    title: str | None = Field(description="The title of the feed.")
    profile: str | None = Field(
        description="The detected format of its entries, or of the documents that they lead to."
    )
    stream: str | None = Field(description="The stream that it would be published to.")
    entry_count: int = Field(description="How many entries it has now.")
    entries: list[EntryExcerpt] = Field(description="The first five.")
    repairs: list[str] = Field(description="The kinds of faults that had to be repaired, and `masked_secret`.")


class RefusedOutline(Model):
    """A feed in an OPML file that was not added."""

    line: int = Field(description="Its line in the file.")
    title: str | None = Field(description="Its title.")
    reason: str = Field(description="Why it was refused.")


class OpmlReport(Model):
    """What became of the feeds in an OPML file."""

    added: int = Field(description="How many were added.")
    duplicates: int = Field(description="How many are in the file twice, or were followed already.")
    refused: list[RefusedOutline] = Field(description="The others.")


def opml_response(account: Account, *, has_whole_urls: bool) -> Response:
    """The account's feeds as a download."""
    headers = {"Content-Disposition": 'attachment; filename="sardonyx.opml"', "X-Content-Type-Options": "nosniff"}
    return Response(sources.export_opml(account, has_whole_urls=has_whole_urls), media_type=_OPML, headers=headers)


@cache  # the routes hold no state, so all applications of a process share them
def router() -> APIRouter:
    """The routes of sources."""
    routes = APIRouter(prefix="/v1", tags=["sources"], generate_unique_id_function=operation_id)
    opml = {_OPML: {"schema": {"type": "string"}}}

    @routes.get("/sources", response_model=list[SourceStatus], responses=documented())
    def list_sources(
        account: Caller,
        after: Annotated[str, Query(description="The last id of the previous page.")] = "",
        limit: Annotated[int, Query(ge=1, le=1000)] = 1000,
    ) -> Any:
        """Sources by id, with their health. The operator also sees those of the settings and of tenants."""
        return list(map(_status, [each for each in sources.listed(account) if each.id > after][:limit]))

    @routes.post("/sources", status_code=201, response_model=SourceStatus, responses=documented(409))
    async def add_source(account: Caller, fields: SourceFields) -> Any:
        """Add a feed, which is polled from now on. It is fetched first, and refused if it cannot be read.

        A site that names several feeds gets 422, with the feeds in `choices`. A feed that the stream has gets 409.
        A feed without entries needs `profile`, or a `stream` that exists.
        """
        seen = await sources.preview(account, fields.url, fields.stream, fields.profile)
        if seen.place is None:
            choices = [each._asdict() for each in seen.found.choices]
            raise Problem(422, "several_feeds", "the site names several feeds; add one of `choices`", choices=choices)
        notifies = fields.notify_backlog
        return _status(await sources.add(account, seen, fields.title, fields.every_seconds, notify_backlog=notifies))

    @routes.post("/sources/preview", response_model=FeedPreview, responses=documented())
    async def preview_source(account: Caller, fields: FeedAddress) -> Any:
        """Fetch a feed or a site, and show its entries and its profile. Nothing is stored."""
        found, place = await sources.preview(account, fields.url, fields.stream, fields.profile)
        shown = {name: getattr(found, name) for name in ("choices", "title", "entry_count", "entries", "repairs")}
        profile = None if found.profile is None else found.profile.name
        return shown | {"url": found.url and public_url(found.url), "profile": profile, "stream": place and place[0]}

    @routes.get("/sources.opml", response_class=Response, responses={**documented(), 200: {"content": opml}})
    def export_opml(account: Caller, request: Request) -> Response:
        """The caller's own feeds as OPML, without credentials. Without the scope `admin`, their URLs are masked."""
        return opml_response(account, has_whole_urls=request.state.key.allows("admin"))

    @routes.post(
        "/sources.opml",
        response_model=OpmlReport,
        responses=documented(),
        openapi_extra={"requestBody": {"required": True, "content": {**BYTES, **opml}}},
    )
    async def import_opml(
        account: Caller,
        request: Request,
        stream: Annotated[str | None, Query(description="By default `feeds`, or what an export names.")] = None,
        every_seconds: Annotated[
            float | None, Query(ge=1, le=LONGEST_SECONDS, description="The polling interval; by default 15 minutes.")
        ] = None,
        notify_backlog: Annotated[bool, Query(description=_BACKLOG)] = False,
    ) -> Any:
        """Add the feeds of an OPML file, without fetching them first. Those that are refused stop nothing."""
        body, kind = await request.body(), request.headers.get("content-type")
        return await sources.import_opml(account, body, kind, stream, every_seconds, notify_backlog=notify_backlog)

    @routes.get("/sources/{source_id}", response_model=SourceStatus, responses=documented(404))
    def get_source(account: Caller, source_id: Id) -> Any:
        """A source and its health."""
        return _status(sources.find(account, source_id))

    @routes.patch("/sources/{source_id}", response_model=SourceStatus, responses=documented(404, 409))
    async def change_source(account: Caller, source_id: Id, fields: SourceChanges) -> Any:
        """Edit an added feed. A new address is fetched first, and gives the feed a new id.

        At the new address, only the entries that are new since the last poll notify.
        """
        given = (fields.url, fields.title, fields.every_seconds, fields.notify_backlog)
        return _status(await sources.change(account, source_id, *given))

    @routes.post("/sources/{source_id}/check", response_model=SourceStatus, responses=documented(404, 409))
    async def check_source(account: Caller, source_id: Id) -> Any:
        """Poll a source now. The response waits for that poll, for up to 30 seconds."""
        return _status(await sources.check(account, source_id))

    @routes.delete("/sources/{source_id}", status_code=204, response_class=Response, responses=documented(404, 409))
    async def remove_source(account: Caller, source_id: Id) -> None:
        """Remove an added feed. Its documents stay, and are not published again if it is added again."""
        await sources.remove(account, source_id)

    @routes.post("/sources/{source_id}/pause", response_model=SourceStatus, responses=documented(404, 409))
    async def pause_source(account: Caller, source_id: Id) -> Any:
        """Stop polling an added feed until it is resumed."""
        return _status(await sources.pause(account, source_id))

    @routes.post("/sources/{source_id}/resume", response_model=SourceStatus, responses=documented(404, 409))
    async def resume_source(account: Caller, source_id: Id) -> Any:
        """Poll a paused feed again. What it has gained meanwhile notifies."""
        return _status(await sources.pause(account, source_id, is_paused=False))

    return routes


def _status(source: Listed) -> dict[str, Any]:
    found = {
        name: getattr(source if hasattr(source, name) else source.state, name) for name in SourceStatus.model_fields
    }
    pipeline = source.state.pipeline and asdict(source.state.pipeline)
    return found | {"repairs": (source.state.repairs or "").split(), "pipeline": pipeline}
