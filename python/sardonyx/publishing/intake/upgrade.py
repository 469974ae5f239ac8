"""`FormerIds`: recognises documents that a release up to 0.7.0 has stored under their hashes or Kafka keys."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta

import pyarrow as pa

from sardonyx._core import content_ids
from sardonyx.inputs.file_keys import modified_s
from sardonyx.model import Document
from sardonyx.publishing.identity import Incoming, content_id
from sardonyx.publishing.intake.deduplication import with_final_ids
from sardonyx.publishing.intake.policy import MESSAGES
from sardonyx.publishing.references import References
from sardonyx.store import Store, sources
from sardonyx.store.reading.queries import Queries

__all__ = ["FormerIds"]

_RETRIES = timedelta(hours=1)
"""For so long after the upgrade, a request may be the retry of one that the earlier release has not answered."""
_CLOCK_ERROR = timedelta(days=1)
"""The clock of a Kafka producer may be so far ahead."""


class FormerIds:
    """Thread-safe; the methods may block, unless they say so. Only input from before the upgrade is looked up."""

    def __init__(self, store: Store, references: References, now: Callable[[], datetime]) -> None:
        self._queries = Queries(store)
        self._references = references
        self._now = now
        self._upgraded_at = sources.content_ids_until(store)
        self.keys_until = self._upgraded_at and self._upgraded_at + _CLOCK_ERROR
        """For `MessageReader.former_keys_until`."""

    def may_know(self, idempotency_key: str) -> bool:
        """Whether an upload with a key may have been sent before the upgrade too. Does not block."""
        if self._upgraded_at is None:
            return False
        if (file_s := modified_s(idempotency_key)) is not None:
            return file_s <= self._upgraded_at.timestamp()
        return self._now() < self._upgraded_at + _RETRIES

    def has_any(self, stream: str, payloads: pa.Array) -> bool:
        """Whether a stream has a document under the hash of one of some payloads."""
        hashes = content_ids(payloads).drop_null().cast(pa.large_string())
        return bool(self._references.lookup.known_ids(stream, hashes.to_pylist()))

    def uploaded(self, documents: Sequence[Document], idempotency_key: str, event: str) -> bool:
        """Whether the store has a document of one item of an upload under the id that the item's hash gives it.

        The key of the stored document is unknown. Unless the key names a file, that document must be recent, and
        stands only for the first `event` that comes, which is the item's `event_name`.
        """
        lookup = self._references.lookup
        ids = filter(None, map(_hashed_id, documents))
        if not (stored := next(iter(lookup.by_ids(documents[0].stream, ids).values()), None)):
            return False
        if modified_s(idempotency_key) is not None:
            return True
        if (arrival := stored.document.arrival) is None or arrival < self._now() - 2 * _RETRIES:
            return False
        any_key, this_key = (content_id(f"{stored.number} was retried\n{key}") for key in ("", event))
        if known := lookup.known_repeat_keys([any_key, this_key]):
            return this_key in known
        lookup.add_repeat_keys([(stored.number, any_key), (stored.number, this_key)])
        return True

    def consumed(self, records: Sequence[tuple[Document, datetime]]) -> list[bool]:
        """Whether the store has these very records, which come with their keys as ids and with the times of sending.

        An equal record with the same key is another event if it was sent later.
        """
        named = with_final_ids([(document, 0) for document, _ in records], MESSAGES, self._references)
        return [
            not final.is_new and self._has(final.document, sent)
            for final, (_, sent) in zip(named, records, strict=True)
        ]

    def _has(self, document: Document, sent: datetime) -> bool:
        for number, stored in self._references.lookup.by_ids(document.stream, [document.document_id]).values():
            if stored.arrival is not None and self._upgraded_at is not None and stored.arrival > self._upgraded_at:
                return False
            if stored.arrival is not None and sent <= stored.arrival:
                return True
            known = None if document.timestamp is None else self._queries.document(number)
            return known is not None and known.timestamp == document.timestamp
        return False


def _hashed_id(document: Document) -> str | None:
    """A document that states its id may have been stored before its stream had a profile."""
    return document.former_id if isinstance(document, Incoming) and document.has_stated_id else document.document_id
