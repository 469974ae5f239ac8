"""The unit of work of a task."""

from __future__ import annotations

from typing import NamedTuple

from sardonyx.inputs.ranges import ByteRange
from sardonyx.inputs.rows import RowGroups
from sardonyx.spark.sources.storage import Version

__all__ = ["Split"]


class Split(NamedTuple):
    """A file, or a part of a file."""

    path: str
    """An absolute path, or a URI without percent-encoding."""
    name: str
    """The start of the ids of its documents."""
    size: int = 0
    """The bytes to read, for balancing the tasks."""
    version: Version | None = None
    """The version of the file in which `part` was found."""
    part: RowGroups | ByteRange | None = None
    error: str | None = None
    """Why the path cannot be read, if the listing has shown that."""
