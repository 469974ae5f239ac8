"""Noticing that a file of settings is edited while its pipeline runs."""

from __future__ import annotations

import hashlib
import logging
import os
from collections.abc import Mapping
from pathlib import Path

__all__ = ["EditWatcher", "fingerprint"]

_LOG = logging.getLogger("sardonyx")


def fingerprint(path: str | os.PathLike[str]) -> dict[Path, bytes]:
    """The absolute path with a hash of the content; empty for a pipe, and for a file that cannot be read."""
    file = Path(path).absolute()
    try:
        return {file: hashlib.sha256(file.read_bytes()).digest()} if file.is_file() else {}
    except OSError:
        return {}


class EditWatcher:
    """Compares files with the fingerprints that they had when the settings were read. Not thread-safe."""

    def __init__(self, in_force: Mapping[Path, bytes]) -> None:
        self._in_force, self._seen = in_force, dict(in_force)

    def check(self) -> None:
        """Log a warning for each new edit."""
        for file, seen in self._seen.items():
            self._seen[file] = digest = fingerprint(file).get(file, seen)
            if digest not in (seen, self._in_force[file]):
                _LOG.warning("%s has changed, but the pipeline keeps its earlier content until you restart it", file)
