"""Copies of a SQLite store, for backups and upgrades."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.system.durable import fsync_path

__all__ = ["reading", "write_copy"]


@contextmanager
def reading(source: Path) -> Iterator[sqlite3.Connection]:
    """A read-only connection; errors of SQLite within the block become `SettingsError`."""
    try:
        with closing(sqlite3.connect(f"{source.absolute().as_uri()}?mode=ro", uri=True)) as connection:
            yield connection
    except sqlite3.Error as error:
        raise SettingsError(f"{source}: {error}") from None


def write_copy(source: Path, target: Path, adjust: Callable[[sqlite3.Connection], None] | None = None) -> None:
    """Copy the committed state of a store into one new file, and force it to the disk.

    `adjust` may change or check the copy. Raises `SettingsError` and `OSError`; the caller then removes `target`.
    """
    target.touch(mode=0o600, exist_ok=False)  # it holds the secrets of endpoints and channels
    with reading(source) as given, closing(sqlite3.connect(target)) as copy:
        given.backup(copy)
        copy.execute("PRAGMA journal_mode = DELETE")
        _mark_stopped(copy)
        if adjust is not None:
            adjust(copy)
    fsync_path(target)


def _mark_stopped(connection: sqlite3.Connection) -> None:
    """The service that starts on a copy would otherwise report that the one of the original was killed."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'sardonyx_watch'").fetchone():
        with connection:
            connection.execute("UPDATE sardonyx_watch SET is_running = 0")
