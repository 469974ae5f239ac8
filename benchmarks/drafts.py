"""CPU time and memory of `sardonyx convert` with a draft, beside the same conversion with that draft saved.

The draft of a uniform dump is complete after its sample. That of a sorted dump is extended, and needs a second pass.
"""

from __future__ import annotations

import random
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pyarrow.parquet as pq

from benchmarks.command_line import COMMAND, cpu_seconds, least, peak_megabytes, write_orders
from benchmarks.measure import Figure

__all__ = ["run"]

_CONVERT = ("convert", "--threads", "1", "--overwrite", "-o", "table.parquet")
_RECORDS = {"uniform": 155_000, "sorted": 420_000}
"""Each dump then has about 70 MB."""


def write_sorted(path: Path, count: int) -> None:
    """An export of health data: whole numbers of steps, then distances, then workouts with other attributes."""
    chance = random.Random(1)
    with path.open("w", encoding="ascii") as file:
        file.write('<export locale="en_GB">\n')
        for number in range(count):
            time = f"2026-{1 + number % 12:02}-{1 + number % 28:02}T{number % 24:02}:{number % 60:02}:00+01:00"
            common = f'source="Watch {chance.randrange(9)}" created="{time}" start="{time}" end="{time}"'
            if number < 0.45 * count:
                file.write(f'<record type="steps" {common} value="{chance.randrange(900)}"/>\n')
            elif number < 0.9 * count:
                file.write(f'<record type="km" {common} value="{chance.randrange(9000) / 1000}"/>\n')
            else:
                events = '<event type="pause"/>' * chance.randrange(3)
                file.write(f'<workout sport="run" {common} minutes="{chance.randrange(99)}">{events}</workout>\n')
        file.write("</export>\n")


def _figures(folder: Path, shape: str, write: Callable[[Path, int], None], rounds: int) -> Iterator[Figure]:
    for name, count in {"tiny.xml": 2000, "dump.xml": _RECORDS[shape], "large.xml": 10 * _RECORDS[shape]}.items():
        write(folder / name, count)

    def convert(*options: str) -> float:
        spent = cpu_seconds(folder, COMMAND, *_CONVERT, *options, "tiny.xml", "dump.xml")
        rescued = pq.read_table(folder / "table.parquet", columns=["rescued"])["rescued"]
        assert rescued.null_count == len(rescued) == _RECORDS[shape]
        return spent

    title, target = f"drafts, a {shape} dump of 70 MB", 1.05 if shape == "uniform" else 3
    for names in ("short", "path"):
        ways = {
            "drafted": partial(convert, "--names", names, "--save-fields", "draft.yaml"),
            "saved": partial(convert, "--fields", "draft.yaml"),
        }
        spent = least(ways, rounds)
        yield Figure(title, f"--names {names} / its saved draft", spent["drafted"] / spent["saved"], "times", target)
    for measure, file in {"peak RSS": "dump.xml", "peak RSS with ten times the records": "large.xml"}.items():
        yield Figure(title, measure, peak_megabytes(folder, "-m", "sardonyx", *_CONVERT, "--names", "path", file), "MB")


def run(full: bool) -> Iterator[Figure]:
    """Each time is without that for a dump of 2,000 records, which includes drafting from the sample."""
    for shape, write in {"uniform": write_orders, "sorted": write_sorted}.items():
        with tempfile.TemporaryDirectory() as folder:
            yield from _figures(Path(folder), shape, write, 7 if full else 3)
