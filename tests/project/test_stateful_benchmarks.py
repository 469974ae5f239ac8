"""The benchmarks of the operators of joins, in tiny sizes. Each of them compares its answers by itself."""

from __future__ import annotations

import pytest
from benchmarks import stateful
from benchmarks.esper import beside_esper
from benchmarks.operators import OPERATORS, Operator

from tests.support.oracles.esper import Esper


@pytest.mark.parametrize("operator", OPERATORS, ids=lambda each: each.name)
def test_near_misses_add_no_notifications(operator: Operator) -> None:
    many, few, ratio = stateful.shared(operator, 300, customers=30, rounds=1)
    assert many.details["notifications"] == few.details["notifications"] > 0
    assert ratio.name == f"{operator.name}, 300 against 3"


@pytest.mark.soak
def test_the_workloads_have_the_answers_of_esper() -> None:
    with Esper() as esper:
        for operator in OPERATORS:
            assert not list(beside_esper(esper, operator, 200, rounds=0))
