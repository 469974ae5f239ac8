"""A file as a Spark broadcast: only executors that need it fetch it, and Spark can delete it everywhere."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, BinaryIO

from pyspark import Broadcast, SparkContext

from sardonyx.spark.jvm.access import private

__all__ = ["FileBroadcast", "broadcast_file", "largest_broadcast"]


class FileBroadcast(Broadcast[Any]):
    """Holds the file's bytes and not a pickle, so workers map Spark's own copy. Read it with `broadcast_file`."""

    @private("broadcasting a file")
    def __init__(self, context: SparkContext, file: Path) -> None:
        self.context = context
        self.size = file.stat().st_size
        super().__init__(context, file, context._pickled_broadcast_vars)

    def dump(self, value: Path, f: BinaryIO) -> None:
        """Write the file for the JVM. With `spark.io.encryption.enabled`, workers unpickle every broadcast."""
        if self.context._encryption_enabled:
            super().dump(value.read_bytes(), f)
        else:
            with f, open(value, "rb") as source:
                shutil.copyfileobj(source, f)


@private("broadcasting a file")
def largest_broadcast(context: SparkContext) -> int:
    """A safe size in bytes: a broadcast passes through the heaps of driver and executors."""
    jvm: Any = context._jvm
    heap = int(jvm.java.lang.Runtime.getRuntime().maxMemory())
    if not context._jsc.isLocal():
        heap = min(heap, context._jsc.sc().executorMemory() * 2**20)
    return heap // 4


@contextmanager
def broadcast_file(broadcast: Broadcast[Any]) -> Iterator[str]:
    """The local path of a `FileBroadcast` in a task. A memory map of it stays valid after the block."""
    if hasattr(broadcast, "_path"):
        yield broadcast._path
        return
    folder = os.environ.get("SPARK_LOCAL_DIRS", "").partition(",")[0] or None
    with tempfile.NamedTemporaryFile(dir=folder) as decrypted:
        decrypted.write(broadcast.value)
        decrypted.flush()
        yield decrypted.name
