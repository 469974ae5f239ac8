"""CPU time of starting a command, beside a process that imports the library and all commands first."""

from __future__ import annotations

import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from benchmarks.measure import Figure

__all__ = ["run"]

_LAZY = "import sys; sys.argv[0] = 'sardonyx'; from sardonyx.cli import main; main()"
_EAGER = f"from sardonyx import *; from sardonyx.cli import main; list(main.commands.values()); {_LAZY}"
_TARGETS = {"--version": 0.25, "--help": 0.25, "match -s queries.txt --json a.xml": None}
"""Command lines, with the ratio that each should reach."""


def _children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _measured(program: str, line: str, folder: str) -> tuple[float, bytes]:
    """The CPU time of a process, and its output."""
    began = _children_seconds()
    done = subprocess.run([sys.executable, "-c", program, *line.split()], cwd=folder, capture_output=True, check=True)
    return _children_seconds() - began, done.stdout


def run(full: bool) -> Iterator[Figure]:
    """The least time of each way, which take turns and must print the same."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "queries.txt").write_text("/a", encoding="ascii")
        Path(folder, "a.xml").write_text("<a><b>1</b></a>", encoding="ascii")
        for line, target in _TARGETS.items():
            rounds = [[_measured(way, line, folder) for way in (_LAZY, _EAGER)] for _ in range(7 if full else 3)]
            (lazy, printed), (eager, expected) = map(min, zip(*rounds, strict=True))
            assert printed == expected
            title = f"start-up, {line.split()[0]}"
            yield Figure(title, "CPU time", lazy, "s")
            yield Figure(title, "time / time with all imports", lazy / eager, "times", target)
