"""Importing a command cheaply when the process runs nothing else."""

from __future__ import annotations

import gc
import io
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager


def is_whole_process() -> bool:
    """Whether Python was started with this command line, unlike a user's script that calls `main`, or `%run`."""
    program, *arguments = sys.argv
    is_command = os.path.basename(program.removesuffix(f"{os.sep}__main__.py")) == "sardonyx"
    return is_command and sys.orig_argv[-len(arguments) :] == arguments and "pyarrow" not in sys.modules


def write_utf8_on_windows() -> None:
    """Windows gives redirected output a legacy code page, which lacks most characters, and JSON must be UTF-8."""
    if sys.platform == "win32" and "PYTHONIOENCODING" not in os.environ:
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors=stream.errors)


class _WithoutArrayLibraries:
    """An import finder. `None` in `sys.modules` would not do, because Cython takes that for the module."""

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> None:
        if name in ("numpy", "pandas"):
            raise ModuleNotFoundError(f"this command runs without {name}", name=name)


def hide_array_libraries() -> None:
    """Make NumPy and pandas unimportable, as they are in an installation without extras.

    PyArrow imports both if it can, which takes about as long as the rest of a command's start.
    """
    sys.meta_path.insert(0, _WithoutArrayLibraries())


@contextmanager
def permanent_objects() -> Iterator[None]:
    """Exempt the objects that the block creates from garbage collection, also from the one at exit."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
