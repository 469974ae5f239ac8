"""Notifications over HTTP: read, followed, and as a feed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Annotated, NamedTuple

from fastapi import APIRouter, Header, Query, Request, Response
from fastapi.concurrency import run_in_threadpool
from pydantic_core import to_json

from sardonyx.service.access.event_streams import EventStream
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import turn
from sardonyx.service.account import Account
from sardonyx.service.api.models import NotificationState, Number
from sardonyx.service.delivery import atom as feed
from sardonyx.service.delivery.log import Entry, filter_of
from sardonyx.service.problems import Problem, documented
from sardonyx.service.service import Service

__all__ = ["router"]

_QUIET_SECONDS = 15.0
"""So often an open stream says that it is there."""

Subscription = Annotated[str | None, Query(description="Only the notifications of this subscription.")]
After = Annotated[Number, Query(description="The cursor: the number of the last notification that you have.")]


def router(service: Service) -> APIRouter:
    """The routes of notifications."""
    routes = APIRouter(prefix="/v1", tags=["notifications"])
    text = {"schema": {"type": "string"}}

    @routes.get(
        "/notifications",
        response_model=list[NotificationState],
        responses={**documented(429), 200: {"content": {"application/x-ndjson": text}, "description": "Notifications"}},
    )
    async def read(
        account: Caller,
        request: Request,
        subscription_id: Subscription = None,
        after: After = 0,
        limit: Annotated[int, Query(ge=1, le=1000)] = 100,
        follow: Annotated[bool, Query(description="Stream JSON lines, and keep following new notifications.")] = False,
    ) -> Response:
        """Notifications in log order; with `follow`, as a stream of JSON lines, in which empty lines are keep-alives.

        If some after `after` were deleted meanwhile, the header `Sardonyx-Gap` has the number of the last one; with
        `follow` it is the first line, `{"gap": {"up_to": NUMBER}}`.
        """
        after, gap, deleted = await _start(service, after)
        if follow:
            return _streaming(account, request, subscription_id, after, gap, deleted, _LINES)
        # Behind the end of the log others may still be writing smaller numbers.
        found, now_deleted = await service.log.read(after, limit, filter_of(account.scope, subscription_id))
        if now_deleted > max(deleted, after):
            gap = now_deleted
        headers = None if gap is None else {"Sardonyx-Gap": str(gap)}
        return Response(
            b"[" + b",".join(entry.read_by(account.scope.prefix).json for entry in found) + b"]",
            200,
            headers,
            "application/json",
        )

    @routes.get(
        "/events",
        response_class=Response,
        responses={**documented(429), 200: {"content": {"text/event-stream": text}, "description": "Events"}},
    )
    async def events(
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
        if last_event_id is not None and last_event_id.isdecimal() and len(last_event_id) < 19:
            after = int(last_event_id)
        after, gap, deleted = await _start(service, after)
        if last_event_id == "0" and deleted:  # it connected while the log was empty
            gap = deleted
        return _streaming(account, request, subscription_id, after, gap, deleted, _EVENTS)

    @routes.get(
        "/feed.atom",
        response_class=Response,
        responses={
            **documented(404),
            200: {"content": {"application/atom+xml": text}, "description": "The feed"},
            304: {"description": "Not modified"},
        },
    )
    async def atom(
        account: Caller,
        request: Request,
        subscription_id: Annotated[str, Query(description="The subscription.")],
        key: Annotated[  # noqa: ARG001  the gate has read it
            str | None, Query(description="An API key, for feed readers that cannot send headers.")
        ] = None,
        if_none_match: Annotated[list[str] | None, Header()] = None,
    ) -> Response:
        """The newest 50 notifications of a subscription, for any feed reader."""
        if await run_in_threadpool(account.subscription, subscription_id) is None:
            raise Problem(404, "unknown_subscription", f"there is no subscription {subscription_id!r}")
        found = await run_in_threadpool(account.notifications, subscription_id=subscription_id, limit=50, newest=True)
        tag = f'"{found[0].number if found else 0}"'
        # Weak comparison (RFC 9110, section 13.1.2): proxies that compress add "W/".
        if {tag, "*"} & {each.strip().removeprefix("W/") for each in ",".join(if_none_match or ()).split(",")}:
            return Response(status_code=304, headers={"ETag": tag})
        async with turn(request, account.document_size, *(each.document for each in found)):
            body = await run_in_threadpool(
                feed.atom, account, subscription_id, found, str(request.base_url).rstrip("/")
            )
        return Response(body, media_type="application/atom+xml", headers={"ETag": tag})

    return routes


async def _start(service: Service, after: int | None) -> tuple[int, int | None, int]:
    """Where to read, and what is missing there.

    The number to read behind, by default the end of the log; up to which number notifications are missing, if any;
    and up to which number some were deleted.
    """
    await service.log.catch_up()
    end = service.log.end
    deleted, last = await asyncio.to_thread(service.ends)
    if after is None:
        return max(end, service.log.last_at_start, deleted), None, deleted
    if after > max(last, service.log.end):
        # The store was restored from a backup. Nobody knows what the reader has.
        return 0, deleted, deleted
    return after, deleted if 0 < after < deleted else None, deleted


def _as_lines(entries: Sequence[Entry]) -> bytes:
    return b"".join(entry.json + b"\n" for entry in entries)


def _as_events(entries: Sequence[Entry]) -> bytes:
    return b"".join(b"id: %d\nevent: notification\ndata: %s\n\n" % (entry.number, entry.json) for entry in entries)


class _Form(NamedTuple):
    """How an endless answer is written."""

    kind: str
    start: Callable[[int], bytes]
    quiet: bytes
    write: Callable[[Sequence[Entry]], bytes]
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
) -> AsyncGenerator[bytes, None]:
    # Not before: if the client is gone already, this never begins, and nothing would end it.
    follower = account.service.log.follow(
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
            yield form.write(entries)
    finally:
        follower.close()
