"""Orders against 10 to 100,000 subscriptions of two equalities, beside Event Ruler, lxml, pugixml and simdxml."""

from __future__ import annotations

import json
import random
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from benchmarks.contenders import Local, Process, interleaved_us, require_same_answers, sardonyx
from benchmarks.measure import Figure

__all__ = ["Orders", "orders", "run"]

_REGIONS = 10
_ON_JSON = "Sardonyx on JSON"
_LOOP_EVALUATIONS = 100_000
"""A loop gets only as many documents as take this many evaluations, and at least two."""
_CHART = "The cost of one order"
_CURVES = {"lxml": "lxml, query by query", "Event Ruler": "AWS Event Ruler, on JSON", "Sardonyx": "Sardonyx"}
"""The contenders in the README's chart, with their labels."""


@dataclass(frozen=True, slots=True)
class Orders:
    """One workload: XPath over XML, and XPath and Event Ruler's rules over JSON."""

    queries: list[str]
    documents: list[bytes]
    rules: list[dict[str, list[str]]]
    events: list[dict[str, Any]]

    def json_queries(self) -> list[str]:
        """The queries for the events."""
        return [query.replace("/order", "/json", 1) for query in self.queries]

    def json_documents(self) -> list[bytes]:
        """The events as compact JSON."""
        return [json.dumps(event, separators=(",", ":")).encode() for event in self.events]


def _xml(name: str, value: object) -> str:
    if isinstance(value, list):
        return "".join(_xml(name, each) for each in value)
    content = "".join(_xml(*field) for field in value.items()) if isinstance(value, dict) else value
    return f"<{name}>{content}</{name}>"


def _key(number: int) -> dict[str, str]:
    return {"customer": f"c{number // _REGIONS}", "region": f"r{number % _REGIONS}"}


def orders(subscriptions: int, items: int, count: int = 2_000) -> Orders:
    """Orders of three fields and `items` line items that nobody reads. Every other order has one match."""
    draw = random.Random(1).randrange
    events = []
    for number in range(count):
        event: dict[str, Any] = {**_key(draw(subscriptions) + number % 2 * subscriptions), "total": draw(10_000)}
        if items:
            event["item"] = [
                {"sku": f"SKU-{draw(10**6):06}", "name": f"Article {draw(10**4)}", "price": draw(10**4) / 100}
                for _ in range(items)
            ]
        events.append(event)
    keys = [_key(number) for number in range(subscriptions)]
    return Orders(
        ["/order[customer = '{customer}' and region = '{region}']".format(**key) for key in keys],
        [_xml("order", event).encode() for event in events],
        [{name: [value] for name, value in key.items()} for key in keys],
        events,
    )


def _compare(subscriptions: int, items: int, pythons: dict[str, str], rounds: int) -> Iterator[Figure]:
    from benchmarks.peers.event_ruler import event_ruler
    from benchmarks.peers.lxml_loop import LxmlLoop
    from benchmarks.peers.xpath_loops import LOOPS

    work = orders(subscriptions, items)
    events = work.json_documents()
    size = sum(map(len, work.documents)) / len(work.documents)
    title = f"{subscriptions:,} subscriptions, orders of {size:,.0f} bytes"
    contenders: dict[str, Local | Process] = {}
    with ExitStack() as stack:
        for name, python in pythons.items():
            for label, method in ((name, "match_batch"), (f"{name}, one call each", "match")):
                contenders[label] = stack.enter_context(sardonyx(python, work.queries, work.documents, method))
        for label, method in ((_ON_JSON, "match_batch"), (f"{_ON_JSON}, one call each", "match")):
            ours = sardonyx(sys.executable, work.json_queries(), events, method, json_documents=True)
            contenders[label] = stack.enter_context(ours)
        contenders["Event Ruler"] = stack.enter_context(event_ruler(work.rules, events))
        for name, loop in {"lxml": lambda queries: LxmlLoop(queries).match, **LOOPS}.items():
            contenders[name] = Local(loop(work.queries), work.documents[: max(2, _LOOP_EVALUATIONS // subscriptions)])
        require_same_answers(contenders)
        times = interleaved_us(contenders, rounds)
        peaks = {name: each.peak_megabytes() for name, each in contenders.items() if isinstance(each, Process)}
    for name, time in times.items():
        yield Figure(title, name, time, "µs/document")
    if items:
        for name, label in _CURVES.items():
            yield Figure(_CHART, label, times[name], "µs of CPU time", at=subscriptions, axis="subscriptions")
    for name, peak in peaks.items():
        yield Figure(title, f"{name}, peak RSS", peak, "MB")
    ratio = times["Event Ruler"] / times["Sardonyx"]
    yield Figure(title, "Event Ruler / Sardonyx", ratio, "times", 2 if subscriptions == 100_000 else None, True)
    yield Figure(title, f"Event Ruler / {_ON_JSON}", times["Event Ruler"] / times[_ON_JSON], "times", 1, True)


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """Both sizes of order at each number of subscriptions; `against` is the interpreter of another installation."""
    pythons = {"Sardonyx": sys.executable, **({"other": against} if against else {})}
    for subscriptions in (100_000, 1_000, 10):
        for items in (0, 24):
            yield from _compare(subscriptions, items, pythons, 75 if full else 25)
