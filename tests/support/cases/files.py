"""The table of files that every way of reading a folder must agree on."""

from __future__ import annotations

import gzip
import io
import json
import os
import zipfile
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

ORDER = b"<order/>"


def _archive() -> bytes:
    with zipfile.ZipFile(content := io.BytesIO(), "w") as archive:
        archive.writestr("a.xml", ORDER)
        archive.writestr("b/_c.xml", ORDER)
    return content.getvalue()


def _table() -> bytes:
    pq.write_table(pa.table({"document_id": ["row", None], "payload": [ORDER, ORDER]}), content := io.BytesIO())
    return content.getvalue()


FILES: dict[str, tuple[bytes, list[str]]] = {
    "plain.xml": (ORDER, ["plain.xml"]),
    "may/é 100%+.txt": (ORDER, ["may/é 100%+.txt"]),
    "_late.xml": (ORDER, ["_late.xml"]),
    "_old/_a %41.xml": (ORDER, ["_old/_a %41.xml"]),
    "_day=1/a.xml": (ORDER, ["_day=1/a.xml"]),
    ".hidden.xml": (ORDER, []),
    "_SUCCESS": (b"", []),
    "_temporary/0/a.xml": (ORDER, []),
    "may/a.xml._COPYING_": (ORDER, []),
    "_metadata/a.xml": (ORDER, ["_metadata/a.xml"]),
    "_metadata_1.xml": (ORDER, ["_metadata_1.xml"]),
    "empty.xml": (b"", ["error in empty.xml"]),
    "broken.xml": (b"<order", ["error in broken.xml"]),
    "packed.gz": (gzip.compress(ORDER), ["packed.gz"]),
    "two.zip": (_archive(), ["two.zip!/a.xml", "two.zip!/b/_c.xml"]),
    "rows.jsonl": (json.dumps({"payload": "<order/>"}).encode() + b"\n[", ["rows.jsonl:1", "error in rows.jsonl:2"]),
    "rows.parquet": (_table(), ["row", "rows.parquet:2"]),
}
"""By name, the content of a file and its documents. Ids are relative to the folder."""

DOCUMENTS = sorted(document for _, documents in FILES.values() for document in documents)


def write_files(folder: Path) -> Path:
    for name, (content, _) in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
        os.utime(folder / name, (1, 1))
    return folder
