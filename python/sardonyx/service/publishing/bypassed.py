"""`Bypassed`: notices documents that another program has stored, which the running joins do not get."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from sardonyx.store import Store
from sardonyx.store.reading import history
from sardonyx.store.records import Published

__all__ = ["Bypassed"]


class Bypassed:
    """Compares the new documents of the store with those that the service has published. For the publishing thread."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._last: int | None = None
        """The newest document at the last look."""
        self._own: Counter[str] = Counter()

    def note(self, published: Iterable[Published]) -> None:
        """Count documents that the service has committed."""
        if self._last is not None:
            self._own.update(each.stream or "" for each in published if each.number and not each.is_duplicate)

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
