"""Matches with a large population: `python -m tests.relational.little_memory STORE DATABASE MEGABYTES PART`.

DATABASE is empty for the store's own, or a file of DuckDB, which may use MEGABYTES. Subscriptions are read PART at a
time. It prints how much the process grew at most, in bytes, and what it found.
"""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path

from sardonyx.relational import Matcher
from sardonyx.store import Store, changes

DOCUMENTS = [f"<stock><symbol>S{number}</symbol><price>5000</price><volume>10</volume></stock>" for number in range(9)]


def resident(what: str) -> int:
    """Memory of this process as the system tells it, in bytes: `VmRSS` is that of now, `VmHWM` the most so far."""
    (kilobytes,) = re.findall(rf"{what}:\s+(\d+) kB", Path("/proc/self/status").read_text())
    return int(kilobytes) * 1024


def matched(url: str | None, database: str, megabytes: str) -> list[list[str]]:
    """The subscriptions that the documents satisfy."""
    with Store(url) as opened:
        matcher = Matcher(opened, database or None)
        if database:
            matcher._writer.execute(f"SET memory_limit = '{megabytes}MB'")
            matcher._writer.execute("SET threads = 1")
        found = matcher.match_batch(DOCUMENTS, threads=1).ids()
        matcher.close()
    return found


def main(url: str, database: str, megabytes: str, part: str) -> None:
    """Match, after all libraries were loaded and used once."""
    changes.ROWS = int(part)
    matched(None, database and "duckdb", megabytes)
    Path("/proc/self/clear_refs").write_text("5")
    before = resident("VmRSS")
    found = matched(url, database, megabytes)
    print(json.dumps({"grown": resident("VmHWM") - before, "found": found}))


if __name__ == "__main__":
    main(*sys.argv[1:])
