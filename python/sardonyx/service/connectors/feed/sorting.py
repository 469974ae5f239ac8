"""`Sorter`: decides which entries of a response notify, which are only stored, and which are left out."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta
from typing import NamedTuple

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.connectors.feed.articles import Article, may_be_warning
from sardonyx.service.connectors.feed.contents import Contents
from sardonyx.service.connectors.feed.novelty import Comparison
from sardonyx.service.connectors.feed.versions import Versions
from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen

__all__ = ["PENDING", "Sorted", "Sorter"]

_logger = logging.getLogger("sardonyx")
PENDING = "backlog"
"""The mark of an entry that a first poll has seen, and that is not stored yet."""
_KEPT = timedelta(days=365)
"""So long a dated entry is recognised after `Memory` has forgotten it."""
_MOST_OF_A_TENANT = 10_000
"""So many such entries are kept of a tenant's feed, so that the quota `feeds` bounds them."""


class Sorted(NamedTuple):
    """The entries of a response, by their fingerprints."""

    marks: dict[str, str]
    """Of all entries, for when they are published."""
    known: set[str]
    """What is not published again."""
    backlog: set[str]
    """What is stored without notifying."""
    overlaps: bool
    """Whether the response has an entry of the last poll under another fingerprint."""
    restored: Mapping[str, int]
    """The entries that have changed back; see `Versions.restored`."""
    edited: Collection[str] = ()
    """The entries that replace another version of themselves."""


class Sorter:
    """For one feed. Its methods block; for one thread at a time."""

    def __init__(self, context: Context, *, notify_backlog: bool, ignore_counters: bool, has_links: bool) -> None:
        """If the feed `has_links`, an edited entry may lead to another document, so no edit is withheld."""
        self._context, self._memory, self._store = context, context.memory, context.shared.store
        self._withholds, self._ignore_counters, self._has_links = not notify_backlog, ignore_counters, has_links
        self._source = (self._memory.source_id, context.stream)
        self._versions = Versions(context) if context.shared.intake.has_events(context.stream) else None
        self._has_logged_rebuild = False
        self._pruned_at: datetime | None = None
        articles = filter(None, map(Article.from_mark, self._memory.present.values()))
        if self._withholds and any(each.words is None for each in articles):
            # The entries must be read as they are now, before they change.
            self._memory.etag = self._memory.last_modified = None

    def sort(self, contents: Contents, published: Collection[str], resumed_since: datetime | None) -> Sorted:
        """Sort a response. `published` are the entries that an earlier release knew by other fingerprints.

        `resumed_since` is the start of a first poll that was interrupted, or the last poll of a former address.
        """
        memory, entries = self._memory, contents.entries
        is_first = memory.backlog_since is not None
        withholds = self._withholds or is_first
        articles = {key: self._article(key, contents, reads_text=withholds) for key in entries}
        marks = {key: each.mark for key, each in articles.items()}
        pending = {key for key in entries if memory.items.get(key) == PENDING}
        known = {key for key in entries if key in memory.items or key in published} - pending
        known |= self._returned({key: each for key, each in articles.items() if key not in known})
        replaced = {} if self._versions is None else self._versions.replaced(articles)
        restored = {} if self._versions is None else self._versions.restored(replaced, known.difference(published))
        known.difference_update(restored)
        if all(key in known and (key in memory.items or key in published) for key in entries):
            return Sorted(marks, known, set(), overlaps=False, restored={})
        present = memory.present
        others = sorted((key for key in memory.items if key not in entries), key=present.__contains__)
        former = filter(None, (Article.from_mark(memory.items[key]) for key in others))
        comparison = Comparison(articles, known | pending, former, self._context.shared.clock.now())
        rebuilt = comparison.rebuilt() if self._withholds and not self._has_links else set()
        self._log_rebuild(len(rebuilt))
        backlog = set(entries) if is_first and resumed_since is None else set()
        if withholds and not backlog:
            backlog = pending | comparison.beyond_the_end(memory.first_polled_at)
            if not self._has_links:
                edited = comparison.with_common_edit(lambda key: may_be_warning(*entries[key]), rebuilt)
                self._report_recent(len(edited) if comparison.are_recent(edited) else 0)
                self._report_repeated(0 if is_first else comparison.repeated)
                backlog |= edited
        if is_first and resumed_since is not None:
            earlier = comparison.before(resumed_since, takes_edits=not self._has_links)
            self._report_undated(comparison.undecided(earlier), resumed_since)
            backlog |= earlier
        known |= rebuilt
        return Sorted(marks, known, backlog - known, bool(rebuilt) or comparison.has_edits, restored, replaced)

    def remember(self, forgotten: Mapping[str, str]) -> None:
        """Take the marks that `Memory` has dropped. An entry without a date may be a new event when it returns."""
        now = self._context.shared.clock.now()
        dated = (key for key, mark in forgotten.items() if (each := Article.from_mark(mark)) and each.date is not None)
        if items := dict.fromkeys(map(digest_of, dated), Seen(0, 0, int(now.timestamp()))):
            seen.note(self._store, self._source, {"": items})
            if self._pruned_at is None or abs(now - self._pruned_at) > timedelta(days=1):
                seen.forget(self._store, self._source, [""], int((now - _KEPT).timestamp()))
                self._pruned_at = now
            if self._context.tenancy is not None:
                seen.keep_latest(self._store, self._source, _MOST_OF_A_TENANT)

    def _returned(self, new: Mapping[str, Article]) -> set[str]:
        dated = {digest_of(key): key for key, each in new.items() if each.date is not None}
        return {dated[each] for each in seen.find(self._store, self._source, "", dated)} if dated else set()

    def _article(self, key: str, contents: Contents, *, reads_text: bool) -> Article:
        known = Article.from_mark(self._memory.items.get(key, ""))
        if known is not None and (known.words if reads_text else known.name) is not None:
            return known
        return Article.of(contents.entries[key][0], reads_text=reads_text, ignore_counters=self._ignore_counters)

    def _log_rebuild(self, count: int) -> None:
        if count and not self._has_logged_rebuild:
            self._has_logged_rebuild = True
            _logger.warning(
                "%s old entries of %s have changed only in ids, addresses, markup or times of update, and are not "
                "published again (notify_backlog: false). This is logged once",
                count, shown_url(self._memory.source_id),
            )  # fmt: skip

    def _report_recent(self, count: int) -> None:
        if count:
            text = (
                "recent or undated entries have all got the same edit, as by a footer, and were stored without "
                f"notifying: {count:,}. Read them in the console; for a feed of warnings, set notify_backlog: true"
            )
            self._context.reporter.event("source-loss", text, cause="common edit")

    def _report_repeated(self, count: int) -> None:
        if count:
            text = (
                f"entries have all got the same edit, and were published again, since too few old articles show that "
                f"it is only a footer: {count:,}. With once_per, a subscription does not get an article twice"
            )
            self._context.reporter.event("source-repeat", text, cause="common edit")

    def _report_undated(self, count: int, since: datetime) -> None:
        if count:
            text = (
                f"entries without a date were stored without notifying: {count:,}. The feed has none of its earlier "
                f"entries, so some may have appeared since {since:%Y-%m-%d %H:%M} UTC; read them in the console"
            )
            self._context.reporter.event("source-loss", text, cause="undated")
