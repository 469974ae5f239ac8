"""What monitoring asks: counters, and at each look the state of the store."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import sqlalchemy as sa
from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sardonyx.service.delivery.webhooks import Answer
from sardonyx.store import tables
from sardonyx.store.queries import MANY
from sardonyx.store.records import Published

if TYPE_CHECKING:
    from sardonyx.service.service import Service

__all__ = ["Metrics"]

_SECONDS = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)


class Metrics:
    """The metrics of one service, in the format of Prometheus. No label has a value for each subscription."""

    def __init__(self, service: Service) -> None:
        self._streams = set(service.settings.streams)
        self.registry = CollectorRegistry()
        self.registry.register(_State(service))
        self._documents = Counter(
            "sardonyx_documents", "Documents by what became of them.", ["stream", "outcome"], registry=self.registry
        )
        self._notifications = Counter("sardonyx_notifications", "Notifications made.", registry=self.registry)
        self._attempts = Counter(
            "sardonyx_delivery_attempts", "Requests to endpoints.", ["outcome"], registry=self.registry
        )
        self._delivery = Histogram(
            "sardonyx_delivery_seconds", "Until an endpoint answered.", buckets=_SECONDS, registry=self.registry
        )
        self.publishing = Histogram(
            "sardonyx_publish_seconds", "To match and write a group of documents.", buckets=_SECONDS,
            registry=self.registry,
        )  # fmt: skip
        streams = Gauge("sardonyx_event_streams", "Event streams that are open.", registry=self.registry)
        streams.set_function(lambda: service.open_streams)

    def published(self, published: Iterable[Published]) -> None:
        """Count documents that were published."""
        for each in published:
            stream = each.stream if each.stream in self._streams else "other"
            outcome = "duplicate" if each.is_duplicate else "accepted" if each.refused is None else each.refused.kind
            self._documents.labels(stream, outcome).inc()
            if outcome == "accepted":
                self._notifications.inc(len(each.subscriptions))

    def answered(self, answer: Answer) -> None:
        """Count a request to an endpoint."""
        outcome = (
            "arrived" if answer.is_taken else "no answer" if answer.status is None else f"{answer.status // 100}xx"
        )
        self._attempts.labels(outcome).inc()
        self._delivery.observe(answer.duration.total_seconds())

    def text(self) -> bytes:
        """All of them."""
        return generate_latest(self.registry)


class _State(Collector):
    """What the store and the index say when somebody looks."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def describe(self) -> Iterable[Metric]:
        """Nothing: making it would ask the store."""
        return ()

    def collect(self) -> Iterator[Metric]:
        """The state as it is."""
        stats = self._service.broker.stats()
        endpoints = self._service.endpoints()
        sources = sa.select(tables.source.c.source_id, tables.source.c.succeeded_at)
        with self._service.store.reading() as connection:
            reached = {row.source_id: row.succeeded_at for row in connection.execute(sources)}
        for name, text, value in (
            ("sardonyx_subscriptions", "Subscriptions that are matched.", stats["subscriptions"]),
            ("sardonyx_index_bytes", "Size of the index.", stats["index_bytes"]),
            ("sardonyx_index_generation", "The generation of the index.", self._service.broker.generation),
            (
                "sardonyx_notifications_waiting",
                f"Notifications that endpoints wait for, at most {MANY:,} each.",
                sum(endpoint.waiting for endpoint in endpoints),
            ),
            (
                "sardonyx_endpoints_failing",
                "Endpoints that do not take their notifications.",
                sum(endpoint.attempts > 0 for endpoint in endpoints),
            ),
            (
                "sardonyx_endpoints_paused",
                "Endpoints that nothing is delivered to.",
                sum(endpoint.paused_at is not None for endpoint in endpoints),
            ),
            ("sardonyx_disk_free_bytes", "Room on the disk of the data folder.", self._service.free_bytes()),
        ):
            yield GaugeMetricFamily(name, text, value)
        letters = GaugeMetricFamily("sardonyx_dead_letters", f"The newest {MANY:,} dead letters.", labels=["kind"])
        for cause in self._service.causes():
            letters.add_metric([cause.kind], cause.count)
        yield letters
        success = GaugeMetricFamily(
            "sardonyx_source_last_success_timestamp_seconds", "When a source was last read.", labels=["source"]
        )
        for source, moment in reached.items():
            success.add_metric([source], 0 if moment is None else moment.timestamp())
        yield success
