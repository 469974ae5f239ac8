"""`Extractor`: replaces the JSON messages of a source by the files that they hold or link to."""

from __future__ import annotations

import asyncio
import io
from collections import OrderedDict
from collections.abc import AsyncGenerator, Iterator, Sequence

from sardonyx.errors import DocumentError
from sardonyx.inputs.bodies import decoded
from sardonyx.inputs.documents import Item
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.extraction import Checksum, Link, extracted
from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.identity import content_id
from sardonyx.publishing.intake.decoding import PORTION_BYTES, Decoder, size_of
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.sources.context import Shared
from sardonyx.service.sources.fetching import REQUESTS_PER_HOST, FetchError
from sardonyx.service.sources.health import printable
from sardonyx.service.sources.links import Downloader, OnRetry
from sardonyx.service.sources.masking import Masker

__all__ = ["Extractor"]

_Step = tuple[Message | Document, Link | None]
"""A message with its content, or with its JSON and the link that is still to be followed."""
_File = tuple[str, Checksum]
"""The name and the checksum, which all announcements of one file have in common."""
_RECENT_FILES = 20_000


class Extractor:
    """Of one source. For one event loop.

    A message that gives no file keeps its JSON, and its fault begins with the source's name. So the dead letter can be
    retried through that source.
    """

    def __init__(self, shared: Shared, source: SourceSettings, decoder: Decoder, masker: Masker) -> None:
        assert source.extract is not None
        self._extract, self._decoder = source.extract, decoder
        self._limits, self._downloader = shared.settings.broker.limits, Downloader(shared, source)
        self._secrets, self._mask = masker.secrets, masker
        self._stored: OrderedDict[_File, None] = OrderedDict()

    async def portions(
        self, messages: Sequence[Message | Document], on_retry: OnRetry | None = None
    ) -> AsyncGenerator[list[Message | Document]]:
        """The files in the order of their messages, a bounded size at a time. See `Downloader.download`.

        A caller that gives `on_retry` stores each portion before it asks for the next. Further copies of the files in
        these portions are left out, so that a failing server does not hold up what another has delivered.
        """
        steps = (step for message in messages for step in self._steps(message))
        while portion := await asyncio.to_thread(_take, steps):
            copies: dict[_File | int, list[_Step]] = {}
            for at, (message, link) in enumerate(portion):
                key = (message.name, link.checksum) if isinstance(message, Message) and link and link.checksum else at
                if key not in self._stored:
                    copies.setdefault(key, []).append((message, link))
            async with asyncio.TaskGroup() as tasks:
                files = {key: tasks.create_task(self._first(own, on_retry)) for key, own in copies.items()}
            yield [each for file in files.values() for each in file.result()]
            for key, file in files.items():
                if on_retry is not None and isinstance(key, tuple) and _is_file(file.result()[0]):
                    self._stored[key] = None
            while len(self._stored) > _RECENT_FILES:
                self._stored.popitem(last=False)

    def _steps(self, whole: Message | Document) -> Iterator[_Step]:
        if isinstance(whole, Document):
            yield whole, None
            return

        whole = decoded(whole._replace(name=whole.name or content_id(as_bytes(whole.payload))), self._limits)
        if whole.fault is not None:
            yield self._failed(whole, whole.fault), None
            return
        # The content type is that of the JSON, and says nothing of the files.
        whole, payload = whole._replace(content_type=None, content_encoding=None), as_bytes(whole.payload)

        def skip(suffix: str, reason: str) -> None:
            self._decoder.warn(f"{whole.name + suffix!r} is skipped: {reason}")

        for each in extracted(io.BytesIO(payload), self._extract, self._limits, skip):
            message = self._decoder.part(whole, Item(self._mask(each.suffix), None, each.message or payload))
            if each.name:
                message = message._replace(name=self._mask(each.name), since=0)
            if isinstance(each.content, DocumentError):
                yield self._failed(message, DeadLetter.of(each.content)), None
            elif isinstance(each.content, Link):
                yield message, each.content._replace(url=self._secrets.unmask(each.content.url))
            else:
                yield message._replace(payload=self._mask(each.content)), None

    async def _first(self, copies: Sequence[_Step], on_retry: OnRetry | None) -> list[Message | Document]:
        """The first copy of a file that arrives, or else the faults of all copies."""
        if len(copies) == 1:
            return [await self._followed(*copies[0], on_retry)]
        downloads = [asyncio.create_task(self._followed(*each, on_retry)) for each in copies]
        try:
            for download in asyncio.as_completed(downloads):
                if _is_file(file := await download):
                    return [file]
            return [each.result() for each in downloads]
        finally:
            for each in downloads:
                each.cancel()

    async def _followed(
        self, message: Message | Document, link: Link | None, on_retry: OnRetry | None
    ) -> Message | Document:
        if link is None or isinstance(message, Document):
            return message
        try:
            if (file := await self._downloader.download(link, on_retry)).payload:
                payload = await asyncio.to_thread(self._mask, file.payload)
                return message._replace(payload=payload, content_type=file.content_type)
            reason = f"{link.url} is empty"
        except FetchError as error:
            reason = str(error)
        return self._failed(message, DeadLetter("source", self._secrets.mask(printable(reason))))

    def _failed(self, message: Message, letter: DeadLetter) -> Message:
        place = ": ".join(dict.fromkeys(filter(None, (shown_url(self._decoder.source), message.place))))
        return message._replace(payload=message.payload and self._mask(message.payload), fault=letter, place=place)


def _is_file(message: Message | Document) -> bool:
    return isinstance(message, Document) or message.fault is None


def _take(steps: Iterator[_Step]) -> list[_Step]:
    """The next steps: as many as are downloaded at once, or as fill a portion."""
    taken, links, size = [], 0, 0
    for step in steps:
        taken.append(step)
        links, size = links + (step[1] is not None), size + size_of(step[0].payload)
        if links == REQUESTS_PER_HOST or size > PORTION_BYTES:
            break
    return taken
