"""Split a feed into entries at the offsets that the core reports, and fingerprint them."""

from __future__ import annotations

import hashlib
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Any

from sardonyx import _core
from sardonyx.errors import LimitError
from sardonyx.inputs.charsets import own_codec
from sardonyx.inputs.feeds.decoding import decode_strictly
from sardonyx.inputs.feeds.formats import NAMESPACES, Prefixes, evaluate
from sardonyx.settings import Limits

__all__ = ["COUNTERS", "Entry", "ParsedFeed"]

_MAX_ENTRIES = 10_000
_MAX_CONTEXT_BYTES = 256 * 1024
"""What surrounds the entries is copied into each."""
_COUNTER_NAMES = (
    " views viewcount viewscount pageviews readcount playcount likes likecount downloads downloadcount"
    " comments commentcount commentscount replycount seeders leechers "
)
COUNTERS = (
    "//media:statistics | //media:starRating | //yt:statistics | //yt:rating | //gd:rating | //slash:hit_parade"
    " | //thr:total | //atom:link[@rel = 'replies']"
    " | //*[not(*)][string-length() < 40][normalize-space()][not(translate(normalize-space(), '0123456789,. ', ''))]"
    f"[contains('{_COUNTER_NAMES}', concat(' ',"
    " translate(local-name(), 'ABCDEFGHIJKLMNOPQRSTUVWXYZ_-', 'abcdefghijklmnopqrstuvwxyz'), ' '))]"
)
"""Only known counters are ignored: an unknown number may be a price or a magnitude."""

Span = tuple[int, int]


@dataclass(frozen=True, slots=True)
class Entry:
    """An entry of a feed, as a document of its own: the feed without its other entries."""

    fingerprint: str
    """A hash of the entry alone. `Feed.entries` leaves its counters of views, ratings and comments out."""
    parts: tuple[Any, ...]
    """The document in pieces, of which all entries share some."""

    @property
    def payload(self) -> bytes | str:
        """The document. An XPath for the feed holds for it too."""
        joined: bytes | str = self.parts[0][:0].join(self.parts)
        return joined


class ParsedFeed:
    """A well-formed feed. `source` is UTF-8 or text, the two forms that the core's offsets apply to."""

    def __init__(self, payload: bytes | str, limits: Limits | None = None) -> None:
        self.source: Any = payload
        if isinstance(payload, bytes) and own_codec(payload) != "utf-8":
            self.source = decode_strictly(payload)
        self.document = _core.Document.parse(self.source, None if limits is None else limits.for_core())

    def spans(self, xpath: str, prefixes: Prefixes = NAMESPACES) -> list[Span]:
        """Where the outermost of the selected nodes start and end in `source`."""
        spans: list[Span] = []
        for node in evaluate(self.document, xpath, prefixes=prefixes):
            if node["start"] is not None and (not spans or node["start"] >= spans[-1][1]):
                spans.append((node["start"], node["end"]))
        return spans

    def split(self, xpath: str, prefixes: Prefixes = NAMESPACES, *, ignore_counters: bool = True) -> Iterator[Entry]:
        """An entry for each selected element. Raises `LimitError`."""
        if evaluate(self.document, f"count({xpath})", prefixes=prefixes) > _MAX_ENTRIES:
            raise LimitError(f"the feed has more than {_MAX_ENTRIES:,} entries")
        source, spans = self.source, self.spans(xpath, prefixes)
        if not spans:
            return
        head, tail = source[: spans[0][0]], source[spans[-1][1] :]
        gaps = [source[end:start] for (_, end), (start, _) in pairwise(spans)]
        gaps = [gap if gap.strip() else gap[:0] for gap in gaps]
        between = source[:0].join(gaps)
        if (size := len(head) + len(between) + len(tail)) > _MAX_CONTEXT_BYTES:
            raise LimitError(f"{size:,} bytes surround the entries of the feed; the limit is {_MAX_CONTEXT_BYTES:,}")
        counters = self.spans(COUNTERS) if ignore_counters else []
        for (start, end), offset in zip(spans, accumulate(map(len, gaps), initial=0), strict=True):
            inside = counters[bisect_left(counters, (start + 1,)) : bisect_left(counters, (end,))]
            parts = (head, between[:offset], source[start:end], between[offset:], tail)
            yield Entry(self._fingerprint(start, end, inside), parts)

    def _fingerprint(self, start: int, end: int, ignored: Sequence[Span]) -> str:
        digest = hashlib.blake2b(digest_size=8)
        for until, resume in (*ignored, (end, end)):
            kept = self.source[start:until]
            digest.update((kept if isinstance(kept, bytes) else kept.encode()).rstrip())
            start = resume
        return digest.hexdigest()
