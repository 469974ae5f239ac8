"""The linked tables of the former conversion to a target, which must not stay beside the new tables.

The folder is the user's, so a file is removed only if two things show that it is such a table. It has the key columns
that its name implies, and it was written together with the former file of documents. A list of the files would be a
further file, which programs that read the whole folder would trip over.
"""

from __future__ import annotations

import glob
import re
from collections.abc import Mapping
from pathlib import Path

import pyarrow as pa
lazy import pyarrow.parquet as pq

from sardonyx.errors import SettingsError
from sardonyx.tables.layouts import DOCUMENTS

__all__ = ["FormerTables"]

_HEADER_CHARACTERS = 64 * 1024
_TOGETHER_SECONDS = 10
"""How far the modification times of one conversion's tables may differ, as after a copy of their folder."""


class FormerTables:
    """The files that lie beside a target before a conversion writes it."""

    def __init__(self, paths: Mapping[str, Path], target: Path) -> None:
        """`paths` are the `table_paths` of the new conversion for the `target`."""
        self._paths = paths
        main = paths[DOCUMENTS]
        prefix = f"{main.stem}." if main == target else ""
        suffix = main.suffix.lower()
        former_time = main.stat().st_mtime if main.exists() else None
        self.stale_files: list[Path] = []
        """The tables of the former conversion that the new conversion lacks."""
        self._doubtful_files: list[Path] = []
        similar = set(main.parent.glob(f"{glob.escape(prefix)}*{main.suffix}")) - set(paths.values())
        for path in sorted(filter(Path.is_file, similar)):
            name, status = path.stem.removeprefix(prefix), path.stat()
            if _has_keys(path, name):
                is_former = former_time is not None and abs(status.st_mtime - former_time) <= _TOGETHER_SECONDS
                (self.stale_files if is_former else self._doubtful_files).append(path)
            elif (status.st_size, status.st_mtime) == (0, former_time) and re.fullmatch(r"\w+\.jsonl", name + suffix):
                self.stale_files.append(path)  # a table without rows has no header here, so its time must be exact

    def check_doubtful_files(self) -> None:
        """Raise `SettingsError` for a linked table that was edited, or is from another conversion."""
        if self._doubtful_files:
            raise SettingsError(
                f"{self._doubtful_files[0]} looks like a table of an earlier conversion, and its rows would join the "
                "new documents. It may also be your own file, so delete or move it yourself"
            )


def _has_keys(path: Path, name: str) -> bool:
    """Whether a file has the key columns of the linked table with this name."""
    try:
        if path.suffix.lower() == ".parquet":
            with path.open("rb") as file:
                header = ",".join(pq.read_schema(file).names)
        else:
            with path.open(encoding="utf-8-sig", errors="replace") as text:
                header = text.readline(_HEADER_CHARACTERS)
    except OSError, pa.ArrowException:
        return False
    return re.match(rf'(?:\{{")?document_id\b.*\b{re.escape(name)}_index', header) is not None
