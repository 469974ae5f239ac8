"""The benchmarks of the operators of joins, in tiny sizes. Each of them compares its answers by itself."""

from __future__ import annotations

from random import Random

import pytest
from benchmarks import generated, optional_conditions, stateful, text_joins
from benchmarks.esper import beside_esper
from benchmarks.operators import OPERATORS, Operator, Passes, broker_of

from tests.support.oracles.esper import Esper


@pytest.mark.parametrize("operator", OPERATORS, ids=lambda each: each.name)
def test_near_misses_add_no_notifications(operator: Operator) -> None:
    many, few, ratio = stateful.shared(operator, 300, customers=30, rounds=1)
    assert many.details["notifications"] == few.details["notifications"] > 0
    assert ratio.name == f"{operator.name}, 300 against 3"


@pytest.mark.parametrize("operator", OPERATORS, ids=lambda each: each.name)
def test_single_calls_have_the_answers_of_a_batch(operator: Operator) -> None:
    queries = (operator.text(f"[customer = 'c{number}']", *operator.typical(Random(number))) for number in range(20))
    passes = Passes(broker_of(queries), operator.events(20, 120))
    in_batch = [(row["subscription_id"], tuple(row["documents"])) for row in passes.run()[0].to_pylist()]
    assert sorted((each.subscription_id, each.documents) for each in passes.run_singly()[0]) == sorted(in_batch) != []


def test_a_join_on_articles_keeps_little_more_than_without_results() -> None:
    for figure in text_joins.compare_states(generated.citations(12)):
        assert 1 < figure.value < figure.details["with SELECT *"] / figure.details["bytes for a document"]


def test_optional_conditions_take_at_most_twice_the_state_of_the_padded_form() -> None:
    figures = list(optional_conditions.run(full=False, size=100))
    assert len(figures) == 7
    assert all(0 < figure.value <= 2 for figure in figures)


@pytest.mark.soak
def test_the_workloads_have_the_answers_of_esper() -> None:
    with Esper() as esper:
        for operator in OPERATORS:
            assert not list(beside_esper(esper, operator, 200, rounds=0))
