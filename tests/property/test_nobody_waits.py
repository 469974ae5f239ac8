"""While one call takes seconds, every other one answers at once, and Python goes on."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.drivers.waiting import LONG

SECONDS = 2.0
PAUSE_S = 0.1

pytestmark = pytest.mark.alone  # merging works behind others: beside other tests it gets no processor


@pytest.mark.parametrize("call", LONG)
def test_nobody_waits(call: str, repository: Path, tmp_path: Path) -> None:
    """A publishing call with a join may wait for another one; nothing else waits for anything."""
    with (tmp_path / "said").open("w+") as said, (tmp_path / "errors").open("w+") as errors:
        command = [sys.executable, "-m", "tests.support.drivers.waiting", call, str(SECONDS)]
        process = subprocess.Popen(command, cwd=repository, stdout=said, stderr=errors)
        # How long this process, which does nothing, is kept from running: so noisy is the machine.
        noise, last = 0.0, time.perf_counter()
        while process.poll() is None:
            time.sleep(0.005)
            now = time.perf_counter()
            noise, last = max(noise, now - last), now
        said.seek(0)
        errors.seek(0)
        assert process.returncode == 0, f"some calls never end\n{errors.read()}"
        found = json.loads(said.read())
    assert found["long"] > SECONDS / 4, "too short to show anything"
    free = {"publish"} if call == "publish_many" else set()
    limit = found["long"] / 2  # what does not wait takes milliseconds, but on a busy machine
    # Merging works for its time, behind those who match.
    slow = {
        name: round(took, 2)
        for name, took in found["others"].items()
        if name in found["after"] or (took > limit and name != "compact")
    }
    waiting = [f"{name}: {took} s" for name, took in slow.items() if name not in free]
    assert not waiting, f"while {call} took {found['long']:.1f} s: {', '.join(waiting)}"
    assert found["pause"] < PAUSE_S + 2 * noise, "a call waits with the interpreter's lock"
