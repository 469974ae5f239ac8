"""Returning freed memory to the operating system."""

from __future__ import annotations

import ctypes
import sys

from sardonyx import _core

__all__ = ["release_memory"]


def release_memory() -> None:
    """Purge the allocators of the core and of glibc, which keep freed trees and buffers resident. Thread-safe."""
    _core.release_memory()
    if sys.platform == "linux" and (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)):
        trim(0)
