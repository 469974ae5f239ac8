"""Where the shared data and cases lie: in the folder `shared` beside the checkout.

Where the data is absent, `DATA` is a folder of the same form that the project generates. Only tests of what others
recorded are skipped then (`needs_data`, `needs_cases`), and the last lines of a run say so. In continuous integration
nothing replaces the shared folder: the tests fail without it.
"""

import os
from pathlib import Path

import pytest

from tests.support import generated_data

SHARED = Path(__file__).resolve().parents[3] / "shared"
CASES = SHARED / "cases" / "cases-dev.json"

_MAY_SKIP = not os.environ.get("CI")
IS_GENERATED = _MAY_SKIP and not (SHARED / "data").is_dir()
DATA = generated_data.place() if IS_GENERATED else SHARED / "data"
ABSENT = f"{SHARED} is absent"

needs_data = pytest.mark.skipif(IS_GENERATED, reason=ABSENT)
needs_cases = pytest.mark.skipif(_MAY_SKIP and not CASES.is_file(), reason=ABSENT)
