"""The web pages that are served in place of feeds."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from urllib.parse import urljoin

from sardonyx._core import is_json, start_tags

__all__ = ["HTML_ELEMENTS", "advertised_feeds", "is_html"]

_BLOCKS = "blockquote|body|br|center|dd|div|dt|h1|h2|h3|h4|h5|h6|head|hr|html|li|ol|p|pre|table|tbody|td|th|tr|ul"
_OTHERS = "a|b|code|em|font|i|iframe|img|link|meta|script|small|span|strong|style|title"
HTML_ELEMENTS = frozenset(f"{_BLOCKS}|{_OTHERS}".split("|"))
"""Elements of error pages, and of the warnings that scripts print before a feed.

HTML has more, but formats of XML use their names too: `article`, `data`, `summary`.
"""

_FIRST_TAG = re.compile(rb"<!--.*?(?:-->|\Z)|<(?:!doctype\s+)?([\w:.-]+)", re.DOTALL | re.IGNORECASE)
_HEAD_BYTES = 100_000
_PAGE_CHARACTERS = 2_000_000
"""Some sites put much script and style before their links."""
_FEED_TYPE = re.compile(r"application/(?:(?:rss|atom|rdf)\+xml|feed\+json)", re.IGNORECASE)


def is_html(payload: bytes) -> bool:
    """Whether the first element is one of HTML, and not in a string of JSON."""
    first = next((tag[1] for tag in _FIRST_TAG.finditer(payload, 0, _HEAD_BYTES) if tag[1]), b"")
    return first.decode().lower() in HTML_ELEMENTS and not is_json(payload)


def advertised_feeds(page: str) -> Iterator[tuple[str, str | None]]:
    """The links to a web page's feeds, resolved against its `<base>` if it has one, each with its title.

    >>> list(advertised_feeds('<base href="/blog/"><link rel="alternate" type="application/rss+xml" href="rss">'))
    [('/blog/rss', None)]
    """
    base = None
    for name, given in start_tags(page[:_PAGE_CHARACTERS], ("link", "base")):
        if name == "base":
            base = base or given.get("href")
        elif given.get("href") and _FEED_TYPE.match(given.get("type", "")):
            with suppress(ValueError):
                yield urljoin(base or "", given["href"]), given.get("title")
