"""The benchmark of saved searches, in tiny sizes. It compares the answers of its contenders by itself."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from benchmarks import data, forms
from benchmarks.peers.numpy_columns import NumpyColumns
from benchmarks.searches_from_forms import CASES, Case, beside_numpy


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_each_form_has_the_answers_of_numpy(case: Case, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(data, "SHARED", tmp_path / "absent")
    figures = {figure.name: figure for figure in beside_numpy(case, 200, 20, rounds=1)}
    assert figures["Sardonyx / NumPy, 200 searches"].details["matches"] > 0
    assert figures["time, 200 searches against 20"].bar == 10
    assert ("as written / padded, 200 searches" in figures) == (case.pad is not None)


def test_different_answers_stop_the_benchmark() -> None:
    workload = forms.flats(50, cities=1, lists=False, words=False)
    mixed_up = replace(workload, documents=workload.documents[::-1])
    with pytest.raises(AssertionError, match="Sardonyx and NumPy disagree"):
        list(beside_numpy(Case("mixed up", lambda _: mixed_up), 50, 5, rounds=1))


def test_columns_decide_missing_repeated_and_fractional_values() -> None:
    searches = [forms.Search(None, (forms.Condition("n", test, 2),)) for test in (">=", ">", "<=", "<")]
    values = [{"key": [], "n": numbers} for numbers in ([], [1.5], [2], [2.5], [1, 3])]
    workload = forms.Workload("/a", "key", [*searches, forms.Search(None, ())], [], values)
    assert NumpyColumns(workload).answers() == [[4], [2, 3, 4], [0, 2, 4], [0, 1, 4], [0, 1, 2, 3, 4]]


def test_event_ruler_gets_one_pattern_for_both_bounds_and_no_excluded_words() -> None:
    conditions = (forms.Condition("rent", ">=", 5), forms.Condition("rent", "<=", 9))
    workload = forms.Workload("/flat", "city", [forms.Search("Ulm", conditions)], [], [])
    assert workload.rules() == [{"city": ["Ulm"], "rent": [{"numeric": [">=", 5, "<=", 9]}]}]
    assert forms.flats(50).rules() is None
