"""The HTML that feeds contain, and the web pages that are served in their place."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator
from contextlib import suppress
from html.entities import html5
from urllib.parse import urljoin

from sardonyx._core import is_json

__all__ = ["HTML_ELEMENTS", "advertised_feeds", "attributes_of", "is_html", "plain_text"]

_BLOCKS = "blockquote|body|br|center|dd|div|dt|h1|h2|h3|h4|h5|h6|head|hr|html|li|ol|p|pre|table|tbody|td|th|tr|ul"
_OTHERS = "a|b|code|em|font|i|iframe|img|link|meta|script|small|span|strong|style|title"
HTML_ELEMENTS = frozenset(f"{_BLOCKS}|{_OTHERS}".split("|"))
"""Elements of error pages, and of the warnings that scripts print before a feed."""

_HIDDEN = re.compile(r"<!--.*?(?:-->|\Z)|<(script|style)\b[^<>]*+(?<!/)>.*?(?:</\1\s*>|\Z)", re.DOTALL | re.IGNORECASE)
_BREAK = re.compile(rf"</?(?:\w+:)?(?:{_BLOCKS})\b[^<>]*>", re.IGNORECASE)
_TAG = re.compile(r"""</?[A-Za-z][\w:-]*+(?:\s(?:"[^"<]*+"|[^<>])*+|/)?>""")
_HUGE_REFERENCE = re.compile(r"&#[0-9]{20,};?")
_FIRST_TAG = re.compile(rb"<!--.*?(?:-->|\Z)|<(?:!doctype\s+)?([\w:.-]+)", re.DOTALL | re.IGNORECASE)
_HEAD_BYTES = 100_000
_PAGE_CHARACTERS = 2_000_000
"""Some sites put much script and style before their links."""
_LINK = re.compile(r"""<(link|base)\b((?:"[^"<]*+"|[^<>])*+)>""", re.IGNORECASE)
_ATTRIBUTE = re.compile(r"""(?<![\w:.-])([\w:.-]++)\s*+=\s*+(?:"([^"]*+)"|'([^']*+)'|([^\s"'>]++))""")
_REFERENCE = re.compile(r"&(?:#[0-9]{1,8}|#[xX][0-9a-fA-F]{1,8}|\w{1,32});")
_FEED_TYPE = re.compile(r"application/(?:(?:rss|atom|rdf)\+xml|feed\+json)", re.IGNORECASE)


def plain_text(markup: str) -> str:
    """The text that a browser would show, with a line for each paragraph.

    >>> plain_text("<p>Q&amp;<b>A</b></p><script>x()</script>1 < 2")
    'Q&A\\n1 < 2'
    """
    blocks = _BREAK.split(_HIDDEN.sub("", markup))
    lines = (html.unescape(_HUGE_REFERENCE.sub("", _TAG.sub("", block))).split() for block in blocks)
    return "\n".join(" ".join(words) for words in lines if words)


def is_html(payload: bytes) -> bool:
    """Whether the first element is one of HTML, and not in a string of JSON."""
    first = next((tag[1] for tag in _FIRST_TAG.finditer(payload, 0, _HEAD_BYTES) if tag[1]), b"")
    return first.decode().lower() in HTML_ELEMENTS and not is_json(payload)


def attributes_of(tag: str) -> dict[str, str]:
    """The attributes in a tag by their names in lower case. Only references that end in `;` are replaced.

    >>> attributes_of("<a HREF=/?a=1&copy=2 title='Q&amp;A'>")
    {'href': '/?a=1&copy=2', 'title': 'Q&A'}
    """
    found: dict[str, str] = {}
    for name, *values in _ATTRIBUTE.findall(tag):
        found.setdefault(name.lower(), _REFERENCE.sub(_referenced, "".join(values)).strip())
    return found


def _referenced(reference: re.Match[str]) -> str:
    return html.unescape(reference[0]) if reference[0][1] == "#" else html5.get(reference[0][1:], reference[0])


def advertised_feeds(page: str) -> Iterator[tuple[str, str | None]]:
    """The links to a web page's feeds, resolved against its `<base>` if it has one, each with its title.

    >>> list(advertised_feeds('<base href="/blog/"><link rel="alternate" type="application/rss+xml" href="rss">'))
    [('/blog/rss', None)]
    """
    base = None
    for name, tag in _LINK.findall(_HIDDEN.sub("", page[:_PAGE_CHARACTERS])):
        given = attributes_of(tag)
        if name.lower() == "base":
            base = base or given.get("href")
        elif given.get("href") and _FEED_TYPE.match(given.get("type", "")):
            with suppress(ValueError):
                yield urljoin(base or "", given["href"]), given.get("title")
