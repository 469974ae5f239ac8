"""`DocumentIndex`: reads the numbers and dates of stored documents, and keeps their index current."""

from __future__ import annotations

import asyncio
import re
import threading
import time

from sardonyx.errors import DocumentError
from sardonyx.profiles import Profile
from sardonyx.profiles.listing import KeyReader
from sardonyx.publishing.identity import fingerprint
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.store.reading.history import last_document
from sardonyx.store.service.document_index import IndexWriter, indexed_up_to

__all__ = ["DocumentIndex", "search_key"]

_KEY_BYTES = 100
_PUNCTUATION = re.compile(r"[\W_]+")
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
_BUSY_DOCUMENTS, _BUSY_SECONDS = 100, 10
"""The service counts as busy for so many seconds after so many documents have arrived between two batches."""
_BUSY_PAUSE = 19
"""A busy service pauses so many times as long as a batch took, which leaves 95 % of the time to publishing."""
_LONGEST_PAUSE_SECONDS = 30.0


def search_key(number: str) -> bytes:
    """A document's number without case, spaces and punctuation.

    >>> search_key("R-17"), search_key("r 17")
    (b'r17', b'r17')
    """
    return _PUNCTUATION.sub("", number).casefold().encode()[-_KEY_BYTES:]


class DocumentIndex:
    """Synchronous methods are thread-safe, and may block."""

    def __init__(self, population: LiveSubscriptions) -> None:
        self._store, self._profile_of = population.store, population.profile
        self._readers: dict[str, KeyReader] = {}
        places = [
            (stream, profile.document.id, profile.document.time, profile.prefixes())
            for stream in sorted(population.streams.settings.streams)
            if (profile := population.profile(stream)) is not None
        ]
        self._profiles = fingerprint(ascii(places))
        self._writer, self._writing = IndexWriter(self._store, self._profiles, self.keys_of), threading.Lock()

    def last_number(self) -> int:
        """The number up to which all documents are indexed."""
        return indexed_up_to(self._store, self._profiles)

    def keys_of(self, stream: str, payload: bytes) -> tuple[bytes | None, int | None]:
        """The search key of the number that a document states, and the ordinal of its date."""
        if (own := self._profile_of(stream)) is not None and any(keys := self._read(own, payload)):
            return keys
        start = payload[:_MARKED_BYTES].replace(b"\0", b"")  # the marks are then also found in UTF-16
        if start.find(b"xmlns") >= 0 or start.find(b"<rss") >= 0:
            for mark, name in _MARKS.items():
                if mark in start and any(keys := self._read(Profile.load(name), payload)):
                    return keys
        return None, None

    def _read(self, profile: Profile, payload: bytes) -> tuple[bytes | None, int | None]:
        if (reader := self._readers.get(profile.folder)) is None:
            reader = self._readers[profile.folder] = KeyReader(profile)
        try:
            number, day = reader.read(payload)
        except DocumentError:
            return None, None
        return search_key(number or "") or None, day.toordinal() if day else None

    def extend(self) -> bool:
        """Index a batch of documents. Returns whether more may be waiting."""
        with self._writing:
            return self._writer.extend()

    async def catch_up(self) -> None:
        """Index all waiting documents, with pauses that let publishing go first."""
        newest, busy_until = 0, 0.0
        while True:
            started = time.monotonic()
            if not await asyncio.to_thread(self.extend):
                return
            seconds, previous = time.monotonic() - started, newest
            newest = await asyncio.to_thread(last_document, self._store)
            if newest - previous >= _BUSY_DOCUMENTS:
                busy_until = started + _BUSY_SECONDS
            factor = _BUSY_PAUSE if started < busy_until else 1
            await asyncio.sleep(min(seconds * factor, _LONGEST_PAUSE_SECONDS))
