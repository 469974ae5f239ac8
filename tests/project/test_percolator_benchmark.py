"""The benchmark of text searches, in tiny sizes. It compares the answers of its contenders by itself."""

from __future__ import annotations

import sys

import pytest
from benchmarks import generated, literature, percolator

from sardonyx import Broker, search_filter
from tests.support.oracles.searches import AllOf, Near, Record, terms


def workload(count: int) -> tuple[list[AllOf], list[Record]]:
    records = [Record(each, literature.FIELDS, literature.DEFAULT) for each in generated.citations(20)]
    return literature.searches(literature.Vocabulary(records), count), records


def test_both_spellings_of_the_searches_have_the_answers_of_the_model() -> None:
    searches, records = workload(100)
    assert any(50 <= len(list(terms(search))) <= 200 for search in searches)
    assert sum(isinstance(search.operands[0], Near) for search in literature.with_proximity(searches)) == 10
    expected = [n for n, search in enumerate(searches) if records[0].hits(search) is not None]
    assert expected
    typed = [search_filter(literature.typed(each), literature.FIELDS, default=literature.DEFAULT) for each in searches]
    for queries in (typed, map(literature.filter_by_hand, searches)):
        assert sorted(map(int, Broker.open(dict(enumerate(queries))).match(records[0].payload))) == expected


@pytest.mark.soak
def test_every_contender_runs() -> None:
    searches, records = workload(300)
    figures = [
        *percolator.among_ourselves(searches, records, rounds=1, against=sys.executable),
        *percolator.beside_lucene(searches, records, rounds=1),
    ]
    assert all(figure.value > 0 for figure in figures)
    assert sorted(figure.bar for figure in figures if figure.bar) == [1.1, 1.1, 1.3, 3, 20, 20]
