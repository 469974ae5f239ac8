"""Folders of subscriptions with hand-written logs, as those of a streaming sink or of Hudi."""

from __future__ import annotations

import json
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq


def write_part(folder: Path, name: str, ids: str) -> None:
    """A Parquet file with a subscription to `/order` for each letter of `ids`."""
    (folder / name).parent.mkdir(parents=True, exist_ok=True)
    pq.write_table(pa.table({"subscription_id": list(ids), "query": ["/order"] * len(ids)}), folder / name)


def write_lines(folder: Path, name: str, *lines: object) -> None:
    """A file with a line for each string, and a line of JSON for each other value."""
    (folder / name).parent.mkdir(parents=True, exist_ok=True)
    (folder / name).write_text("\n".join(line if isinstance(line, str) else json.dumps(line) for line in lines))


def sink_commit(table: Path, batch: int, *names: str) -> None:
    write_lines(table, f"_spark_metadata/{batch}", "v1", *({"path": (table / name).as_uri()} for name in names))
