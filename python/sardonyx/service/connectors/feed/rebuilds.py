"""Recognise the old articles of a site that was rebuilt or has moved: they have new fingerprints, but no news."""

from __future__ import annotations

import html
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import datetime, timedelta

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.inputs.feeds import Entry
from sardonyx.inputs.feeds.formats import ENTRIES, evaluate
from sardonyx.profiles.profile import read_time
from sardonyx.publishing.identity import fingerprint

__all__ = ["ENTRY", "article_mark", "rebuilt"]

ENTRY = "entry"
"""The first word in the mark of an entry."""
_OLD = timedelta(days=7)
_FEWEST = 3
"""Fewer entries were probably changed by their author, to announce an update."""
_ENTRY = f"({' | '.join(ENTRIES.values())})[1]"
_PUBLISHED = "normalize-space(rss:pubDate | atom:published | atom:issued | dc:date)"
_FIELDS = (
    "*[not(self::rss:guid or self::rss:link or self::atom:id or self::atom:link)]"
    "[not(local-name() = 'updated' or local-name() = 'modified' or local-name() = 'edited')]"
)
_VALUES = f"{_FIELDS} | {_FIELDS}[not(self::atom:content)]//@* | @*"
_ADDRESS = re.compile(r"https?://\S+")
_BLOCKS = "blockquote|body|br|center|dd|div|dt|h1|h2|h3|h4|h5|h6|head|hr|html|li|ol|p|pre|table|tbody|td|th|tr|ul"
_HIDDEN = re.compile(r"<!--.*?(?:-->|\Z)|<(script|style)\b[^<>]*+(?<!/)>.*?(?:</\1\s*>|\Z)", re.DOTALL | re.IGNORECASE)
_BREAK = re.compile(rf"</?(?:\w+:)?(?:{_BLOCKS})\b[^<>]*>", re.IGNORECASE)
_TAG = re.compile(r"""</?[A-Za-z][\w:-]*+(?:\s(?:"[^"<]*+"|[^<>])*+|/)?>""")
_HUGE_REFERENCE = re.compile(r"&#[0-9]{20,};?")


def article_mark(entry: Entry) -> str:
    """`ENTRY`, and if the entry has a time of publication, that time and a hash of what the entry says.

    The hash leaves out ids, addresses, HTML markup and the time of the last update.
    """
    with suppress(SardonyxError):  # an entry beyond the limits must not stop the others
        document = _core.Document.parse(entry.payload)
        if published := read_time(evaluate(document, _PUBLISHED, _ENTRY)):
            values = [_hashed_text(node["value"]) for node in evaluate(document, _VALUES, _ENTRY)]
            return f"{ENTRY} {int(published.timestamp())} {fingerprint(repr(values))}"
    return ENTRY


def _hashed_text(markup: str) -> str:
    """A value without markup and addresses. This is a stored format, and must not follow how messages show HTML.

    A mark is needed once its entry has left the feed, and then it cannot be computed again.
    """
    blocks = _BREAK.split(_HIDDEN.sub("", markup))
    lines = (html.unescape(_HUGE_REFERENCE.sub("", _TAG.sub("", block))).split() for block in blocks)
    return _ADDRESS.sub("", "\n".join(" ".join(words) for words in lines if words))


def rebuilt(new: Mapping[str, str], replaced: Iterable[str], now: datetime) -> set[str]:
    """The fingerprints of the `new` entries that repeat an old article, if there are several.

    `new` has their marks, and `replaced` the marks of the entries that have left the feed.
    """
    former, latest = set(replaced) - {ENTRY}, (now - _OLD).timestamp()
    found = {key for key, mark in new.items() if mark in former and int(mark.split()[1]) < latest}
    return found if len(found) >= _FEWEST else set()
