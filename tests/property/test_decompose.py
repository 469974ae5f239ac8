"""Decomposed queries against the naive matcher: exact conjunctions are the query, others never miss a document."""

import pyarrow as pa

from sardonyx import _core
from tests.property.profiles import PROFILE, SEED, few_or
from tests.support.drivers import engine
from tests.support.generators import documents, populations, xquery_populations
from tests.support.generators.expressions import NAMESPACES
from tests.support.generators.pick import RandomPick
from tests.support.oracles import libxml2, reference_tree
from tests.support.oracles.decomposed import Decomposed


def test_filters() -> None:
    """A document satisfies a filter where an exact conjunction holds, and only where some conjunction does."""
    exact = necessary = 0
    for round_ in range(few_or(30, PROFILE.populations * 2)):
        pick = RandomPick(SEED * 1_000_003 + round_)
        rows = [
            {"subscription_id": str(row), "query": query.text(), "namespaces": NAMESPACES, "ignore_namespaces": loose}
            for row, (query, loose) in enumerate((populations.query(pick), pick.chance(10)) for _ in range(60))
        ]
        index = _core.Index()
        assert index.register(engine.table(rows)) == []
        decomposed = Decomposed(engine.table(rows))
        for _ in range(8):
            document = documents.generate(pick)
            text = libxml2.written_out(document.text)
            root = reference_tree.build(libxml2.parse(text.encode(document.encoding)))
            matched = set(index.match(document.payload, matcher="naive"))
            for row, subscription in enumerate(rows):
                holding = list(decomposed.holding(row, root))
                where = f"{subscription['query']} on {text}"
                if str(row) in matched:
                    assert holding, f"misses {where}"
                    assert any(holding) or not all(c["exact"] for c in decomposed.conjunctions[row]), where
                else:
                    assert not any(holding), f"wrongly matches {where}"
                exact += any(holding)
                necessary += not any(holding) and bool(holding)
    assert exact > 500
    assert necessary > 100


def test_transformations() -> None:
    """A document that a transformation gives anything for, or fails on, is never missed."""
    found = passed_over = 0
    for round_ in range(PROFILE.populations):
        pick = RandomPick(SEED * 1_000_003 + round_)
        queries = [xquery_populations.Overlapping(pick).query() for _ in range(30)]
        table = engine.transformation_table(
            {"subscription_id": str(row), "query": query} for row, query in enumerate(queries)
        )
        index = _core.Index(strategy="naive")
        refused = {row for row, _, _ in index.register(table)}
        decomposed = Decomposed(table)
        assert {error["row"] for error in decomposed.errors} == refused
        for _ in range(5):
            payload = xquery_populations.document(pick)
            root = reference_tree.build(libxml2.parse(payload))
            results, failed = engine.transformed(index, payload)
            wanted = {subscription_id for subscription_id, _ in results} | set(failed)
            for row, query in enumerate(queries):
                holds = any(True for _ in decomposed.holding(row, root))
                assert holds or str(row) not in wanted, f"misses {query} on {payload!r}"
                found += str(row) in wanted
                passed_over += not holds
    assert found > 100
    assert passed_over > 100


def test_rows_are_those_of_all_batches() -> None:
    """A table of several chunks, of which one row is refused in each."""
    rows = [{"subscription_id": "a", "query": "/a["}, {"subscription_id": "b", "query": "/a[b or c]/d"}]
    batch = engine.table(rows)
    found = Decomposed(pa.Table.from_batches([batch, batch]))
    assert [error["row"] for error in found.errors] == [0, 2]
    assert {row: len(conjunctions) for row, conjunctions in found.conjunctions.items()} == {1: 2, 3: 2}
