"""PySpark's daemon for a local session, which imports once what each of its forked workers would import for itself.

Spark runs this module in place of `pyspark.daemon`. Nothing may be printed: the JVM reads a port from the output.
"""

from __future__ import annotations

import gc
import importlib
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

_PRELOADED = (
    "pyspark.worker",
    "pandas",
    "sardonyx.broker",
    "sardonyx.spark.column.task",
    "sardonyx.spark.sources.records",
    "sardonyx.spark.tasks.read",
)


def _prefer_installed_pyspark() -> None:
    """Spark puts an archive of PySpark first on the path. It has no bytecode, unlike the package that contains it."""
    archives = {os.path.realpath(f"{folder}/pyspark/python/lib/pyspark.zip") for folder in sys.path}
    sys.path[:] = [entry for entry in sys.path if os.path.realpath(entry) not in archives]


def _preload() -> None:
    # PyArrow's jemalloc would start a thread, and a process with threads cannot fork safely.
    os.environ.setdefault("JE_ARROW_MALLOC_CONF", "background_thread:false")
    for name in _PRELOADED:
        with suppress(Exception):  # a task that needs the module reports it; a mismatched NumPy raises `ValueError`
            importlib.import_module(name)
    if (random := sys.modules.get("numpy.random")) is not None:
        os.register_at_fork(after_in_child=random.seed)  # otherwise all workers would draw the same numbers
    gc.freeze()


def _serve_quietly(serve: Callable[..., int], *arguments: Any) -> int:
    """Serve one task, and return its exit code.

    Spark ends an idle worker by closing its socket. With a Unix socket, PySpark would then print a traceback.
    """
    try:
        return serve(*arguments)
    except BrokenPipeError:
        os._exit(0)  # returning would close the buffered stream, which reports the same error


if __name__ == "__main__":
    _prefer_installed_pyspark()
    if sys.argv[1:] in ([], ["pyspark.worker"]):  # other daemons serve the planning of queries
        _preload()
    daemon: Any = importlib.import_module("pyspark.daemon")
    daemon.worker = partial(_serve_quietly, daemon.worker)
    daemon.manager()
