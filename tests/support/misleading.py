"""A pytest plugin that sets `limits.allow_misleading_queries` for the tests of generated queries.

Generators, corpora and the suites of the standards write whatever a language allows, and oracles answer it all. Other
tests ask for the setting with the marker `allows_misleading`. The rest, and the manual's examples, run without it.
"""

import os
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from sardonyx.setting_values import LimitValues

_FOLDERS = tuple(
    f"tests/{name}/"
    for name in ("conformance", "corpus", "hostile", "property", "routing", "simulation", "spark/joins")
)
_GENERATORS = re.compile(r"(?m)^from tests\.support\.(generators\b|oracles\.lookups import .*random_filter)")
_VARIABLE = "SARDONYX_LIMITS__ALLOW_MISLEADING_QUERIES"
_for_core = LimitValues.for_core


@cache
def _imports_generators(file: Path) -> bool:
    return _GENERATORS.search(file.read_text(encoding="utf-8")) is not None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Cover the fixtures of a test too, the processes that it starts, and the settings that it makes itself."""
    is_generated = item.nodeid.startswith(_FOLDERS) or _imports_generators(item.path)
    if not is_generated and item.get_closest_marker("allows_misleading") is None:
        return (yield)
    # Only for child processes: a variable in `os.environ` makes each `Broker()` twenty times as slow.
    os.putenv(_VARIABLE, "true")
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(
                LimitValues, "for_core", lambda limits: _for_core(limits) | {"allow_misleading_queries": True}
            )
            return (yield)
    finally:
        os.unsetenv(_VARIABLE)
