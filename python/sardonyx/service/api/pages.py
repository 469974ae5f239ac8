"""Responses with many notifications. They are read part by part, and still have as many as the client asks for."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing
from dataclasses import replace

from fastapi import Response
from pydantic_core import to_json

from sardonyx.service.access.responses import Part, respond
from sardonyx.service.accounts.account import Account
from sardonyx.service.api.models import NotificationState, StoryNotificationState, StoryState
from sardonyx.service.delivery.log import as_fields
from sardonyx.service.problems import Problem
from sardonyx.service.tenants.buffers import in_parts
from sardonyx.store.reading.pages import Page
from sardonyx.store.records import StoredNotification

__all__ = ["array_part", "story_response"]


def array_part(page: Page, write: Callable[[StoredNotification], bytes], opening: bytes, end: bytes) -> Part:
    """A page as a part of a JSON array. `opening` ends with `[` for the first page, and is `,` for the others."""

    def texts() -> Iterator[bytes]:
        if opening != b"," or page.notifications:
            yield opening
        for at, each in enumerate(page.notifications):
            yield b"," if at else b""
            yield write(each)
        if not page.next_bytes:
            yield end

    return texts(), not page.next_bytes


def _in_story(notification: StoredNotification) -> bytes:
    state = StoryNotificationState if notification.details is None else NotificationState
    return to_json(state(**as_fields(notification)))


async def story_response(account: Account, number: int) -> Response:
    """The `StoryState` of a document. Raises `Problem` (404)."""
    found = await asyncio.to_thread(account.story, number, results=False)
    if found is None:
        raise Problem(404, "unknown_document", f"there is no document number {number}")
    state = StoryState.model_validate(replace(found, notifications=()))
    head = state.model_dump_json(exclude={"notifications"}).encode()[:-1] + b',"notifications":['
    count = len(found.notifications)

    async def read(last: int | None, limit: int, most_bytes: int) -> Page:
        page = account.notification_page
        return await asyncio.to_thread(page, document=number, after=last or 0, limit=limit, most_bytes=most_bytes)

    async def parts() -> AsyncGenerator[Part]:
        opening = head
        async with aclosing(in_parts(account.buffer, read, count)) as pages:
            async for page in pages:
                yield array_part(page, _in_story, opening, b"]}")
                opening = b","

    return await respond(parts(), "application/json")
