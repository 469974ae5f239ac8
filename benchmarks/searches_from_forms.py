"""Saved searches from forms with optional fields, beside NumPy columns written by hand and Event Ruler."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

import pyarrow as pa

from benchmarks import forms
from benchmarks.contenders import interleaved_us, require_same_answers, sardonyx
from benchmarks.data import corpus
from benchmarks.measure import Figure, cpu_ms_in_turns
from benchmarks.peers.numpy_columns import NumpyColumns
from sardonyx import Broker

__all__ = ["CASES", "Case", "beside_event_ruler", "beside_numpy", "run"]

_SEARCHES = 100_000
_GROWTH = 10
_RULES = 500
"""Event Ruler gets only so many searches, since it is slow to load rules with ranges and to warm up on them."""


@dataclass(frozen=True, slots=True)
class Case:
    """One search form."""

    name: str
    workload: Callable[[int], forms.Workload]
    """Makes the workload with so many searches."""
    numpy_bar: float = 2
    """How many times as long as NumPy a document may take."""
    pad: Callable[[forms.Workload], forms.Workload] | None = None
    """Rewrites the searches so that all have the same conditions, and the same answers as before."""


CASES = (
    Case("flats with ranges", partial(forms.flats, lists=False, words=False)),
    Case("flats with ranges and lists", partial(forms.flats, words=False)),
    Case("flats with ranges, lists and words", forms.flats),
    Case("flats in one city", partial(forms.flats, cities=1), numpy_bar=3),
    Case("flats with an optional city", partial(forms.flats, anywhere=0.1)),
    Case("stock quotes", forms.stock, pad=forms.padded),
    Case("XRechnung invoices", lambda count: forms.invoices(count, corpus("XRechnung"))),
)


class _Registered:
    """A broker with the searches of a workload, which has decided all of them and given the expected answers."""

    def __init__(self, workload: forms.Workload, expected: list[list[int]]) -> None:
        queries = workload.queries()
        table = pa.table({"subscription_id": [str(number) for number in range(len(queries))], "query": queries})
        self._documents = pa.array(workload.documents)
        self.broker = Broker(namespaces=dict(workload.namespaces))
        began = time.process_time()
        report = self.broker.register_many(table)
        self.broker.compact()
        self.searches_per_second = len(queries) / (time.process_time() - began)
        assert not report.refused, report.refused[:3]
        found = self.broker.match_batch(self._documents, threads=1)
        assert not found.dead_letters(), f"undecided searches: {found.dead_letters()[:3]}"
        for number, (ids, wanted) in enumerate(zip(found.ids(), expected, strict=True)):
            assert sorted(map(int, ids)) == wanted, f"document {number}: Sardonyx and NumPy disagree"
        self.details = {"matches": found.matches.num_rows / len(expected), "warnings": len(report.warnings)}

    def match_all(self) -> None:
        self.broker.match_batch(self._documents, threads=1)

    def memory_bytes(self) -> int:
        stats = self.broker.stats()
        return stats["index_bytes"] + stats["cache_bytes"]


def beside_numpy(case: Case, count: int, other_count: int, rounds: int) -> Iterator[Figure]:
    """The figures with `count` searches, and how time and memory grow between that number and `other_count`."""
    fewer, more = sorted((count, other_count))
    largest = case.workload(more)
    ours: dict[int, _Registered] = {}
    works: dict[tuple[str, int], Callable[[], object]] = {}
    for size in (fewer, more):
        workload = largest.first(size)
        columns = NumpyColumns(workload)
        expected = columns.answers()
        ours[size] = _Registered(workload, expected)
        works["Sardonyx", size] = ours[size].match_all
        works["NumPy", size] = columns.match_all
        if case.pad and size == count:
            works["Sardonyx, padded", size] = _Registered(case.pad(workload), expected).match_all
    times = cpu_ms_in_turns(works, rounds, len(largest.documents))

    title = f"searches from forms, {case.name}"
    for (name, size), milliseconds in times.items():
        yield Figure(title, f"{name}, {size:,} searches", milliseconds * 1000, "µs/document")
    main = ours[count]
    population = f"{count:,} searches"
    ratio = times["Sardonyx", count] / times["NumPy", count]
    yield Figure(title, f"Sardonyx / NumPy, {population}", ratio, "times", case.numpy_bar, details=main.details)
    if case.pad:
        ratio = times["Sardonyx", count] / times["Sardonyx, padded", count]
        yield Figure(title, f"as written / padded, {population}", ratio, "times", 2)
    growth = f"{more:,} searches against {fewer:,}"
    yield Figure(title, f"time, {growth}", times["Sardonyx", more] / times["Sardonyx", fewer], "times", more / fewer)
    ratio = ours[more].memory_bytes() / ours[fewer].memory_bytes()
    yield Figure(title, f"index and caches, {growth}", ratio, "times", more / fewer)
    stats = main.broker.stats()
    yield Figure(title, f"index, {population}", stats["index_bytes"] / count, "bytes/search", 200, details=stats)
    yield Figure(title, f"registration, {population}", main.searches_per_second, "searches/s", 100_000, at_least=True)


def beside_event_ruler(case: Case, count: int, rounds: int) -> Iterator[Figure]:
    """Both engines with `count` searches, or nothing if Event Ruler cannot express them. It gets the fields as JSON."""
    from benchmarks.peers.event_ruler import event_ruler

    workload = case.workload(count)
    rules = workload.rules()
    if rules is None:
        return
    events = [json.dumps(values, separators=(",", ":")).encode() for values in workload.values]
    namespaces = json.dumps(dict(workload.namespaces))
    with (
        sardonyx(sys.executable, workload.queries(), workload.documents, namespaces=namespaces) as ours,
        event_ruler(rules, events) as ruler,
    ):
        contenders = {"Sardonyx": ours, "Event Ruler": ruler}
        require_same_answers(contenders)
        times = interleaved_us(contenders, rounds)
    title = f"searches from forms, {case.name}, only {count:,} searches"
    for name in contenders:
        yield Figure(title, name, times[name], "µs/document")
    about = f"both engines have only {count:,} searches, since Event Ruler is slow to start with many ranges"
    yield Figure(title, "Event Ruler / Sardonyx", times["Event Ruler"] / times["Sardonyx"], "times", about=about)


def run(full: bool, size: int | None = None) -> Iterator[Figure]:
    """Each case with `size` searches, by default 100,000, and with a tenth of them or, if `full`, ten times as many."""
    count = size or _SEARCHES
    rounds = 15 if full else 7
    for case in CASES:
        yield from beside_numpy(case, count, count * _GROWTH if full else count // _GROWTH, rounds)
    for case in CASES:
        yield from beside_event_ruler(case, min(count, _RULES), rounds)
