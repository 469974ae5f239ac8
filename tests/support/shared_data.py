"""Where the shared data and cases lie: in the folder `shared` beside the checkout.

Where the data is absent, `DATA` is a folder of the same form that the project generates. Only tests of what others
recorded are skipped then (`needs_data`, `needs_cases`), and the last lines of a run say so. With `SDX_TEST_STRICT=1`,
which `.ci/run` sets where the folder exists, a test fails if its data or a program that it needs is missing.
"""

import os
from pathlib import Path
from typing import NoReturn

import pytest

from tests.support import generated_data

SHARED = Path(__file__).resolve().parents[3] / "shared"
CASES = SHARED / "cases" / "cases-dev.json"

IS_STRICT = bool(os.environ.get("SDX_TEST_STRICT"))
IS_GENERATED = not IS_STRICT and not (SHARED / "data").is_dir()
DATA = generated_data.place() if IS_GENERATED else SHARED / "data"
ABSENT = f"{SHARED} is absent"

needs_data = pytest.mark.skipif(IS_GENERATED, reason=ABSENT)
needs_cases = pytest.mark.skipif(not IS_STRICT and not CASES.is_file(), reason=ABSENT)


def unavailable(reason: str) -> NoReturn:
    """Skip the running test, or fail it in a strict run."""
    (pytest.fail if IS_STRICT else pytest.skip)(reason)
