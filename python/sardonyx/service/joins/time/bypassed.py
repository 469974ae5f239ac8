"""`Bypassed`: notices documents that another program has stored, which the service's stages do not get."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from sardonyx.model import Document
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.store import Store
from sardonyx.store.columns import PublishedColumns, last_number, parts_of
from sardonyx.store.publishing import Transaction
from sardonyx.store.reading import history
from sardonyx.store.records import Published
from sardonyx.store.service import watched

__all__ = ["Bypassed", "Unselected"]

_UNSELECTED = (
    "documents were stored by SQL or Store.publish, where once_per and areas do not apply, so subscriptions may have "
    "got repeats, or documents about other places"
)


class Bypassed:
    """Compares the new documents of the store with those that the service has published. For the publishing thread."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._last: int | None = None
        """The newest document at the last look."""
        self._own: Counter[str] = Counter()

    def note(self, published: Sequence[Published]) -> None:
        """Count documents that the service has committed."""
        for part in () if self._last is None else parts_of(published):
            if isinstance(part, PublishedColumns):
                self._own[part.stream or ""] += len(part)
            else:
                self._own.update(each.stream or "" for each in part if each.number and not each.is_duplicate)

    def rest(self) -> None:
        """Ignore all documents until the next look. Any thread may call it, but not during a look."""
        self._last = None

    def streams(self) -> list[str]:
        """The streams that have got documents from elsewhere since the last call."""
        if self._last is None:
            stored, self._last = Counter[str](), history.last_document(self._store)
        else:
            stored, self._last = history.count_after(self._store, self._last)
        own, self._own = self._own, Counter()
        return list(stored - own)


class Unselected(Bypassed):
    """Reports the documents from elsewhere to which `once_per` or an area should have applied.

    While there are such options, a mark in the store follows the service's own documents, and so outlasts a crash.
    """

    def __init__(self, population: LiveSubscriptions) -> None:
        super().__init__(population.store)
        self._population = population
        self._mark: int | None = None
        """`Watched.last_document`, as this service has last read or written it."""
        self.last_document: int | None = None
        """After `close`, the newest document that has been looked at."""
        self.resume(is_claimed=False)

    def resume(self, *, is_claimed: bool = True) -> None:
        """Let the next look cover the time since the mark. Without the claim, that may be a running service's mark."""
        stored = watched.load(self._store)
        if (is_claimed or not stored.is_running) and stored.last_document != self._mark:
            self._last = self._mark = stored.last_document
            self._own = Counter()

    def write(self, transaction: Transaction, published: Sequence[Published]) -> None:
        """Move the mark, in the transaction that publishes some documents."""
        if self._mark is not None and (number := last_number(published)) > self._mark:
            watched.raise_last_document(transaction.connection, number)

    def note(self, published: Sequence[Published]) -> None:
        """Count documents that the service has committed, after `write`."""
        super().note(published)
        if self._mark is not None:
            self._mark = max(self._mark, last_number(published))

    def close(self) -> None:
        """Look for the last time. A service that has never started may have published too, so it moves the mark."""
        last = self._report()
        if self._mark is not None and self._mark != last:
            watched.move_last_document(self._store, last, self._mark)
        self.last_document = last

    @property
    def is_needed(self) -> bool:
        """Whether `look` has anything to do. Thread-safe."""
        return self._last is not None or self._mark is not None or self._has_options

    @property
    def _has_options(self) -> bool:
        return bool(self._population.once.by_id or self._population.areas.shapes)

    def look(self) -> None:
        """Report the documents since the last look, and set the mark. For the service that has claimed the store."""
        last = self._report()
        if (mark := None if self._last is None else last) != self._mark:
            watched.move_last_document(self._store, mark)
            self._mark = mark

    def _report(self) -> int:
        """Report the documents since the last call, and return the newest number.

        The service itself matches subscriptions with a delay.
        """
        population = self._population
        for stream in self.streams():
            profile, rules = population.profile(stream), list(population.once.by_id.values())
            has_areas = population.areas.shapes and profile and (profile.document.area or profile.document.geocode)
            if has_areas or any(each.stream in (None, stream) and not each.delay_ms for each in rules):
                about = Document("", None, stream or None)
                population.streams.warn(about, "bypassed", _UNSELECTED, "publish through the service")
        last = self._last or 0
        if not self._has_options:
            self.rest()
        return last
