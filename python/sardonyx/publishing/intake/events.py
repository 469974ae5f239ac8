"""`Events`: keeps equal messages apart in streams of events, and reports in other streams when a join loses one."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime, timedelta
from typing import Protocol

from sardonyx.inputs.messages import Message
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.identity import Incoming, content_id, fingerprint, has_stated_id
from sardonyx.publishing.references import Streams
from sardonyx.store import Store, sources
from sardonyx.store.documents import Origin
from sardonyx.store.lookup import Lookup
from sardonyx.store.reading.queries import Queries

__all__ = ["LOST_EVENT", "Events", "Joins", "event_name", "numbered"]

LOST_EVENT = (
    "the document equals an earlier document and was dropped as a duplicate, but a join reads it. If equal messages "
    "are separate events, set `events: true` for the stream; if they are repeats, set `events: false`"
)
_SHARED_ID = (
    "a site sent the document with the id and content of an earlier document, so it was dropped as a duplicate. If it "
    "is a separate event, set `key_is_id: false` at the site where it was published"
)
_REPORT_INTERVAL = timedelta(days=1)
_ONCE = "This is reported once a day"


def event_name(payload: bytes | str = b"", retry_key: str | None = None) -> str:
    """The id of an event that has none. Only a retry, which has the same key and payload, gets that id again."""
    return secrets.token_hex(16) if retry_key is None else content_id(f"{retry_key}\n{content_id(payload)}")


def numbered(names: Iterable[str]) -> Iterator[str]:
    """Tells equal events of one message or response apart.

    >>> list(numbered("abaa"))
    ['a', 'b', 'a~2', 'a~3']
    """
    counts = Counter[str]()
    for name in names:
        counts[name] += 1
        yield name if counts[name] == 1 else f"{name}~{counts[name]}"


class Joins(Protocol):
    """What intake asks about the joins of all owners."""

    @property
    def has_joins(self) -> bool:
        """Whether there are any. Does not block."""

    def readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the prefixes of the owners whose joins may read a document."""


class Events:
    """Thread-safe; the methods may block, unless they say otherwise."""

    def __init__(self, store: Store, streams: Streams, joins: Joins, now: Callable[[], datetime]) -> None:
        self._store, self._all_streams, self._joins, self._now = store, streams, joins, now
        self.streams = streams.settings.event_streams
        self._reported_at: dict[str | None, datetime | None] = {}

    def named(self, message: Message | Document, stream: str | None) -> Message | Document:
        """A source's message, with a name if it is an event. Call it once, before any retry. Does not block."""
        if isinstance(message, Document) or message.name or message.document_id:
            return message
        if (message.stream or stream) in self.streams:
            return message._replace(name=event_name(message.payload or b"", message.idempotency_key))
        return message._replace(is_known_by_content=True)

    def is_watched(self, stream: str | None) -> bool:
        """Whether a join may lose events of a stream whose settings do not say what it carries. Does not block."""
        return self._joins.has_joins and self._all_streams.settings.stream(stream).events is None

    def is_reported(self, stream: str | None) -> bool:
        """Whether duplicates in a stream may be reported as lost events. Does not block."""
        return stream in self.streams or self.is_watched(stream)

    def check_source(self, by_content: Sequence[Document], new: Sequence[Document]) -> None:
        """Report those documents that are known only `by_content`, and are not `new`. Call it before the commit."""
        kept, dropped = Counter((each.stream, each.payload) for each in new), []
        for document in (each for each in by_content if self._is_due(each.stream)):
            kept[document.stream, document.payload] -= 1
            if kept[document.stream, document.payload] < 0:
                dropped.append(document)
        events = [at for at, each in enumerate(dropped) if each.stream in self.streams]  # only sites bring these
        for position in {*events, *self._readers(dropped)}:
            if self._is_due(dropped[position].stream) and not self._is_redelivered(dropped[position]):
                self._report(dropped[position])

    def check_upload(self, duplicates: Sequence[Document], prefix: str) -> int | None:
        """Report duplicates that came without an id; returns the first that a join below the tenant's prefix reads."""
        readers = self._readers(duplicates)
        if readers and self._is_due((first := duplicates[min(readers)]).stream):
            self._report(first)
        return min((at for at, owners in readers.items() if not prefix or prefix in owners), default=None)

    def _readers(self, documents: Sequence[Document]) -> dict[int, set[str]]:
        """By position, the owners of the joins that read a document which states no id of its own."""
        unnamed = [at for at, each in enumerate(documents) if not has_stated_id(each)]
        found = self._joins.readers([documents[at] for at in unnamed]) if unnamed else {}
        return {unnamed[at]: owners for at, owners in sorted(found.items())}

    def _is_due(self, stream: str | None) -> bool:
        if not self.is_reported(stream):
            return False
        if stream not in self._reported_at:
            self._reported_at.setdefault(stream, sources.last_refusal(self._store, stream, "duplicate", _ONCE))
        last = self._reported_at[stream]
        return last is None or abs(self._now() - last) >= _REPORT_INTERVAL

    def _is_redelivered(self, document: Document) -> bool:
        """Whether the store has this very message: by its timestamp, or for a record by its place in the source."""
        is_record = isinstance(document, Incoming) and document.repeat_key is not None
        names = [document.document_id, f"{document.document_id}#{fingerprint(document.payload or b'')}"]
        for number, _ in Lookup(self._store).by_ids(document.stream, names).values():
            if document.timestamp is None or document.stream in self._all_streams.by_arrival:
                return is_record
            if (stored := Queries(self._store).document(number)) and stored.timestamp == document.timestamp:
                return True
        return False

    def _report(self, document: Document) -> None:
        now = self._now()
        reason = _SHARED_ID if document.stream in self.streams else LOST_EVENT
        text = f"{reason}. {_ONCE} for each stream ({now:%Y-%m-%d})"
        sources.quarantine_all(self._store, [(document, DeadLetter("duplicate", text, document.document_id), Origin())])
        self._reported_at[document.stream] = now
        self._all_streams.warn(document, "duplicate", reason)
