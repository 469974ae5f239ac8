"""The HTML that feeds contain, and the web pages that are served in their place."""

from __future__ import annotations

import html
import re

__all__ = ["HTML_ELEMENTS", "advertised_feed", "is_html", "plain_text"]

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


def plain_text(markup: str) -> str:
    """The text that a browser would show, with a line for each paragraph.

    >>> plain_text("<p>Q&amp;<b>A</b></p><script>x()</script>1 < 2")
    'Q&A\\n1 < 2'
    """
    blocks = _BREAK.split(_HIDDEN.sub("", markup))
    lines = (html.unescape(_HUGE_REFERENCE.sub("", _TAG.sub("", block))).split() for block in blocks)
    return "\n".join(" ".join(words) for words in lines if words)


def is_html(payload: bytes) -> bool:
    """Whether the first element is one of HTML."""
    first = next((tag[1] for tag in _FIRST_TAG.finditer(payload, 0, _HEAD_BYTES) if tag[1]), b"")
    return first.decode().lower() in HTML_ELEMENTS


def advertised_feed(page: bytes) -> str | None:
    """The link to a web page's feed, as written.

    >>> advertised_feed(b'<link rel="alternate" type="application/rss+xml" href="/rss">')
    '/rss'
    """
    for link in re.findall(rb"<link\b[^<>]*>", page[:_HEAD_BYTES], re.IGNORECASE):
        target = re.search(rb"""href\s*=\s*["']?([^"'\s>]+)""", link, re.IGNORECASE)
        if target is not None and re.search(rb"application/((rss|atom)\+xml|feed\+json)", link, re.IGNORECASE):
            return target[1].decode("utf-8", "replace").replace("&amp;", "&")
    return None
