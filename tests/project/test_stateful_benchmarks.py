"""The benchmarks of the operators of joins, in tiny sizes. Each of them compares its answers by itself."""

from __future__ import annotations

import pytest
from benchmarks import generated, optional_conditions, stateful, text_joins
from benchmarks.esper import beside_esper
from benchmarks.operators import OPERATORS, Operator

from tests.support.oracles.esper import Esper


@pytest.mark.parametrize("operator", OPERATORS, ids=lambda each: each.name)
def test_near_misses_add_no_notifications(operator: Operator) -> None:
    many, few, ratio = stateful.shared(operator, 300, customers=30, rounds=1)
    assert many.details["notifications"] == few.details["notifications"] > 0
    assert ratio.name == f"{operator.name}, 300 against 3"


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
