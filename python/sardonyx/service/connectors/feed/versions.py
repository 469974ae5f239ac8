"""`Versions`: recognises the entries of a feed that change back to an earlier version."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta

from sardonyx.service.connectors.feed.articles import Article
from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen

__all__ = ["Versions"]

_PART = "replaced"
"""Has the versions that another version has replaced. Their `content` is the newest document's number at that time."""
_KEPT = timedelta(days=365)


class Versions:
    """For one feed. Its methods block; for one thread at a time."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._source = (context.memory.source_id, context.stream)
        self._pruned_at: datetime | None = None

    def restored(self, replaced: Mapping[str, str], known: Collection[str]) -> dict[str, int]:
        """The entries of the result of `replaced` that the feed has had before. `known` are remembered.

        Each comes with a number that tells this return from other returns, and is the same if the poll is repeated.
        """
        if not replaced:
            return {}
        shared = self._context.shared
        now = shared.clock.now()
        noted = Seen(shared.intake.last_number(), 0, int(now.timestamp()))
        found = seen.find(shared.store, self._source, _PART, map(digest_of, replaced))
        unnoted = [key for key in replaced if key in known and digest_of(key) not in found]
        rows = dict.fromkeys(map(digest_of, (*replaced.values(), *unnoted)), noted)
        seen.note(shared.store, self._source, {_PART: rows})
        if self._pruned_at is None or abs(now - self._pruned_at) > timedelta(days=1):
            seen.forget(shared.store, self._source, [_PART], int((now - _KEPT).timestamp()))
            self._pruned_at = now
        found |= rows
        return {key: found[digest].content for key in replaced if (digest := digest_of(key)) in found}

    def replaced(self, entries: Mapping[str, Article]) -> dict[str, str]:
        """By fingerprint, the latest version of each entry that has changed. An id that entries share names none."""
        memory = self._context.memory
        present = memory.present
        counts = Counter(map(_identity, entries.values()))
        arrived = {name: key for key, each in entries.items() if key not in present and (name := _identity(each))}
        arrived = {name: key for name, key in arrived.items() if counts[name] == 1}
        latest: dict[str, str] = {}
        for key in sorted(memory.items, key=memory.gone_since) if arrived else ():
            if (article := Article.from_mark(memory.items[key])) and (name := _identity(article)) in arrived:
                latest[arrived[name]] = key
        return {key: former for key, former in latest.items() if former != key}


def _identity(article: Article) -> str:
    """What the versions of an entry share; empty if nothing."""
    return "" if article.is_anonymous else article.stated_id or article.name or ""
