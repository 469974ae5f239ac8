"""Recognise what release f61aa92 published under other fingerprints, so that upgrading repeats nothing.

It hashed entries with their counters and after Python's decoding, and stored them with an empty mark. It published
envelopes, Atom 0.3 and RSS in a namespace as one document.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import declared_encoding
from sardonyx.inputs.feeds.entries import Entry
from sardonyx.inputs.feeds.formats import ENTRIES, EXTENSIONS, evaluate
from sardonyx.inputs.feeds.reading import read_feed
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import shortened
from sardonyx.service.connectors.feed.contents import Contents, ContentsReader
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.fetching import FetchError, Response
from sardonyx.store import sources
from sardonyx.store.reading.queries import Queries
from sardonyx.store.store import Store

__all__ = ["published_before", "warn_of_old_prefixes"]

_logger = logging.getLogger("sardonyx")
_OLD_ROOTS = ("", EXTENSIONS["atom"], EXTENSIONS["rdf"])
_MAX_CANDIDATES = 1000


def published_before(
    context: Context, url: str, reader: ContentsReader, response: Response, contents: Contents
) -> set[str]:
    """Today's fingerprints of what that release published from this source, which it named by its whole URL. Blocks."""
    store, memory = context.shared.store, context.memory
    known: set[str] = set()
    stored: list[bytes] = []
    if mark := memory.present.get(memory.source_id):
        stored += _whole_document(store, memory.stream, url, mark, response.payload)
    old = {item for item, mark in memory.items.items() if not mark}
    if old and contents.entries.keys() - memory.items.keys():
        pairs = set(_fingerprint_pairs(response))
        known = {now for then, now in pairs if then in old}
        # A counter may have changed since the last poll. The stored entry tells; its id ends with its old hash.
        unmatched = [*(old & memory.present.keys()) - {then for then, _ in pairs}][:_MAX_CANDIDATES]
        for key in (contents.entries.keys() - memory.items.keys() - known) if unmatched else ():
            entry, profile = contents.entries[key]
            stated = profile.facts(entry.payload).document_id
            name = shortened(url if stated is None else stated)
            stored += sources.payloads(store, memory.stream, [f"{name}#{each[:8]}" for each in unmatched])
    for payload in stored:
        with suppress(DocumentError, FetchError):
            headers = response.headers if payload is response.payload else {}
            former = reader.of_source(replace(response, payload=payload, headers=headers), memory.source_id)
            # The links in a feed that was published whole were never followed.
            known.update(former.documents, () if reader.linked_format else former.entries)
    return known


def warn_of_old_prefixes(context: Context, entry: Entry, profile: Profile) -> None:
    """Log if a feed is in a namespace that subscriptions lack: they keep the prefixes that they were stored with."""
    store, memory = context.shared.store, context.memory
    uri = evaluate(_core.Document.parse(entry.payload), "namespace-uri(/*)")
    if uri not in _OLD_ROOTS and (name := sources.subscription_without(store, memory.stream, profile.name, uri)):
        _logger.warning(
            "the feed %s is in the namespace %s, which subscriptions such as %r do not bind to the prefix %s, so they "
            "miss its entries; add it to their namespaces, or register filters again without namespaces",
            shown_url(memory.source_id), uri, name, profile.name,
        )  # fmt: skip


def _whole_document(store: Store, stream: str, url: str, mark: str, current: bytes) -> list[bytes]:
    """The last response that was published whole, unless retention has deleted it."""
    digest, _, number = mark.partition(" ")
    candidates = sources.payloads(store, stream, [url, f"{url}#{digest}"])
    if (newest := Queries(store).document(int(number or 0))) and newest.payload:
        candidates.append(newest.payload)
    return [each for each in (current, *candidates) if fingerprint(each) == digest][:1]


def _fingerprint_pairs(response: Response) -> Iterator[tuple[str, str]]:
    """For each entry, the fingerprints that it may have had, with today's."""
    with suppress(DocumentError):
        if feed := read_feed(response.payload, content_type=response.headers.get("Content-Type")):
            today = [entry.fingerprint for entry in feed.entries()]
            yield from zip((entry.fingerprint for entry in feed.entries(ignore_counters=False)), today, strict=True)
            text = _old_text(response.payload)
            nodes = evaluate(_core.Document.parse(text), ENTRIES[feed.format])
            yield from zip((fingerprint(text[node["start"] : node["end"]]) for node in nodes), today, strict=False)


def _old_text(feed: bytes) -> bytes | str:
    """Bytes that Python could not decode were cut at the offsets of characters."""
    with suppress(LookupError, UnicodeError):
        if declared := declared_encoding(feed):
            return feed.decode({"iso-8859-1": "cp1252"}.get(label := declared.label.lower(), label))
    return feed
