"""CPU time of `sardonyx run` on many small files, in all its processes, as a single run and as a stream."""

from __future__ import annotations

import ctypes
import json
import os
import random
import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

import pyarrow.parquet as pq

from benchmarks.corpora import leaf_filters
from benchmarks.data import alerts
from benchmarks.measure import Figure
from sardonyx import Broker

__all__ = ["run"]

_FILES, _MANY_FILES = 20_000, 200_000
_PR_SET_CHILD_SUBREAPER = 36


class _Cost(NamedTuple):
    cpu_s: float
    output_files: int


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """Ten filters on random draws of the alerts; `against` is the interpreter of another installation."""
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as name:
        folder = Path(name)
        expected = _write(folder, (1, _FILES, _MANY_FILES) if full else (1, _FILES))
        for is_stream in (False, True):
            title = f"Spark on small files, {'stream' if is_stream else 'single run'}"
            beyond = {}
            for who, python in {"Sardonyx": sys.executable, **({"other": against} if against else {})}.items():
                start_up = _cost(python, folder, 1, is_stream, expected[1]).cpu_s
                yield Figure(title, f"{who}, start-up", start_up, "CPU seconds")
                for count in list(expected)[1:] if who == "Sardonyx" else [_FILES]:
                    cost = _cost(python, folder, count, is_stream, expected[count])
                    beyond[who, count] = cost.cpu_s - start_up
                    yield Figure(title, f"{who}, {count:,} files beyond start-up", beyond[who, count], "CPU seconds")
                    yield Figure(title, f"{who}, output of {count:,} files", cost.output_files, "files")
            own = beyond["Sardonyx", _FILES]
            if against:
                yield Figure(title, "speed-up beyond start-up", beyond["other", _FILES] / own, "times")
            if full:
                yield Figure(title, "ten times the files", beyond["Sardonyx", _MANY_FILES] / own, "times", bar=12)


def _write(folder: Path, counts: tuple[int, ...]) -> dict[int, int]:
    """Write the subscriptions, and a folder of each number of files; returns their numbers of notifications."""
    documents = alerts()
    queries, namespaces = leaf_filters(documents, 8)
    queries += [query.partition("[")[0] for query in queries[:2]]
    subscriptions = [{"id": str(n), "query": query, "namespaces": namespaces} for n, query in enumerate(queries)]
    (folder / "subscriptions.json").write_text(json.dumps(subscriptions), encoding="utf-8")
    broker, expected = Broker.open(folder / "subscriptions.json"), {}
    for count in counts:
        (folder / str(count)).mkdir()
        payloads = random.Random(count).choices(documents, k=count)
        for number, payload in enumerate(payloads):
            (folder / str(count) / f"{number}.xml").write_bytes(payload)
        expected[count] = broker.match_batch(payloads).matches.num_rows
    return expected


def _cost(python: str, folder: Path, count: int, is_stream: bool, notifications: int) -> _Cost:
    """One run in new processes, whose number of results is checked."""
    with tempfile.TemporaryDirectory(dir=folder) as home:
        command = [python, "-P", "-m", "sardonyx", "run", "--source", f"{folder}/{count}", "--sink", f"{home}/out"]
        command += ["-s", f"{folder}/subscriptions.json", *(["--checkpoint", f"{home}/state"] if is_stream else [])]
        with ProcessPoolExecutor(1, get_context("spawn")) as parent:
            cpu_s = parent.submit(_cpu_of_tree, command).result()
        parts = list(Path(home, "out").rglob("*.parquet"))
        rows = sum(pq.read_metadata(part).num_rows for part in parts)
    assert rows == notifications, f"{count} files give {rows} rows instead of {notifications}"
    return _Cost(cpu_s, len(parts))


def _cpu_of_tree(command: list[str]) -> float:
    """Run in a process without other children, which adopts the JVM and the workers when they outlive the command."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)} failed: {done.stderr[-2000:]}")
    with suppress(ChildProcessError):
        while True:
            os.wait()
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
