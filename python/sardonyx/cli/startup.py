"""Importing a command cheaply when the process runs nothing else."""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


def is_whole_process() -> bool:
    """Whether Python was started with this command line. It was not for IPython's `%run`, for example."""
    arguments = sys.argv[1:]
    return sys.orig_argv[-len(arguments) :] == arguments and "pyarrow" not in sys.modules


def hide_array_libraries() -> None:
    """Make NumPy and pandas unimportable, as they are in an installation without extras.

    PyArrow imports both if it can, which takes about as long as the rest of a command's start.
    """
    for name in ("numpy", "pandas"):
        sys.modules.setdefault(name, None)  # type: ignore[arg-type]


@contextmanager
def permanent_objects() -> Iterator[None]:
    """Exempt the objects that the block creates from garbage collection, also from the one at exit."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
