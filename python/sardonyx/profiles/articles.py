"""The keys by which "send each article once" recognises an article that comes again."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from sardonyx import _core
from sardonyx.inputs.feeds.formats import ENTRIES, evaluate
from sardonyx.profiles.profile import Search, read_time

__all__ = ["CopyKeys", "article_key", "copy_keys", "suppresses_copies"]

_ENTRY = f"({' | '.join(ENTRIES.values())})[1]"
_LINK = "normalize-space(rss:link | atom:link[not(@rel) or @rel = 'alternate']/@href)"
_TITLE = "normalize-space(rss:title | atom:title)"
_DATE = "normalize-space(rss:pubDate | dc:date | atom:published | self::*[not(atom:published)]/atom:updated)"
_TEXT = "normalize-space(rss:description | atom:summary | atom:content)"
_FEED = "concat(/*/rss:channel/rss:title, ' ', /*/rss:channel/rss:link, /*/atom:title, ' ', /*/atom:id)"
_WITH_COPIES = "substring('and its copies', 1, 0)"
"""Adds nothing to a key. It is stored, and the alerts of release 0.3.0 lack it."""
_TRACKING = re.compile(r"(?<=[?&])utm_[^&]*&?")
_TIME_OF_DAY = re.compile(r"(?<![\d:+-])(?!0?0:00(?!:(?!00)))\d?\d:\d\d")


class CopyKeys(NamedTuple):
    """The further keys of an article."""

    with_text: str
    """Link, title, date and text."""
    by_heading: tuple[str, str] | None
    """Link, title and date; and the same with the feed, since one feed may issue several warnings under that heading.

    None for a date without a time of day.
    """


def article_key(searches: Iterable[Search], *, with_copies: bool = True) -> str | None:
    """The `once_per` that suppresses repeated articles, and no other document; None if there are no articles."""
    own = [each for each in searches if each.article and each.article_key]
    if not own:
        return None
    values = ", ".join(path for each in own for path in each.article_key)
    is_article = " or ".join(str(each.article) for each in own)
    end = _WITH_COPIES if with_copies else "''"
    # For any other document the substring begins at infinity, and an empty key suppresses nothing.
    return f"substring(normalize-space(concat({values}, {end})), 1 div boolean({is_article}))"


def suppresses_copies(once_per: str) -> bool:
    """Whether an expression is an `article_key` with copies, which also suppresses by `copy_keys`."""
    return _WITH_COPIES in once_per


def copy_keys(entry: _core.Document) -> CopyKeys | None:
    """What an article shares with its copy under another id. Raises `SardonyxError`.

    A series of warnings may have one link and title, so there are no keys without a date.
    """
    link, title, date, text = (evaluate(entry, each, _ENTRY) for each in (_LINK, _TITLE, _DATE, _TEXT))
    if not (link and title and date and (moment := read_time(date))):
        return None
    heading = "\0".join((_TRACKING.sub("", link.partition("#")[0]).rstrip("?&"), title, moment.isoformat()))
    by_heading = (f"heading\0{heading}", f"feed\0{heading}\0{evaluate(entry, _FEED)}")
    return CopyKeys(f"text\0{heading}\0{text}", by_heading if _TIME_OF_DAY.search(date) else None)
