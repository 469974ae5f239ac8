"""How much the volume tests do, by the profile of Hypothesis that is loaded (quick, ci, soak or long).

`SARDONYX_TEST_PAIRS` sets the number of (document, expression) pairs, `SARDONYX_TEST_SEED` the first seed.
"""

import os
from dataclasses import dataclass

import pytest
from hypothesis import HealthCheck, settings


@dataclass(frozen=True)
class Profile:
    """Numbers of a profile; `seconds` is how long threads work at once."""

    pairs: int
    populations: int
    seconds: int


PROFILES = {
    "quick": Profile(pairs=20_000, populations=15, seconds=5),
    "ci": Profile(pairs=30_000, populations=30, seconds=5),
    "soak": Profile(pairs=150_000, populations=150, seconds=60),
    "long": Profile(pairs=10_000_000, populations=5_000, seconds=60),
}
PROFILE = PROFILES.get(settings.get_current_profile_name(), PROFILES["quick"])
PAIRS = int(os.environ.get("SARDONYX_TEST_PAIRS", PROFILE.pairs))
SEED = int(os.environ.get("SARDONYX_TEST_SEED", "0"))

# An example builds a document and several expressions, so that it draws much and single ones may be slow.
property_settings = settings(
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large, HealthCheck.filter_too_much],
)


def rounds(quick: int, soak: int) -> pytest.MarkDecorator:
    """Gives a test its parameter `count` twice: a small one, and a large one with the mark `soak`."""
    return pytest.mark.parametrize(
        "count", [quick, pytest.param(soak, marks=[pytest.mark.soak, pytest.mark.timeout(1_800)])]
    )


def shortened(count: int) -> pytest.MarkDecorator:
    """`rounds` for a long run whose `count` follows the profile: `make test` runs a third of what `make soak` does."""
    return rounds(2 * count // 3, 2 * count) if PROFILE is PROFILES["ci"] else rounds(count, count)
