"""`DocumentIndex`: reads the numbers and dates of stored documents, and keeps their index current."""

from __future__ import annotations

import asyncio
import re
import threading
import time
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.inputs.columns import DocumentColumns
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.profiles import Profile
from sardonyx.profiles.listing import KeyReader, numbers_and_days
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.store.columns import new_numbers
from sardonyx.store.reading.history import last_document
from sardonyx.store.records import Published
from sardonyx.store.service.document_index import IndexWriter, Keys, indexed_up_to

__all__ = ["DocumentIndex", "search_key"]

_KEY_BYTES = 100
_PUNCTUATION = re.compile(r"[\W_]+")
_ASCII_PUNCTUATION = bytes(code for code in range(128) if not chr(code).isalnum())
_MARKS = {
    b"urn:oasis:names:specification:ubl:": "ubl",
    b"urn:un:unece:uncefact:": "ubl",
    b"camt.0": "camt",
    b"emergency:cap:": "cap",
    b"<rss": "rss",
    b"purl.org/rss/": "rss",
    b"www.w3.org/2005/Atom": "atom",
}
"""Bytes that suggest an included profile. Trying each profile on each document would cost more than publishing it."""
_MARKED_BYTES = 16 * 1024
_BUSY_DOCUMENTS = 100
"""The service is busy if so many documents have arrived between two batches."""
_BUSY_SECONDS = 10
"""How long it then counts as busy."""
_BUSY_PAUSE = 19
"""A busy service pauses so many times as long as a batch took, which leaves 95 % of the time to publishing."""
_LONGEST_PAUSE_SECONDS = 30.0
_UNWANTED_BACKLOG = 100_000
"""With more waiting documents, indexing stops until the index is wanted."""
_NOTED_BYTES = 16 * 2**20
"""How much of what publishing has read may wait for the index. Further documents are read from the store."""


def search_key(number: str) -> bytes:
    """A document's number without case, spaces and punctuation.

    >>> search_key("R-17"), search_key("r_17"), search_key("«R 17»")
    (b'r17', b'r17', b'r17')
    """
    if number.isascii():
        return number.encode().translate(None, _ASCII_PUNCTUATION).lower()[-_KEY_BYTES:]
    return _PUNCTUATION.sub("", number).casefold().encode()[-_KEY_BYTES:]


def _keys(numbers: Iterable[int], stated: Iterable[tuple[str | None, int | None]]) -> dict[int, Keys]:
    pairs = zip(numbers, stated, strict=True)
    return {number: (key, day) for number, (text, day) in pairs if (key := search_key(text or "") or None) or day}


class DocumentIndex:
    """Synchronous methods are thread-safe, and may block."""

    def __init__(self, population: LiveSubscriptions) -> None:
        self._store = population.store
        self._profile_of = population.profile
        self._readers: dict[str, KeyReader] = {}
        places = [
            (stream, profile.document.id, profile.document.time, profile.prefixes())
            for stream in sorted(population.streams.settings.streams)
            if (profile := population.profile(stream)) is not None
        ]
        self._profiles = fingerprint(ascii(places))
        self._writer = IndexWriter(self._store, self._profiles, self._read_keys, self._noted_keys)
        self._writing = threading.Lock()
        self._noting = threading.Lock()
        self._noted: dict[datetime | None, tuple[pa.RecordBatch, int, int]] = {}
        """The facts of each request, their last document number and their size. The key is the request's arrival,
        because a failover may issue the same numbers again."""
        self.is_wanted = False
        """Whether anybody has opened the page Documents since the service started."""

    def last_number(self) -> int:
        """The number up to which all documents are indexed."""
        return indexed_up_to(self._store, self._profiles)

    def keys_of(self, stream: str, payload: bytes) -> Keys:
        """The search key of the number that a document states, and the ordinal of its date."""
        return self._read_keys(stream, {0: payload}).get(0, (None, None))

    def note(self, documents: DocumentColumns, published: Sequence[Published]) -> None:
        """Keep what a profile has read of a committed bulk request, so that the index need not parse it again."""
        with self._noting:
            if documents.facts is not None and sum(size for *_, size in self._noted.values()) < _NOTED_BYTES:
                facts = documents.facts.drop_columns(["former_id", "longer_id"]).append_column(
                    "number", new_numbers(published)
                )
                self._noted[documents.arrival] = (
                    facts,
                    pc.max(facts["number"]).as_py() or 0,
                    facts.get_total_buffer_size(),
                )

    def _noted_keys(self, arrival: Any) -> dict[int, Keys]:
        if (noted := self._noted.get(arrival.received_at)) is None:
            return {}
        numbers = noted[0]["number"]
        facts = noted[0].filter(pc.and_(pc.greater_equal(numbers, arrival.first), pc.less_equal(numbers, arrival.last)))
        if len(facts) != arrival.documents:  # some have been deleted
            return {}
        columns = list(zip(facts.schema.names, facts.columns, strict=True))
        return _keys(facts["number"].to_pylist(), numbers_and_days(columns, len(facts)))

    def _read_keys(self, stream: str, payloads: Mapping[int, bytes]) -> dict[int, Keys]:
        own = self._profile_of(stream)
        found = {} if own is None else self._read(own, payloads)
        # Without NUL, the marks are also found in UTF-16.
        starts = {number: payload[:_MARKED_BYTES] for number, payload in payloads.items() if number not in found}
        all_starts = b"".join(starts.values()).replace(b"\0", b"")
        for mark, name in _MARKS.items():
            if len(found) < len(payloads) and mark in all_starts:
                marked = (number for number in starts.keys() - found if mark in starts[number].replace(b"\0", b""))
                found |= self._read(Profile.load(name), {number: payloads[number] for number in marked})
        return found

    def _read(self, profile: Profile, payloads: Mapping[int, bytes]) -> dict[int, Keys]:
        if (reader := self._readers.get(profile.folder)) is None:
            reader = self._readers[profile.folder] = KeyReader(profile)
        return _keys(payloads, reader.read(list(payloads.values())))

    def extend(self) -> bool:
        """Index a batch of documents. Returns whether more may be waiting."""
        with self._writing:
            has_more = self._writer.extend()
            cursor = self.last_number() if self._noted else 0
            with self._noting:
                self._noted = {arrival: noted for arrival, noted in self._noted.items() if noted[1] > cursor}
            return has_more

    def _backlog(self) -> int:
        return last_document(self._store) - self.last_number()

    async def catch_up(self) -> None:
        """Index the waiting documents, with pauses for publishing. A large backlog waits until it `is_wanted`."""
        newest = 0
        busy_until = 0.0
        while self.is_wanted or await asyncio.to_thread(self._backlog) <= _UNWANTED_BACKLOG:
            started = time.monotonic()
            if not await asyncio.to_thread(self.extend):
                return
            seconds = time.monotonic() - started
            previous = newest
            newest = await asyncio.to_thread(last_document, self._store)
            if newest - previous >= _BUSY_DOCUMENTS:
                busy_until = started + _BUSY_SECONDS
            factor = _BUSY_PAUSE if started < busy_until else 1
            await asyncio.sleep(min(seconds * factor, _LONGEST_PAUSE_SECONDS))
