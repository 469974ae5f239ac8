"""`Versions`: the recent edits of a site's transformations, for projections that were made before them.

The log of registrations is their only storage: a process that starts reads the edits from there again.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import islice
from typing import Any, NamedTuple

from sardonyx.broker import Broker
from sardonyx.model import Subscription
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.history import RECENT, Edit, History
from sardonyx.subscriptions import tabular

__all__ = ["Registered", "Versions", "WatchedVersions", "held_version"]

KEPT_S = 7 * 24 * 3600.0
"""For so long an edit is kept, as Kafka keeps documents by default."""
MOST_BYTES = 128 * 1024 * 1024
"""Of all edits; the oldest are dropped first."""
_OVERHEAD_BYTES = 300
_MOST_WATCHED = 10_000
_QUIET_S = 60.0
"""The least time between two warnings of a router."""

_LOG = logging.getLogger("sardonyx")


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
            self._bytes = self._noted_to = 0
            self._gap: Watermark | None = None
            self._end: int | None = None
            self._former: History | None = None
            """The last snapshot, whose compiled candidates hold while the edits stay the same."""
            self._history = None

    def __contains__(self, name: str) -> bool:
        """Whether an edit of this subscription is kept."""
        return name in self._latest

    @property
    def offset(self) -> int:
        """The offset after the last record."""
        return self._noted_to

    @contextmanager
    def editing(self, broker: Broker, names: Iterable[str]) -> Iterator[None]:
        """Where there is no log: note how these subscriptions change meanwhile. Until then, `history` waits."""
        with self._lock:
            former = {name: held_version(broker, name) for name in names}
            try:
                yield
            finally:
                for name, before in former.items():
                    self._append(name, before, held_version(broker, name))

    def _append(self, name: str, before: Subscription | None, after: Subscription | None) -> None:
        self.note(Registered(Watermark(time.time(), self._noted_to), name, after), before)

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

    def note_gap(self, at: Watermark) -> None:
        """The version that the record with this time and offset replaced may be unknown."""
        with self._lock:
            former = self._gap or at
            self._gap, self._history = Watermark(max(former.time, at.time), max(former.offset, at.offset)), None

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
                base = former if former is not None and former.edits == edits else History(edits, (), None)
                self._history = self._former = replace(base, recent=recent, gap=self._gap)
            return self._history

    def watch(self, broker: Broker, answering: Iterable[Subscription], document_ids: Sequence[str]) -> None:
        """Called with the versions that have answered, and the projections that were made for this site.

        With a log, there is nothing to learn.
        """

    def saved(self, broker: Broker) -> dict[str, Any]:  # noqa: ARG002
        """The edits as JSON, for `WatchedVersions`."""
        history = self.history()
        edits = [[*edit.at, edit.name, _row(edit.before), _row(edit.after)] for edit in history.edits]
        return {"edits": edits, "gap": history.gap}

    def _drop_oldest(self) -> None:
        edit = self._edits.popleft()
        self._bytes -= _size(edit)
        if self._latest[edit.name] is edit:
            del self._latest[edit.name]
        self.note_gap(edit.at)


class WatchedVersions(Versions):
    """For a broker that a program may also change outside `editing`.

    Of such changes only the versions that have answered are known, so the next projection for this site is logged.
    """

    def __init__(self, broker: Broker, saved: Mapping[str, Any] | None = None) -> None:
        """`saved` is what `saved` gave for these subscriptions."""
        super().__init__()
        self._watched: dict[str, Subscription] = {}
        self._generation, self._was_empty = broker.generation, len(broker) == 0
        self._quiet_until = -math.inf
        saved = saved or {}
        self._has_missed: bool = saved.get("has_missed", False)
        """Whether an unknown version may have been replaced since the last warning."""
        for at, offset, name, *rows in saved.get("edits", ()):
            before, after = (None if row is None else tabular.subscription_of(row) for row in rows)
            self.note(Registered(Watermark(at, offset), name, after), before)
        if saved.get("gap"):
            self.note_gap(Watermark(*saved["gap"]))

    @contextmanager
    def editing(self, broker: Broker, names: Iterable[str]) -> Iterator[None]:
        """See `Versions.editing`."""
        with self._lock:
            self._catch_up(broker)
            for name in (names := list(names)):
                self._watched.pop(name, None)
            try:
                with super().editing(broker, names):
                    yield
            finally:
                self._generation, self._was_empty = broker.generation, len(broker) == 0

    def watch(self, broker: Broker, answering: Iterable[Subscription], document_ids: Sequence[str]) -> None:
        """Note which watched versions `broker` has replaced, and watch these too."""
        with self._lock:
            self._catch_up(broker)
            self._watched.update((one.subscription_id, one) for one in answering)
            for name in list(islice(self._watched, max(0, len(self._watched) - _MOST_WATCHED))):
                del self._watched[name]
            if self._has_missed and document_ids and time.monotonic() >= self._quiet_until:
                self._has_missed, self._quiet_until = False, time.monotonic() + _QUIET_S
                _LOG.warning(
                    "subscriptions were changed outside Router.editing. If that replaced a transformation, the "
                    "projections that were made for it may give no result, from the document %r on", document_ids[0],
                )  # fmt: skip

    def saved(self, broker: Broker) -> dict[str, Any]:
        """See `Versions.saved`."""
        with self._lock:
            self._catch_up(broker)
            return super().saved(broker) | {"has_missed": self._has_missed}

    def _catch_up(self, broker: Broker) -> None:
        if (generation := broker.generation) == self._generation:
            return
        # One change of an empty broker replaces nothing.
        self._has_missed |= not self._was_empty or generation != self._generation + 1
        self._generation, self._was_empty = generation, len(broker) == 0
        known = self._watched | {name: edit.after for name, edit in self._latest.items()}
        for name, before in known.items():
            if (after := held_version(broker, name)) != before:
                self._watched.pop(name, None)
                self._append(name, before, after)


def held_version(broker: Broker, subscription_id: str) -> Subscription | None:
    """The subscription that a broker holds under an id."""
    try:
        return broker[subscription_id]
    except KeyError:
        return None


def _row(subscription: Subscription | None) -> dict[str, Any] | None:
    return None if subscription is None else tabular.row_of(subscription)


def _is_transformation(subscription: Subscription | None) -> bool:
    return subscription is not None and subscription.language == "xquery"


def _size(edit: Edit) -> int:
    versions = filter(None, (edit.before, edit.after))
    return _OVERHEAD_BYTES + sum(len(one.subscription_id + one.query + str(one.namespaces)) for one in versions)
