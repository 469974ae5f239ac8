"""While one call is in the core, every other one returns, and Python goes on."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.drivers.waiting import LONG

pytestmark = pytest.mark.alone  # merging works behind others: beside other tests it gets no processor


@pytest.mark.parametrize("call", LONG)
def test_nobody_waits(call: str, repository: Path) -> None:
    """A publishing call with a join may wait for another one; nothing else waits for anything."""
    command = [sys.executable, "-m", "tests.support.drivers.waiting", call]
    done = subprocess.run(command, cwd=repository, capture_output=True, text=True, check=False)
    assert done.stdout == "running\n", done.stderr
