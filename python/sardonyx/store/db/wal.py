"""Checkpoints of SQLite's write-ahead log (WAL) that are safe on every version of SQLite.

Before SQLite 3.51.3, a checkpoint can corrupt the database if another connection resets the WAL just after the
checkpoint has read its header (https://sqlite.org/wal.html#walresetbug). An open read transaction rules that out. If
it reads from the WAL, no writer can reset the WAL. If it reads only the database file, the checkpoint may not write to
that file, and copies nothing. SQLite enforces both rules across processes, and neither makes a writer wait.

So every checkpoint runs beside a read transaction, and SQLite's automatic checkpoints are replaced by `limit`. The
checkpoint of the last connection that closes is safe as it is, since it locks the database exclusively.
"""

from __future__ import annotations

import logging
import os
import sqlite3
from contextlib import closing
from typing import Any

import sqlalchemy as sa

__all__ = ["checkpoint", "configure", "limit"]

_LIMIT_BYTES = 128 * 1024 * 1024
_log = logging.getLogger("sardonyx")


def configure(engine: sa.Engine, connection: sqlite3.Connection) -> None:
    """Turn off the automatic checkpoints of a new connection; whoever writes with it has to call `limit`."""
    connection.execute("PRAGMA wal_autocheckpoint = 0")
    # A reset truncates the file to this size, so a larger file has grown since the last reset.
    connection.execute(f"PRAGMA journal_size_limit = {_LIMIT_BYTES}")
    # SQLite resolves symbolic links, and keeps the WAL beside their target.
    ((path,),) = connection.execute("SELECT CAST(file AS BLOB) FROM pragma_database_list WHERE name = 'main'")
    engine.update_execution_options(wal_path=path + b"-wal")


def checkpoint(engine: sa.Engine) -> tuple[int, int]:
    """Copy pages from the WAL to the database, without waiting for anybody. Thread-safe.

    Returns how many pages the WAL has and how many of these are copied; -1 for both if there is no WAL, or if another
    checkpoint is running. Raises the errors of `sqlite3`.
    """
    if not _size(engine):
        return -1, -1
    # Returning a connection to the pool ends its transaction.
    with closing(engine.raw_connection()) as first, closing(engine.raw_connection()) as second:
        reader: Any = first.driver_connection
        copier: Any = second.driver_connection
        reader.execute("BEGIN")
        reader.execute("PRAGMA schema_version").fetchall()  # BEGIN alone takes no lock
        ((_, written, copied),) = copier.execute("PRAGMA wal_checkpoint(PASSIVE)")
        return written, copied


def limit(engine: sa.Engine) -> None:
    """After a commit, run a checkpoint if the WAL is large. A failure is only logged, since the commit stands."""
    if _size(engine) > _LIMIT_BYTES:
        try:
            checkpoint(engine)
        except (sqlite3.Error, sa.exc.SQLAlchemyError, OSError) as error:
            _log.warning("the WAL of %s grows, because its checkpoint failed: %s", engine.url.database, error)


def _size(engine: sa.Engine) -> int:
    try:
        return os.stat(engine.get_execution_options()["wal_path"]).st_size
    except OSError:
        return 0
