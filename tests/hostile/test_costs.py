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
    "contains_and_not", "unequal_to_one",
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_a_document_costs_at_most_its_budget(name: str) -> None:
    cost = measure(name)
    assert (cost.undecided == 0) == (name in WITHIN_BUDGET)
    assert cost.megabytes <= MEGABYTES
    assert cost.answered != CASES[name]().refused
