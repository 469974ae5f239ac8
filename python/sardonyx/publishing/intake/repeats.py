"""`Repeats`: recognises what comes a second time under another id, and drops or reports it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.trimmed import fingerprint, forms
from sardonyx.model import Document
from sardonyx.publishing.identity import Incoming, content_id, incoming, shortened
from sardonyx.publishing.intake.deduplication import not_published_whole
from sardonyx.publishing.references import References, Streams
from sardonyx.store import Store
from sardonyx.store.lookup import Lookup
from sardonyx.store.outlines import Outlines

__all__ = ["Repeats"]

_ADVICE = "a change of the stream's `unwrap` has that effect, and subscribers may be notified a second time"


class Repeats:
    """Thread-safe; the methods may block."""

    def __init__(self, store: Store, streams: Streams) -> None:
        self._streams = streams
        self._lookup = Lookup(store)

    def with_key(self, document: Document, idempotency_key: str) -> Document:
        """A document with its `repeat_key`, unless it states the id by which its repeats are recognised."""
        read = incoming(document, self._streams.profile(document.stream), self._streams.settings.broker.limits)
        if not isinstance(read, Incoming):
            read = Incoming(document.document_id, document.payload, document.stream, document.timestamp)
        if read.has_stated_id:
            return read
        parts = (document.stream, idempotency_key, content_id(document.payload or b""))
        return replace(read, repeat_key=content_id(repr(parts)))

    def without_known_keys(self, brought: Sequence[tuple[Document, int]]) -> list[tuple[Document, int]]:
        """Those of some documents whose `repeat_key` neither the store nor an earlier one of them has."""
        keys = [each.repeat_key if isinstance(each, Incoming) else None for each, _ in brought]
        known, kept = self._lookup.known_repeat_keys(filter(None, keys)), []
        known |= Outlines(self._lookup.source).known_repeat_keys(key for key in keys if key and key not in known)
        for key, each in zip(keys, brought, strict=True):
            if key not in known:
                kept.append(each)
            if key is not None:
                known.add(key)
        return kept

    def unless_redelivered(self, envelope: Document, contents: list[Document]) -> list[Document]:
        """The contents of an envelope; or, if it is stored whole under its id, that document, which is a duplicate."""
        name, payload = envelope.document_id, as_bytes(envelope.payload)
        for _, stored in self._lookup.by_ids(envelope.stream, [name, f"{name}#{fingerprint(payload)}"]).values():
            if stored.payload in forms(payload):
                return [replace(envelope, document_id=stored.document_id)]
        return contents

    def check_unwrapped(self, stream: str, name: str, envelope: bytes | str, new: list[Document]) -> None:
        """Warn if some of an envelope's documents, which are about to be published, are in a stored envelope."""
        references = References(self._streams, self._lookup)
        if new and len(not_published_whole(references, stream, shortened(name), envelope, new)) < len(new):
            remark = "the envelope was published whole, and now its documents are published"
            self._streams.warn(Document(name, envelope, stream), "unwrapped", remark, _ADVICE)

    def check_whole(self, new: Sequence[Document]) -> None:
        """Warn of the envelopes that are about to be published whole, although one of their documents is stored."""
        references, settings = References(self._streams, self._lookup), self._streams.settings
        for envelope in (each for each in new if each.stream and not settings.stream(each.stream).unwrap):
            contents = {each.facts.document_id or "": as_bytes(each.payload) for each in references.wrapped(envelope)}
            stored = self._lookup.by_ids(envelope.stream, contents)
            if any(found.document.payload == contents[name] for name, found in stored.items()):
                remark = "a document of the envelope was published by itself, and now the envelope is published whole"
                self._streams.warn(envelope, "whole", remark, _ADVICE)
