"""`NumberedSource`: fetches files whose URLs count up, such as OpenStreetMap's changes and PubMed's daily updates."""

from __future__ import annotations

import io
import re
from collections.abc import AsyncGenerator
from datetime import datetime, timedelta
from typing import Any, Self

from pydantic import Field, model_validator

from sardonyx import _core
from sardonyx.errors import DocumentError, NotWellFormedError
from sardonyx.inputs.bodies import served
from sardonyx.inputs.containers import HEAD_BYTES, container_format, unpack
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.extraction import ends_as_json
from sardonyx.inputs.feeds.links import public_url
from sardonyx.inputs.json_records import begins_like_json
from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import DeadLetter
from sardonyx.publishing.intake.policy import FILES
from sardonyx.service.connectors.feed.contents import is_served_as_page
from sardonyx.service.connectors.feed.settings import PolledSettings
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.fetching import FeedPool, FetchError, origin
from sardonyx.settings import Limits
from sardonyx.system.backoff import retry_after

__all__ = ["NumberedSettings", "NumberedSource"]

_PLACEHOLDER = re.compile(r"\{(?:n(?::0([1-9]))?|(path))\}")
_NEWEST = re.compile(rb"^\s*(?:sequence(?:Number)?\s*[=:]\s*)?(\d{1,18})\s*$", re.MULTILINE)
_PATIENCE = timedelta(minutes=10)
"""So long a file may be missing or broken although a later one exists; then it becomes a dead letter."""
_NEXT = "next"
_WAITS = "waits"
"""The mark with the time of the last file, and the longest wait for a file, both in seconds."""
_AHEAD = (*range(2, 9), *(2**power for power in range(4, 11)))
"""Without `state`, the files so far beyond a missing one are looked for, once an hour."""
_SEARCH_INTERVAL = timedelta(hours=1)
_STUCK = timedelta(days=7)
"""Without `state`, a source is stuck after so long without a file, or after three times its longest wait."""
_BEGINNING = {"Range": "bytes=0-4095", "Accept-Encoding": "identity"}
_MISSING = (403, 404, 410)
"""S3 answers 403 for a missing file, unless the client may list the bucket."""


class NumberedSettings(PolledSettings, frozen=True):
    """Files whose URLs count up."""

    numbered: str = Field(
        repr=False,
        description="The URL of the files. `{n}` is the number, `{n:04}` has four digits, and `{path}` is like "
        "`006/123/456`.",
    )
    state: str | None = Field(
        default=None, repr=False, description="The URL of a text that has the newest number, such as `state.txt`."
    )
    first: int | None = Field(
        default=None, ge=0, description="The number to begin with at the first start. By default the newest in `state`."
    )

    @model_validator(mode="after")
    def _check_numbers(self) -> Self:
        if not _PLACEHOLDER.search(self.numbered) or origin(self.url_of(0)) is None:
            raise self._refusal("it must be an http or https URL with {n}, {n:04} or {path}")
        if self.state is None and self.first is None:
            raise self._refusal("it needs first, or state, to know where to begin")
        if not self.notify_backlog:
            raise self._refusal(
                "notify_backlog: false is for feeds and folders; with state alone, old files are skipped"
            )
        return self

    @property
    def name(self) -> str:
        """The URL without credentials."""
        return public_url(self.numbered)

    @property
    def lists_events(self) -> bool:
        """Each file is an update."""
        return True

    def url_of(self, number: int) -> str:
        """The URL of a file.

        >>> NumberedSettings(numbered="https://example.org/{path}/{n}/{n:04}", first=1).url_of(61)
        'https://example.org/000/000/061/61/0061'
        """
        path = f"{number // 10**6:03}/{number // 1000 % 1000:03}/{number % 1000:03}"
        return _PLACEHOLDER.sub(
            lambda found: path if found[2] else str(number).zfill(int(found[1] or 1)), self.numbered
        )

    def source(self, context: Any) -> Source:
        """The source that fetches the files."""
        return NumberedSource(self, context)


class NumberedSource(Source):
    """Publishes the files in their order. Its mark is the number of the next file."""

    timeout_seconds = None  # each request has a timeout

    def __init__(self, settings: NumberedSettings, context: Context) -> None:
        self._settings, self._context, self._clock = settings, context, context.shared.clock
        self._fetcher = settings.fetcher(context.shared.pool(FeedPool), settings.url_of(0))
        self._failing: tuple[datetime, int] | None = None
        """Since when files are missing or broken, and the last number that was overdue by then."""
        self._mask = context.masker
        self._served_at: datetime | None = None
        """When the server last showed that it lets this source read a file."""
        self._later = -1
        """The number of a file that was found beyond a gap."""
        self._searched_at: datetime | None = None

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """One batch for each file that is new."""
        try:
            newest, first = await self._newest(), self._settings.first
            number = int(self._context.marks.get(_NEXT) or (newest if first is None else first) or 0)
            if newest is not None and newest < number - 1 and number != first:
                raise SourceError(f"the state has the number {newest}, but the file {number - 1} is already published")
            yield MessageBatch(marks={_NEXT: str(number)})
            while (newest is None or number <= newest) and (message := await self._next(number, newest)):
                number += 1
                yield MessageBatch([message], marks={_NEXT: str(number), **self._waits(has_file=True)}, policy=FILES)
            if newest is None and number != first:
                yield MessageBatch(marks=self._waits(has_file=False))
                self._report_standstill(number)
            else:  # as after the setting state was added
                self._context.reporter.end("source-stuck", cause="gap")
            is_untried = self._served_at is None and first in (None, number) and (newest is None or number <= newest)
            if is_untried and not await self._serves(number - 1):
                name = self._name_of(number)
                yield MessageBatch(
                    problem=f"no file was found yet: the server lacks {name}; check the URL and the number"
                )
        except FetchError as error:
            reason = self._mask.secrets.mask(str(error))
            raise SourceError(reason, retry_after(error.retry_after, self._clock.now())) from None

    def _name_of(self, number: int) -> str:
        """Names a file in ids and errors, without its URL."""
        return f"{shown_url(self._settings.name)}#{number}"

    async def _next(self, number: int, newest: int | None) -> Message | None:
        """As `_message`. Without a state, a file beyond a gap stands in for the newest."""
        message = await self._message(number, self._later if newest is None and self._later > number else newest)
        if message is None and newest is None and await self._finds_later(number):
            return await self._message(number, self._later)
        return message

    async def _finds_later(self, number: int) -> bool:
        now = self._clock.now()
        if number == self._settings.first or self._waited()[0] < _PATIENCE:
            return False
        if self._searched_at is not None and abs(now - self._searched_at) < _SEARCH_INTERVAL:
            return False
        self._searched_at = now
        for ahead in _AHEAD:
            if await self._serves(number + ahead):
                self._later, self._searched_at = number + ahead, None
                return True
        return False

    def _waited(self) -> tuple[timedelta, timedelta]:
        """The time since the last file, and the longest time between two files."""
        now = self._clock.now().timestamp()
        last, longest = map(float, self._context.marks.get(_WAITS, f"{now} 0").split())
        return timedelta(seconds=now - last), timedelta(seconds=longest)

    def _waits(self, *, has_file: bool) -> dict[str, str]:
        if self._settings.state is not None or (_WAITS in self._context.marks and not has_file):
            return {}
        return {_WAITS: f"{self._clock.now().timestamp():.0f} {max(self._waited()).total_seconds():.0f}"}

    def _report_standstill(self, number: int) -> None:
        waited, longest = self._waited()
        if waited <= max(_STUCK, 3 * longest):
            self._context.reporter.end("source-stuck", cause="gap")
            return
        text = (
            f"{self._name_of(number)} is overdue, and no later file was found. If the provider has "
            "skipped or restarted its numbers, set state, or give the source another URL and first number"
        )
        self._context.reporter.begin("source-stuck", text, cause="gap", since=self._clock.now() - waited)

    async def _newest(self) -> int | None:
        if (url := self._settings.state) is None:
            return None
        response = await self._fetcher.get(url, {})
        if response is None or (found := _NEWEST.search(response.payload)) is None:
            raise SourceError(f"{shown_url(url)} has neither a line with a number alone, nor sequenceNumber=NUMBER")
        return int(found[1])

    async def _message(self, number: int, newest: int | None) -> Message | None:
        """The file, or its dead letter; None if it is not there yet. Raises while it is worth waiting for."""
        name = self._name_of(number)
        file = await self._file(number, newest)
        payload = None if file is None else as_bytes(file.payload)
        fault = "the server does not have it" if payload is None else await self._context.work(self._damage, payload)
        if payload and self._settings.extract is None:  # the extractor needs the links, and masks what they lead to
            payload = await self._context.work(self._mask, payload)
        message = Message(payload, name, content_type=None if file is None else file.content_type)
        if fault is None:
            self._failing = None
            return message
        if not (number < newest if newest is not None else await self._serves(number + 1)):
            if payload is None:
                return None
            raise SourceError(f"{name} is fetched again: {fault}")  # it may still be uploaded
        if self._failing is None or number > self._failing[1]:
            self._failing = self._clock.now(), number if newest is None else newest - 1
        if self._clock.now() < self._failing[0] + _PATIENCE:
            raise SourceError(f"{name} is fetched again for ten minutes, although a later file exists: {fault}")
        # Of a broken file, the records before the damage are published.
        return message._replace(fault=DeadLetter("source", fault) if payload is None else None)

    async def _file(self, number: int, newest: int | None) -> Message | None:
        """None if the file is missing. The status 403 means that only while the server gives out other files."""
        try:
            return await self._get(number, {})
        except FetchError as error:
            if error.status not in _MISSING:
                raise
            if error.status == 403 and not await self._has_access(number, newest):
                advice = "and no other file can be read either; check the URL, the number and the credentials"
                raise FetchError(f"{error}, {advice}", error.retry_after) from None
            return None

    async def _has_access(self, number: int, newest: int | None) -> bool:
        """Whether another file can be read. A recent answer counts, unless this file may be given up on that ground."""
        if newest is not None and newest > number:
            return await self._serves(newest) or await self._serves(number + 1)
        is_recent = self._served_at is not None and self._clock.now() < self._served_at + _PATIENCE
        return is_recent or await self._serves(number - 1) or await self._serves(number + 1)

    async def _serves(self, number: int) -> bool:
        """Whether the server gives out a file. It is asked only for the beginning."""
        try:
            return number >= 0 and await self._get(number, _BEGINNING) is not None
        except FetchError as error:
            if error.status not in (*_MISSING, 416):
                raise
            return error.status == 416  # an empty file

    async def _get(self, number: int, headers: dict[str, str]) -> Message | None:
        response = await self._fetcher.get(self._settings.url_of(number), headers, name=self._name_of(number))
        # Some servers answer every unknown URL with a web page and the status 200.
        if response is None or is_served_as_page(response):
            return None
        self._served_at = self._clock.now()
        return await self._context.work(served, response.payload, response.headers.get("Content-Type"))

    def _damage(self, payload: bytes) -> str | None:
        """Why a file is incomplete or cannot be unpacked, as when it is only partly uploaded."""
        limits, head = self._context.shared.settings.broker.limits, payload[:HEAD_BYTES]
        if payload and container_format(head) is None:
            if begins_like_json(head):
                return None if ends_as_json(payload) else "its JSON is incomplete"
            return _early_end(payload, self._settings.record or "*", limits)
        try:
            for member in unpack(io.BytesIO(payload), limits, lambda *_: None):
                while member.content.read():
                    pass
        except DocumentError as error:
            return error.message
        return None if payload else "it is empty"


def _early_end(payload: bytes, record: str, limits: Limits) -> str | None:
    """Where XML ends too early. Its other faults would not heal, and are dead letters at once."""
    try:
        for _ in _core.Splitter(io.BytesIO(payload), record, limits=limits.for_core()):
            pass
    except DocumentError as error:
        if isinstance(error, NotWellFormedError) and error.message.startswith("the source ends"):
            return error.message
    return None
