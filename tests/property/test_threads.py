"""Many threads that use one broker for everything get the answers that one thread gets, and never stand still."""

import json
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.property.profiles import PROFILE

Said = Mapping[str, Mapping[str, str | int]]


@pytest.fixture(scope="module")
def said(repository: Path) -> Said:
    """What a crowd of threads found wrong, and how often it called what; it has a process that can be given up."""
    command = [sys.executable, "-m", "tests.support.drivers.crowd", str(PROFILE.seconds)]
    done = subprocess.run(
        command, cwd=repository, capture_output=True, text=True, timeout=PROFILE.seconds + 90, check=False
    )
    if done.returncode:
        return {"faults": {"a call does not end": done.stderr}, "calls": {}}
    if done.stderr:
        print(done.stderr)
    return json.loads(done.stdout)  # type: ignore[no-any-return]


def _faults(said: Said, kind: str) -> list[str]:
    return [f"{fault}: {detail}" for fault, detail in said["faults"].items() if kind in fault]


def test_every_call_ends(said: Said) -> None:
    """No lock is waited for in a circle; and everything was called often enough to show it."""
    assert _faults(said, "does not end") == []
    assert min(said["calls"].values()) >= 3, said["calls"]


def test_ids_are_found_once_while_they_are_replaced(said: Said) -> None:
    """An id whose query is replaced, also by one of another language, is always there, and never twice."""
    assert said["calls"]
    assert _faults(said, "replaced") == []


def test_no_document_is_refused(said: Said) -> None:
    """Documents without a timestamp are not late because another thread was faster."""
    assert said["calls"]
    assert _faults(said, "dead letter") == []


def test_answers_are_those_of_one_thread(said: Said) -> None:
    """Everything else: what nobody touches, what only the asking thread touches, and what is there in the end."""
    assert said["calls"]
    known = {*_faults(said, "does not end"), *_faults(said, "replaced"), *_faults(said, "dead letter")}
    assert [fault for fault in _faults(said, "") if fault not in known] == []
