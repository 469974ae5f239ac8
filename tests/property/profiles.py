"""How much the volume tests do, by the profile of Hypothesis that is loaded (quick, ci, soak or long).

`SARDONYX_TEST_PAIRS` sets the number of (document, expression) pairs, `SARDONYX_TEST_SEED` the first seed.
"""

import math
import os
from dataclasses import dataclass

import pytest
from hypothesis import HealthCheck, settings


@dataclass(frozen=True)
class Profile:
    """Numbers of a profile; `seconds` is how long threads work at once.

    `costly_populations` is for the tests in this folder in which one population takes a fifth of a second or more.
    """

    pairs: int
    populations: int
    costly_populations: int
    seconds: int


PROFILES = {
    "quick": Profile(pairs=3_000, populations=6, costly_populations=6, seconds=1),
    "ci": Profile(pairs=30_000, populations=30, costly_populations=10, seconds=5),
    "soak": Profile(pairs=150_000, populations=150, costly_populations=150, seconds=60),
    "long": Profile(pairs=10_000_000, populations=5_000, costly_populations=5_000, seconds=60),
}
PROFILE = PROFILES.get(settings.get_current_profile_name(), PROFILES["quick"])
PAIRS = int(os.environ.get("SARDONYX_TEST_PAIRS", PROFILE.pairs))
SEED = int(os.environ.get("SARDONYX_TEST_SEED", "0"))

# An example builds a document and several expressions, so that it draws much and single ones may be slow.
property_settings = settings(
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large, HealthCheck.filter_too_much],
)


def few_or(few: int, usual: int) -> int:
    """`few` under the profile `quick`, and `usual` under the others."""
    return few if PROFILE is PROFILES["quick"] else usual


def _counts(usual: int, soak: int) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(
        "count", [usual, pytest.param(soak, marks=[pytest.mark.soak, pytest.mark.timeout(1_800)])]
    )


def rounds(usual: int, soak: int, few: int | None = None) -> pytest.MarkDecorator:
    """Gives a test its parameter `count` twice: the usual one, and a large one with the mark `soak`.

    Under the profile `quick`, the usual count is replaced by `few`, which by default is a fifth of it.
    """
    return _counts(few_or(few or math.ceil(usual / 5), usual), soak)


def shortened(count: int) -> pytest.MarkDecorator:
    """`rounds` for a long run whose `count` follows the profile: the soak has 16 times the rounds of its tier."""
    return _counts(count // 8, 2 * count) if PROFILE is PROFILES["ci"] else _counts(count, count)
