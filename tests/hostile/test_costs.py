"""Costly work is charged to the document's budget, and cheap subscriptions are still answered.

The budget counts work, so these outcomes are deterministic. `benchmarks/worst_cases.py` measures the CPU time.
"""

import pytest

from tests.hostile.cases import CASES
from tests.hostile.measure import measure

MEGABYTES = 1_000
WITHIN_BUDGET = {
    "unequal", "positions", "long_constants", "nested_text", "nested_text_patterns", "nested_numbers",
    "different_names", "unknown_names", "chains", "many_values", "many_nodes", "copied_groups", "transformed_nodes",
    "transformed_chains", "sorted_texts", "crowd", "deepest_expressions", "backtracking_patterns", "whole_text",
    "contains_and_not", "unequal_to_one", "products", "compared_values",
}  # fmt: skip


# Each case spends a whole budget in a process of its own, so `make test-long` runs every fourth.
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.soak] if number % 4 else []) for number, name in enumerate(CASES)]
)
def test_a_document_costs_at_most_its_budget(name: str) -> None:
    cost = measure(name)
    assert (cost.undecided == 0) == (name in WITHIN_BUDGET)
    assert cost.megabytes <= MEGABYTES
    assert cost.answered != CASES[name]().refused
