"""A pytest plugin for the marker `combinations_in_soak`, which thins out a costly cross product of parameters.

The tiers run enough cases that each value of each parameter occurs. The other cases get the marker `soak`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pytest


def covering(cases: Sequence[Mapping[str, object]]) -> set[int]:
    """The positions of a few cases that together have each value of each parameter."""
    values = [{(name, repr(value)) for name, value in case.items()} for case in cases]
    chosen = set()
    while any(values):
        most_new = max(values, key=len)
        chosen.add(values.index(most_new))
        values = [case - most_new for case in values]
    return chosen


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    made = yield
    if isinstance(made, list) and made and made[0].get_closest_marker("combinations_in_soak"):
        cases = [item for item in made if not item.get_closest_marker("soak")]
        kept = covering([item.callspec.params for item in cases])
        for position, item in enumerate(cases):
            if position not in kept:
                item.add_marker(pytest.mark.soak)
    return made
