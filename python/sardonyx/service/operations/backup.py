"""A copy of the store while the service runs, and back."""

from __future__ import annotations

import os
import shlex
import sqlite3
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.service.settings import ServiceSettings
from sardonyx.store import claim as exclusive
from sardonyx.store.namespace import identifier
from sardonyx.system.durable import fsync_path
from sardonyx.system.folders import numbered
from sardonyx.system.locations import local_path

__all__ = ["backup", "restore"]


def backup(settings: ServiceSettings, target: Path) -> int:
    """Copy the store to a new file, as it is at this moment, and check the copy; returns its bytes.

    Publishing goes on meanwhile. Raises `SettingsError`.
    """
    source = _file(settings)
    if not source.exists():
        raise SettingsError(f"{source} is not there: nothing was stored yet")
    return _copy(source, local_path(target, "the backup file"))


def restore(settings: ServiceSettings, source: Path) -> int:
    """Make the store of a backup; returns its bytes. Raises `SettingsError` if there is one already."""
    target = _file(settings)
    # The last documents may stand in the second file alone; SQLite would apply it to any new store of this name.
    there = [f"{target}{end}" for end in ("", "-wal", "-shm") if Path(f"{target}{end}").exists()]
    if there:
        wanted = "stop the service, and move all files of the former store into another folder, with the same names"
        raise SettingsError(f"{', '.join(there)}: there is a store already; {wanted}")
    settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
    with exclusive.alone(settings.data):
        return _restore(settings, source, target)


def _restore(settings: ServiceSettings, source: Path, target: Path) -> int:
    with _reading(source) as given:
        identity = _identity(given)
    # These were saved from the same store, which had other changes since the backup.
    for _, index in numbered(settings.data / "index", identity, ".sdx"):
        index.unlink()
    return _copy(source, target)


def _file(settings: ServiceSettings) -> Path:
    if settings.is_postgresql:
        # pg_dump reads an unquoted name as a pattern, in lower case.
        option = f" --schema={shlex.quote(identifier(settings.schema_name))}" if settings.schema_name else ""
        raise SettingsError(f"the store is in PostgreSQL; use pg_dump{option} and pg_restore")
    if settings.store is not None:
        raise SettingsError("the store is not the data folder's own file; use .backup and .restore of sqlite3")
    return Path(settings.store_url)


@contextmanager
def _reading(source: Path) -> Iterator[sqlite3.Connection]:
    """A read-only connection; errors of SQLite within the block become `SettingsError`."""
    try:
        with closing(sqlite3.connect(f"{source.absolute().as_uri()}?mode=ro", uri=True)) as connection:
            yield connection
    except sqlite3.Error as error:
        raise SettingsError(f"{source}: {error}") from None


def _identity(connection: sqlite3.Connection) -> str:
    """The identity of a store. Raises `sqlite3.Error` for any other database."""
    return str(connection.execute("SELECT max(identity) FROM store").fetchone()[0])


def _copy(source: Path, target: Path) -> int:
    if target.exists():
        raise SettingsError(f"{target} is there already; nothing is overwritten")
    aside = target.with_name(f".{target.name}-{uuid.uuid4().hex}")
    # It holds the secrets of endpoints.
    aside.touch(mode=0o600)
    try:
        with _reading(source) as given, closing(sqlite3.connect(aside)) as copy:
            given.backup(copy)
            copy.execute("PRAGMA journal_mode = DELETE")
            (state,) = copy.execute("PRAGMA quick_check").fetchone()
            _identity(copy)
        if state != "ok":
            raise SettingsError(f"{source} is damaged: {state}")
        fsync_path(aside)
        # Another file of this name is not replaced.
        os.link(aside, target)
        fsync_path(target.parent)
    finally:
        aside.unlink(missing_ok=True)
    return target.stat().st_size
