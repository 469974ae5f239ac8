"""Detects documents that another program has written to the store, bypassing the service's joins and options."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from sardonyx.model import Document
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.store import Store
from sardonyx.store.columns import by_form, last_number
from sardonyx.store.publishing import Transaction
from sardonyx.store.reading import history
from sardonyx.store.records import Published
from sardonyx.store.service import watched

__all__ = ["BypassDetector", "BypassReporter"]

_OPTIONS_SKIPPED = (
    "documents were stored by SQL or Store.publish, where once_per and areas do not apply, so subscriptions may have "
    "got repeats, or documents about other places"
)


class BypassDetector:
    """Finds the streams that have received documents from another program.

    It counts by stream the documents that the service commits, and each check compares these counts with the new
    documents in the store. Any surplus has bypassed the service. Use it on the publishing thread.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._last_checked: int | None = None
        """The number of the newest document at the last check; None while the detector rests."""
        self._published_counts: Counter[str] = Counter()

    def note(self, published: Sequence[Published]) -> None:
        """Count documents that the service has committed."""
        if self._last_checked is not None:
            objects, columns = by_form(published)
            self._published_counts.update(
                outcome.stream or "" for outcome in objects if outcome.number and not outcome.is_duplicate
            )
            for part in columns:
                self._published_counts[part.stream or ""] += len(part)

    def rest(self) -> None:
        """Ignore all documents until the next check. Any thread may call this, but not during a check."""
        self._last_checked = None

    def streams(self) -> list[str]:
        """Check the store, and return the streams to which another program has written since the last check."""
        if self._last_checked is None:
            stored, self._last_checked = Counter[str](), history.last_document(self._store)
        else:
            stored, self._last_checked = history.count_after(self._store, self._last_checked)
        published, self._published_counts = self._published_counts, Counter()
        return list(stored - published)


class BypassReporter(BypassDetector):
    """Warns of bypassing documents to which `once_per` or an area should have applied.

    While any subscription has such an option, the store keeps a mark: the number of the newest document that the
    service has published or checked. After a restart or a crash, checking continues from that mark.
    """

    def __init__(self, population: LiveSubscriptions) -> None:
        super().__init__(population.store)
        self._population = population
        self._mark: int | None = None
        """`Watched.last_document`, as this service has last read or written it."""
        self.last_document: int | None = None
        """After `close`, the number of the newest document that has been checked."""
        self.resume(is_claimed=False)

    def resume(self, *, is_claimed: bool = True) -> None:
        """Start the next check at the stored mark. Unless `is_claimed`, the mark of a running service is ignored."""
        stored = watched.load(self._store)
        if (is_claimed or not stored.is_running) and stored.last_document != self._mark:
            self._last_checked = self._mark = stored.last_document
            self._published_counts = Counter()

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
        """Run the last check, and move the mark: even a service that was never started may have published."""
        last = self._report()
        if self._mark is not None and self._mark != last:
            watched.move_last_document(self._store, last, self._mark)
        self.last_document = last

    @property
    def is_needed(self) -> bool:
        """Whether `look` has anything to do. Thread-safe."""
        return self._last_checked is not None or self._mark is not None or self._has_options

    @property
    def _has_options(self) -> bool:
        return bool(self._population.once.by_id or self._population.areas.shapes)

    def look(self) -> None:
        """Check the new documents, and set the mark. Only the service that has claimed the store may call this."""
        last = self._report()
        if (mark := None if self._last_checked is None else last) != self._mark:
            watched.move_last_document(self._store, mark)
            self._mark = mark

    def _report(self) -> int:
        """Warn of bypassing documents since the last call, and return the number of the newest document.

        Subscriptions with a delay are unaffected, because the service itself matches them.
        """
        population = self._population
        for stream in self.streams():
            profile, rules = population.profile(stream), list(population.once.by_id.values())
            has_areas = population.areas.shapes and profile and (profile.document.area or profile.document.geocode)
            if has_areas or any(rule.stream in (None, stream) and not rule.delay_ms for rule in rules):
                about = Document("", None, stream or None)
                population.streams.warn(about, "bypassed", _OPTIONS_SKIPPED, "publish through the service")
        last = self._last_checked or 0
        if not self._has_options:
            self.rest()
        return last
