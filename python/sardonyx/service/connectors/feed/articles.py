"""`Article`: what is remembered of a feed's entry, to recognise the entry after its fingerprint has changed."""

from __future__ import annotations

import html
import re
import zlib
from contextlib import suppress
from typing import NamedTuple

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.inputs.feeds import Entry
from sardonyx.inputs.feeds.entries import COUNTERS
from sardonyx.inputs.feeds.formats import ENTRIES, evaluate
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.profiles import Profile
from sardonyx.profiles.profile import read_time

__all__ = ["ENTRY", "Article", "may_be_warning"]

ENTRY = "entry"
"""The first word in the mark of an entry."""
_ENTRY = f"({' | '.join(ENTRIES.values())})[1]"
_PUBLISHED = "normalize-space(rss:pubDate | atom:published | atom:issued | dc:date)"
_IS_UPDATE = "local-name() = 'updated' or local-name() = 'modified' or local-name() = 'edited'"
_UPDATED = f"normalize-space(*[{_IS_UPDATE}])"
_TITLE = "string(rss:title | atom:title)"
_ID = "normalize-space(rss:guid | atom:id | @rdf:about | self::*[not(rss:guid)]/rss:link)"
_FIELDS = f"*[not(self::rss:guid or self::rss:link or self::atom:id or self::atom:link)][not({_IS_UPDATE})]"
_VALUES = f"{_FIELDS} | {_FIELDS}[not(self::atom:content)]//@* | @*"
_TEXTS = f"{_FIELDS}//text() | {_FIELDS}[not(self::atom:content)]//@* | @*"
_OWN_COUNTERS = f"({COUNTERS})[ancestor::rss:item or ancestor::atom:entry][not(self::atom:link)]"
_COUNTED = f"{_OWN_COUNTERS}//text() | {_OWN_COUNTERS}//@*"
_ADDRESS = re.compile(r"https?://\S+")
_BLOCKS = "blockquote|body|br|center|dd|div|dt|h1|h2|h3|h4|h5|h6|head|hr|html|li|ol|p|pre|table|tbody|td|th|tr|ul"
_HIDDEN = re.compile(r"<!--.*?(?:-->|\Z)|<(script|style)\b[^<>]*+(?<!/)>.*?(?:</\1\s*>|\Z)", re.DOTALL | re.IGNORECASE)
_BREAK = re.compile(rf"</?(?:\w+:)?(?:{_BLOCKS})\b[^<>]*>", re.IGNORECASE)
_TAG = re.compile(r"""</?[A-Za-z][\w:-]*+(?:\s(?:"[^"<]*+"|[^<>])*+|/)?>""")
_HUGE_REFERENCE = re.compile(r"&#[0-9]{20,};?")
_WORD = re.compile(rb"[\w\x80-\xff]+|\S")
_NONE = "-"
_NO_NAME = fingerprint("\0")


class Article(NamedTuple):
    """The fields of a mark, which is a stored format. Release 0.3.0 wrote only the first two, of dated entries.

    A mark is needed once its entry has left the feed, and then it cannot be computed again. So the hashes must not
    follow how messages show HTML.
    """

    published: int | None = None
    """In seconds, as `updated`."""
    text: str | None = None
    """A hash of what the entry says, without ids, addresses, HTML markup and the time of the last update."""
    updated: int | None = None
    stated_id: str | None = None
    """A hash of its guid, or else of its link."""
    name: str | None = None
    """A hash of its title with its date, or else with its id."""
    words: int | None = None
    """The sum of the hashes of its words: the same edit of different entries changes their sums by the same amount."""

    @classmethod
    def of(cls, entry: Entry, *, reads_text: bool = True, ignore_counters: bool = True) -> Article:
        """Read an entry. Without `reads_text`, which is the greater cost, it lacks `text` and `words`."""
        with suppress(SardonyxError):  # an entry beyond the limits must not stop the others
            document = _core.Document.parse(entry.payload)
            published, updated = (_seconds(evaluate(document, each, _ENTRY)) for each in (_PUBLISHED, _UPDATED))
            title, stated = _plain(evaluate(document, _TITLE, _ENTRY)), evaluate(document, _ID, _ENTRY)
            name = fingerprint(f"{title}\0{published or updated or stated}")
            article = cls(published, None, updated, fingerprint(stated) if stated else None, name)
            if not reads_text:
                return article
            values = [_hashed_text(node["value"]) for node in evaluate(document, _VALUES, _ENTRY)]
            words = _words(document, _TEXTS, title) - (_words(document, _COUNTED, title) if ignore_counters else 0)
            return article._replace(text=fingerprint(repr(values)), words=words)
        return cls()

    @classmethod
    def from_mark(cls, mark: str) -> Article | None:
        """None for the mark of anything but an entry.

        >>> Article.from_mark("entry 1430733600 0deeea45d40da916").mark
        'entry 1430733600 0deeea45d40da916 - - - -'
        """
        kind, *fields = mark.split(" ")
        if kind != ENTRY:
            return None
        given = [None if each == _NONE else each for each in fields] + [None] * len(cls._fields)
        published, updated, words = (None if (each := given[at]) is None else int(each) for at in (0, 2, 5))
        return cls(published, given[1], updated, given[3], given[4], words)

    @property
    def mark(self) -> str:
        """Its stored form."""
        return " ".join((ENTRY, *(_NONE if each is None else str(each) for each in self)))

    @property
    def is_anonymous(self) -> bool:
        """Whether it has no title, id or date, so that only its words tell it from other entries."""
        return self.name == _NO_NAME

    @property
    def date(self) -> int | None:
        """When it was published, or else last updated."""
        return self.updated if self.published is None else self.published


def may_be_warning(entry: Entry, profile: Profile) -> bool:
    """Whether an entry is no mere article to its feed's profile, as when it has a place or the fields of an alert."""
    if profile.search is None or profile.search.article is None:
        return True
    try:
        return not _core.Document.parse(entry.payload).evaluate(profile.search.article, profile.prefixes())
    except SardonyxError:
        return True


def _seconds(text: str) -> int | None:
    return int(moment.timestamp()) if text and (moment := read_time(text)) else None


def _hashed_text(markup: str) -> str:
    blocks = _BREAK.split(_HIDDEN.sub("", markup))
    lines = (html.unescape(_HUGE_REFERENCE.sub("", _TAG.sub("", block))).split() for block in blocks)
    return _ADDRESS.sub("", "\n".join(" ".join(words) for words in lines if words))


def _plain(markup: str) -> str:
    text = html.unescape(_HUGE_REFERENCE.sub("", _TAG.sub(" ", _HIDDEN.sub(" ", markup))))
    return " ".join(_ADDRESS.sub("", text).split())


def _words(document: _core.Document, xpath: str, title: str) -> int:
    """The title is left out wherever it stands, since footers quote it."""
    text = " ".join(_plain(node["value"]) for node in evaluate(document, xpath, _ENTRY))
    text = text.replace(title, " ") if title else text
    return sum(map(zlib.crc32, _WORD.findall(text.encode(errors="replace"))))
