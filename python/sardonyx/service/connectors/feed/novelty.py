"""`Comparison`: tells which entries with unknown fingerprints only look new. In doubt, an entry is new."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import datetime

from sardonyx.service.connectors.feed.articles import Article

__all__ = ["Comparison"]

_DAY = 86_400
_WEEK = 7 * _DAY
_FEWEST, _MANY = 3, 10
"""Fewer entries were probably changed by their author, to announce an update. So many were not, even as a minority."""
_SAMPLE = 20
"""At most so many anonymous entries are compared with all former ones."""
_FIELDS = (1, 2, 3)
"""A footer may stand in several fields of an entry."""


class Comparison:
    """A response, beside what is remembered of the feed. Its methods return fingerprints."""

    def __init__(
        self, entries: Mapping[str, Article], known: Collection[str], former: Iterable[Article], now: datetime
    ) -> None:
        """`entries` are in the feed's order. `former` are the remembered entries that it lacks, the latest last."""
        self._entries, self._now, self._former = entries, now.timestamp(), list(former)
        self._new = {key: each for key, each in entries.items() if key not in known}
        versions = {name: each for each in self._former for name in _names(each)}
        found = ((key, versions.get(name)) for key, each in self._new.items() for name in _names(each))
        self._earlier = self._by_date() | {key: earlier for key, earlier in found if earlier is not None}
        """The earlier version of each new entry that has one."""
        self._earlier |= self._by_edit()
        self.repeated = 0
        """After `with_common_edit`, how many other articles or anonymous entries have got the same edit as another."""

    def _by_date(self) -> dict[str, Article]:
        """A mark of release 0.3.0 has no name, so an old date must do that no other entry has."""
        counts = Counter(each.published for each in (*self._former, *self._entries.values()))
        nameless = {each.published: each for each in self._former if not each.name and counts[each.published] == 2}
        old = (key for key, each in self._new.items() if self._is_older(each.published, _WEEK))
        return {key: nameless[date] for key in old if (date := self._new[key].published) in nameless}

    def _by_edit(self) -> dict[str, Article]:
        """Anonymous entries are known only by an edit that several have got: their words differ by the same amount."""
        former = {each.words: each for each in self._former if each.is_anonymous and each.words}
        new = {key: each.words for key, each in self._new.items() if each.is_anonymous and each.words}
        distinct = list(dict.fromkeys(new.values()))
        sample = distinct[:: len(distinct) // _SAMPLE + 1]
        for edit, count in Counter(own - earlier for own in sample for earlier in former).most_common(1):
            if count >= _FEWEST:
                return {key: former[own - edit] for key, own in new.items() if own - edit in former}
        return {}

    @property
    def has_edits(self) -> bool:
        """Whether any new entry is a version of a remembered one."""
        return bool(self._earlier)

    def rebuilt(self) -> set[str]:
        """Old articles that have changed only in ids, addresses, markup or times of update, if there are several."""
        former = {each[:2] for each in self._former if each.text}
        found = {key for key, each in self._new.items() if each[:2] in former and self._is_older(each.published, _WEEK)}
        return found if len(found) >= _FEWEST else set()

    def with_common_edit(self, may_be_warning: Callable[[str], bool], besides: Collection[str]) -> set[str]:
        """Entries that have kept their titles and dates, and got only the edit that several settled articles got.

        That is a change of the site, such as a footer. Fresh entries and warnings are no evidence of such a change.
        Undated articles are if they have different texts, and their feed is no fixed list, as of lines or servers.
        """
        edits: dict[str, int | None] = {}
        for key, earlier in self._earlier.items():
            own = self._entries[key]
            if key in besides:
                continue
            if earlier.words is not None and own.words is not None:
                if (earlier.name, earlier.updated) == (own.name, own.updated):
                    edits[key] = own.words - earlier.words
            elif earlier.name is None and self._is_older(own.updated or own.date, _DAY) and not may_be_warning(key):
                edits[key] = None  # the mark of an earlier release does not tell the edit
        evidence = [key for key in edits if self._is_older(self._entries[key].date, _DAY) and not may_be_warning(key)]
        settled = Counter(edits[key] for key in evidence)
        old = Counter(edits[key] for key in evidence if self._is_older(self._entries[key].date, _WEEK))
        bare = [key for key in edits if self._entries[key].date is None and not may_be_warning(key)]
        bare = bare if bare and self._has_turnover() else []
        undated = Counter(edit for edit, _ in {(edits[key], self._entries[key].words) for key in bare})
        every, known = Counter(edits.values()), len(self._entries) - len(self._new) + len(self._earlier)

        def is_common(edit: int | None) -> bool:
            alike = {edit * a // b for a in _FIELDS for b in _FIELDS if edit * a % b == 0} if edit else {edit}
            of_settled, of_old, of_undated, of_all = (
                sum(own[each] for each in alike) for own in (settled, old, undated, every)
            )
            return of_settled >= _MANY or ((of_old >= _FEWEST or of_undated >= _MANY) and 2 * of_all > known)

        common = set(filter(is_common, every))
        rest = (key for key, edit in edits.items() if edit and edit not in common)
        others = Counter(edits[key] for key in rest if self._entries[key].is_anonymous or not may_be_warning(key))
        self.repeated = sum(count for count in others.values() if count > 1)
        return {key for key, edit in edits.items() if edit in common}

    def _has_turnover(self) -> bool:
        """Whether an entry has come or gone, and not only changed."""
        present = {name for each in self._entries.values() for name in _names(each)}
        has_lost = any(each.name and present.isdisjoint(_names(each)) for each in self._former)
        return has_lost or len(self._earlier) < len(self._new)

    def are_recent(self, keys: Iterable[str]) -> bool:
        """Whether so few of some entries are a week old that their common edit may be the update of warnings."""
        return sum(self._is_older(self._entries[key].date, _WEEK) for key in keys) < _FEWEST

    def beyond_the_end(self, first_poll: datetime | None) -> set[str]:
        """Old entries that come into view behind all known entries, as when a feed gets longer.

        An entry that stands before a known one is new whatever its date, since authors backdate.
        """
        keys = list(self._entries)
        seen = [key for key in keys if key not in self._new or key in self._earlier]
        dates = [date for key in seen if (date := self._earlier.get(key, self._entries[key]).date) is not None]
        if not dates:
            return set()
        if dates[0] < dates[-1] and dates == sorted(dates):  # the feed appends
            keys, seen, dates = keys[::-1], seen[::-1], dates[::-1]
        # Only several dates show at which end a feed grows.
        latest = dates[-1] if len(set(dates)) > 1 else dates[-1] - 1
        old = max(self._now - _WEEK, first_poll.timestamp() - _DAY if first_poll else 0)
        behind = ((key, self._entries[key]) for key in keys[keys.index(seen[-1]) + 1 :])
        return {key for key, each in behind if each.date is not None and each.date <= min(latest, old)}

    def before(self, since: datetime, *, takes_edits: bool) -> set[str]:
        """After a change of address or an interruption: the entries that were there at a time, as far as one can tell.

        If the feed is mostly as remembered, all unknown entries are new. Otherwise their dates decide. If it
        `takes_edits`, an article with its former title and words is old, whatever its id and link.
        """
        if self._has_only_namesakes():
            self._earlier = {}
        shared = len(self._entries) - len(self._new) + len(self._earlier)
        found = set()
        for key, each in self._new.items():
            if (earlier := self._earlier.get(key)) is not None:
                is_old = takes_edits and earlier.name in (None, each.name) and earlier.words in (None, each.words)
                is_old &= earlier.words is not None or (each.updated or 0) <= since.timestamp()
            elif each.date is None:
                is_old = not shared
            else:  # a feed may lag behind its dates, and midnight may stand for the whole day
                slack = _DAY if shared or each.date % _DAY == 0 else 0
                is_old = each.date + slack <= since.timestamp() and 2 * shared <= len(self._entries)
            if is_old:
                found.add(key)
        return found

    def _has_only_namesakes(self) -> bool:
        """Whether several entries share ids with remembered ones, and nothing else, as those of unrelated feeds can."""
        is_renamed = (each.name not in (None, self._new[key].name) for key, each in self._earlier.items())
        return len(self._new) == len(self._entries) and len(self._earlier) >= _FEWEST and all(is_renamed)

    def undecided(self, keys: Iterable[str]) -> int:
        """How many of some new entries have neither a date nor an earlier version."""
        return sum(self._entries[key].date is None and key not in self._earlier for key in keys)

    def _is_older(self, date: int | None, seconds: int) -> bool:
        return date is not None and date < self._now - seconds


def _names(article: Article) -> list[object]:
    """What the versions of an article may share, the surest last."""
    return [*filter(None, (article.stated_id, article.name, article.name and (article.name, article.stated_id)))]
