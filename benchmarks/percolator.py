"""Text searches on records of PubMed, with and without hits, beside Lucene Monitor."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack

from tests.support.oracles import lucene
from tests.support.oracles.lucene import Configuration
from tests.support.oracles.searches import AllOf, Record, terms

from benchmarks import literature
from benchmarks.contenders import Contender, interleaved_us, require_same_answers, sardonyx
from benchmarks.data import citations
from benchmarks.literature import DEFAULT, FIELDS
from benchmarks.measure import Figure
from sardonyx import search_filter

__all__ = ["among_ourselves", "beside_lucene", "run"]

_RECORDS = 5_000
_SAMPLE = 500
"""The records on which Sardonyx is compared with itself, since the last release is slow on long searches."""
_SINGLE_RECORDS = 50
"""The records that Lucene gets one by one."""
_MOST_WARM_UPS = 8
_PLAIN = "Sardonyx"
_HITS = "Sardonyx with hits"
_SINGLY = "Sardonyx, one record a call"
_NEAR = "Sardonyx with proximity in a tenth"
_BY_HAND = "Sardonyx, filters by hand"
_OTHER = "the other installation, filters by hand"
_LUCENE_ALL = "Lucene, all records in one batch"
_LUCENE_BATCHES = "Lucene, batches of 1,000"
_LUCENE_SINGLY = "Lucene, one record a call"
_HIGHLIGHTS = "Lucene with highlights"
_CONFIGURATIONS = {
    _LUCENE_ALL: (Configuration(passes=0, decomposes=False, highlights=False, batch=_RECORDS), _RECORDS),
    _LUCENE_BATCHES: (Configuration(passes=0, decomposes=False, highlights=False, batch=1_000), 1_000),
    _LUCENE_SINGLY: (Configuration(passes=8, decomposes=True, highlights=False, batch=1), _SINGLE_RECORDS),
    _HIGHLIGHTS: (Configuration(passes=8, decomposes=True, highlights=True, batch=1), _SINGLE_RECORDS),
}
"""The fastest configuration for each case, and the most records that it gets. benchmarks/README.md has the others."""


class _Lucene:
    """One configuration of Lucene, which has run until a pass left the JIT compiler little to do."""

    def __init__(self, monitor: lucene.Monitor, configuration: Configuration, count: int) -> None:
        self._monitor = monitor
        self._configuration = configuration
        self.answers = monitor.matches(configuration, count)
        for _ in range(_MOST_WARM_UPS):
            matching, compiling = monitor.seconds(configuration, len(self.answers), 1)
            if compiling < matching / 5:
                break

    def cpu_seconds(self, passes: int) -> float:
        return self._monitor.seconds(self._configuration, len(self.answers), passes)[0]


def _filters(searches: Sequence[AllOf]) -> list[str]:
    return [search_filter(literature.typed(search), FIELDS, default=list(DEFAULT)) for search in searches]


def _times(title: str, times: Mapping[str, float]) -> Iterator[Figure]:
    return (Figure(title, name, time, "µs/document") for name, time in times.items())


def beside_lucene(searches: Sequence[AllOf], records: Sequence[Record], rounds: int) -> Iterator[Figure]:
    """Sardonyx parses the XML, and Lucene gets the text of the fields. Different answers end the benchmark."""
    title = f"percolator, {len(searches):,} searches"
    queries = _filters(searches)
    payloads = [record.payload for record in records]
    with ExitStack() as stack:
        ours = stack.enter_context(sardonyx(sys.executable, queries, payloads))
        yield Figure(title, "matches", sum(map(len, ours.answers)) / len(records), "a record")
        yield Figure(title, f"{_PLAIN}, peak memory", ours.peak_megabytes(), "MB")
        monitor = stack.enter_context(lucene.monitor(searches, records))
        first = payloads[:_SINGLE_RECORDS]
        contenders: dict[str, Contender] = {
            _PLAIN: ours,
            _SINGLY: stack.enter_context(sardonyx(sys.executable, queries, first, "match")),
            _HITS: stack.enter_context(sardonyx(sys.executable, queries, first, "hits")),
            **{name: _Lucene(monitor, *each) for name, each in _CONFIGURATIONS.items()},
        }
        require_same_answers(contenders)
        times = interleaved_us(contenders, rounds)
    yield from _times(title, times)
    for theirs, own, bar in (
        (_LUCENE_ALL, _PLAIN, 20),
        (_LUCENE_BATCHES, _PLAIN, None),
        (_LUCENE_SINGLY, _SINGLY, None),
        (_HIGHLIGHTS, _HITS, 20),
    ):
        yield Figure(title, f"{theirs} / {own}", times[theirs] / times[own], "times", bar, at_least=True)


def among_ourselves(
    searches: Sequence[AllOf], records: Sequence[Record], rounds: int, against: str | None
) -> Iterator[Figure]:
    """What hits and proximity add to plain matching, and plain matching beside that of another installation."""
    title = f"percolator, {len(searches):,} searches on {len(records):,} records"
    queries = _filters(searches)
    work = {
        _PLAIN: (sys.executable, queries, "match_batch"),
        _HITS: (sys.executable, queries, "hits"),
        _NEAR: (sys.executable, _filters(literature.with_proximity(searches)), "match_batch"),
    }
    ratios = [(_HITS, _PLAIN, 3.0), (_NEAR, _PLAIN, 1.3)]
    if against:
        by_hand = list(map(literature.filter_by_hand, searches))
        work |= {_BY_HAND: (sys.executable, by_hand, "match_batch"), _OTHER: (against, by_hand, "match_batch")}
        ratios += [(_PLAIN, _OTHER, 1.1), (_BY_HAND, _OTHER, 1.1)]
    payloads = [record.payload for record in records]
    with ExitStack() as stack:
        contenders = {
            name: stack.enter_context(sardonyx(python, some, payloads, method))
            for name, (python, some, method) in work.items()
        }
        require_same_answers({name: each for name, each in contenders.items() if name != _NEAR})
        times = interleaved_us(contenders, rounds)
    yield from _times(title, times)
    for name, baseline, bar in ratios:
        yield Figure(title, f"{name} / {baseline}", times[name] / times[baseline], "times", bar)


def run(full: bool, against: str | None = None, size: int | None = None) -> Iterator[Figure]:
    """With `size` searches, by default 20,000 and, if `full`, also 200,000.

    It leaves out the records that Lucene cuts into other words, such as those with addresses or subscripts of letters.
    """
    records = list(filter(lucene.tokenises_alike, (Record(each, FIELDS, DEFAULT) for each in citations(_RECORDS))))
    mean_bytes = sum(len(record.payload) for record in records) / len(records)
    yield Figure("percolator", f"mean size of {len(records):,} records", mean_bytes, "bytes")
    vocabulary = literature.Vocabulary(records)
    for count in (size,) if size else (20_000, 200_000) if full else (20_000,):
        searches = literature.searches(vocabulary, count)
        mean_terms = sum(1 for search in searches for _ in terms(search)) / count
        yield Figure("percolator", f"mean length of {count:,} searches", mean_terms, "terms")
        yield from among_ourselves(searches, records[:: max(1, len(records) // _SAMPLE)], 7 if full else 5, against)
        yield from beside_lucene(searches, records, 5 if full else 3)
