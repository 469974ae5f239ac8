"""What Spark's workers do for a site: documents in, the records that they lead to out."""

from __future__ import annotations

import pickle
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, partial
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from sardonyx.broker import Broker, QuietBroker
from sardonyx.inputs.given_times import local_text
from sardonyx.inputs.repair import Repairer
from sardonyx.kafka.loop import next_size
from sardonyx.kafka.records import Received, Record
from sardonyx.notification_ids import IdRule
from sardonyx.routing import Router, Sites
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.history import History
from sardonyx.routing.kafka.data.outbox import route, routed, weight
from sardonyx.routing.records import arrivals, earliest_times, portions
from sardonyx.routing.shards import Handover, header, match_handed
from sardonyx.routing.source_routes import SourceRoutes
from sardonyx.routing.versions import Versions
from sardonyx.settings import BrokerSettings, JoinSettings, Limits
from sardonyx.spark.column.findings import Findings
from sardonyx.spark.schemas import field_types
from sardonyx.spark.task_overhead import reduce_task_overhead
from sardonyx.spark.worker import IndexReference, spans

if TYPE_CHECKING:
    from pyspark import Broadcast

__all__ = ["DOCUMENT_COLUMNS", "ROUTED", "RouteTask", "match_saved", "split"]

ROUTED = "routed binary, input_bytes long, streams array<string>, earliest_us array<long>"
"""The columns of `RouteTask.records`."""
_ORIGIN = ("stream", "source", "root-site")
_DOCUMENTS = pa.schema(
    {
        "document_id": pa.string(),
        "stream": pa.string(),
        "timestamp": pa.timestamp("us", "UTC"),
        "payload": pa.binary(),
        "local_time": pa.string(),
    }
)
DOCUMENT_COLUMNS = field_types(_DOCUMENTS)


@dataclass(frozen=True)
class RouteTask:
    """Functions for `mapInArrow` over what Spark reads of Kafka, with the column `site`: its origin, or null."""

    site: str
    links: tuple[tuple[str, str], ...]
    here: IndexReference | None
    """The subscriptions of this site; not needed with a `handover`."""
    wanted: IndexReference
    """What other sites want."""
    limits: Limits
    room: int
    """A task that has returned so many bytes leaves the rest of its documents for another time."""
    sources: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    needs: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """What other sites need of documents, see `Router.needs`."""
    positions: Mapping[str, Mapping[int, int]] = field(default_factory=dict)
    """By site (`here` for this one) and partition what is next; earlier records have been routed."""
    notification_ids: IdRule | None = None
    handover: Handover | None = None
    """If a second stage matches."""
    stale: frozenset[str] = frozenset()
    """See `Router.stale`."""
    watermarks: Mapping[str, Watermark] = field(default_factory=dict)
    """See `Router.watermarks`."""
    withdrawn_at: Mapping[str, float] = field(default_factory=dict)
    """See `RoutingTable.withdrawn_at`."""
    history: Broadcast[History] | None = None
    """The recent edits of `here`."""
    key_is_id: bool = False
    topic_id: str = ""
    """Kafka's id of the topic `documents`."""
    joins: JoinSettings | None = None
    """None if the site has no joins."""

    def records(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """What documents lead to, some documents a row, and a null if there are more than fit.

        A row is a pickle of the records, and of what was read: by site and partition the next offset, and how many
        documents there were. Records of one document share its payload, which so travels once. For joins, the row
        also has the streams of the documents, each with its earliest timestamp, and a further row has the bytes of
        all documents, routed or not.
        """
        reduce_task_overhead()
        room, most, is_full, input_bytes = self.room, 1, False, 0
        repairer = Repairer(self.limits)
        for batch in batches:
            input_bytes += batch["value"].nbytes
            # Spark sends all documents, whether they are wanted or not.
            documents = [] if is_full else [one for one in _received(batch) if self._is_new(one)]
            while documents and not is_full:
                part = next(split(documents, most, room))
                documents = documents[len(part) :]
                records = route(
                    self._router(), part, self.sources, self.handover, self.key_is_id, repairer, self.topic_id
                )
                most = next_size(len(part), weight(records))
                reached: dict[tuple[str, int], tuple[int, int]] = {}
                for one in part:
                    place = (one.neighbour or "here", one.partition)
                    reached[place] = (one.offset + 1, reached.get(place, (0, 0))[1] + 1)
                row = pickle.dumps(([tuple(record) for record in records], reached), pickle.HIGHEST_PROTOCOL)
                yield _row(row, self._earliest(part))
                room -= len(row)
                is_full = room <= 0
        Findings(repairer.tally).log()
        if self.joins is not None and input_bytes:
            yield _row(pickle.dumps(([], {})), {}, input_bytes)
        if is_full:
            yield _row(None, {})

    def _earliest(self, records: list[Received]) -> dict[str | None, int]:
        """A partition is in order, so only its first record of each stream and origin is read."""
        if self.joins is None or not self.links:
            return {}
        first: dict[tuple[object, ...], Received] = {}
        for one in records:
            first.setdefault((one.neighbour, one.partition, *(header(one, name) for name in _ORIGIN)), one)
        return earliest_times(first.values(), self.sources, BrokerSettings(limits=self.limits, joins=self.joins))

    def _is_new(self, one: Received) -> bool:
        return one.offset >= self.positions.get(one.neighbour or "here", {}).get(one.partition, 0)

    def documents(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """The documents themselves, for joins."""
        routes = SourceRoutes(self.site, Sites([*self.links, (self.site, self.site)]))
        dated = (self.joins and self.joins.timestamps) or ()
        for received in (each for batch in batches for each in portions(filter(routes.is_for_here, _received(batch)))):
            # A document that comes in part satisfies no join.
            arrived, _ = arrivals(
                received, self.site, self.sources, self.limits, self.key_is_id, dated, topic_id=self.topic_id
            )
            given = [arrival.document for arrival in arrived if not arrival.parts]
            columns = [[getattr(one, name) for one in given] for name in _DOCUMENTS.names[:-1]]
            yield pa.record_batch([*columns, [local_text(one.timestamp) for one in given]], schema=_DOCUMENTS)

    def _router(self) -> Router:
        router = _router(self.site, self.links, self.here, self.wanted, self.limits, self.notification_ids)
        router.needs, router.stale = dict(self.needs), self.stale
        router.watermarks, router.table.withdrawn_at = self.watermarks, dict(self.withdrawn_at)
        router.versions = Versions(None if self.history is None else self.history.value)
        return router


def match_saved(
    site: str,
    links: tuple[tuple[str, str], ...],
    here: IndexReference,
    rule: IdRule | None,
    handed: list[Received],
    history: Broadcast[History] | None = None,
) -> list[Record]:
    """What the saved subscriptions of a site make of documents that were handed over to its second stage."""
    reduce_task_overhead()
    router = _router(site, links, here, None, here.limits, rule)
    router.versions = Versions(None if history is None else history.value)
    return match_handed(partial(routed, router), site, handed)


@lru_cache(maxsize=2)
def _router(
    site: str,
    links: tuple[tuple[str, str], ...],
    here: IndexReference | None,
    wanted: IndexReference | None,
    limits: Limits,
    rule: IdRule | None,
) -> Router:
    """A router over saved indexes, which are mapped into memory; kept for the next batch."""
    settings = BrokerSettings(limits=limits, threads=1, notification_ids=rule)
    return Router(site, Sites([*links, (site, site)]), _load(here, settings), _load(wanted, settings))


def _load(index: IndexReference | None, settings: BrokerSettings) -> Broker:
    if index is None:
        return QuietBroker(settings)
    with index.path() as path:
        return QuietBroker.load(path, settings, verify=False, mapped=True)


def split(documents: list[Received], most: int, most_bytes: int) -> Iterator[list[Received]]:
    """Consecutive parts of at most so many documents and bytes. A larger document is a part by itself."""
    for first in range(0, len(documents), most):
        some = documents[first : first + most]
        offsets = [0, *accumulate(len(one.value or b"") for one in some)]
        yield from (some[start:end] for start, end in spans(offsets, most_bytes))


def _received(batch: pa.RecordBatch) -> list[Received]:
    """What Spark has read of Kafka."""
    # Times as numbers: they may be of no year.
    times = batch["timestamp"].cast(pa.timestamp("us", "UTC")).cast(pa.int64())
    headers = batch["headers"]
    names, texts = (headers.values.field(name).to_pylist() for name in ("key", "value"))
    said = [
        list(zip(names[start:end], texts[start:end], strict=True))
        for start, end in pairwise(headers.offsets.to_pylist())
    ]
    columns = (batch[name].to_pylist() for name in ("partition", "offset"))
    keys, values, sites = (batch[name].to_pylist() for name in ("key", "value", "site"))
    return list(map(Received, keys, values, said, *columns, times.to_pylist(), sites, strict=False))


def _row(pickled: bytes | None, earliest: Mapping[str | None, int], input_bytes: int = 0) -> pa.RecordBatch:
    columns = {
        "routed": pa.array([pickled], pa.binary()),
        "input_bytes": pa.array([input_bytes], pa.int64()),
        "streams": pa.array([list(earliest)], pa.list_(pa.string())),
        "earliest_us": pa.array([list(earliest.values())], pa.list_(pa.int64())),
    }
    return pa.record_batch(columns)
