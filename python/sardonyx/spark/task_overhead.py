"""Avoiding about 0.3 s of CPU time that a reused Python worker spends around every task."""

from __future__ import annotations

import gc
import os
import re
import sys
from functools import cache
from zipimport import zipimporter

from pyspark import TaskContext

__all__ = ["reduce_task_overhead"]

_SPARK_ARCHIVE = re.compile(r"pyspark\.zip|py4j-.*\.zip|spark-core_.*\.jar")


def reduce_task_overhead() -> None:
    """Make the next tasks of this worker cheaper. Does nothing outside a task."""
    if TaskContext.get() is None:
        return
    # PySpark calls `importlib.invalidate_caches` before each task. Before Python 3.13, that reads the directory of an
    # archive again for each package imported from it. Spark's own archives never change; users' archives may.
    for importer in list(sys.path_importer_cache.values()):
        if isinstance(importer, zipimporter) and _SPARK_ARCHIVE.fullmatch(os.path.basename(importer.archive)):
            vars(importer)["invalidate_caches"] = lambda: None
    _freeze_imports()


@cache
def _freeze_imports() -> None:
    """Exempt what exists now, mostly modules, from the full garbage collection that PySpark runs after each task."""
    gc.collect()
    gc.freeze()
