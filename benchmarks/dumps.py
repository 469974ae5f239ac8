"""Splitting gzipped dumps in flat memory and linear time, and refusing archives past the default limits.

Each file is read by a process of its own, whose address space is capped at twice the RSS that it may have.
"""

from __future__ import annotations

import gzip
import json
import os
import random
import resource
import subprocess
import sys
import tarfile
import tempfile
import time
import zipfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from benchmarks.measure import Figure, peak_bytes

__all__ = ["run"]

_CAP_BYTES = 10**9


def run(full: bool) -> Iterator[Figure]:
    """Dumps of 100 MB and 1 GB of XML (in full also 10 GB), then archives that are too large."""
    with tempfile.TemporaryDirectory() as folder:
        path, first = Path(folder, "input"), None
        for megabytes in (100, 1000, 10_000) if full else (100, 1000):
            records = _write_dump(path, megabytes)
            seconds, peak, outcomes = _measure(path)
            if outcomes != {"document": records}:
                raise RuntimeError(f"{records} records gave {outcomes}")
            name = f"gzipped dump of {megabytes:,} MB"
            yield Figure(name, "CPU time", seconds, "s", details={"records": records, "bytes": path.stat().st_size})
            yield Figure(name, "peak RSS", peak, "MB")
            if first is None:
                first = (seconds / megabytes, peak)
            else:
                yield Figure(name, "CPU time per byte against 100 MB", seconds / megabytes / first[0], "times", 1.3)
                yield Figure(name, "peak RSS against 100 MB", peak / first[1], "times", 1.1)
        for name in _write_oversized(path):
            seconds, peak, outcomes = _measure(path)
            if "limit" not in outcomes:
                raise RuntimeError(f"the {name} was not refused: {outcomes}")
            yield Figure(f"refusing a {name}", "CPU time", seconds, "s", 10)
            yield Figure(f"refusing a {name}", "peak RSS", peak, "MB", _CAP_BYTES / 1e6)


def _write_dump(path: Path, megabytes: int) -> int:
    """Write records of 500 bytes; returns their number."""
    chance = random.Random(1)
    words = [chance.randbytes(4).hex() for _ in range(500)]
    authors = ("".join(f"<author>{word}</author>" for word in chance.choices(words, k=18)) for _ in range(2000))
    megabyte = "".join(f"<paper key='{n}'>{each}</paper>".ljust(500) for n, each in enumerate(authors)).encode()
    with gzip.open(path, "wb", compresslevel=1) as file:
        file.writelines([b"<papers>", *[megabyte] * megabytes, b"</papers>"])
    return 2000 * megabytes


def _write_oversized(path: Path) -> Iterator[str]:
    """Write one file after another; yields their descriptions."""
    gigabyte = gzip.compress(b" " * 10**7) * 100
    path.write_bytes(gzip.compress(b"<paper>") + gigabyte * 20)
    yield "gzip of 20 GB"
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        for number in range(20):
            archive.writestr(f"{number}.xml.gz", gzip.compress(b"<paper>") + gigabyte)
    yield "zip of 20 gzips of 1 GB"
    with zipfile.ZipFile(path, "w") as archive:
        for number in range(200_000):
            archive.writestr(f"{number}.xml", b"")
    yield "zip of 200,000 members"
    path.write_bytes(gzip.compress(tarfile.TarInfo("empty.txt").tobuf() * 10_000) * 100)
    yield "tar.gz of a million members"


def _measure(path: Path) -> tuple[float, float, dict[str, int]]:
    command = [sys.executable, "-m", "benchmarks.dumps", str(path)]
    seconds, peak, outcomes = json.loads(subprocess.check_output(command, cwd=Path(__file__).parents[1]))
    return seconds, peak, outcomes


def _read(path: str) -> None:
    resource.setrlimit(resource.RLIMIT_AS, (2 * _CAP_BYTES, 2 * _CAP_BYTES))
    from sardonyx import read_documents

    started = time.process_time()
    documents = read_documents(path, record="paper", on_skip=lambda _: None)
    outcomes = Counter(getattr(each, "kind", "document") for each in documents)
    # `ru_maxrss` would include the parent's memory before `exec`.
    json.dump([time.process_time() - started, peak_bytes(os.getpid()) / 1e6, outcomes], sys.stdout)


if __name__ == "__main__":
    _read(sys.argv[1])
