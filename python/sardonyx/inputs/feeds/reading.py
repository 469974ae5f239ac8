"""`read_feed`: from the body of a response to entries."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from sardonyx.errors import EncodingError, NotWellFormedError, UnreadEntityError
from sardonyx.inputs.charsets import to_utf8
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.feeds.decoding import apply_header, decode_leniently
from sardonyx.inputs.feeds.entries import Entry, ParsedFeed
from sardonyx.inputs.feeds.formats import ENTRIES, format_of
from sardonyx.inputs.feeds.json_feed import as_atom
from sardonyx.inputs.feeds.links import with_base
from sardonyx.inputs.feeds.repair import repair_markup
from sardonyx.settings import Limits

__all__ = ["Feed", "read_feed"]

_REPAIRABLE = (NotWellFormedError, EncodingError, UnreadEntityError)


class Feed:
    """A well-formed feed, from `read_feed`. Thread-safe."""

    def __init__(self, parsed: ParsedFeed, name: str, repairs: tuple[str, ...]) -> None:
        self._parsed = parsed
        self.format = name
        """`rss` or `atom`, which is also the name of its profile."""
        self.payload: bytes | str = parsed.source
        """The whole feed, as UTF-8 or text."""
        self.repairs = repairs
        """The kinds of faults that were repaired, sorted."""

    def entries(self, *, ignore_counters: bool = True) -> Iterator[Entry]:
        """Its entries in document order. Raises `LimitError` above 10,000 entries, or 256 KiB around them."""
        return self._parsed.split(ENTRIES[self.format], ignore_counters=ignore_counters)


def read_feed(
    payload: bytes | str,
    *,
    url: str | None = None,
    content_type: str | None = None,
    repair: bool = True,
    limits: Limits | None = None,
) -> Feed | None:
    """Read RSS 0.9 to 2.0, Atom 0.3 or 1.0, or JSON Feed as Atom; None for other well-formed XML.

    Fetches nothing; thread-safe.
    `url` is where the feed came from, after redirects: if entries have relative links, it becomes the root's
    `xml:base`. Of `content_type` only the charset counts. Raises `DocumentError`, for the first fault, if the payload
    is neither well-formed nor a feed that can be repaired.

    >>> feed = read_feed(b"<rss><channel><item>Q&A</item><item/></channel></rss>")
    >>> feed.repairs, next(feed.entries()).payload
    (('bare_ampersand',), b'<rss><channel><item>Q&amp;A</item></channel></rss>')
    """
    if (atom := as_atom(as_bytes(payload))) is not None:
        payload, content_type = atom, None
    decoded = apply_header(payload, content_type) if isinstance(payload, bytes) else to_utf8(payload)
    repairs: set[str] = set()
    try:
        parsed = ParsedFeed(decoded, limits)
    except _REPAIRABLE:
        if decoded is payload:
            text, fits = decode_leniently(decoded, content_type)
        else:
            text, fits = decoded.decode(errors="replace"), True
        if not repair or (repaired := _repaired(text, limits)) is None:
            raise
        parsed, repairs = repaired
        if not fits or not repairs:
            repairs.add("encoding")
    name = format_of(parsed.document)
    if name is None:
        return None
    if url is not None and (based := with_base(parsed, url)) is not None:
        parsed = ParsedFeed(based, limits)
    return Feed(parsed, name, tuple(sorted(repairs)))


def _repaired(text: str, limits: Limits | None) -> tuple[ParsedFeed, set[str]] | None:
    with suppress(*_REPAIRABLE):
        if repaired := repair_markup(text):
            parsed = ParsedFeed(to_utf8(repaired[0].lstrip("\ufeff")), limits)
            if format_of(parsed.document):
                return parsed, repaired[1]
    return None
