"""Verified, atomic copies of a SQLite store."""

from __future__ import annotations

import os
import sqlite3
import time
import uuid
from contextlib import suppress
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.store.db.copies import reading, write_copy
from sardonyx.system.durable import fsync_path


def identity(source: Path) -> str:
    """The identity of a store. Raises `SettingsError` for any other file."""
    with reading(source) as connection:
        return str(connection.execute("SELECT max(identity) FROM store").fetchone()[0])


def has_subscriptions(source: Path) -> bool:
    """Whether a file is a store with subscriptions."""
    with suppress(SettingsError), reading(source) as connection:
        return connection.execute("SELECT 1 FROM subscription LIMIT 1").fetchone() is not None
    return False


def copy_store(source: Path, target: Path, *, skip_numbers: bool = False) -> int:
    """Copy a store, which may be in use, to a new file; returns its size. Raises `SettingsError`."""
    identity(source)
    if target.exists():
        raise SettingsError(f"{target} already exists; nothing is overwritten")
    aside = target.with_name(f".{target.name}-{uuid.uuid4().hex}")

    def adjust_and_check(copy: sqlite3.Connection) -> None:
        if skip_numbers:
            _skip_numbers(copy)
        (state,) = copy.execute("PRAGMA quick_check").fetchone()
        if state != "ok":
            raise SettingsError(f"{source} is damaged: {state}")

    try:
        write_copy(source, aside, adjust_and_check)
        # Another file of this name is not replaced.
        os.link(aside, target)
        fsync_path(target.parent)
    finally:
        aside.unlink(missing_ok=True)
    return target.stat().st_size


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
