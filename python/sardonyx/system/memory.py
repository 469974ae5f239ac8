"""The allocators and the garbage collector of this process."""

from __future__ import annotations

import ctypes
import gc
import sys

from sardonyx import _core

__all__ = ["collect_rarely", "release_memory", "tune_garbage_collector"]

_GC_THRESHOLDS = (5000, 1, 5)
"""Fewer young collections, which scan batches that are about to end; full ones stay about as frequent."""
_RARE_FULL = 100
_RARE_YOUNG = 100_000
_MALLOC_OPTIONS = ((-8, 2), (-3, 4 * 2**20), (-1, 8 * 2**20))
"""`M_ARENA_MAX`, `M_MMAP_THRESHOLD` and `M_TRIM_THRESHOLD` with their values. A buffer above the second is mapped
anew each time, and its page faults would add a tenth to a bulk request of a few megabytes."""


def tune_garbage_collector(*, has_large_tables: bool = False) -> None:
    """After start-up, exempt all existing objects from collections. Only for a process that Sardonyx owns.

    It also keeps glibc from retaining freed buffers: by default each thread's arena may keep 64 MiB of them.
    `has_large_tables` makes full collections rarer, since each one walks all entries.
    """
    if sys.platform == "linux" and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):
        for option, value in _MALLOC_OPTIONS:
            mallopt(option, value)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS[:2], _RARE_FULL if has_large_tables else _GC_THRESHOLDS[2])


def collect_rarely(*, is_on: bool) -> None:
    """Begin or end a burst of many short tasks, whose objects collections would walk again and again to free nothing.

    It changes nothing unless `tune_garbage_collector` was called. Thread-safe.
    """
    young, *older = gc.get_threshold()
    if young in (_GC_THRESHOLDS[0], _RARE_YOUNG) and older[0] == _GC_THRESHOLDS[1]:
        gc.set_threshold(_RARE_YOUNG if is_on else _GC_THRESHOLDS[0], *older)


def release_memory() -> None:
    """Purge the allocators of the core and of glibc, which keep freed trees and buffers resident. Thread-safe."""
    _core.release_memory()
    if sys.platform == "linux" and (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)):
        trim(0)
