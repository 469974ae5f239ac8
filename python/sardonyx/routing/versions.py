"""`Versions`: the recent edits of a site's transformations, for projections that were made before them.

The log of registrations is their only storage: a process that starts reads the edits from there again.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Iterable
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from sardonyx.broker import Broker
from sardonyx.model import Subscription
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.history import RECENT, Edit, History

__all__ = ["Registered", "Versions", "WatchedVersions", "held_version"]

KEPT_S = 7 * 24 * 3600.0
"""For so long an edit is kept, as Kafka keeps documents by default."""
MOST_BYTES = 128 * 1024 * 1024
"""Of all edits; the oldest are dropped first."""
_OVERHEAD_BYTES = 300
_MOST_WATCHED = 10_000


class Registered(NamedTuple):
    """A record of the log of registrations."""

    at: Watermark
    name: str
    subscription: Subscription | None
    """None for a removal."""


class Versions:
    """Of one broker. Thread-safe."""

    def __init__(self, history: History | None = None) -> None:
        """With a `history`, it is a read-only copy for another process."""
        self._lock = threading.RLock()
        self.clear()
        self._history = history

    def clear(self) -> None:
        """Start over, before the log is read from its beginning."""
        with self._lock:
            self._edits: deque[Edit] = deque()
            self._latest: dict[str, Edit] = {}
            self._recent: deque[tuple[Watermark, Subscription]] = deque(maxlen=RECENT)
            self._elsewhere: set[str] = set()
            """The ids of the transformations of other shards."""
            self._bytes = self._complete_from = self._noted_to = 0
            self._end: int | None = None
            self._former: History | None = None
            """The last snapshot, whose compiled candidates hold while the edits stay the same."""
            self._history = None

    def __contains__(self, name: str) -> bool:
        """Whether an edit of this subscription is kept."""
        return name in self._latest

    def note(self, record: Registered, before: Subscription | None, *, is_own: bool = True) -> None:
        """Take a record before the broker does, which holds `before` under its id. A repeated offset is ignored.

        Unless `is_own`, the new version belongs to another shard.
        """
        at, name, after = record
        with self._lock:
            if at.offset < self._noted_to:
                return
            self._noted_to, self._history = at.offset + 1, None
            if after is not None:
                self._recent.append((at, after))
            was_elsewhere = name in self._elsewhere
            (self._elsewhere.add if _is_transformation(after) and not is_own else self._elsewhere.discard)(name)
            former = before if _is_transformation(before) else None
            if name in self._latest:
                is_edit = after != self._latest[name].after
            else:
                is_edit = former not in (None, after) or (was_elsewhere and is_own and after is not None)
            if is_edit:
                edit = self._latest[name] = Edit(at, name, former, after, is_own, was_elsewhere)
                self._edits.append(edit)
                self._bytes += _size(edit)
            while self._edits and (self._bytes > MOST_BYTES or self._edits[0].at.time < time.time() - KEPT_S):
                self._drop_oldest()

    def note_gap(self, offset: int) -> None:
        """The version that the record at this offset replaced may be unknown."""
        with self._lock:
            self._complete_from, self._history = max(self._complete_from, offset + 1), None

    def seek(self, end: int) -> None:
        """Hide the edits from this offset on, so that all shards see the same edits for a document."""
        with self._lock:
            if end != self._end:
                self._end, self._history = end, None

    def history(self) -> History:
        """A snapshot; the same object until something changes."""
        with self._lock:
            if self._history is None:
                edits = tuple(edit for edit in self._edits if self._end is None or edit.at.offset < self._end)
                recent, former = tuple(self._recent) if edits else (), self._former
                base = former if former is not None and former.edits == edits else History(edits, (), 0)
                self._history = self._former = replace(base, recent=recent, complete_from=self._complete_from)
            return self._history

    def watch(self, broker: Broker, answering: Iterable[Subscription]) -> None:
        """Called with the versions that have answered on projections. With a log, there is nothing to learn."""

    def _drop_oldest(self) -> None:
        edit = self._edits.popleft()
        self._bytes -= _size(edit)
        if self._latest[edit.name] is edit:
            del self._latest[edit.name]
        self.note_gap(edit.at.offset)


class WatchedVersions(Versions):
    """For a broker that a program changes directly: without a log, only versions that have answered are known."""

    def __init__(self) -> None:
        super().__init__()
        self._watched: dict[str, Subscription] = {}
        self._generation: int | None = None

    def watch(self, broker: Broker, answering: Iterable[Subscription]) -> None:
        """Note which watched versions `broker` has replaced, and watch these too."""
        with self._lock:
            if (generation := broker.generation) != self._generation:
                self._generation = generation
                known = self._watched | {name: edit.after for name, edit in self._latest.items()}
                for name, before in known.items():
                    if (after := held_version(broker, name)) != before:
                        self._watched.pop(name, None)
                        self.note(Registered(Watermark(time.time(), self._noted_to), name, after), before)
            self._watched.update((one.subscription_id, one) for one in answering)
            for name in list(islice(self._watched, max(0, len(self._watched) - _MOST_WATCHED))):
                del self._watched[name]


def held_version(broker: Broker, subscription_id: str) -> Subscription | None:
    """The subscription that a broker holds under an id."""
    try:
        return broker[subscription_id]
    except KeyError:
        return None


def _is_transformation(subscription: Subscription | None) -> bool:
    return subscription is not None and subscription.language == "xquery"


def _size(edit: Edit) -> int:
    versions = filter(None, (edit.before, edit.after))
    return _OVERHEAD_BYTES + sum(len(one.subscription_id + one.query + str(one.namespaces)) for one in versions)
