"""Verified, atomic copies of a SQLite store."""

from __future__ import annotations

import os
import sqlite3
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.system.durable import fsync_path


@contextmanager
def _reading(source: Path) -> Iterator[sqlite3.Connection]:
    """A read-only connection; errors of SQLite within the block become `SettingsError`."""
    try:
        with closing(sqlite3.connect(f"{source.absolute().as_uri()}?mode=ro", uri=True)) as connection:
            yield connection
    except sqlite3.Error as error:
        raise SettingsError(f"{source}: {error}") from None


def identity(source: Path) -> str:
    """The identity of a store. Raises `SettingsError` for any other file."""
    with _reading(source) as connection:
        return str(connection.execute("SELECT max(identity) FROM store").fetchone()[0])


def has_subscriptions(source: Path) -> bool:
    """Whether a file is a store with subscriptions."""
    with suppress(SettingsError), _reading(source) as connection:
        return connection.execute("SELECT 1 FROM subscription LIMIT 1").fetchone() is not None
    return False


def copy_store(source: Path, target: Path, *, skip_numbers: bool = False) -> int:
    """Copy a store, which may be in use, to a new file; returns its size. Raises `SettingsError`."""
    identity(source)
    if target.exists():
        raise SettingsError(f"{target} already exists; nothing is overwritten")
    aside = target.with_name(f".{target.name}-{uuid.uuid4().hex}")
    # It holds the secrets of endpoints and channels.
    aside.touch(mode=0o600)
    try:
        with _reading(source) as given, closing(sqlite3.connect(aside)) as copy:
            given.backup(copy)
            copy.execute("PRAGMA journal_mode = DELETE")
            _mark_stopped(copy)
            if skip_numbers:
                _skip_numbers(copy)
            (state,) = copy.execute("PRAGMA quick_check").fetchone()
        if state != "ok":
            raise SettingsError(f"{source} is damaged: {state}")
        fsync_path(aside)
        # Another file of this name is not replaced.
        os.link(aside, target)
        fsync_path(target.parent)
    finally:
        aside.unlink(missing_ok=True)
    return target.stat().st_size


def _mark_stopped(connection: sqlite3.Connection) -> None:
    """The service that starts on a copy would otherwise report that the one of the original was killed."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'sardonyx_watch'").fetchone():
        with connection:
            connection.execute("UPDATE sardonyx_watch SET is_running = 0")


def _skip_numbers(connection: sqlite3.Connection) -> None:
    """Continue the log above every number issued since the backup, which clients may hold as cursors.

    A fixed step would repeat when one backup is restored twice. The Unix time in microseconds grows faster than any
    log, and stays below 2**53, so JavaScript reads it exactly.
    """
    with connection:
        (last,) = connection.execute("SELECT max(seq) FROM sqlite_sequence WHERE name = 'notification'").fetchone()
        start = max(last or 0, time.time_ns() // 1000)
        connection.execute("DELETE FROM sqlite_sequence WHERE name = 'notification'")
        connection.execute("INSERT INTO sqlite_sequence VALUES ('notification', ?)", (start,))
