"""`BaseRows`: the rows from which a stream has built its last whole index, for comparing later versions with them."""

from __future__ import annotations

import json
import zlib
from dataclasses import dataclass
from typing import Self

import numpy as np
import pyarrow as pa

from sardonyx.system.arrays import packed
from sardonyx.system.storage import Folder

__all__ = ["BaseRows"]

_FILE = "base-rows.bin"
"""An Arrow stream and its CRC-32. Without this file, the next change builds a whole index."""
_FLAGS = ("is_plain", "is_doubtful")


@dataclass(frozen=True, slots=True)
class BaseRows:
    """A row is *plain* if it is the only one with its id, and the index holds all that registering it has said.

    Only plain rows are skipped when they come again. The others are refused, switched off or repeated, or are joins and
    transformations with a warning, which a saved index lacks.
    """

    content_hash: str
    """That of the index."""
    digest: str
    """A hash of all else on which the index depends: the release and the settings."""
    rows: pa.Table
    """All rows in the order of their source, with the columns of `SCHEMA`."""
    is_plain: np.ndarray
    is_doubtful: np.ndarray
    """Whether the index warns of a row, or says that it can never match."""
    other_ids: list[str]
    """The subscriptions of the index that have no plain row."""

    def write(self, directory: Folder) -> None:
        """Replace the rows of the former base."""
        about = {"content_hash": self.content_hash, "digest": self.digest, "other_ids": self.other_ids}
        table = self.rows
        for name in _FLAGS:
            table = table.append_column(name, pa.array(getattr(self, name)))
        content = packed(table.replace_schema_metadata({"about": json.dumps(about)}))
        with directory.staged() as staged:
            with open(staged, "wb") as file:
                file.writelines([content, _checksum(content)])
            directory.put(_FILE, staged)

    @classmethod
    def read(cls, directory: Folder) -> Self | None:
        """The rows that were last written; None if they are missing or damaged."""
        try:
            saved = memoryview(directory.read(_FILE) or b"")
        except OSError:
            return None
        if _checksum(saved[:-4]) != saved[-4:]:
            return None
        table = pa.ipc.open_stream(saved[:-4]).read_all()
        about = json.loads(table.schema.metadata[b"about"])
        flags = {name: np.asarray(table[name], bool) for name in _FLAGS}
        return cls(rows=table.drop_columns(_FLAGS), **about | flags)


def _checksum(content: bytes | memoryview) -> bytes:
    return zlib.crc32(content, 1).to_bytes(4)
