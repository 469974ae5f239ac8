"""Files that are still being written when a stream finds them.

Spark reads each file once, so the other half would be lost. Object stores show whole objects only: this is about local
and mounted files.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyspark.sql import Column
from pyspark.sql import functions as sf
from pyspark.sql.types import BinaryType, StructField, StructType

from sardonyx.spark.schemas import REASON, arrow_type
from sardonyx.spark.worker import OUTPUT_BYTES

__all__ = ["too_large", "wait_for_writer", "whole_content"]

SETTLED_S = 1.0
"""A file that was changed less long ago may still be being written."""
SETTLING_S = 60.0
"""The longest wait for a file that keeps changing."""

_FILE = StructType([StructField("content", BinaryType()), StructField("error", REASON)])


def wait_for_writer(path: str) -> os.stat_result:
    """The file's status once it has not been changed for a while; raises `OSError`."""
    deadline = time.monotonic() + SETTLING_S
    while True:
        status = os.stat(path)
        age_s = time.time() - status.st_mtime
        if not 0 <= age_s < SETTLED_S or time.monotonic() > deadline:
            return status
        time.sleep(SETTLED_S - age_s)


def whole_content(limit: int) -> Column:
    """A struct of the `content` of the local file in the column `path`, read when it has stopped growing.

    A file that has more than `limit` bytes, is unreadable or has been deleted has an `error` instead.
    """

    @sf.arrow_udf(_FILE)  # type: ignore[attr-defined,untyped-decorator]
    def read(batches: Iterator[pa.Array]) -> Iterator[pa.Array]:
        for paths in batches:
            files, size = [], 0
            for number, path in enumerate(paths.to_pylist(), 1):
                files.append(_read(path.removeprefix("file:"), limit))
                size += len(files[-1].get("content", b""))
                if size >= OUTPUT_BYTES or number == len(paths):
                    yield pa.array(files, arrow_type(_FILE))
                    files, size = [], 0

    column: Column = read.asNondeterministic()("path")  # or Spark would call it for each field
    return column


def too_large(limit: int) -> str:
    """The message for a file that is not read because of its size."""
    return f"the file has more than {limit} bytes: raise limits.document_bytes, or split it with source.record"


def _read(path: str, limit: int) -> dict[str, Any]:
    try:
        if wait_for_writer(path).st_size > limit:
            return {"error": {"kind": "limit", "message": too_large(limit)}}
        with open(path, "rb") as file:
            return {"content": file.read()}
    except (FileNotFoundError, PermissionError) as error:
        if not os.access(os.path.dirname(path), os.X_OK):
            raise  # this executor lacks the mount, which is no fault of the document
        return {"error": {"kind": "source", "message": str(error)}}
