"""The tables of matching, kept as the store has its subscriptions."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa

from sardonyx import _core
from sardonyx.model import DeadLetter
from sardonyx.relational import embedded
from sardonyx.relational.databases import BorrowedConnection, Busy, Connection, connected
from sardonyx.relational.filters import Integers, filters_of
from sardonyx.relational.tables import CONDITIONS, DELAYED, RANGES, TABLES
from sardonyx.store.changes import subscription_count
from sardonyx.store.db.database import Database
from sardonyx.subscriptions.lookups import FUNCTION, rows_with_lookups, weakened

__all__ = ["MatchingTables", "update", "updating"]

_FILTERS = ("range_filter", "condition_filter")
_MANY = 50_000
"""So many new subscriptions are worth tidying up after."""
_PATIENCE = 1.0
"""So many seconds documents wait for another process that changes the tables; then the tables are used as they are."""
_CHANGE_PATIENCE = 5.0
"""So many seconds a change of subscriptions waits for other transactions, which may belong to the caller."""
_UNUSED = 1000
"""So many subscriptions have to be removed, at least, before unused conditions are looked for."""
_log = logging.getLogger("sardonyx")


class MatchingTables:
    """Applies the changes of a store to the tables of matching, each time in one transaction."""

    def __init__(self, store: Database, connection: Connection) -> None:
        self._store = store
        self._connection = connection
        self._updating = threading.Lock()
        self._is_embedded = False
        self._identity = store.identity
        # Tables that are in order need neither a lock nor any privilege but SELECT.
        with connection.transaction():
            if self._is_usable():
                return
        with connection.transaction(writes=True):
            if not self._is_usable():
                connection.make_tables()
                self.rebuild()

    def _is_usable(self) -> bool:
        connection = self._connection
        return (
            not connection.missing_tables()
            and connection.execute("SELECT store FROM matching_state") == [(self._identity,)]
            # A copy that is newer than its store: that was restored from a backup.
            and connection.state()[0] <= connection.stored_version(self._store)
        )

    def update(self, on_progress: Callable[[int], None] | None = None, patience: float = 3600) -> int:
        """Apply what changed; returns the version of the store that the tables then have.

        Raises `Busy` if another process is at it for longer than `patience`, in seconds.
        """
        with self._updating:
            before = self._connection.state()
            if before[0] == self._store.version:
                return before[0]
            with self._connection.transaction(writes=True, patience=patience):
                version, done = self.apply(on_progress, patience)
            if done >= _MANY:
                self._connection.tidy()
            return version

    def update_if_free(self) -> None:
        """As `update`, but does not wait for another thread that is at it, and hardly for another process."""
        if not self._updating.locked():
            try:
                self.update(patience=_PATIENCE)
            except Busy:
                _log.warning("another process is writing, so this batch misses the latest changes of the subscriptions")

    def refused(self) -> list[DeadLetter]:
        """The subscriptions that SQL does not match, each with the reason. It looks at all of them."""
        missing = " AND ".join(f"NOT EXISTS (SELECT 1 FROM {name} AS f WHERE f.number = s.number)" for name in _FILTERS)
        if self._connection.has_store:
            missing += " AND s.delay_seconds IS NULL"
        rows = self._connection.run(f"SELECT s.subscription_id, s.language FROM subscription AS s WHERE {missing}")
        # The store takes what the core takes; only a later core might not.
        reasons = {"xscl": "a Broker matches joins, with the earlier documents that it keeps; SQL does not"}
        other = "it is paused or suspended, reads a tenant's derived stream, or this version does not take the query"
        letters = [DeadLetter("unsupported", reasons.get(kind, other), subscription_id=name) for name, kind in rows]
        select = (
            f"SELECT subscription_id, query, language FROM subscription WHERE replace(query, '{FUNCTION}', '') <> query"
        )
        schema = pa.schema(dict.fromkeys(("subscription_id", "query", "language"), pa.string()))
        table, listed = self._connection.fetch(select, schema), {name for name, _ in rows}
        names = [table["subscription_id"][row].as_py() for row in rows_with_lookups(table)]
        reason = "it uses a look-up, which `Store.publish` and the service match; SQL does not"
        return letters + [DeadLetter("unsupported", reason, None, name) for name in names if name not in listed]

    def always_candidates(self) -> int:
        """How many filters have no condition: the core looks at them with every document."""
        ((count,),) = self._connection.run(
            "SELECT count(*) FROM condition AS c "
            "JOIN condition_filter AS f ON f.verify = 1 AND f.condition_1 = c.condition "
            "WHERE c.value = '' AND c.path = 0"
        )
        return int(count)

    def rebuild(self) -> None:
        """Empty all tables, so that the next `update` fills them; to be called in a transaction that writes."""
        paths = self._connection.state()[1]
        for name in (*TABLES, *(() if self._connection.has_store else ("subscription",))):
            self._connection.execute(f"DELETE FROM {name}")
        if embedded.is_installed(self._connection):
            embedded.forget_all(self._connection)
        self._write_state(0, paths + 1, 0)

    def apply(self, on_progress: Callable[[int], None] | None = None, patience: float = 3600) -> tuple[int, int]:
        """What `update` does in its transaction; returns the version, and how many subscriptions are new."""
        run = self._connection.run
        self._is_embedded = embedded.is_installed(self._connection)
        # Another process may have been faster.
        since, _, removed = self._connection.state()
        done = 0
        with self._connection.changes(self._store, since) as changes:
            self._remove(pa.array([number for number, _ in changes.unregistered], pa.int64()))
            removed += len(changes.unregistered)
            for table in changes.registered:
                if since:
                    removed += self._remove(table["number"].combine_chunks())
                self._add(table)
                done += table.num_rows
                if on_progress is not None:
                    on_progress(done)
            if self._is_embedded:
                embedded.forget_former(self._connection)
                for table in changes.delayed:
                    self._add(table, is_delayed=True)
            paths = self._connection.state()[1]
            self._write_state(changes.version, paths, removed)
            (conditions,) = run("SELECT coalesce(max(condition), 0) FROM condition")[0]
            # It reads all filters, so that it has to be worth it.
            if removed > max(_UNUSED, conditions // 2) and removed > subscription_count(self._store) // 4:
                self._remove_unused()
            if self._is_embedded:
                embedded.follow_paths(self._connection, patience)
                embedded.match_unmatched(self._connection, has_changes=True)
            return changes.version, done

    def _write_state(self, version: int, paths: int, removed: int) -> None:
        self._connection.execute("DELETE FROM matching_state")
        row = pa.table({"store": [self._identity], "version": [version], "paths": [paths], "removed": [removed]})
        self._connection.append("matching_state", row)

    def _remove(self, numbers: pa.Array) -> int:
        """Remove the rows of subscriptions; returns how many subscriptions these are."""
        if not len(numbers):
            return 0
        self._connection.put("incoming_subscription", pa.table({"number": numbers}))
        copies = () if self._connection.has_store else ("subscription",)
        for name in (*_FILTERS, *copies, *(("verification",) if self._is_embedded else ())):
            self._connection.run(f"DELETE FROM {name} WHERE number IN (SELECT number FROM incoming_subscription)")
        return len(numbers)

    def _add(self, table: pa.Table, is_delayed: bool = False) -> None:
        if not self._connection.has_store:
            self._connection.append("subscription", table)
        table = table.filter(pc.not_equal(table["language"], "xscl"))
        parts = _decomposed(table)
        if (errors := parts["errors"]).num_rows:
            first = table["subscription_id"][errors["row"][0].as_py()]
            said = "stored subscriptions that are invalid, and never matched: %d; the first is %r: %s"
            _log.warning(said, errors.num_rows, first.as_py(), errors["message"][0].as_py())
        if parts["conjunctions"].num_rows:
            filters = filters_of(table, parts, self._intern)
            for name in _FILTERS:
                rows = getattr(filters, name)
                if is_delayed:
                    rows = rows.set_column(0, "verify", pc.add(rows["verify"], DELAYED))
                self._connection.append(name, rows)
            if self._is_embedded:
                given = pa.concat_tables(getattr(filters, name).select(["number", "verify"]) for name in _FILTERS)
                undecided = given.filter(pc.equal(given["verify"], 1))["number"]
                embedded.complete(self._connection, table, undecided.unique())

    def _intern(self, name: str, rows: pa.Table) -> Integers:
        """The numbers of distinct rows in a table, which gets those that it does not have."""
        if not rows.num_rows:
            return np.zeros(0, np.int64)
        connection = self._connection
        number, *columns = TABLES[name].columns
        connection.put(f"incoming_{name}", rows.add_column(0, "place", pa.array(np.arange(rows.num_rows))))
        same = " AND ".join(f"t.{column} = i.{column}" for column in columns)
        given = ", ".join(f"i.{column}" for column in columns)
        greatest = f"SELECT coalesce(max({number}), 0) FROM {name}"
        before = connection.run(greatest)
        connection.run(
            f"INSERT INTO {name} ({number}, {', '.join(columns)}) "
            f"SELECT ({greatest}) + row_number() OVER (ORDER BY i.place), {given} "
            f"FROM incoming_{name} AS i WHERE NOT EXISTS (SELECT 1 FROM {name} AS t WHERE {same})"
        )
        if name == "linear_path" and connection.run(greatest) != before:
            version, paths, removed = connection.state()
            self._write_state(version, paths + 1, removed)
        schema = pa.schema({"place": pa.int64(), "number": pa.int64()})
        found = connection.fetch(
            f"SELECT i.place, t.{number} FROM incoming_{name} AS i JOIN {name} AS t ON {same}", schema
        )
        numbers = np.empty(rows.num_rows, np.int64)
        numbers[found["place"].to_numpy()] = found["number"].to_numpy()
        return numbers

    def _remove_unused(self) -> None:
        """Remove conditions, signatures and paths that no subscription has any more."""
        run = self._connection.run
        used = " UNION ".join(f"SELECT condition_{place} FROM condition_filter" for place in range(1, CONDITIONS + 1))
        run(f"DELETE FROM condition WHERE condition NOT IN (SELECT condition FROM range_filter UNION {used})")
        run("DELETE FROM signature WHERE signature NOT IN (SELECT signature FROM condition)")
        used = " UNION ".join(f"SELECT path_{place} FROM signature" for place in range(1, RANGES + 1))
        run(f"DELETE FROM linear_path WHERE path NOT IN (SELECT path FROM condition UNION {used})")
        version, paths, _ = self._connection.state()
        self._write_state(version, paths + 1, 0)


def _decomposed(table: pa.Table) -> _core.Decomposition:
    """A filter with look-ups has only necessary conditions, so that in-database matching reports its candidates."""
    parts = _core.decompose(weakened(table).drop_columns(["number"]))
    if rows := rows_with_lookups(table):
        found = parts["conjunctions"]
        exact = pc.and_not(found["exact"], pc.is_in(found["row"], pa.array(rows, pa.uint32())))
        parts["conjunctions"] = found.set_column(found.schema.get_field_index("exact"), "exact", exact)
    return parts


def update(store: Database, on_progress: Callable[[int], None] | None = None, *, patience: float = 3600) -> int:
    """Bring the tables of matching in a store's own database up to date; returns the version of the store.

    With in-database matching, call it after you change the table `subscription` in SQL. It also matches the changed
    subscriptions with the documents that were inserted meanwhile. A `Store` and a `Matcher` need no such call.
    Raises `Busy` if other transactions block it for more than `patience` seconds. Thread-safe.
    """
    connection = connected(store)
    try:
        tables = MatchingTables(store, connection)
        before = connection.state()[0]
        version = tables.update(on_progress, patience)
        if version == before and connection.dialect == "postgres":  # an earlier update may have left locked documents
            embedded.match_unmatched(connection, has_changes=False)
        return version
    finally:
        connection.close()


@contextmanager
def updating(store: Database) -> Iterator[Callable[[sa.Connection], None]]:
    """A function that updates in-database matching at the end of a transaction that has changed subscriptions."""
    added = 0

    def before_commit(connection: sa.Connection) -> None:
        nonlocal added
        borrowed = BorrowedConnection(store, connection)
        try:
            with borrowed.transaction(writes=True, patience=_CHANGE_PATIENCE):
                added += MatchingTables(store, borrowed).apply(patience=_CHANGE_PATIENCE)[1]
        except (Busy, psycopg.errors.InsufficientPrivilege) as error:
            cause = "an open transaction blocks it" if isinstance(error, Busy) else str(error).partition("\n")[0]
            _log.warning(
                "in-database matching lacks this change of subscriptions: %s. Inserted documents wait for the changed "
                "subscriptions until you call sardonyx.relational.update",
                cause,
            )

    yield before_commit
    if added >= _MANY:
        with closing(connected(store)) as connection:
            connection.tidy()
