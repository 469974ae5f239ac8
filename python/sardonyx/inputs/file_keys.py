"""The idempotency keys by which `sardonyx publish` tells the service the position of a document in a file."""

from __future__ import annotations

import hashlib
import os
import re

__all__ = ["file_key", "modified_s"]

_MODIFIED = re.compile(r"file:(-?[0-9]{1,12}):")


def file_key(path: str, status: os.stat_result) -> str:
    """The start of the keys of a file's documents, which go on with their numbers. It changes with the file."""
    version = repr((path, status.st_size, status.st_mtime_ns)).encode()
    return f"file:{int(status.st_mtime)}:{hashlib.blake2b(version, digest_size=12).hexdigest()}:"


def modified_s(key: str) -> int | None:
    """When the file of a key was last modified, in seconds since 1970; None for any other key.

    >>> modified_s("file:1746057600:0deeea45d40da916:7"), modified_s("order-7")
    (1746057600, None)
    """
    return int(found[1]) if (found := _MODIFIED.match(key)) else None
