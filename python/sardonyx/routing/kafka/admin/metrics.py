"""What a worker has done, for Prometheus. Needs `pip install 'sardonyx[metrics]'`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from sardonyx.errors import MissingExtraError
from sardonyx.routing.kafka.progress import INELIGIBLE
from sardonyx.routing.shards import POSSIBLE_VISITS, VISITS

__all__ = ["serve"]

_ABOUT = {
    "from": ("sardonyx_documents_in", "Documents received from local publishers or from a neighbouring site.", "link"),
    "to": ("sardonyx_documents_out", "Documents forwarded to a neighbouring site or a shard.", "link"),
}


def serve(
    port: int,
    site: str,
    counts: Callable[[], Mapping[str, int]],
    lag: Callable[[], Mapping[str, int]],
    host: str = "0.0.0.0",  # noqa: S104  Prometheus scrapes from another machine
) -> Callable[[], None]:
    """Answer Prometheus on a port; returns the function that ends it.

    `counts` are those of `Progress.counts`, `lag` is how many documents wait by where they come from.
    """
    try:
        from prometheus_client import CollectorRegistry, start_http_server
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
        from prometheus_client.registry import Collector
    except ModuleNotFoundError as error:
        raise MissingExtraError(
            f"metrics need {error.name}, which is not installed: pip install 'sardonyx[metrics]'"
        ) from error

    class Counts(Collector):
        def collect(self) -> Iterable[Metric]:
            families = {
                kind: CounterMetricFamily(name, about, labels=["site", label])
                for kind, (name, about, label) in _ABOUT.items()
            }
            results = CounterMetricFamily(
                "sardonyx_records",
                "Records written: notifications, matched documents and dead letters.",
                labels=["site", "kind"],
            )
            for name, count in counts().items():
                kind, _, link = name.partition(" ")
                if link:
                    families[kind].add_metric([site, link], count)
                elif kind not in (VISITS, POSSIBLE_VISITS) and not kind.startswith(INELIGIBLE):
                    results.add_metric([site, kind], count)
            waiting = GaugeMetricFamily(
                "sardonyx_documents_waiting", "Consumer lag, in documents.", labels=["site", "link"]
            )
            for link, count in lag().items():
                waiting.add_metric([site, link], count)
            return [*families.values(), results, waiting]

    registry = CollectorRegistry()
    registry.register(Counts())
    server, thread = start_http_server(port, host, registry=registry)

    def stop() -> None:
        server.shutdown()
        server.server_close()
        thread.join()

    return stop
