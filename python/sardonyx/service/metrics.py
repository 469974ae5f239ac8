"""What monitoring asks: counters, and at each look the state of the store."""

from __future__ import annotations

import logging
import threading
from collections import Counter as Tally
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    GCCollector,
    Histogram,
    Info,
    PlatformCollector,
    ProcessCollector,
    generate_latest,
)
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sardonyx import __version__
from sardonyx.broker import Broker
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import DeadLetter
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.stalls import Stalls
from sardonyx.service.sources.runner import Runner
from sardonyx.store.columns import by_form
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.reading.queries import MANY, Queries
from sardonyx.store.records import Published
from sardonyx.store.scope import EVERYTHING, Scope

__all__ = ["Metrics"]

_SECONDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
_UNCOUNTED = 100
"""Transactions, or documents of one transaction, that are counted without waiting for a scrape."""
_Outcome = tuple[str | None, bool, DeadLetter | None, int, str | None, int]
"""Of documents: their stream, whether they are duplicates, their refusal, notifications, warning and number."""
_ReadFlags = Callable[[], Mapping[tuple[str, ...], bool]]
_OF_PIPELINES = {
    "lag_seconds": "Spark has published all that the source had so long ago.",
    "lag_records": "The unread offsets of a topic that Spark publishes, when its driver last looked.",
    "documents": "Documents that Spark has read.",
    "stored": "Documents that Spark has stored, because they are wanted.",
    "duplicates": "Documents that Spark has dropped as duplicates.",
    "dead_letters": "Dead letters that Spark has written.",
    "notifications": "Notifications that Spark has created.",
}
_log = logging.getLogger("sardonyx")


class Metrics(Collector):
    """The metrics of one service, in the format of Prometheus. No label has a value for each subscription."""

    def __init__(self, queries: Queries, streams: Container[str], broker: Callable[[], Broker], stalls: Stalls) -> None:
        self._streams = streams
        self._uncounted: deque[tuple[list[_Outcome], float]] = deque()
        self._counting = threading.Lock()
        self.registry = CollectorRegistry()
        self.registry.register(self)
        self._state = _State(queries, broker, stalls)
        self.registry.register(self._state)
        for collector in (ProcessCollector, PlatformCollector, GCCollector):
            collector(registry=self.registry)
        Info("sardonyx_build", "The version of Sardonyx.", registry=self.registry).info({"version": __version__})
        self._documents = Counter(
            "sardonyx_documents", "Published documents, by outcome.", ["stream", "outcome"], registry=self.registry
        )
        self._unrecognised = Counter(
            "sardonyx_documents_unrecognised",
            "Accepted documents that their stream's profile does not recognise.",
            ["stream"],
            registry=self.registry,
        )
        self._notifications = Counter("sardonyx_notifications", "Notifications created.", registry=self.registry)
        attempts = Counter(
            "sardonyx_delivery_attempts", "Delivery attempts, by outcome.", ["outcome"], registry=self.registry
        )
        self._attempts = cache(attempts.labels)
        self._delivery = Histogram(
            "sardonyx_delivery_seconds", "Response time of endpoints.", buckets=_SECONDS, registry=self.registry
        )
        self._publishing = Histogram(
            "sardonyx_publish_seconds", "Time to match and commit a batch of documents.", buckets=_SECONDS,
            registry=self.registry,
        )  # fmt: skip

    def gauge(self, name: str, description: str, read: Callable[[], float], *, reads_store: bool = False) -> None:
        """Add a gauge that is read at each scrape; one that `reads_store` is left out while that does not answer."""
        if reads_store:
            self._state.store_gauges.append((name, description, read))
        else:
            Gauge(name, description, registry=self.registry).set_function(read)

    def flags(self, name: str, description: str, labels: list[str], read: _ReadFlags) -> None:
        """Add a gauge with labels, whose values `read` returns at each scrape."""
        self.registry.register(_Flags(name, description, labels, read))

    def notified(self, count: int) -> None:
        """Count notifications that belong to no published document. Thread-safe."""
        self._notifications.inc(count)

    def watch(self, runners: Callable[[], Iterable[Runner]]) -> None:
        """Add the failures, duplicates and lags of sources. `runners` is called at each scrape."""
        self.registry.register(_Sources(runners))
        self.registry.register(_Pipelines(runners))

    def published(self, published: Sequence[Published], seconds: float) -> None:
        """Count the documents of one transaction."""
        objects, columns = by_form(published)
        rows: list[_Outcome] = [
            (part.stream, False, None, part.fan_outs.notifications, None, len(part)) for part in columns
        ]
        rows += [(it.stream, it.is_duplicate, it.refused, len(it.subscriptions), it.warning, 1) for it in objects]
        self._uncounted.append((rows, seconds))
        if len(self._uncounted) >= _UNCOUNTED or len(rows) >= _UNCOUNTED:
            self._count()

    def _count(self) -> None:
        """Add the transactions so far to the counters. Many at once cost little more than a single one."""
        documents, unrecognised, notifications = Tally[tuple[str, str]](), Tally[str](), 0
        with self._counting:
            while self._uncounted:
                rows, seconds = self._uncounted.popleft()
                self._publishing.observe(seconds)
                for stream, is_duplicate, refusal, notified, warning, count in rows:
                    label = stream if stream and stream in self._streams else "other"
                    documents[label, "duplicate" if is_duplicate else refusal.kind if refusal else "accepted"] += count
                    if not (is_duplicate or refusal):
                        notifications += notified
                        unrecognised[label] += warning is not None
            for labels, count in documents.items():
                self._documents.labels(*labels).inc(count)
            for label, count in unrecognised.items():
                self._unrecognised.labels(label).inc(count)
            self._notifications.inc(notifications)

    def collect(self) -> Iterator[Metric]:
        """As the registry's first collector, it brings the counters up to date for each scrape."""
        self._count()
        return iter(())

    def answered(self, answer: Attempt) -> None:
        """Count a request to an endpoint."""
        outcome = (
            "arrived" if answer.is_taken else "no answer" if answer.status is None else f"{answer.status // 100}xx"
        )
        self._attempts(outcome).inc()
        self._delivery.observe(answer.duration.total_seconds())

    def text(self, scope: Scope = EVERYTHING) -> bytes:
        """The metrics, without the samples whose labels name a source or a stream outside a scope."""
        return generate_latest(self.registry if scope.is_everything else _Within(self.registry, scope))


@dataclass(eq=False)
class _Within(Collector):
    registry: CollectorRegistry
    scope: Scope

    def collect(self) -> Iterator[Metric]:
        """The metrics of the registry, with the samples of the scope."""
        for family in self.registry.collect():
            visible = copy(family)
            visible.samples = [each for each in family.samples if all(map(self.scope.has, each.labels.values()))]
            yield visible


@dataclass(eq=False)
class _Flags(Collector):
    name: str
    description: str
    labels: list[str]
    read: _ReadFlags

    def collect(self) -> Iterator[Metric]:
        """The values as they are now."""
        family = GaugeMetricFamily(self.name, self.description, labels=self.labels)
        for labels, is_set in sorted(self.read().items()):
            family.add_metric(labels, is_set)
        yield family


class _Sources(Collector):
    """How the sources fare. It does not need the store, which may be why they fail."""

    def __init__(self, runners: Callable[[], Iterable[Runner]]) -> None:
        self._runners = runners

    def collect(self) -> Iterator[Metric]:
        """Sources that share a name and a stream are added up."""
        failures, duplicates = Tally[tuple[str, str]](), Tally[tuple[str, str]]()
        for each in self._runners():
            failures[shown_url(each.name), each.stream] += each.health.failures
            duplicates[shown_url(each.name), each.stream] += each.health.duplicates
        for kind, name, text, counts in (
            (GaugeMetricFamily, "sardonyx_source_failures", "A source's failures in a row.", failures),
            (CounterMetricFamily, "sardonyx_source_duplicates", "A source's dropped duplicates.", duplicates),
        ):
            family = kind(name, text, labels=["source", "stream"])
            for labels, count in counts.items():
                family.add_metric(labels, count)
            yield family


@dataclass(eq=False)
class _Pipelines(Collector):
    """The sources that Spark publishes, as of the service's last look at the store."""

    runners: Callable[[], Iterable[Runner]]

    def collect(self) -> Iterator[Metric]:
        """A lag that is unknown is left out."""
        states = {state.key: state for each in self.runners() if (state := each.pipeline) is not None}
        now = datetime.now(UTC)
        values = {
            key: {"lag_seconds": it.lag_seconds(now), "lag_records": it.lag_records, **it.counts._asdict()}
            for key, it in states.items()
        }
        for name, text in _OF_PIPELINES.items():
            kind = GaugeMetricFamily if name.startswith("lag_") else CounterMetricFamily
            family = kind(f"sardonyx_pipeline_{name}", text, labels=["source", "stream"])
            for key, own in values.items():
                if (value := own[name]) is not None:
                    family.add_metric(key, value)
            yield family


class _State(Collector):
    """What the store and the index say when somebody looks."""

    def __init__(self, queries: Queries, broker: Callable[[], Broker], stalls: Stalls) -> None:
        self._queries, self._broker, self._stalls = queries, broker, stalls
        self.store_gauges: list[tuple[str, str, Callable[[], float]]] = []

    def collect(self) -> Iterator[Metric]:
        """The state as it is."""
        stats = self._broker().stats()
        stuck, stored = self._stalls.reason() is not None, []
        # The scrape that reports a store's failure must neither wait for that store nor fail with it.
        if not stuck:
            try:
                stored = list(self._of_store())
            except (*DATABASE_ERRORS, OSError) as error:
                _log.warning("the metrics of the store are left out: %s", getattr(error, "orig", error))
        for name, text, value in (
            ("sardonyx_subscriptions", "Active subscriptions.", stats["subscriptions"]),
            ("sardonyx_index_bytes", "Size of the index.", stats["index_bytes"]),
            ("sardonyx_index_generation", "The generation of the index.", self._broker().generation),
            ("sardonyx_delivery_stuck", "1 while delivery is stuck on the store.", stuck),
            ("sardonyx_store_up", "1 if the store gave its metrics for this scrape.", bool(stored)),
        ):
            yield GaugeMetricFamily(name, text, value)
        yield from stored

    def _of_store(self) -> Iterator[Metric]:
        totals = self._queries.delivery_totals()
        sources = self._queries.sources()
        reached = {shown_url(each.source_id): each.succeeded_at for each in sources}
        for name, text, value in (
            *((name, text, read()) for name, text, read in self.store_gauges),
            (
                "sardonyx_notifications_waiting",
                f"Pending notifications that are not held, counted up to {MANY:,} per endpoint.",
                totals.waiting,
            ),
            ("sardonyx_notifications_held", "Notifications that wait for a digest or in quiet hours.", totals.held),
            ("sardonyx_endpoints_failing", "Endpoints whose deliveries fail.", totals.failing),
            ("sardonyx_endpoints_paused", "Paused endpoints.", totals.paused),
        ):
            yield GaugeMetricFamily(name, text, value)
        letters = GaugeMetricFamily("sardonyx_dead_letters", f"The newest {MANY:,} dead letters.", labels=["kind"])
        for cause in self._queries.causes():
            letters.add_metric([cause.kind], cause.count)
        yield letters
        success = GaugeMetricFamily(
            "sardonyx_source_last_success_timestamp_seconds",
            "When a source was last read successfully.",
            labels=["source"],
        )
        for source, moment in reached.items():
            success.add_metric([source], 0 if moment is None else moment.timestamp())
        yield success
        repaired = GaugeMetricFamily(
            "sardonyx_source_repaired", "1 for each kind of repair that a feed needs.", labels=["source", "kind"]
        )
        repairs = {(shown_url(each.source_id), kind) for each in sources for kind in (each.repairs or "").split()}
        for labels in sorted(repairs):
            repaired.add_metric(labels, 1)
        yield repaired
