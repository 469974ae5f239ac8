"""Local copies of remote files, which are deleted once nothing refers to them."""

from __future__ import annotations

import os
import shutil
import tempfile
import weakref
from collections import deque
from collections.abc import Callable, Hashable
from contextlib import suppress
from pathlib import Path
from typing import Any

__all__ = ["TemporaryPath", "cached_copy"]

KEPT_COPIES = 4
"""How many recently used copies stay without being referenced."""


class TemporaryPath(str):
    """A path in a temporary directory, which is deleted with this object or at exit."""

    @classmethod
    def named(cls, name: str) -> TemporaryPath:
        """A new path that ends with `name`."""
        directory = tempfile.mkdtemp(prefix="sardonyx-")
        path = cls(os.path.join(directory, name))
        weakref.finalize(path, _remove, directory, os.getpid())
        return path

    def __reduce__(self) -> tuple[Any, ...]:
        return str, (str(self),)


def _remove(directory: str, owner: int) -> None:
    if os.getpid() == owner:  # not in a forked child
        shutil.rmtree(directory, ignore_errors=True)


_COPIES: weakref.WeakValueDictionary[Hashable, TemporaryPath] = weakref.WeakValueDictionary()
_RECENT: deque[TemporaryPath] = deque(maxlen=KEPT_COPIES)


def cached_copy(key: Hashable, name: str, fetch: Callable[[Path], object]) -> TemporaryPath:
    """The copy of the immutable content that `key` identifies; `fetch` writes it if there is none. Thread-safe."""
    copy = _COPIES.get(key)
    if copy is None or not os.path.exists(copy):
        copy = TemporaryPath.named(name)
        fetch(Path(copy))
        _COPIES[key] = copy
    with suppress(ValueError):
        _RECENT.remove(copy)
    _RECENT.append(copy)
    return copy
