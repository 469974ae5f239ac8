"""CPU time of the Spark column on six corpora, from Parquet to the column's values, in all processes."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from benchmarks.corpora import leaf_filters
from benchmarks.data import CORPORA, corpus, table
from benchmarks.measure import Figure, median_ratio, spark_peaks

__all__ = ["run"]

_TUNED = "Sardonyx, batches of 4 MiB"
"""As in `local_session`. The others have Spark's default of 64 MiB."""
_FILE_BYTES = 120_000_000
"""Just below Spark's default size of a partition."""


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """100,000 filters that do not match, and two that do; `against` is the interpreter of another installation."""
    pythons = {"Sardonyx": sys.executable, **({"other": against} if against else {})}
    script, ratios = Path(__file__).with_name("spark_column_job.py"), defaultdict(list)
    with ExitStack() as stack:
        pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        jobs = {
            name: stack.enter_context(subprocess.Popen([python, "-P", script], **pipes))
            for name, python in pythons.items()
        }
        variants = {name: (job, "64m") for name, job in jobs.items()} | {_TUNED: (jobs["Sardonyx"], "4m")}
        for number, title in enumerate(CORPORA):
            with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
                size = _write(Path(folder), corpus(title), 8 if full else 1)
                checksums = {tuple(_ask(job, "64m", folder)) for job in jobs.values()}
                assert len(checksums) == 1, f"the notifications of {title} differ: {checksums}"
                warm_up = 0 if number else 2
                rounds = [
                    {name: _ask(*variant, folder) for name, variant in variants.items()}
                    for _ in range(warm_up + (7 if full else 3))
                ][warm_up:]
            totals = {name: [sum(each[name].values()) for each in rounds] for name in variants}
            for name, times in totals.items():
                yield Figure(f"Spark column, {title}", name, size / median(times) / 1e6, "MB per CPU second")
                share = median_ratio([each[name]["jvm"] for each in rounds], times)
                yield Figure(f"Spark column, {title}", f"{name}, in the JVM", 100 * share, "%")
                if against and name != "other":
                    ratios[name].append(median_ratio(totals["other"], times))
                    yield Figure(f"Spark column, {title}", f"{name}, speed-up", ratios[name][-1], "times")
        for name, job in jobs.items():
            yield from spark_peaks(f"Spark column, {name}", job.pid)
    for name, each in ratios.items():
        yield Figure("Spark column, geometric mean", f"{name}, speed-up", geometric_mean(each), "times")


def _write(folder: Path, documents: list[bytes], files: int) -> int:
    """Write subscriptions, and files of repeated documents; returns the bytes of XML."""
    queries, namespaces = leaf_filters(documents, 100_000)
    queries += [query.partition("[")[0] for query in queries[:2]]
    subscriptions = table(queries).append_column("namespaces", pa.repeat(json.dumps(namespaces), len(queries)))
    pq.write_table(subscriptions, folder / "subscriptions")
    payloads = documents * (_FILE_BYTES // sum(map(len, documents)))
    (folder / "documents").mkdir()
    for file in range(files):
        rows = pa.table({"id": [f"{file}-{row}" for row in range(len(payloads))], "payload": payloads})
        # A dictionary or compression would profit from the repetition. Pages have about 1 MB, as Spark writes them.
        options = {"compression": "none", "use_dictionary": False, "write_batch_size": 8}
        pq.write_table(rows, folder / "documents" / f"{file}.parquet", **options)
    return files * sum(map(len, payloads))


def _ask(job: subprocess.Popen[str], batch_bytes: str, folder: str) -> Any:
    assert job.stdout is not None
    print(json.dumps([folder, batch_bytes]), file=job.stdin, flush=True)
    if not (line := job.stdout.readline()):
        raise subprocess.CalledProcessError(job.wait(), job.args)
    return json.loads(line)
