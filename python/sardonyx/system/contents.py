"""Converts the Python values that stand for a document (paths, open files, elements and dicts) to bytes or text."""

from __future__ import annotations

import copy
import json
import os
import stat
import sys
from collections.abc import Mapping
from datetime import UTC, date, datetime, time
from typing import Any, Protocol
lazy from decimal import Decimal
lazy from tempfile import SpooledTemporaryFile
lazy from uuid import UUID

__all__ = ["CONTENTS", "Content", "absolute_path", "file_name", "is_element", "modification_time", "payload_of"]


class _File(Protocol):
    """An open file, or another object with a method `read`."""

    def read(self, size: int = ..., /) -> bytes | str: ...


class _Element(Protocol):
    """An element or a tree of lxml or ElementTree."""

    def iterfind(self, path: Any, /) -> Any: ...


type Content = bytes | bytearray | memoryview | str | os.PathLike[str] | _File | _Element | Mapping[str, Any]
"""A document without metadata. A `str` is its text, never the name of a file."""

CONTENTS = "bytes, a string, a Path, an open file, an element, or a dict for JSON"
"""The kinds of `Content`, for messages."""


def payload_of(content: object, limit: int | None = None) -> bytes | str | None:
    """The bytes or text of a `Content`, or None for any other value. Raises `OSError` for an unreadable file.

    Reading a file stops just beyond `limit`.

    >>> from xml.etree import ElementTree
    >>> payload_of(ElementTree.fromstring("<a><b n='1'/>tail</a>")[0]), payload_of({"day": date(2026, 5, 1)})
    (b'<b n="1" />', '{"day": "2026-05-01"}')
    """
    if isinstance(content, bytes | str):
        return content
    if isinstance(content, bytearray | memoryview):
        return bytes(content)
    if isinstance(content, os.PathLike):
        with open(os.path.expanduser(content), "rb") as file:
            return _read(file, limit)
    if is_element(content):
        return _serialised(content)
    if isinstance(content, Mapping):
        return json.dumps(content, default=_json_value)
    return _read(content, limit) if callable(getattr(content, "read", None)) else None


def file_name(content: object) -> str | None:
    """The path of a `Content` that is a file, as it was given."""
    if isinstance(content, os.PathLike):
        return os.fsdecode(content)
    name = getattr(content, "name", None) if hasattr(content, "read") else None
    return os.fsdecode(name) if isinstance(name, str | os.PathLike) and name not in ("", "<stdin>") else None


def absolute_path(name: str) -> str:
    """The path of a file that was given by this name."""
    return os.path.abspath(os.path.expanduser(name))


def modification_time(content: Any) -> datetime | None:
    """When a path or an open file was last changed. None unless it is a regular file, as for a pipe or for bytes."""
    if isinstance(content, SpooledTemporaryFile):  # it holds an upload, and `fileno` would write it to the disk
        return None
    try:
        status = os.stat(os.path.expanduser(content) if isinstance(content, os.PathLike) else content.fileno())
    except AttributeError, NotImplementedError, OSError, TypeError, ValueError:
        return None
    return datetime.fromtimestamp(status.st_mtime, UTC) if stat.S_ISREG(status.st_mode) else None


def is_element(content: object) -> bool:
    """Whether a value is an element or a tree of lxml or ElementTree. Neither library is imported for the test."""
    return hasattr(type(content), "iterfind")


def _read(file: Any, limit: int | None) -> bytes | str:
    """Read in pieces, since a pipe may give less than was asked for, and a large size is allocated at once."""
    pieces, size = [], 0
    while (piece := file.read(1 << 18)) and (limit is None or size <= limit):
        pieces.append(piece)
        size += len(piece)
    return "".join(pieces) if isinstance(piece, str) else b"".join(pieces)


def _serialised(element: Any) -> bytes:
    """An element with its descendants, but without the text that follows it in its parent."""
    lxml = sys.modules.get("lxml.etree")
    if lxml is not None and isinstance(element, lxml._Element | lxml._ElementTree):
        return bytes(lxml.tostring(element, encoding="utf-8", with_tail=False))
    from xml.etree import ElementTree

    root = copy.copy(element.getroot() if isinstance(element, ElementTree.ElementTree) else element)
    root.tail = None
    written: bytes = ElementTree.tostring(root, encoding="utf-8")
    return written.replace(b"\r", b"&#13;")  # ElementTree writes it plainly, and a parser would read a line feed


def _json_value(value: object) -> object:
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"the document has a value of the type {type(value).__name__}, which JSON cannot hold")
