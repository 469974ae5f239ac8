"""Notifications over HTTP: read, followed, and as a feed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Annotated, NamedTuple

from fastapi import APIRouter, Header, Query, Request, Response
from fastapi.concurrency import run_in_threadpool
from pydantic import WithJsonSchema
from pydantic_core import to_json

from sardonyx.service.access.event_streams import EventStream
from sardonyx.service.access.responses import Part, chunks, respond
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import turn
from sardonyx.service.accounts.account import Account
from sardonyx.service.api import atom as feed
from sardonyx.service.api.description import downloadable, operation_id
from sardonyx.service.api.models import NotificationState, Number
from sardonyx.service.api.pages import array_part
from sardonyx.service.delivery.log import Entry, filter_of
from sardonyx.service.problems import Problem, documented
from sardonyx.service.service import Service
from sardonyx.service.tenants.buffers import in_parts
from sardonyx.store.reading.pages import Page
from sardonyx.store.service.delivery.log import Filter, deleted_up_to
from sardonyx.store.sizes import PART_BYTES

__all__ = ["router"]

_QUIET_SECONDS = 15.0
"""So often an open stream says that it is there."""

Subscription = Annotated[str | None, Query(description="Only the notifications of this subscription.")]
After = Annotated[Number, Query(description="The cursor: the number of the last notification that you have.")]
EntityTags = Annotated[list[str] | None, WithJsonSchema({"type": "string"}), Header()]
"""All lines of a header. It is described as one line, since generators refuse a list in a header."""


def router(service: Service) -> APIRouter:
    """The routes of notifications."""
    routes = APIRouter(prefix="/v1", tags=["notifications"], generate_unique_id_function=operation_id)
    text = {"schema": {"type": "string"}}
    # Generators unite the types of a response's media types, so JSON lines are described as the array of their lines.
    lines = {"schema": {"type": "array", "items": {"$ref": "#/components/schemas/NotificationState"}}}

    @routes.get(
        "/notifications",
        response_model=list[NotificationState],
        responses={
            **documented(429),
            200: {"content": {"application/x-ndjson": lines}, "description": "Notifications"},
        },
    )
    async def list_notifications(
        account: Caller,
        request: Request,
        subscription_id: Subscription = None,
        after: After = 0,
        limit: Annotated[int, Query(ge=1, le=1000)] = 100,
        follow: Annotated[bool, Query(description="Stream JSON lines, and keep following new notifications.")] = False,
        max_bytes: Annotated[
            int | None, Query(ge=1, le=8 * PART_BYTES, description="End the page before about this size.")
        ] = None,
    ) -> Response:
        """Notifications in log order; with `follow`, as a stream of JSON lines, in which empty lines are keep-alives.

        If some of these after `after` were deleted, the header `Sardonyx-Gap` has the number of the last one; with
        `follow` it is the first line, `{"gap": {"up_to": NUMBER}}`.

        A page with fewer than `limit` notifications is the end of the log, however large they are. With `max_bytes` a
        page may end earlier, though not before its first notification; the header `Link` then names the `next` one.
        """
        key, prefix = filter_of(account.scope, subscription_id), account.scope.prefix
        after, gap, deleted = await _start(service, key, after)
        if follow:
            return _streaming(account, request, subscription_id, after, gap, deleted, _LINES)
        headers = {} if gap is None else {"Sardonyx-Gap": str(gap)}

        async def read_part(last: int | None, limit: int, most_bytes: int) -> Page:
            nonlocal deleted
            # Behind the end of the log others may still be writing smaller numbers.
            page = await service.log.read(last or after, limit, key, most_bytes)
            if page.deleted_up_to > max(deleted, last or after):
                if last is not None:  # too late for the header, which the client gets when it asks again
                    raise ConnectionAbortedError("retention has deleted notifications while their page was sent")
                deleted, headers["Sardonyx-Gap"] = page.deleted_up_to, str(page.deleted_up_to)
            return page

        async def parts() -> AsyncGenerator[Part]:
            opening = b"["
            async with aclosing(in_parts(account.buffer, read_part, limit, max_bytes or PART_BYTES)) as pages:
                async for page in pages:
                    if max_bytes is not None and (page.next_bytes or len(page.notifications) == limit):
                        following = request.url.remove_query_params("key")
                        following = following.include_query_params(after=page.notifications[-1].number)
                        headers["Link"], page.next_bytes = f'<?{following.query}>; rel="next"', 0
                    yield array_part(page, lambda each: Entry(each, prefix).json, opening, b"]")
                    opening = b","

        return await respond(parts(), "application/json", headers)

    @routes.get(
        "/events",
        response_class=Response,
        responses={**documented(429), 200: {"content": {"text/event-stream": text}, "description": "Events"}},
    )
    async def follow_events(
        account: Caller,
        request: Request,
        subscription_id: Subscription = None,
        after: Annotated[
            Number | None, Query(description="Start after this number; by default, only new notifications.")
        ] = None,
        last_event_id: Annotated[
            str | None, Header(description="The cursor that browsers send when they reconnect.")
        ] = None,
    ) -> Response:
        """Server-sent events, one for each notification; their ids are the numbers.

        After an interruption browsers reconnect with `Last-Event-ID`, and miss nothing. If notifications were deleted
        meanwhile, there is an event `gap`. Since browsers give up on any status but 200, a reconnection gets an event
        `unavailable` in place of 429 and 503. After an error of a proxy, connect again with `after`.
        """
        if last_event_id:
            if not (last_event_id.isdecimal() and len(last_event_id) < 19):
                raise Problem(422, "invalid_field", "Last-Event-ID must be the id of an event, which is a number")
            after = int(last_event_id)
        after, gap, deleted = await _start(service, filter_of(account.scope, subscription_id), after)
        if last_event_id == "0" and deleted:  # it connected while the log was empty
            gap = deleted
        return _streaming(account, request, subscription_id, after, gap, deleted, _EVENTS)

    @routes.get(
        "/feed.atom",
        response_class=Response,
        responses={
            **documented(404),
            200: downloadable("The feed", {"application/atom+xml": text}),
            304: {"description": "Not modified"},
        },
    )
    async def get_atom_feed(
        account: Caller,
        request: Request,
        subscription_id: Annotated[str, Query(description="The subscription.")],
        key: Annotated[str | None, Query(description="An API key, for feed readers that cannot send headers.")] = None,
        if_none_match: EntityTags = None,
    ) -> Response:
        """The newest 50 notifications of a subscription, for any feed reader."""
        if await run_in_threadpool(account.subscription, subscription_id) is None:
            raise Problem(404, "unknown_subscription", f"there is no subscription {subscription_id!r}")
        newest = partial(account.notification_page, subscription_id=subscription_id, newest=True)
        found = (await run_in_threadpool(newest, limit=feed.ENTRIES, longest=0)).notifications
        tag = f'"{found[0].number if found else 0}"'
        # Weak comparison (RFC 9110, section 13.1.2): proxies that compress add "W/".
        if {tag, "*"} & {each.strip().removeprefix("W/") for each in ",".join(if_none_match or ()).split(",")}:
            return Response(status_code=304, headers={"ETag": tag})
        base = str(request.base_url).rstrip("/")
        head = await run_in_threadpool(feed.head, account, subscription_id, found, base, has_link=key is None)
        after_first = found[0].number + 1 if found else 0

        async def read_part(last: int | None, limit: int, most_bytes: int) -> Page:
            return await run_in_threadpool(newest, before=last or after_first, limit=limit, most_bytes=most_bytes)

        def has_stated_ids(stream: str | None) -> bool:
            return account.stages.facts.has_known_format(stream and account.scope.stored_stream(stream))

        async def parts() -> AsyncGenerator[Part]:
            texts = [head]
            async with aclosing(in_parts(account.buffer, read_part, feed.ENTRIES)) as pages:
                async for page in pages:
                    async with turn(request, account.document_size, *(each.document for each in page.notifications)):
                        shown = page.results_only(has_stated_ids)
                        texts += await run_in_threadpool(feed.entries, account, shown, base)
                    yield (texts, False) if page.next_bytes else ([*texts, feed.END], True)
                    texts = []

        return await respond(parts(), "application/atom+xml", {"ETag": tag})

    return routes


async def _start(service: Service, key: Filter, after: int | None) -> tuple[int, int | None, int]:
    """Where to read, and what is missing there.

    The number to read behind, by default the end of the log; up to which number notifications are missing, if any;
    and up to which number some that pass the filter were deleted.
    """
    await service.log.catch_up()
    end = service.log.end
    deleted, (of_all, last) = await asyncio.to_thread(lambda: (deleted_up_to(service.store, key), service.ends()))
    if after is None:
        return max(end, service.log.last_at_start, of_all), None, deleted
    if after > max(last, service.log.end):
        # The store was restored from a backup. Nobody knows what the reader has.
        return 0, deleted, deleted
    return after, deleted if 0 < after < deleted else None, deleted


def _as_lines(entries: Sequence[Entry]) -> Iterator[bytes]:
    for entry in entries:
        yield from (entry.json, b"\n")


def _as_events(entries: Sequence[Entry]) -> Iterator[bytes]:
    for entry in entries:
        yield from (b"id: %d\nevent: notification\ndata: " % entry.number, entry.json, b"\n\n")


class _Form(NamedTuple):
    """How an endless answer is written."""

    kind: str
    start: Callable[[int], bytes]
    quiet: bytes
    write: Callable[[Sequence[Entry]], Iterator[bytes]]
    write_gap: Callable[[int], bytes]


_LINES = _Form(
    "application/x-ndjson", lambda _: b"", b"\n", _as_lines, lambda gap: to_json({"gap": {"up_to": gap}}) + b"\n"
)
# The first id gives a browser a cursor to reconnect with before any notification has arrived.
_EVENTS = _Form(
    "text/event-stream", lambda after: b"retry: 1000\nid: %d\n\n" % after, b":\n\n", _as_events,
    lambda gap: b"event: gap\ndata: " + to_json({"up_to": gap}) + b"\n\n",
)  # fmt: skip


def _streaming(
    account: Account,
    request: Request,
    subscription_id: str | None,
    after: int,
    gap: int | None,
    deleted: int,
    form: _Form,
) -> Response:
    """A response that goes on as long as somebody reads it."""
    return EventStream(account, _follow(account, request, subscription_id, after, gap, deleted, form), form.kind)


async def _follow(
    account: Account,
    request: Request,
    subscription_id: str | None,
    after: int,
    gap: int | None,
    deleted: int,
    form: _Form,
) -> AsyncGenerator[bytes]:
    # Not before: if the client is gone already, this never begins, and nothing would end it.
    follower = account.stages.log.follow(
        subscription_id=subscription_id, after=after, deleted=deleted, scope=account.scope
    )
    try:
        yield form.start(after) + (b"" if gap is None else form.write_gap(gap))
        while request.state.is_authorized():
            try:
                async with asyncio.timeout(_QUIET_SECONDS):
                    entries = await follower.take()
            except TimeoutError:
                yield form.quiet
                continue
            if not entries or not request.state.is_authorized():
                return
            if follower.gap is not None:
                # Old ones were deleted before a slow reader came to them.
                yield form.write_gap(follower.gap)
                follower.gap = None
            for chunk in chunks(form.write(entries)):
                yield chunk
            entries.clear()  # the follower stops counting them with the next `take`
    finally:
        follower.close()
