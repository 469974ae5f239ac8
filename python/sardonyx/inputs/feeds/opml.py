"""OPML: the lists of feeds that feed readers export and import.

Many of these files are not well-formed, since their writers do not escape titles and addresses. So the attributes of
the outlines are read from the text, in linear time.
"""

from __future__ import annotations

import html
import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple
from xml.sax.saxutils import quoteattr

from sardonyx._core import tag_attributes
from sardonyx.errors import NotWellFormedError
from sardonyx.inputs.feeds.decoding import decode_leniently
from sardonyx.inputs.repair.references import FORBIDDEN_CHARACTERS

__all__ = ["Outline", "read_opml", "write_opml"]

_COMMENT = re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL)
_OUTLINE = re.compile(r"<(?:\w++:)?outline\b", re.IGNORECASE)
_OUTLINE_END = re.compile(r"</(?:\w++:)?outline\s*+>", re.IGNORECASE)
_QUOTED = re.compile(r"""=\s*+(?:"[^"]*+"|'[^']*+')""")
_NAMESPACE = "urn:sardonyx:opml"


class Outline(NamedTuple):
    """A feed in a list."""

    url: str
    """As it is written; empty if the outline names only a site."""
    title: str | None = None
    stream: str | None = None
    """Like `profile`, only in the files that `write_opml` makes."""
    profile: str | None = None
    line: int = 0


def read_opml(payload: bytes, content_type: str | None = None) -> Iterator[Outline]:
    """The feeds of a file in their order, from folders of any depth. Raises `NotWellFormedError`.

    An outline with `isComment="true"` is left out, and so are the outlines inside it.

    >>> file = b'<opml><body><outline text="News"><outline text="Q&A" xmlUrl="http://a.example/?a=1&copy=2"/></opml>'
    >>> [(each.title, each.url) for each in read_opml(file)]
    [('Q&A', 'http://a.example/?a=1&copy=2')]
    """
    text = _COMMENT.sub(lambda found: "\n" * found[0].count("\n"), _lines(decode_leniently(payload, content_type)[0]))
    if not re.search(r"<(?:\w++:)?opml\b", text, re.IGNORECASE):
        raise NotWellFormedError("the file is not OPML: it has no element <opml>")
    if not re.search(r"</(?:\w++:)?opml\s*+>", text, re.IGNORECASE):
        raise NotWellFormedError("the file is cut off: it ends before </opml>")
    head, *outlines = _OUTLINE.split(text)
    line = 1 + head.count("\n")
    commented = _commented(outlines)
    for number, outline in enumerate(outlines):
        given = {} if number in commented else tag_attributes(outline)
        url = given.get("xmlurl") or given.get("url") or ""
        if url or given.get("type", "").lower() in ("rss", "atom") or given.get("htmlurl"):
            title = html.unescape(given.get("title") or given.get("text") or "")  # some writers escape it twice
            if title == url or title.lower().startswith(("http://", "https://")):
                title = ""  # writers repeat the URL for a feed without a title, and titles are shown unmasked
            yield Outline(url, title or None, given.get("sardonyx:stream"), given.get("sardonyx:profile"), line)
        line += outline.count("\n")


def _commented(outlines: Sequence[str]) -> set[int]:
    """The positions of comments and their descendants. A comment without an end tag has no descendants."""
    spans: list[range] = []
    unclosed: list[tuple[int, bool]] = []
    for number, outline in enumerate(outlines):
        if is_comment := tag_attributes(outline).get("iscomment", "").lower() == "true":
            spans.append(range(number, number + 1))
        if "/>" not in _QUOTED.sub("", outline).partition("<")[0]:
            unclosed.append((number, is_comment))
        for _ in _OUTLINE_END.findall(outline)[: len(unclosed)]:
            start, is_comment = unclosed.pop()
            if is_comment:
                while spans and spans[-1].start >= start:
                    spans.pop()
                spans.append(range(start, number + 1))
    return set().union(*spans)


def _lines(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def write_opml(outlines: Iterable[Outline]) -> bytes:
    """A file of OPML 2.0, with a folder for each stream."""
    lines = [
        '<?xml version="1.0" encoding="UTF-8"?>',
        f'<opml version="2.0" xmlns:sardonyx="{_NAMESPACE}">',
        "  <head><title>Feeds of Sardonyx</title></head>",
        "  <body>",
    ]
    for stream, own in groupby(sorted(outlines, key=lambda each: each.stream or ""), lambda each: each.stream or ""):
        lines.append(f"    <outline text={quoteattr(stream)}>")
        for each in own:
            given = {"type": "rss", "text": each.title or each.url, "xmlUrl": each.url}
            given |= {"sardonyx:stream": stream, "sardonyx:profile": each.profile or ""}
            lines.append(f"      <outline {' '.join(f'{name}={quoteattr(it)}' for name, it in given.items() if it)}/>")
        lines.append("    </outline>")
    return FORBIDDEN_CHARACTERS.sub("\ufffd", "\n".join([*lines, "  </body>", "</opml>", ""])).encode()
