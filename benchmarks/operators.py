"""A workload for each operator of joins: its documents, its queries, and the same in Esper's language."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from random import Random

import pyarrow as pa
import pyarrow.compute as pc
from tests.support.oracles.esper import Event

from sardonyx import Broker, Document, Notification
from sardonyx.model import from_microseconds

__all__ = ["OPERATORS", "TYPES", "Operator", "Passes", "broker_of", "table_of"]

_START_MS = 1_600_000_000_000
_LONGEST_WINDOW_MS = 600_000

TYPES: dict[str, dict[str, type[str | int]]] = {
    "Purchase": {"doc": str, "id": str, "customer": str, "total": int},
    "Shipment": {"doc": str, "id": str, "paid": int},
    "Train": {"doc": str, "id": str, "customer": str, "delay": int},
    "Payment": {"doc": str, "card": str, "customer": str, "shop": str, "amount": int},
}
"""The fields of events. Esper gets them extracted."""

_XML = {
    "Purchase": '<order currency="EUR"><id>{1}</id><customer>{2}</customer><total>{3}</total></order>',
    "Shipment": '<ship carrier="rail"><order>{1}</order><paid>{2}</paid></ship>',
    "Train": '<train id="{1}"><customer>{2}</customer><delay>{3}</delay><platform>4</platform></train>',
    "Payment": "<payment><card>{1}</card><customer>{2}</customer><shop>{3}</shop><amount>{4}</amount></payment>",
}

_Rows = Iterator[tuple[float, str, tuple[str | int, ...]]]
"""Events in any order: their time in seconds, their type, and their fields without the document's id."""


def _orders(random: Random, customers: int, seconds: float) -> _Rows:
    """An order in 20 s for each customer, shipped 2 to 9 s later. Some are underpaid; some small ones are lost."""
    for number in range(int(customers * seconds / 20)):
        moment, total = random.uniform(0, seconds), random.randrange(1, 1000)
        yield moment, "Purchase", (f"o{number}", f"c{random.randrange(customers)}", total)
        if total > 100 or random.random() < 0.5:
            paid = total - (random.randrange(1, 100) if random.random() < 0.1 else 0)
            yield moment + random.uniform(2, 9), "Shipment", (f"o{number}", paid)


def _trains(random: Random, customers: int, seconds: float) -> _Rows:
    """Each customer has two trains, which report about every 20 s. A fifth of the reports has a new delay."""
    for number in range(2 * customers):
        moment, delay = random.uniform(0, 20), 0
        while moment < seconds:
            delay = random.randrange(100) if random.random() < 0.2 else delay
            yield moment, "Train", (f"t{number}", f"c{number // 2}", delay)
            moment += random.uniform(10, 30)


def _payments(random: Random, customers: int, seconds: float) -> _Rows:
    """Each customer pays every 10 s on average, with one of two cards, in one of ten shops."""
    for _ in range(int(customers * seconds / 10)):
        card = random.randrange(2 * customers)
        fields = (f"k{card}", f"c{card // 2}", f"s{random.randrange(10)}", random.randrange(1, 200))
        yield random.uniform(0, seconds), "Payment", fields


@dataclass(frozen=True)
class Operator:
    """Queries have the places `{own}` for a predicate on the first block, `{window}` in ms, and `{least}`."""

    name: str
    rows: Callable[[Random, int, float], _Rows]
    query: str
    epl: str
    """With the parameters `customer`, `least`, and `span`, the window plus 1 ms. It selects the documents' ids."""
    windows_s: tuple[int, int]
    """The range of the windows of typical subscriptions."""
    thresholds: tuple[int, int]
    """The range of their thresholds."""
    near_miss: Callable[[Random], tuple[str, int, int]]
    """The places of a subscription that reads all documents, but whose window or threshold is never met."""

    def events(self, customers: int, seconds: float) -> list[Event]:
        """The events of so many seconds, in order, each in a millisecond of its own."""
        events, last = [], 0
        for number, (moment, kind, fields) in enumerate(sorted(self.rows(Random(1), customers, seconds))):
            last = max(last + 1, _START_MS + int(moment * 1000))
            events.append(Event(last, kind, (f"d{number}", *fields)))
        return events

    def typical(self, random: Random) -> tuple[int, int]:
        """A window in ms and a threshold."""
        return 1000 * random.randint(*self.windows_s), random.randint(*self.thresholds)

    def text(self, own: str, window_ms: int, least: int) -> str:
        """The query with its places filled."""
        return self.query.format(own=own, window=f"{window_ms} ms", least=least)


def _too_large_or_too_soon(random: Random) -> tuple[str, int, int]:
    if random.random() < 0.5:
        return f"[total > {random.randint(1000, 10**6)}]", random.randint(1, 60_000), 0
    return f"[total > {random.randint(1, 1000)}]", random.randint(1, 1000), 0


def _too_much_or_too_soon(random: Random) -> tuple[str, int, int]:
    if random.random() < 0.5:
        return "", random.randint(1, 60_000), random.randint(100, 10**6)
    return "", random.randint(1, 1000), random.randint(0, 100)


def _always_shipped(random: Random) -> tuple[str, int, int]:
    return f"[total > {random.randint(100, 1000)}]", random.randint(10_000, 60_000), 0


def _out_of_reach(least: int) -> Callable[[Random], tuple[str, int, int]]:
    """There are 60 windows: people round them, and the cost of totals follows their number."""
    return lambda random: ("", 10_000 * random.randint(1, 60), random.randint(least, 10**6))


_ORDER = "every a=Purchase(customer=?:customer:string)"
_WITHIN = "where timer:within(?:span:long msec)"


def _total(name: str, aggregate: str, crossing: str, thresholds: tuple[int, int], never: int) -> Operator:
    variable = {"count": "", "count distinct": "[shop->v]", "sum": "[amount->v]"}[name]
    return Operator(
        name,
        _payments,
        f"/payment{{own}}[card->k]{variable} GROUP{{{{k, {{window}}}}}} HAVING {aggregate} >= {{least}}",
        "select doc from Payment(customer=?:customer:string)#time(?:span:long msec) as p group by card"
        f" having {crossing}",
        (30, 90),
        thresholds,
        _out_of_reach(never),
    )


OPERATORS = [
    Operator(
        "FOLLOWED BY",
        _orders,
        "/order{own}[id->a] FOLLOWED BY{{a = b, {window}}} /ship[order->b]",
        f"select a.doc, b.doc from pattern [{_ORDER} -> (every b=Shipment(id=a.id)) {_WITHIN}]",
        (10, 10),
        (0, 0),
        _too_large_or_too_soon,
    ),
    Operator(
        "WHERE",
        _orders,
        "/order{own}[id->a][total->s] FOLLOWED BY{{a = b WHERE s - p > {least}, {window}}} /ship[order->b][paid->p]",
        f"select a.doc, b.doc from pattern [{_ORDER} -> (every b=Shipment(id=a.id)) {_WITHIN}]"
        " where a.total - b.paid > ?:least:long",
        (5, 15),
        (0, 50),
        _too_much_or_too_soon,
    ),
    Operator(
        "NEXT",
        _trains,
        "/train{own}[@id->a][delay->p] NEXT{{a = b WHERE q - p > {least}, {window}}} /train[@id->b][delay->q]",
        "select a.doc, b.doc from pattern [every a=Train(customer=?:customer:string) ->"
        f" b=Train(id=a.id) {_WITHIN}] where b.delay - a.delay > ?:least:long",
        (20, 60),
        (0, 30),
        _too_much_or_too_soon,
    ),
    Operator(
        "NOT FOLLOWED BY",
        _orders,
        "/order{own}[id->a] NOT FOLLOWED BY{{a = b, {window}}} /ship[order->b]",
        f"select a.doc from pattern [{_ORDER} -> (timer:interval(?:span:long msec) and not Shipment(id=a.id))]",
        (8, 20),
        (0, 0),
        _always_shipped,
    ),
    _total("count", "count()", "count(*) = ?:least:long", (4, 8), 100),
    _total(
        "count distinct",
        "count(distinct v)",
        "count(distinct shop) = ?:least:long and window(shop).countOf(other => other = p.shop) = 1",
        (4, 7),
        11,
    ),
    _total("sum", "sum(v)", "sum(amount) >= ?:least:long and sum(amount) - amount < ?:least:long", (500, 900), 20_000),
]


def broker_of(queries: Iterable[str], broker: Broker | None = None) -> Broker:
    """A broker whose joins are named by their numbers."""
    broker = Broker() if broker is None else broker
    report = broker.register_many((str(number), query, "xscl") for number, query in enumerate(queries))
    assert not report.refused, report.refused[0]
    return broker


def table_of(events: Sequence[Event]) -> pa.Table:
    """Events as documents for `Broker.publish_batch`."""
    return pa.table(
        {
            "document_id": [each.values[0] for each in events],
            "payload": [_XML[each.type].format(*each.values).encode() for each in events],
            "timestamp": pa.array([each.time_ms for each in events], pa.timestamp("ms", "UTC")),
        }
    )


class Passes:
    """Publishes the same documents again and again, each time later, and then lets all windows pass."""

    def __init__(self, broker: Broker, events: Sequence[Event], streams: Sequence[str] | None = None) -> None:
        self.end_ms = events[-1].time_ms + _LONGEST_WINDOW_MS + 2
        """When the first pass ends."""
        self._broker, self._table = broker, table_of(events)
        if streams is not None:
            self._table = self._table.append_column("stream", pa.array(streams))
        self._length_ms, self._shift_ms = self.end_ms - events[0].time_ms + 1, 0

    def run(self) -> tuple[pa.Table, float]:
        """The notifications of one pass, and its CPU seconds on one thread, parsing and results included."""
        times = pc.add(self._table["timestamp"], pa.scalar(self._shift_ms, pa.duration("ms")))
        table, end = self._table.set_column(2, "timestamp", times), self.end_ms + self._shift_ms
        began = time.thread_time()
        reports = (
            self._broker.publish_batch(table, threads=1),
            self._broker.advance_batch(from_microseconds(end * 1000)),
        )
        seconds = time.thread_time() - began
        self._shift_ms += self._length_ms
        assert not any(each.dead_letters.num_rows for each in reports), reports
        return pa.concat_tables(each.notifications for each in reports), seconds

    def run_singly(self) -> tuple[list[Notification], float]:
        """As `run`, with one `publish` for each document."""
        ids, payloads = (self._table[name].to_pylist() for name in ("document_id", "payload"))
        times_ms = self._table["timestamp"].cast(pa.int64()).to_pylist()
        documents = [
            Document(name, payload, timestamp=from_microseconds((time_ms + self._shift_ms) * 1000))
            for name, payload, time_ms in zip(ids, payloads, times_ms, strict=True)
        ]
        end = from_microseconds((self.end_ms + self._shift_ms) * 1000)
        began = time.thread_time()
        reports = [*map(self._broker.publish, documents), self._broker.advance(end)]
        seconds = time.thread_time() - began
        self._shift_ms += self._length_ms
        assert not any(each.dead_letters for each in reports)
        return [notification for report in reports for notification in report], seconds
