"""The suites and workloads of the literature, in SQL."""

from __future__ import annotations

import json
from typing import Any

import pytest

from sardonyx import Broker, BrokerSettings, Subscription
from sardonyx.workloads import load
from tests.relational.answers import told
from tests.relational.conftest import ALONE, SPARK, Open
from tests.support.cases import corpus_cases
from tests.support.cases.yfilter import answers, documents, queries
from tests.support.shared_data import CASES, needs_cases

ENGINES = ("sqlite", "postgresql", "duckdb")
LARGE = 100_000
"""Bytes of documents that tell of limits, and nothing of SQL."""


@pytest.mark.parametrize("engine", [*ENGINES, ALONE])
def test_yfilter_suites(engine: str, opened: Open) -> None:
    """2,200 queries on 100 documents are answered as YFilter answered them."""
    groups = ("simple_paths", "simple_predicates", "nested_paths")
    store, matcher = opened()
    store.register_many(
        [(f"{group}/{number}", query) for group in groups for number, query in enumerate(queries(group))]
    )
    # PostgreSQL alone evaluates every nested path by itself.
    chosen = documents()[: 5 if engine == ALONE else None]
    found = matcher.match_batch([path.read_bytes() for path in chosen]).ids()
    for position, ids in enumerate(found):
        assert set(ids) == {f"{group}/{number}" for group in groups for number in answers(group, position)}


@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("workload", ["stock", "nasa"])
@pytest.mark.parametrize("engine", [*ENGINES, ALONE])
def test_workloads(engine: str, opened: Open, workload: str) -> None:
    """Ranges of numbers, and bushy queries, some of which are removed in between."""
    made = load(workload, documents=5 if engine == ALONE else 40, subscriptions=2_000)
    texts = list(made.documents)
    store, matcher = opened()
    oracle = Broker(BrokerSettings(matcher="naive"))
    for one in (store, oracle):
        one.register_many(made.batches())
    assert matcher.match_batch(texts).ids() == oracle.match_batch(texts).ids()
    gone = [str(number) for number in range(1, 2_001, 3)]
    assert store.unregister(gone) == oracle.unregister(gone) == []
    assert matcher.match_batch(texts).ids() == oracle.match_batch(texts).ids()


@pytest.mark.parametrize("engine", ENGINES)
def test_corpus(engine: str, opened: Open) -> None:
    """All queries of the corpus on all of its documents, those that are refused included."""
    corpus = corpus_cases.load()
    given = [
        Subscription(f"{case.name}/{number}", query, namespaces=case.namespaces or None)
        for case in corpus
        for number, query in enumerate(case.matches)
    ]
    documents = [document for case in corpus for document in case.documents if len(document) < LARGE]
    store, matcher = opened()
    oracle = Broker(BrokerSettings(matcher="naive"))
    assert store.register_many(given).refused == oracle.register_many(given).refused
    assert told(matcher.match_batch(documents)) == told(oracle.match_batch(documents))


@needs_cases
@pytest.mark.parametrize("engine", [*ENGINES, SPARK])
def test_cases(engine: str, opened: Open) -> None:
    """All filters and transformations of the shared cases together, on all of their documents."""
    cases: list[dict[str, Any]] = json.loads(CASES.read_text(encoding="utf-8"))
    given = [
        Subscription(f"{case['id']}/{number}", entry["text"], entry["lang"], entry["namespaces"] or None)
        for case in cases
        for number, entry in enumerate(case["subscriptions"])
        if entry["lang"] in ("xpath", "xquery")
    ]
    payloads = [corpus_cases.payload(entry) for case in cases for entry in case["documents"]]
    documents = [payload for payload in payloads if len(payload) < LARGE]
    store, matcher = opened()
    oracle = Broker(BrokerSettings(matcher="naive"))
    assert store.register_many(given).refused == oracle.register_many(given).refused
    found = matcher.match_batch(documents)
    assert told(found) == told(oracle.match_batch(documents))
    assert found.matches.num_rows > len(documents)
