"""Interleaved CPU time of contenders that do the same work, in this process or in their own."""

from __future__ import annotations

import json
import math
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Protocol

import pyarrow as pa

from benchmarks.measure import on_one_core, peak_bytes

__all__ = ["Contender", "Local", "Process", "interleaved_us", "require_same_answers", "sardonyx", "started"]

_ROUND_SECONDS = 0.02


class Contender(Protocol):
    """A program that has answered each of its documents once, and can be timed on them."""

    answers: Any

    def cpu_seconds(self, passes: int) -> float:
        """CPU time of so many passes over the documents."""


class Local:
    """A function of one document, called in this process."""

    def __init__(self, work: Callable[[bytes], Any], documents: Sequence[bytes]) -> None:
        self._work, self._documents = work, documents
        self.answers = [work(document) for document in documents]

    def cpu_seconds(self, passes: int) -> float:
        """CPU time of so many passes over the documents."""
        work, began = self._work, time.thread_time()
        for _ in range(passes):
            for document in self._documents:
                work(document)
        return time.thread_time() - began


class Process:
    """A child that prints its answers as a line of JSON, then the CPU seconds for each pass count that it reads."""

    def __init__(self, child: subprocess.Popen[str]) -> None:
        self._child = child
        self.answers = self._read()

    def _read(self) -> Any:
        assert self._child.stdout is not None
        if not (line := self._child.stdout.readline()):
            raise subprocess.CalledProcessError(self._child.wait(), self._child.args)
        return json.loads(line)

    def cpu_seconds(self, passes: int) -> float:
        """CPU time of so many passes over the documents."""
        print(passes, file=self._child.stdin, flush=True)
        return float(self._read())

    def peak_megabytes(self) -> float:
        """Peak resident memory so far."""
        return peak_bytes(self._child.pid) / 1e6


@contextmanager
def started(*command: str | Path, **variables: str) -> Iterator[Process]:
    """Run a contender until the end of the block, with further environment `variables`."""
    environment = os.environ | variables
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as child:
        yield Process(child)


@contextmanager
def sardonyx(
    python: str,
    queries: Sequence[str],
    documents: Sequence[bytes],
    method: str = "match_batch",
    *,
    json_documents: bool = False,
    **fields: object,
) -> Iterator[Process]:
    """The Sardonyx of an interpreter. Queries are numbered from 0, and all have the subscription `fields`."""
    subscriptions = {
        "subscription_id": pa.array(map(str, range(len(queries))), pa.string()),
        "query": pa.array(queries, pa.string()),
        **{name: pa.repeat(value, len(queries)) for name, value in fields.items()},
    }
    tables = {"subscriptions": pa.table(subscriptions), "documents": pa.table({"payload": documents})}
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        for name, table in tables.items():
            with pa.ipc.new_file(Path(folder, name), table.schema) as file:
                file.write(table)
        variables = {"SARDONYX_LIMITS__JSON_DOCUMENTS": "true"} if json_documents else {}
        with started(python, "-P", Path(__file__).with_name("worker.py"), folder, method, **variables) as process:
            yield process


def require_same_answers(contenders: Mapping[str, Contender]) -> None:
    """Raise unless all agree with the first. A slow contender may have been given only the first documents."""
    (first, reference), *others = contenders.items()
    for name, other in others:
        for number, answer in enumerate(other.answers):
            if sorted(answer) != sorted(reference.answers[number]):
                raise AssertionError(f"document {number}: {name} finds {answer}, {first} {reference.answers[number]}")


def interleaved_us(contenders: Mapping[str, Contender], rounds: int) -> dict[str, float]:
    """Microseconds per document in each contender's best round. They alternate, so that load affects all alike."""
    passes = {name: math.ceil(_ROUND_SECONDS / each.cpu_seconds(1)) for name, each in contenders.items()}
    best = dict.fromkeys(contenders, math.inf)
    for number in range(rounds):
        with on_one_core(number):
            for name, each in contenders.items():
                best[name] = min(best[name], each.cpu_seconds(passes[name]) * 1e6 / passes[name] / len(each.answers))
    return best
