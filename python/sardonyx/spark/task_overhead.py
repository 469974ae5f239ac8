"""Avoiding CPU time that a reused Python worker spends around every task (about 0.3 s) and every batch."""

from __future__ import annotations

import ctypes
import gc
import os
import platform
import re
import sys
from functools import cache
from zipimport import zipimporter

from pyspark import TaskContext

__all__ = ["reduce_task_overhead"]

_SPARK_ARCHIVE = re.compile(r"pyspark\.zip|py4j-.*\.zip|spark-core_.*\.jar")

_M_TRIM_THRESHOLD, _M_MMAP_MAX = -1, -4
"""Parameters of glibc's `mallopt`."""
_KEPT_BYTES = 256 * 1024 * 1024
"""Freed memory that a worker may keep: a few of the batches that Spark sends by default."""


def reduce_task_overhead() -> None:
    """Make the next tasks of this worker cheaper. Does nothing outside a task."""
    if TaskContext.get() is None:
        return
    # PySpark calls `importlib.invalidate_caches` before each task. Before Python 3.13, that reads the directory of an
    # archive again for each package imported from it. Spark's own archives never change; users' archives may.
    for importer in list(sys.path_importer_cache.values()):
        if isinstance(importer, zipimporter) and _SPARK_ARCHIVE.fullmatch(os.path.basename(importer.archive)):
            vars(importer)["invalidate_caches"] = lambda: None
    _freeze_imports(len(sys.modules))
    _reuse_batch_memory()


@cache
def _freeze_imports(_modules: int) -> None:
    """Exempt what exists now, mostly modules, from the full garbage collection that PySpark runs after each task.

    The number of modules makes it run again after a task has imported more.
    """
    gc.collect()
    gc.freeze()


@cache
def _reuse_batch_memory() -> None:
    """Let glibc keep the memory of one Arrow batch for the next one, unless the user has configured its allocator.

    By default it returns such large blocks to the kernel, and the page faults cost more than receiving the batch.
    """
    tuned = ("GLIBC_TUNABLES", "MALLOC_TRIM_THRESHOLD_", "MALLOC_MMAP_THRESHOLD_", "MALLOC_MMAP_MAX_")
    if platform.libc_ver()[0] == "glibc" and not any(name in os.environ for name in tuned):
        libc = ctypes.CDLL(None)
        libc.mallopt(_M_MMAP_MAX, 0)
        libc.mallopt(_M_TRIM_THRESHOLD, _KEPT_BYTES)
