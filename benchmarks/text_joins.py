"""Joins on text: their CPU time beside the same conditions as filters, and their state beside keeping no XML."""

from __future__ import annotations

import math
import statistics
import time
from collections.abc import Iterator, Sequence
from datetime import timedelta
from itertools import batched
from random import Random

import pyarrow as pa
from lxml import etree
from tests.support.oracles.searches import Record

from benchmarks import data, literature
from benchmarks.measure import Figure, median_ratio
from sardonyx import Broker, BrokerSettings

__all__ = ["run"]

_START_MS = 1_600_000_000_000
_BATCHES = 6
_BAR = 2
_OPERATORS = {
    "QUIET": "QUIET{a, 3650 d}",
    "FOLLOWED BY": "FOLLOWED BY{a = b, 3650 d} /retraction[of->b]",
    "NOT FOLLOWED BY": "NOT FOLLOWED BY{a = b, 3650 d} /review[of->b]",
    "GROUP": "GROUP{1 min} HAVING count() >= 5",
}
_BLOCK = "/PubmedArticle/MedlineCitation->citation[PMID->a]"
_RESULTS = {
    "an id": "<retracted pmid='{$a}'/>",
    "an id and a title": "<retracted pmid='{$a}'>{$citation/Article/ArticleTitle}</retracted>",
}


def _searches(vocabulary: literature.Vocabulary, count: int) -> list[str]:
    """Searches in several fields of the document element."""
    return [literature.filter_by_hand(search) for search in literature.searches(vocabulary, count)]


def _searches_below_root(vocabulary: literature.Vocabulary, count: int) -> list[str]:
    """The same searches, at the citation within each record."""
    relative = (query.replace("MedlineCitation/", "") for query in _searches(vocabulary, count))
    return [query.replace("/*", "/PubmedArticle/MedlineCitation", 1) for query in relative]


def _searches_in_sets(vocabulary: literature.Vocabulary, count: int) -> list[str]:
    """The same searches, at each record of a set."""
    return [f"/PubmedArticleSet{query}" for query in _searches(vocabulary, count)]


def _substrings(vocabulary: literature.Vocabulary, count: int) -> list[str]:
    """Two or three calls of `contains`, each on the title or the abstract."""
    chance = Random(1)
    fields = ["MedlineCitation/Article/ArticleTitle", "MedlineCitation/Article/Abstract"]

    def condition() -> str:
        return f"[contains({chance.choice(fields)}, '{chance.choice(vocabulary.words)}')]"

    return ["/*" + "".join(condition() for _ in range(chance.randint(2, 3))) for _ in range(count)]


_CONDITIONS = {
    "searches": (_searches, "MedlineCitation/PMID", 1),
    "searches below the root": (_searches_below_root, "PMID", 1),
    "searches in sets of ten": (_searches_in_sets, "MedlineCitation/PMID", 10),
    "contains": (_substrings, "MedlineCitation/PMID", 1),
}
"""Each kind of block, with the path of its key and the number of records in a document."""


def _set_of(records: Sequence[bytes]) -> bytes:
    elements = (etree.tostring(etree.fromstring(record)) for record in records)
    return b"<PubmedArticleSet>" + b"".join(elements) + b"</PubmedArticleSet>"


def _batches(payloads: Sequence[bytes]) -> Iterator[pa.Table]:
    for numbers in batched(range(len(payloads)), math.ceil(len(payloads) / _BATCHES), strict=False):
        times = pa.array([_START_MS + 1000 * number for number in numbers], pa.timestamp("ms", "UTC"))
        ids = list(map(str, numbers))
        yield pa.table({"document_id": ids, "payload": [payloads[number] for number in numbers], "timestamp": times})


def _broker(queries: Sequence[str], language: str, settings: BrokerSettings | None = None) -> Broker:
    broker = Broker(settings)
    assert not broker.register_many((str(number), query, language) for number, query in enumerate(queries)).refused
    return broker


def _publish(broker: Broker, batch: pa.Table) -> tuple[float, int]:
    """The CPU seconds and the number of notifications."""
    began = time.process_time()
    report = broker.publish_batch(batch, threads=1)
    seconds = time.process_time() - began
    assert not report.dead_letters.num_rows
    return seconds, report.notifications.num_rows


def compare_times(name: str, queries: Sequence[str], key: str, payloads: Sequence[bytes]) -> Iterator[Figure]:
    """Each operator after the `queries`, in turns with the queries as filters. The first batch builds the indexes."""
    filters = _broker(queries, "xpath")
    for operator, text in _OPERATORS.items():
        joins = _broker([f"{query}[{key}->a] {text}" for query in queries], "xscl")
        turns = [(*_publish(filters, batch), *_publish(joins, batch)) for batch in _batches(payloads)]
        filter_seconds, matches, join_seconds, notified = zip(*turns, strict=True)
        if operator == "QUIET":  # a set notifies once for each matching record
            assert sum(notified) + joins.advance_batch(timedelta(seconds=1)).notifications.num_rows >= sum(matches) > 0
        details = {
            "µs for a document as filters": statistics.median(filter_seconds) * 1e6 * _BATCHES / len(payloads),
            "matches for a document": sum(matches) / len(payloads),
        }
        ratio = median_ratio(join_seconds[1:], filter_seconds[1:])
        yield Figure("text_joins", f"{name} with {operator} / as filters", ratio, "times", _BAR, details=details)


def compare_states(payloads: Sequence[bytes]) -> Iterator[Figure]:
    """The state of one join with each result, as a multiple of its state when no results are built."""

    def state_bytes(result: str, settings: BrokerSettings | None) -> int:
        broker = _broker([f"SELECT {result} FROM {_BLOCK} {_OPERATORS['FOLLOWED BY']}"], "xscl", settings)
        for batch in _batches(payloads):
            _publish(broker, batch)
        return int(broker.stats()["join_state_bytes"])

    for name, result in _RESULTS.items():
        size = state_bytes(result, None)
        ratio = size / state_bytes(result, BrokerSettings(joins={"results": False}))
        details = {
            "bytes for a document": size / len(payloads),
            "with SELECT *": state_bytes("*", None) / len(payloads),
        }
        yield Figure("text_joins", f"state for {name} / without results", ratio, "times", _BAR, details=details)


def run(full: bool, size: int | None = None) -> Iterator[Figure]:
    """`size` subscriptions to records of PubMed."""
    by_pmid = {etree.fromstring(each).findtext("*/PMID"): each for each in data.citations(1_000 if full else 300)}
    payloads = list(by_pmid.values())
    vocabulary = literature.Vocabulary([Record(each, literature.FIELDS, literature.DEFAULT) for each in payloads[:300]])
    for name, (queries, key, record_count) in _CONDITIONS.items():
        documents = payloads if record_count == 1 else [*map(_set_of, batched(payloads, record_count, strict=False))]
        yield from compare_times(name, queries(vocabulary, size or (40_000 if full else 5_000)), key, documents)
    yield from compare_states(payloads)
