"""Avoiding CPU time that a reused Python worker spends around every task and every batch."""

from __future__ import annotations

import ctypes
import gc
import os
import platform
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

from pyspark import TaskContext

__all__ = ["reduce_task_overhead", "reusing_batch_memory"]

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_MMAP_MAX = -1, -3, -4
"""Parameters of glibc's `mallopt`."""
_FOR_BATCHES = {_M_MMAP_MAX: 0, _M_TRIM_THRESHOLD: 256 * 2**20}
"""All blocks come from the heap, which keeps a few of the batches that Spark sends by default."""
_AFTERWARDS = {_M_MMAP_MAX: 65_536, _M_MMAP_THRESHOLD: 32 * 2**20, _M_TRIM_THRESHOLD: 64 * 2**20}
"""glibc's default, and the thresholds up to which it adapts by itself. It no longer adapts after any `mallopt`."""


def reduce_task_overhead() -> None:
    """Make the next tasks of this worker cheaper. Does nothing outside a task."""
    if TaskContext.get() is not None:
        _freeze_imports(len(sys.modules))


@cache
def _freeze_imports(_modules: int) -> None:
    """Exempt what exists now, mostly modules, from the full garbage collection that PySpark runs after each task.

    The number of modules makes it run again after a task has imported more.
    """
    gc.unfreeze()  # what an earlier task held at this point is garbage now
    gc.collect()
    gc.freeze()


@contextmanager
def reusing_batch_memory() -> Iterator[None]:
    """Within the block of a task, let glibc keep the memory of one Arrow batch for the next one.

    By default it returns such large blocks to the kernel, and the page faults cost more than receiving the batch. The
    worker also runs the user's functions, whose large arrays must go back to the kernel again.
    """
    libc = None if TaskContext.get() is None else _untuned_glibc()
    _tune(libc, _FOR_BATCHES)
    try:
        yield
    finally:
        _tune(libc, _AFTERWARDS)


def _tune(libc: ctypes.CDLL | None, parameters: dict[int, int]) -> None:
    if libc is not None:
        for parameter, value in parameters.items():
            libc.mallopt(parameter, value)


@cache
def _untuned_glibc() -> ctypes.CDLL | None:
    """None for another C library, and if the user has configured the allocator."""
    tuned = ("GLIBC_TUNABLES", "MALLOC_TRIM_THRESHOLD_", "MALLOC_MMAP_THRESHOLD_", "MALLOC_MMAP_MAX_")
    is_untuned = platform.libc_ver()[0] == "glibc" and not any(name in os.environ for name in tuned)
    return ctypes.CDLL(None) if is_untuned else None
