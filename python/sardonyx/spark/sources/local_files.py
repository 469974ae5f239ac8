"""Local and mounted files in a task, for `read` and `record_rows`."""

from __future__ import annotations

import os
from collections.abc import Iterable
from urllib.parse import urlsplit

from sardonyx.system.growing import wait_for_writer

__all__ = ["is_about_file", "settled_times", "without_scheme"]


def without_scheme(path: str) -> str:
    """A path or a `file:` URI of Spark, which is not percent-encoded, as a path. Raises `ValueError` for other URIs."""
    if path[:1] == "/":
        return path
    if path.startswith("file:/") and not path.startswith("file://"):  # parsing costs as much as reading
        return path.removeprefix("file:")
    parts = urlsplit(path)
    if parts.scheme not in ("", "file") or (parts.scheme and parts.netloc):
        raise ValueError(f"{path}: this session reads local or mounted files only; other URIs need classic Spark")
    return path.removeprefix("file:")


def settled_times(path: str) -> tuple[int, int]:
    """Wait until a file is no longer written, and return its `st_mtime` in milliseconds and its `st_ctime_ns`."""
    status = wait_for_writer(path)
    return status.st_mtime_ns // 10**6, status.st_ctime_ns


def is_about_file(error: OSError, path: str, roots: Iterable[str] = ()) -> bool:
    """False if this executor lacks the mount, which is no fault of the document.

    The mount is there if the file's folder is, or one of the `roots` above the file.
    """
    folders = [os.path.dirname(path), *(root for root in roots if path.startswith(f"{root}/"))]
    is_lasting = isinstance(error, FileNotFoundError | PermissionError | IsADirectoryError | NotADirectoryError)
    return is_lasting and any(os.access(folder, os.X_OK) for folder in folders)
