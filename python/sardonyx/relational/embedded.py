"""What PostgreSQL needs to match by itself: paths as regular expressions, and queries that it can evaluate."""

from __future__ import annotations

import json
import logging
import re
import time

import psycopg
import pyarrow as pa

from sardonyx import _core
from sardonyx.relational.databases import Busy, Connection
from sardonyx.relational.expressions import standalone
from sardonyx.store.db.components import INSTALLATION
from sardonyx.store.db.database import MAY_ROUND, ROUNDING
from sardonyx.store.db.namespace import Lock
from sardonyx.subscriptions.lookups import rows_with_lookups

__all__ = ["complete", "follow_paths", "forget_all", "forget_former", "is_installed", "match_unmatched"]

_LOCK_PATHS = (
    "SELECT pg_advisory_xact_lock(substring(prosrc FROM 'lock_shared[(]([0-9]+)')::bigint) "
    "FROM pg_proc WHERE oid = to_regprocedure('tag_path_numbers(text[])')"
)
"""Waits for transactions that have compared new tag paths with the linear paths, and keeps others from doing so.

The key is the one that the installed function takes, whichever version of Sardonyx installed it.
"""
_ATTEMPT = "50ms"
_PAUSE_SECONDS = 0.2
_log = logging.getLogger("sardonyx")


def is_installed(connection: Connection) -> bool:
    """Whether `sardonyx relational install` was run. Raises `SettingsError` if one of its tables is the user's."""
    if connection.dialect != "postgres" or not connection.catalog.has(INSTALLATION):
        return False
    connection.catalog.check(INSTALLATION)
    return True


def _lock_paths(connection: Connection, patience: float) -> None:
    """Take the lock in short attempts: while a request for it waits, inserts of new tag paths queue behind that."""
    deadline = time.monotonic() + patience
    connection.execute("SAVEPOINT lock_paths")
    while True:
        try:
            connection.execute(f"SET LOCAL lock_timeout = '{_ATTEMPT}'; {_LOCK_PATHS}")
            break
        except (psycopg.errors.LockNotAvailable, psycopg.errors.DeadlockDetected) as error:
            connection.execute("ROLLBACK TO lock_paths")
            if time.monotonic() >= deadline:
                raise Busy(str(error)) from error
            time.sleep(_PAUSE_SECONDS)
    connection.execute(f"RELEASE lock_paths; SET LOCAL lock_timeout = {int(patience * 1000)}")


def forget_all(connection: Connection) -> None:
    """Empty the tables that follow those of matching, whose numbers are about to be given anew."""
    connection.execute(_LOCK_PATHS)
    for name in ("path_pattern", "path_match", "verification"):
        connection.execute(f"DELETE FROM {name}")


def follow_paths(connection: Connection, patience: float = 3600) -> None:
    """Bring the regular expressions up to date with `linear_path`, and compare new ones with the known tag paths."""
    unused = "NOT EXISTS (SELECT 1 FROM linear_path AS l WHERE l.path = p.path)"
    if connection.execute(f"SELECT 1 FROM path_pattern AS p WHERE {unused} LIMIT 1"):
        _lock_paths(connection, patience)
        for name in ("path_pattern", "path_match"):
            connection.execute(f"DELETE FROM {name} AS p WHERE {unused}")
    new = connection.execute(
        "SELECT l.path, l.text FROM linear_path AS l "
        "WHERE NOT EXISTS (SELECT 1 FROM path_pattern AS p WHERE p.path = l.path)"
    )
    if not new:
        return
    _lock_paths(connection, patience)
    paths, texts = zip(*new, strict=True)
    names = [_names(text) for text in texts]
    rows = {
        "path": paths,
        "last_name": [name.rpartition("%")[2] for name in names],
        "names": names,
        "pattern": _core.PathSet(texts).patterns(),
        "selects_text": [text.endswith("/text()") for text in texts],
    }
    connection.append("path_pattern", pa.table(rows))
    connection.execute(
        "INSERT INTO path_match (tag_path, path, use) SELECT t.tag_path, l.path, l.use FROM linear_path AS l "
        # New paths have the greatest numbers.
        f"JOIN path_pattern AS p ON p.path = l.path AND p.path >= {min(paths)} "
        # Pattern by pattern, so that each is compiled once and not for every tag path.
        "CROSS JOIN LATERAL ("
        "SELECT * FROM tag_path AS k WHERE k.last_name = p.last_name AND k.text LIKE p.names AND k.text ~ p.pattern "
        "UNION ALL SELECT * FROM tag_path AS k WHERE p.last_name = '' AND k.text LIKE p.names AND k.text ~ p.pattern "
        "OFFSET 0) AS t ON CONFLICT DO NOTHING"
    )


def match_unmatched(connection: Connection, *, has_changes: bool) -> None:
    """Match the documents that have waited for an update, except those that another transaction has locked.

    A transaction that `has_changes` of the tables of matching calls it last: commits of documents wait for its lock.
    """
    if not connection.execute("SELECT to_regprocedure('sardonyx_match_unmatched()')")[0][0]:
        return
    connection.execute("SELECT sardonyx_match_unmatched()")  # the backlog needs no lock
    if not has_changes:
        return
    connection.execute(f"SELECT pg_advisory_xact_lock({connection.catalog.namespace.lock(Lock.UNMATCHED)})")
    if skipped := connection.execute("SELECT sardonyx_match_unmatched()")[0][0]:
        _log.warning(
            "documents that still wait for changed subscriptions, because an open transaction has locked them: %d. "
            "If it keeps them, the service or the next call of sardonyx.relational.update matches them",
            skipped,
        )


def _names(path: str) -> str:
    """A pattern for LIKE: the names of a linear path, with anything between them.

    >>> _names("//{urn:a}b/*/@c")
    '%b%c'
    """
    return re.sub(r"[/@*]+", "%", re.sub(r"\{[^}]*\}", "", path))


def forget_former(connection: Connection) -> None:
    """Remove the rows of former subscriptions for which no document waits any more."""
    for name in ("range_filter", "condition_filter", "verification"):
        connection.execute(
            f"DELETE FROM {name} AS t WHERE t.number < 0 "
            "AND NOT EXISTS (SELECT 1 FROM former_subscription AS f WHERE f.number = -t.number)"
        )


def complete(connection: Connection, subscriptions: pa.Table, numbers: pa.Array) -> None:
    """Write the queries that PostgreSQL has to evaluate: those of `numbers`, of which conditions are not enough."""
    rows = subscriptions.filter(pa.compute.is_in(subscriptions["number"], value_set=numbers))
    texts: list[str | None] = []
    columns = (rows[name].to_pylist() for name in ("query", "language", "namespaces", "ignore_namespaces"))
    with_lookups = set(rows_with_lookups(rows))
    for row, (query, language, namespaces, ignore) in enumerate(zip(*columns, strict=True)):
        known = json.loads(namespaces) if namespaces else None
        texts.append(standalone(query, known, ignore) if language == "xpath" and row not in with_lookups else None)
    if rounding := [row for row, text in enumerate(texts) if text and text.endswith(MAY_ROUND)]:
        more = f" (and {len(rounding) - 1:,} more)" if len(rounding) > 1 else ""
        _log.warning("subscription %r%s: %s", rows["subscription_id"][rounding[0]].as_py(), more, ROUNDING)
    connection.append("verification", pa.table({"number": rows["number"], "xpath": pa.array(texts, pa.string())}))
