"""The linked tables of the former conversion to a target, which must not stay beside the new tables.

The folder is the user's, so a file is removed only if two things show that it is such a table. It has the key columns
that its name implies, and it has the modification time of the former file of documents, which a conversion gives to all
its tables. A list of the files would be a further file, which programs that read the whole folder would trip over.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import pyarrow as pa
lazy import pyarrow.parquet as pq

from sardonyx.errors import SettingsError
from sardonyx.tables.layouts import DOCUMENTS

__all__ = ["FormerTables"]

_HEADER_CHARACTERS = 64 * 1024


class FormerTables:
    """The files that lie beside a target before a conversion writes it."""

    def __init__(self, paths: Mapping[str, Path], target: Path) -> None:
        """`paths` are the `table_paths` of the new conversion for the `target`."""
        self._paths = paths
        main = paths[DOCUMENTS]
        prefix = f"{main.stem}." if main == target else ""
        former_time = main.stat().st_mtime_ns if main.exists() else None
        self.stale_files: list[Path] = []
        """The tables of the former conversion that the new conversion lacks."""
        self._doubtful_files: list[Path] = []
        similar = set(main.parent.glob(f"{glob.escape(prefix)}*{main.suffix}")) - set(paths.values())
        for path in sorted(filter(Path.is_file, similar)):
            status = path.stat()
            has_keys = _has_keys(path, path.stem.removeprefix(prefix))
            if status.st_mtime_ns == former_time and (has_keys or not status.st_size):  # JSON Lines has no header
                self.stale_files.append(path)
            elif has_keys:
                self._doubtful_files.append(path)

    def check_doubtful_files(self) -> None:
        """Raise `SettingsError` for a linked table that was edited or copied, or that an earlier release wrote."""
        if self._doubtful_files:
            raise SettingsError(
                f"{self._doubtful_files[0]} looks like a table of an earlier conversion, and its rows would join the "
                "new documents. It may also be your own file, so delete or move it yourself"
            )

    def replace(self) -> None:
        """Remove the `stale_files`, and give the new tables one modification time. Call it once these are in place."""
        for path in self.stale_files:
            path.unlink(missing_ok=True)
        time_ns = max(path.stat().st_mtime_ns for path in self._paths.values())
        for path in self._paths.values():
            with suppress(OSError):  # on such a file system, the next conversion asks about each stale table
                os.utime(path, ns=(time_ns, time_ns))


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
