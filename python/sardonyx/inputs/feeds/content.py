"""What a feed reader shows of an entry: its title, text and link."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from sardonyx._core import displayed_text, has_markup, is_json
from sardonyx.inputs.feeds.entries import ParsedFeed
from sardonyx.inputs.feeds.formats import ENTRIES, evaluate, format_of
from sardonyx.inputs.feeds.links import first_link

__all__ = ["EntryContent", "entry_content"]

_TITLES = ("rss:title", "atom:title", "dc:title", "media:title")
_TEXTS = (
    "rss:description", "atom:summary", "content:encoded", "atom:content", "dc:description", "itunes:summary",
    "descendant::media:description",
)  # fmt: skip
_LINKS = (
    "rss:link",
    "atom:link[not(@rel) or @rel = 'alternate'][not(@type) or contains(@type, 'html')]/@href",
    "atom:link[not(@rel) or @rel = 'alternate']/@href",
    "rss:guid[not(@isPermaLink = 'false')][starts-with(normalize-space(), 'http')]",
    "rss:enclosure/@url",
    "atom:link/@href",
    "gdacs:cap",
)


@dataclass(frozen=True, slots=True)
class EntryContent:
    """An entry as plain text. What it lacks is None."""

    title: str | None
    """On one line."""
    text: str | None
    """Its summary, or else its content."""
    link: str | None
    """Its web page, resolved against `xml:base`. The scheme is not checked."""


def entry_content(payload: bytes | str) -> EntryContent | None:
    """The first entry of an RSS or Atom document, such as `Entry.payload`; None if there is none.

    Raises `DocumentError` if it is not well-formed. Thread-safe.

    >>> entry_content("<rss><channel><item><description>&lt;p>Q&amp;amp;A</description></item></channel></rss>")
    EntryContent(title=None, text='Q&A', link=None)
    """
    if is_json(payload):
        return None
    feed = ParsedFeed(payload)
    name = format_of(feed.document)
    if name is None or not evaluate(feed.document, f"boolean({ENTRIES[name]})"):
        return None
    entry = f"({ENTRIES[name]})[1]"

    def first_text(steps: Iterable[str]) -> str:
        return next((text for step in steps if (text := _text(feed, f"{entry}/{step}[1]", step))), "")

    link = None
    with suppress(ValueError):
        link = first_link(feed.document, (f"{entry}/{step}" for step in _LINKS))
    return EntryContent(" ".join(first_text(_TITLES).split()) or None, first_text(_TEXTS) or None, link)


def _text(feed: ParsedFeed, xpath: str, step: str) -> str:
    """Atom declares whether a text is HTML; RSS does not."""
    text: str = evaluate(feed.document, f"string({xpath})").strip()
    if not text:
        return ""
    if evaluate(feed.document, "boolean(*)", xpath):
        markup = "".join(_as_text(feed.source[start:end]) for start, end in feed.spans(xpath))
        return text if "<![CDATA[" in markup else displayed_text(markup)
    if not step.startswith("atom:"):
        return displayed_text(text) if has_markup(text, is_expected=True) else text
    media_type = evaluate(feed.document, "string(@type)", xpath).lower()
    if "/" in media_type and not re.search("text/|xml", media_type):
        return ""
    if evaluate(feed.document, "@mode = 'base64'", xpath):
        with suppress(ValueError):
            text = base64.b64decode(text).decode()
    return displayed_text(text) if "html" in media_type else text


def _as_text(source: bytes | str) -> str:
    return source.decode() if isinstance(source, bytes) else source
