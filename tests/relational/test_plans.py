"""No statement looks at all subscriptions for one document: the databases say so themselves."""

from __future__ import annotations

import re

import pytest

from sardonyx.relational import StepReport
from sardonyx.workloads import load
from tests.relational.conftest import Open


def explained(opened: Open, name: str) -> list[StepReport]:
    """The steps for one document of a workload."""
    workload = load(name, documents=5, subscriptions=3_000)
    store, matcher = opened()
    store.register_many(workload.batches())
    matcher.update()
    return matcher.explain(list(workload.documents)[:1])


@pytest.mark.parametrize("workload", ["stock", "nasa"])
@pytest.mark.parametrize("engine", ["sqlite"])
def test_sqlite_searches(engine: str, opened: Open, workload: str) -> None:
    """Every table of the population is searched by a key, and never scanned."""
    steps = explained(opened, workload)
    plans = "\n".join(step.plan for step in steps)
    assert not re.findall(r"SCAN (?:c|f)\b.*", plans), plans
    assert re.search(r"SEARCH f USING PRIMARY KEY \(verify=\? AND condition=\? AND least_1<\?\)", plans), plans
    assert re.search(r"SEARCH f USING PRIMARY KEY \(verify=\? AND condition_1=\? AND condition_2=\?\)", plans), plans
    assert re.search(r"SEARCH c USING .*INDEX condition_value_path_stream_signature \(value=\?", plans), plans


@pytest.mark.parametrize("workload", ["stock", "nasa"])
@pytest.mark.parametrize("engine", ["postgresql"])
def test_postgresql_searches(engine: str, opened: Open, workload: str) -> None:
    """The same, by index scans with a condition on the first column."""
    plans = "\n".join(step.plan for step in explained(opened, workload))
    scans = re.findall(r"Scan (?:using (\w+) )?on (condition|range_filter|condition_filter) .*\n\s+(.*)", plans)
    assert {(index, table) for index, table, _ in scans} == {
        ("condition_value_path_stream_signature", "condition"),
        ("range_filter_pkey", "range_filter"),
        ("condition_filter_pkey", "condition_filter"),
    }, plans
    assert all(re.match(r"Index Cond: \(*(value|verify) = ", condition) for _, _, condition in scans), plans
