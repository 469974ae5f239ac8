"""The keys by which "send each article once" recognises an article that comes again."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache

from sardonyx import _core
from sardonyx.inputs.feeds.formats import ENTRIES, ROOTS, evaluate
from sardonyx.profiles.profile import Profile, Search, read_time

__all__ = ["article_key", "copy_key", "is_article_key"]

_ENTRY = f"({' | '.join(ENTRIES.values())})[1]"
_LINK = "normalize-space(rss:link | atom:link[not(@rel) or @rel = 'alternate']/@href)"
_TITLE = "normalize-space(rss:title | atom:title)"
_DATE = "normalize-space(rss:pubDate | dc:date | atom:published | self::*[not(atom:published)]/atom:updated)"
_TEXT = "normalize-space(rss:description | atom:summary | atom:content)"
_TRACKING = re.compile(r"(?<=[?&])utm_[^&]*&?")
_TIME_OF_DAY = re.compile(r"(?<![\d:+-])(?!0?0:00(?!:(?!00)))\d?\d:\d\d")


def article_key(searches: Iterable[Search]) -> str | None:
    """The `once_per` that suppresses repeated articles, and no other document; None if there are no articles."""
    own = [each for each in searches if each.article and each.article_key]
    if not own:
        return None
    values = ", ".join(path for each in own for path in each.article_key)
    is_article = " or ".join(str(each.article) for each in own)
    # For any other document the substring begins at infinity, and an empty key suppresses nothing.
    return f"substring(normalize-space(concat({values}, '')), 1 div boolean({is_article}))"


def is_article_key(once_per: str) -> bool:
    """Whether an expression is the `article_key` of RSS and Atom, which also suppresses by `copy_key`."""
    return once_per.startswith("substring(") and once_per == _key_of_feeds()


@cache
def _key_of_feeds() -> str | None:
    return article_key(search for name in ROOTS if (search := Profile.load(name).search))


def copy_key(entry: _core.Document) -> str | None:
    """What an article shares with its copy under another id: link, title and date. Raises `SardonyxError`.

    A series of warnings may have one link and title, so there is no key without a date, and a date without a time of
    day counts only with the text.
    """
    link, title, date = (evaluate(entry, each, _ENTRY) for each in (_LINK, _TITLE, _DATE))
    if not (link and title and date and (moment := read_time(date))):
        return None
    text = "" if _TIME_OF_DAY.search(date) else evaluate(entry, _TEXT, _ENTRY)
    return "\0".join(("copy", _TRACKING.sub("", link.partition("#")[0]).rstrip("?&"), title, moment.isoformat(), text))
