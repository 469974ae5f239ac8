"""`Versions`: former versions of transformations, for which projected documents may still be on their way.

A projection cannot tell whether a transformation that it was not made for had no interest in the document, or was not
known to the sender yet. But if a former version answers on the projection, the second is likely.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count, islice
from weakref import WeakKeyDictionary

from sardonyx.broker import Broker
from sardonyx.model import Document, Subscription
from sardonyx.settings import BrokerSettings

__all__ = ["Versions"]

_MOST = 10_000
"""So many present versions are watched, and so many former ones are kept."""
_PROPAGATION = timedelta(minutes=5)
"""Documents that are published so long after a change may still be projected for the former version."""

_OF_BROKERS: WeakKeyDictionary[Broker, Versions] = WeakKeyDictionary()


class Versions:
    """Of the transformations of one broker. Thread-safe."""

    def __init__(self, settings: BrokerSettings) -> None:
        self._lock = threading.Lock()
        self._watched: dict[Subscription, None] = {}
        self._generation: int | None = None
        """A generation of the broker that has all of `_watched`."""
        self._former: dict[str, tuple[Subscription, datetime]] = {}
        """By its id in `_matcher`, each with the last arrival time at which it counts; the latest last."""
        self._matcher = Broker(BrokerSettings(limits=settings.limits, threads=settings.threads))
        self._ids = map(str, count())

    @staticmethod
    def of(broker: Broker) -> Versions:
        """The same for all routers of a broker."""
        return _OF_BROKERS.get(broker) or _OF_BROKERS.setdefault(broker, Versions(broker.settings))

    def note(self, transformations: Iterable[Subscription], generation: int | None = None) -> None:
        """Watch these versions, which the broker had in `generation`, or at some time."""
        with self._lock:
            for one in transformations:
                self._watched[one] = self._watched.pop(one, None)
            for one in list(islice(self._watched, max(0, len(self._watched) - _MOST))):
                del self._watched[one]
            if generation != self._generation:
                self._generation = None

    def answering(self, broker: Broker, documents: Sequence[Document]) -> list[tuple[int, Subscription]]:
        """The watched versions that `broker` has replaced, each with the row of a document that it has a result for."""
        now = datetime.now(UTC)
        times = (document.arrival or now for document in documents)
        arrivals = [time.replace(tzinfo=time.tzinfo or UTC) for time in times]
        with self._lock:
            self._find_replaced(broker, now + _PROPAGATION)
            latest = next(reversed(self._former.values()), None)
            if latest is None or all(arrival > latest[1] for arrival in arrivals):
                return []
            report = self._matcher.match_batch(documents)
            found = [(row, name) for row, results in enumerate(report.results()) for name in results]
            # One whose steps have been run may fail without the nodes that they read.
            found += ((one["document"], one["subscription_id"]) for one in report.errors.to_pylist())
            versions = ((row, *self._former[name]) for row, name in found if name is not None)
            return [(row, former) for row, former, until in versions if arrivals[row] <= until]

    def _find_replaced(self, broker: Broker, until: datetime) -> None:
        generation = broker.generation
        if generation == self._generation:
            return
        replaced = []
        for one in list(self._watched):
            known = broker.index.get(one.subscription_id)
            if known is None or Subscription(one.subscription_id, **known) != one:
                del self._watched[one]
                if known is not None:
                    self._former[name := next(self._ids)] = one, until
                    replaced.append(replace(one, subscription_id=name))
        if replaced:
            self._matcher.register_many(replaced, stored=True)
            oldest = list(islice(self._former, max(0, len(self._former) - _MOST)))
            self._matcher.unregister(oldest)
            for name in oldest:
                del self._former[name]
        self._generation = generation
