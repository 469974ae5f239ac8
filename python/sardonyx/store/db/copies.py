"""Copies of a SQLite store, for backups, upgrades and read-only files."""

from __future__ import annotations

import os
import shutil
import sqlite3
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.store.db.failures import code_of
from sardonyx.system.durable import fsync_path

__all__ = ["is_writable", "needs_to_write", "read_only_uri", "reading", "state_of", "write_copy"]

_LOGS = ("-wal", "-journal")
"""The endings of the files without which a database may lack commits, or have half of one."""


def is_writable(source: Path) -> bool:
    """Whether this process can write a database, and write or create the files that SQLite keeps beside it."""
    beside = (_beside(source, ending) for ending in ("-wal", "-shm"))
    needed = [source, *(file if file.exists() else file.parent for file in beside)]
    return all(os.access(path, os.W_OK) for path in needed)


def needs_to_write(uri: str) -> bool:
    """Whether a read fails because SQLite cannot create the index of the WAL, or roll a journal back."""
    try:
        with closing(sqlite3.connect(uri, uri=True)) as connection:
            connection.execute("PRAGMA schema_version")
    except sqlite3.Error as error:
        return code_of(error).startswith(("SQLITE_CANTOPEN", "SQLITE_READONLY"))
    return False


def read_only_uri(source: Path) -> str:
    """The URI with which SQLite opens a file only for reading."""
    return f"{source.absolute().as_uri()}?mode=ro"


def state_of(source: Path) -> list[tuple[int, int]]:
    """A value that changes with each commit to a database. It opens no file."""
    state = []
    for ending in ("", "-wal"):
        with suppress(OSError):
            if (found := _beside(source, ending).stat()).st_size:
                state.append((found.st_size, found.st_mtime_ns))
    return state


@contextmanager
def reading(source: Path) -> Iterator[sqlite3.Connection]:
    """A read-only connection, also in a read-only folder. Errors of SQLite within the block become `SettingsError`."""
    try:
        with ExitStack() as stack:
            is_ordinary = is_writable(source) or not source.is_file()
            uri = read_only_uri(source) if is_ordinary else _uri_without_writes(source, stack)
            yield stack.enter_context(closing(sqlite3.connect(uri, uri=True)))
    except sqlite3.Error as error:
        raise SettingsError(f"{source}: {error}") from None


def _uri_without_writes(source: Path, stack: ExitStack) -> str:
    """Even for reading, SQLite creates files beside a database in WAL mode; read-only ones would block its owner."""
    logs = [ending for ending in _LOGS if _beside(source, ending).exists()]
    if not logs and _needs_wal_index(source):
        return f"{read_only_uri(source)}&immutable=1"
    uri = f"{read_only_uri(source)}&readonly_shm=1"
    if not logs or not needs_to_write(uri):
        return uri
    # No connection has the database open, so its files can be copied, and SQLite recovers the copy.
    try:
        copy = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-store-")), "store.db")
        for ending in ("", *logs):
            shutil.copyfile(_beside(source, ending), _beside(copy, ending))
    except OSError as error:
        raise SettingsError(
            f"{source} is read-only, and its file {source.name}{logs[0]} can be read only in a temporary copy: "
            f"{error}. Make the store writable, or name a folder with enough room in TMPDIR"
        ) from error
    return copy.absolute().as_uri()


def _needs_wal_index(source: Path) -> bool:
    """Whether a database is in WAL mode, which SQLite refuses without locks. It creates no file."""
    return needs_to_write(f"{read_only_uri(source)}&nolock=1")


def _beside(source: Path, ending: str) -> Path:
    """SQLite resolves symbolic links, and keeps its files beside their target."""
    return Path(os.path.realpath(source) + ending)


def write_copy(source: Path, target: Path, adjust: Callable[[sqlite3.Connection], None] | None = None) -> None:
    """Copy the committed state of a store into one new file, and force it to the disk.

    `adjust` may change or check the copy. Raises `SettingsError` and `OSError`; the caller then removes `target`.
    """
    target.touch(mode=0o600, exist_ok=False)  # it holds the secrets of endpoints and channels
    # `reading` takes no lock on a read-only database in WAL mode that nobody has open.
    is_locked = is_writable(source) or _beside(source, "-shm").exists() or not _needs_wal_index(source)
    before = state_of(source)
    with reading(source) as given, closing(sqlite3.connect(target)) as copy:
        try:
            given.backup(copy)
        finally:  # SQLite may take such a write for damage
            if not is_locked and state_of(source) != before:
                raise SettingsError(f"another process wrote to {source} while it was copied; try again")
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
