"""Appends to the log of notifications, so that each subscription gets documents in their order.

Two kinds of notification are committed before they are in the log, and nothing may overtake them:

- A large fan-out, whose rows would block other publishers for seconds, is queued as batches that `flush` writes soon
  after. Later notifications queue behind these or, if a batch cannot express them, write them first.
- Those of a delayed subscription are held until they are due, or until the subscription gets a later one.

A subscription may be removed between matching and writing. Its notification is then left out, since its endpoint is no
longer known. The statement that looks up the endpoint also decides that, so no lock is needed.

The log is ordered by its own numbers, since ordering it by transaction id would make readers wait for every transaction
on the server. One row for each document would still need an index by subscription.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache, partial
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa
from pyarrow import csv

from sardonyx._core import concatenated, json_texts
from sardonyx.inputs.items import joined_bytes, json_array
from sardonyx.model import DeadLetter
from sardonyx.store import tables
from sardonyx.store.charsets import json_parameter
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database, may_read_extras
from sardonyx.store.documents import write_letters
from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.once_keys import forget_keys
from sardonyx.store.refusals import around_refusals, is_careful, write_accepted

MANY = 2000
"""Notifications in a batch; a document with more gets them in batches."""

type Row = (
    tuple[int | None, str, str, str | None, str | None] | tuple[int | None, str, str, str | None, str | None, str]
)
"""A notification to write, with the values of `COLUMNS`, and perhaps its `details`."""

COLUMNS = ("document", "document_id", "subscription_id", "result", "notification_id")
# `unregistered` is read only for an id that the store lacks, as one of a user's broker.
_IS_NOT_REMOVED = """CASE WHEN (SELECT 1 FROM subscription AS s WHERE s.subscription_id = {0}) IS NOT NULL THEN true
    ELSE {0} NOT IN (SELECT subscription_id FROM unregistered) END"""
# All notifications of a transaction in one statement: after each one, other threads may take the interpreter.
_INSERT_NOTIFICATIONS = {
    "sqlite": """
INSERT INTO notification (document, document_id, subscription_id, result, notification_id, endpoint{})
SELECT
    json_extract(value, '$[0]'), json_extract(value, '$[1]'), json_extract(value, '$[2]'), json_extract(value, '$[3]'),
    json_extract(value, '$[4]'), (
        SELECT s.endpoint FROM subscription AS s INDEXED BY subscription_delivered
        WHERE s.subscription_id = json_extract(value, '$[2]') AND s.endpoint IS NOT NULL
    ){}
FROM json_each(?) WHERE """
    + _IS_NOT_REMOVED.format("json_extract(value, '$[2]')"),
    "postgresql": """
INSERT INTO notification (document, document_id, subscription_id, result, notification_id, endpoint{})
SELECT (value ->> 0)::bigint, value ->> 1, value ->> 2, value ->> 3, value ->> 4, (
    SELECT s.endpoint FROM subscription AS s WHERE s.subscription_id = value ->> 2 AND s.endpoint IS NOT NULL
){}
FROM json_array_elements(%s::json) WITH ORDINALITY AS given (value, place) WHERE """
    + _IS_NOT_REMOVED.format("(value ->> 2)")
    + " ORDER BY place",
}
_DETAILS = {"sqlite": ", json_extract(value, '$[5]')", "postgresql": ", value ->> 5"}
_INSERT_ONE = f"""
INSERT INTO notification (document, document_id, subscription_id, result, notification_id, endpoint)
SELECT ?, ?, ?, ?, ?, (
    SELECT endpoint FROM subscription INDEXED BY subscription_delivered
    WHERE subscription_id = ? AND endpoint IS NOT NULL
) WHERE {_IS_NOT_REMOVED.format("?")}
"""
"""For SQLite, where writing and reading the JSON of a single row would cost more than inserting it."""
# Without the OFFSET, SQLite would flatten the subquery, and parse a document's whole list for each of its rows.
_INSERT_FAN_OUTS = f"""
INSERT INTO notification (document, document_id, subscription_id, endpoint)
SELECT given.document, given.document_id, named.value, (
    SELECT s.endpoint FROM subscription AS s INDEXED BY subscription_delivered
    WHERE s.subscription_id = named.value AND s.endpoint IS NOT NULL
)
FROM (
    SELECT json_extract(value, '$[0]') AS document, json_extract(value, '$[1]') AS document_id,
        json_extract(value, '$[2]') AS subscription_ids
    FROM json_each(?) LIMIT -1 OFFSET 0
) AS given CROSS JOIN json_each(given.subscription_ids) AS named
WHERE {_IS_NOT_REMOVED.format("named.value")}
"""
"""For SQLite, where it takes half the time of rows."""
_BEFORE_COPY = """
SELECT (
    SELECT NOT (relhasrules OR row_security_active(oid)) FROM pg_catalog.pg_class WHERE oid = 'notification'::regclass
), array_agg(
    (SELECT s.endpoint FROM subscription AS s WHERE s.subscription_id = given.name AND s.endpoint IS NOT NULL)
    ORDER BY place
), array_agg(name) FILTER (WHERE (SELECT 1 FROM subscription AS s WHERE s.subscription_id = given.name) IS NULL)
FROM unnest(%b::text[]) WITH ORDINALITY AS given (name, place)
"""
_REMOVED = "SELECT subscription_id FROM unregistered WHERE subscription_id = ANY (%b::text[])"
_COPIED_FROM = 64
"""Fewer rows do not repay the further round trips of a COPY."""
_REFUSED = "the notification"

_TEXT_CHARACTERS = 4_000_000
"""So much is written in one statement, which is copied several times; JSON may need twelve bytes for each."""

_BACKLOG = """
SELECT {}, {}, min(delay) FROM (
    SELECT min(delay_seconds) AS delay FROM subscription WHERE delay_seconds IS NOT NULL
    UNION ALL SELECT min(delay_seconds) FROM former_subscription
) AS delays
"""
_AMONG = {
    "sqlite": "IN (SELECT value FROM json_each(?))",
    "postgresql": "= ANY (ARRAY(SELECT json_array_elements_text(%s::json)))",
}

_batch, _notification, _held = tables.notification_batch.c, tables.notification.c, tables.held_notification.c
_BATCH_SIZE = sa.func.json_array_length(sa.cast(_batch.subscription_ids, sa.JSON().with_variant(sa.Text, "sqlite")))
_LAST_BATCH = sa.select(sa.func.max(_batch.number))
_ASKED = 250
_NUMBERS: Any = sa.bindparam("numbers", expanding=True)
_QUEUED_FOR = sa.select(*_batch["document", "subscription_ids"]).where(_batch.document.in_(_NUMBERS))
_QUEUED_FOR = _QUEUED_FOR.order_by(_batch.number)
_HELD_FOR = sa.select(*_held["document", "subscription_id"]).where(_held.document.in_(_NUMBERS))
_WRITTEN_FOR = {
    "sqlite": "SELECT number, document, subscription_id FROM notification "
    "WHERE document IN (SELECT value FROM json_each(?))",
    # Each document is sought by itself: without statistics, PostgreSQL would read the whole log for a list of them.
    "postgresql": "SELECT found.* FROM json_array_elements_text(%s::json) AS given, LATERAL "
    "(SELECT number, document, subscription_id FROM notification WHERE document = given::bigint OFFSET 0) AS found",
}
_TAKE_BATCHES = sa.text("""
DELETE FROM notification_batch WHERE number IN :numbers RETURNING number, document,
    (SELECT d.document_id FROM document AS d WHERE d.number = notification_batch.document), subscription_ids
""").bindparams(sa.bindparam("numbers", expanding=True))


class FanOut(NamedTuple):
    """Notifications of one document without results or stored ids: what a batch can express."""

    document: int
    document_id: str
    subscription_ids: Sequence[str]

    def rows(self) -> list[Row]:
        """A row for each subscription."""
        number, name, ids = self
        return [(number, name, each, None, None) for each in ids]


class Backlog(NamedTuple):
    """What a writer has to consider, whichever process brought it about."""

    has_batches: bool
    has_held: bool
    shortest_delay: float | None
    """In seconds; None if no subscription has a delay, or had one lately."""

    @classmethod
    def read(cls, connection: sa.Connection) -> Backlog:
        """Ask the database, in one statement. What this role may not write to the log does not count."""
        statement = _backlog(connection.get_execution_options()["drains"], may_read_extras(connection))
        return cls._make(engines.execute(connection, statement).fetchone())


@cache
def _backlog(drains: frozenset[str], has_held: bool) -> str:
    """The statement of `Backlog.read` for a role that may drain some tables."""
    batches, held = tables.notification_batch.name, tables.held_notification.name
    queues = {batches: batches in drains, held: has_held and held in drains}
    return _BACKLOG.format(*(f"EXISTS (SELECT 1 FROM {name})" if may else "false" for name, may in queues.items()))


def accepted_rows(connection: sa.Connection, rows: list[Row]) -> tuple[list[Row], list[DeadLetter]]:
    """The notifications that pass a trial insert in careful mode, and a dead letter for each of the others.

    It is for rows that are logged later, so that a refused row does not suppress others by `once_per`.
    """
    if not is_careful():
        return rows, []
    return _insert_accepted(connection, rows, is_trial=True)


def append_accepted(connection: sa.Connection, rows: list[Row]) -> tuple[list[Row], list[DeadLetter]]:
    """Log rows at once in careful mode; returns the written rows, and an unwritten dead letter for each of the others.

    Unlike a trial, this finds the rows that collide with others of the transaction in a unique index.
    """
    if rows:
        backlog = Backlog.read(connection)
        if backlog.has_batches:
            flush(connection)
        if backlog.has_held:
            release_unread(connection, {row[2] for row in rows})
    return _insert_accepted(connection, rows, is_trial=False)


def _insert_accepted(
    connection: sa.Connection, rows: list[Row], *, is_trial: bool
) -> tuple[list[Row], list[DeadLetter]]:
    kept, refused = write_accepted(connection, rows, partial(_insert_all, connection), _REFUSED, is_trial=is_trial)
    return list(kept), [replace(letter, document_id=row[1], subscription_id=row[2]) for row, letter in refused]


def _write_refusals(connection: sa.Connection, refused: Sequence[tuple[Sequence[Any], DeadLetter]]) -> None:
    """Write dead letters in place of rows with the values of `COLUMNS`."""
    if refused:
        letters = [(row[0], replace(letter, document_id=row[1], subscription_id=row[2])) for row, letter in refused]
        write_letters(connection, letters, with_ids=True)
        forget_keys(connection, [(row[0], row[2]) for row, _ in refused])


def append(connection: sa.Connection, backlog: Backlog, rows: Sequence[Row], fan_outs: Sequence[FanOut]) -> None:
    """Add `rows`, and then `fan_outs`, which may be queued."""
    if backlog.has_batches and rows:
        flush(connection)
    if backlog.has_held:
        release_unread(connection, {row[2] for row in rows}.union(*(each.subscription_ids for each in fan_outs)))
    is_queuing = backlog.has_batches and not rows
    direct, batches, small = [], [], 0
    for each in fan_outs:
        ids = each.subscription_ids
        is_queuing = is_queuing or len(ids) > MANY
        if not is_queuing:
            direct.append(each)
            continue
        small += len(ids) if len(ids) <= MANY else 0
        parts = (ids[start : start + MANY] for start in range(0, len(ids), MANY))
        batches += [{"document": each.document, "subscription_ids": json_parameter(connection, part)} for part in parts]
    _insert(connection, rows)
    _insert_fan_outs(connection, direct)
    if batches:
        connection.execute(sa.insert(tables.notification_batch), batches)
    if small > MANY // 4:
        # Bulk publishers write as much as they queue, or they would outrun `flush_next` for ever.
        flush(connection, small)


def append_columns(connection: sa.Connection, backlog: Backlog, columns: FanOutColumns) -> None:
    """As `append`."""
    if not (count := columns.notifications):
        return
    counts = pc.list_value_length(columns.subscription_ids)
    characters = joined_bytes(columns.subscription_ids.flatten()).size + columns.result_bytes()
    characters += pc.sum(pc.multiply(pc.binary_length(columns.document_ids), counts)).as_py()  # as COPY repeats them
    if characters > _TEXT_CHARACTERS and (half := len(columns) // 2):
        append_columns(connection, backlog, columns[:half])
        append_columns(connection, Backlog.read(connection), columns[half:])
        return
    is_queuing = backlog.has_batches or pc.greater(counts, MANY).true_count
    if not (is_queuing or backlog.has_held) and _insert_columns(connection, columns, count):
        return
    if columns.has_results:
        values = zip(*(each.to_pylist() for each in columns.pairs().columns), strict=True)
        append(connection, backlog, [(number, name, who, result, None) for number, name, who, result in values], ())
    else:
        append(connection, backlog, (), [FanOut(number, name, ids) for number, name, ids in columns if ids])


def release(connection: sa.Connection, subscription_ids: Collection[str], later: Sequence[Any] = ()) -> list[Any]:
    """Log what is held for some subscriptions, and then `later`; returns both: mappings of `COLUMNS` and `endpoint`."""
    rows = []
    if subscription_ids and may_read_extras(connection):
        take = (
            f"DELETE FROM {tables.held_notification.name} WHERE subscription_id {_AMONG[connection.dialect.name]} "
            f"RETURNING {', '.join(COLUMNS)}, endpoint"
        )
        taken = connection.exec_driver_sql(take, (json_parameter(connection, list(subscription_ids)),))
        rows = [dict(zip((*COLUMNS, "endpoint"), row, strict=True)) for row in sorted(taken)]
    return _insert_mappings(connection, [*rows, *later])


def _insert_mappings(connection: sa.Connection, rows: Sequence[Any]) -> list[Any]:
    """Write mappings of `COLUMNS` and `endpoint`; returns those that have not become dead letters."""
    insert = sa.insert(tables.notification)
    written, refused = write_accepted(connection, rows, lambda part: connection.execute(insert, part), _REFUSED)
    _write_refusals(connection, [([row[name] for name in COLUMNS], letter) for row, letter in refused])
    return list(written)


def release_unread(connection: sa.Connection, subscription_ids: Collection[str]) -> None:
    """As `release`, within the database: the results of a long delay may not fit into memory."""
    if not (subscription_ids and may_read_extras(connection)):
        return
    dialect, columns = connection.dialect.name, f"{', '.join(COLUMNS)}, endpoint"
    held = f"FROM {tables.held_notification.name} WHERE subscription_id {_AMONG[dialect]}"
    insert = f"INSERT INTO notification ({columns}) SELECT {columns} {{}} ORDER BY document, subscription_id"
    names = (json_parameter(connection, list(subscription_ids)),)
    if is_careful():
        keys = connection.exec_driver_sql(f"SELECT document, subscription_id {held} ORDER BY 1, 2", names).all()
        delete = sa.delete(tables.held_notification).returning(*(_held[name] for name in (*COLUMNS, "endpoint")))
        for start in range(0, len(keys), _ASKED):
            page = keys[start : start + _ASKED]
            in_range = _held.document.between(page[0].document, page[-1].document)  # so that SQLite uses the index
            in_page = sa.tuple_(_held.document, _held.subscription_id).in_(page)
            taken = sorted(connection.execute(delete.where(in_range, in_page)))
            _insert_mappings(connection, [row._asdict() for row in taken])
    elif dialect == "postgresql":
        take = f"WITH taken AS (DELETE {held} RETURNING {columns}) "
        connection.exec_driver_sql(take + insert.format("FROM taken"), names)
    else:
        connection.exec_driver_sql(insert.format(held), names)
        connection.exec_driver_sql(f"DELETE {held}", names)


def _insert(connection: sa.Connection, rows: Sequence[Row]) -> None:
    """Write rows, each for its subscription's current endpoint."""
    _, refused = write_accepted(connection, rows, partial(_insert_all, connection), _REFUSED)
    _write_refusals(connection, refused)


def _insert_all(connection: sa.Connection, rows: Sequence[Row]) -> None:
    dialect = connection.dialect.name
    if len(rows) == 1 and len(rows[0]) == len(COLUMNS) and dialect == "sqlite":
        engines.execute(connection, _INSERT_ONE, *rows[0], *[rows[0][2]] * 3)
        return
    has_details = bool(rows) and max(map(len, rows)) > len(COLUMNS)
    details = (", details", _DETAILS[dialect]) if has_details else ("", "")
    for part in _parts(rows, _row_size):
        if dialect == "sqlite" or len(part) < _COPIED_FROM or not _copy(connection, part, has_details=has_details):
            engines.execute(
                connection, _INSERT_NOTIFICATIONS[dialect].format(*details), json_parameter(connection, part)
            )


def _insert_fan_outs(connection: sa.Connection, fan_outs: Sequence[FanOut]) -> None:
    """As `_insert`."""
    is_single = len(fan_outs) == 1 and len(fan_outs[0].subscription_ids) == 1
    for part in _parts(fan_outs, _fan_out_size):
        if connection.dialect.name == "sqlite" and not is_single and not is_careful():
            engines.execute(connection, _INSERT_FAN_OUTS, json.dumps(part))
        else:
            _insert(connection, [row for each in part for row in each.rows()])


def _insert_columns(connection: sa.Connection, columns: FanOutColumns, count: int) -> bool:
    """As `_insert`, for so many notifications; False if PostgreSQL's COPY cannot take them all or does not pay."""
    if connection.dialect.name == "sqlite":
        statement, values = _INSERT_FAN_OUTS, [columns.documents, columns.document_ids, columns.subscription_ids]
        if columns.has_results:
            statement, values = _INSERT_NOTIFICATIONS["sqlite"].format("", ""), columns.pairs().columns
        parts = [part for each in values for part in (",", json_texts(each))]
        engines.execute(connection, statement, json_array(concatenated(["[", *parts[1:], "]"])).decode())
        return True
    if count < _COPIED_FROM:
        return False
    rows, text = columns.pairs(), pa.BufferOutputStream()
    names = pc.dictionary_encode(rows["subscription_id"])
    may_copy, endpoints, removed = _before_copy(connection, names.dictionary.to_pylist())
    if removed or not may_copy:
        return False
    rows = rows.append_column("endpoint", pa.array(endpoints, pa.string()).take(names.indices))
    csv.write_csv(rows, text, csv.WriteOptions(include_header=False))
    engines.copy_csv(connection, f"notification ({', '.join(rows.schema.names)})", memoryview(text.getvalue()))
    return True


def _before_copy(connection: sa.Connection, names: list[str]) -> tuple[bool, list[str | None], set[str]]:
    """Return whether COPY can replace INSERT, the endpoint of each subscription, and the removed subscriptions.

    A user's rules and policies prevent COPY.
    """
    may_copy, endpoints, absent = engines.execute(connection, _BEFORE_COPY, names).fetchone()
    removed = engines.execute(connection, _REMOVED, absent).fetchall() if absent else ()
    return may_copy, endpoints, {name for (name,) in removed}


def _copy(connection: sa.Connection, rows: Sequence[Row], *, has_details: bool) -> bool:
    """Write rows by PostgreSQL's COPY, with one look-up for each subscription; False if COPY cannot be used."""
    names = list({row[2] for row in rows})
    may_copy, found, removed = _before_copy(connection, names)
    if not may_copy:
        return False
    columns = list(COLUMNS)
    complete: list[tuple[Any, ...]] = [row for row in rows if row[2] not in removed]
    if has_details:
        columns.append("details")
        complete = [row if len(row) > len(COLUMNS) else (*row, None) for row in complete]
    if endpoints := {name: endpoint for name, endpoint in zip(names, found, strict=True) if endpoint is not None}:
        columns.append("endpoint")
        complete = [(*row, endpoints.get(row[2])) for row in complete]
    types = ["int8", *("text" for _ in columns[1:])]
    engines.copy(connection, f"notification ({', '.join(columns)})", types, complete)
    return True


def with_details(row: Row, details: str) -> Row:
    """A row with the JSON of its `Details`."""
    return (*row[:5], details)


def without_result(row: Row) -> Row:
    """A row whose result is stored elsewhere."""
    shared: Row = (*row[:3], None, row[4])
    return with_details(shared, row[5]) if len(row) == 6 else shared


def details_size(row: Row) -> int:
    """The characters of a row's details."""
    return len(row[5]) if len(row) == 6 else 0


def _row_size(row: Row) -> int:
    return len(row[1]) + len(row[2]) + len(row[3] or "") + details_size(row)


def _fan_out_size(fan_out: FanOut) -> int:
    return len(fan_out.document_id) + sum(map(len, fan_out.subscription_ids))


def _parts[Item](items: Sequence[Item], size_of: Callable[[Item], int]) -> Iterator[Sequence[Item]]:
    """Rows or fan-outs, as many together as one statement may have."""
    start = size = 0
    for end, own in enumerate(map(size_of, items), 1):
        size += own
        if size > _TEXT_CHARACTERS:
            yield items[start:end]
            start, size = end, 0
    if start < len(items):
        yield items[start:]


def flush(connection: sa.Connection, limit: int | None = None) -> None:
    """Turn the oldest batches into rows: all, or until `limit` rows are written."""
    if not (last := connection.scalar(_LAST_BATCH)):
        return
    queue = sa.select(_batch.number).where(_batch.number <= last).order_by(_batch.number)
    head = written = 0
    while head < last and (limit is None or written < limit):
        head = connection.scalar(queue.where(_batch.number > head).limit(1)) or last
        # If another process has taken it, this waits for its commit: the first row is the lock of the queue.
        count = _write_batches(connection, [head])
        if 0 < count < MANY:
            # Small ones go together: with statements for each, publishers would queue them faster.
            numbers = []
            for number, size in connection.execute(queue.add_columns(_BATCH_SIZE).limit(MANY - count)).all():
                if count < MANY:
                    numbers.append(number)
                    head, count = number, count + size
            _write_batches(connection, numbers)
        written += count


def _write_batches(connection: sa.Connection, numbers: Sequence[int]) -> int:
    taken = connection.execute(_TAKE_BATCHES, {"numbers": numbers}) if numbers else ()
    fan_outs = [FanOut(number, name, json.loads(ids)) for _, number, name, ids in sorted(taken)]
    _insert_fan_outs(connection, fan_outs)
    return sum(len(each.subscription_ids) for each in fan_outs)


def flush_next(database: Database) -> bool:
    """Write about `MANY` queued notifications in one transaction; False if there are none."""
    with database.reading() as connection:
        if engines.execute(connection, "SELECT 1 FROM notification_batch LIMIT 1").fetchone() is None:
            return False

    def write() -> None:
        with database.writing() as connection:
            flush(connection, MANY)

    around_refusals(write)
    return True


def recipients(connection: sa.Connection, document: int, *, with_held: bool = True) -> list[str]:
    """The subscriptions that are notified of a stored document, in rows or batches, or when their delay is over."""
    return recipients_of(connection, [document], with_held=with_held)[document]


def recipients_of(connection: sa.Connection, documents: Sequence[int], *, with_held: bool) -> dict[int, list[str]]:
    """As `recipients`, by the number of each of some documents."""
    found: dict[int, list[str]] = {number: [] for number in documents}
    for start in range(0, len(documents), _ASKED):
        asked, later = {"numbers": list(documents[start : start + _ASKED])}, defaultdict[int, list[str]](list)
        # Batches first: PostgreSQL may flush one between the statements.
        for number, names in connection.execute(_QUEUED_FOR, asked):
            later[number] += json.loads(names)
        for number, name in connection.execute(_HELD_FOR, asked) if with_held and may_read_extras(connection) else ():
            later[number].append(name)
        written = engines.execute(connection, _WRITTEN_FOR[connection.dialect.name], json.dumps(asked["numbers"]))
        # Sorted here, or the database might read the whole log in its order.
        for _, number, name in sorted(written.fetchall()):
            found[number].append(name)
        for number, names in later.items():
            known = set(found[number])
            found[number] += [name for name in names if name not in known]
    return found


@contextmanager
def resolving(database: Database, dead_letter: int) -> Iterator[sa.Connection | None]:
    """A transaction that deletes a dead letter; None if another one has done so."""
    with database.writing() as connection:
        is_first = connection.execute(sa.delete(tables.dead_letter).filter_by(number=dead_letter)).rowcount
        yield connection if is_first else None
