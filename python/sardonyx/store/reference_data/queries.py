"""Runs the query of a look-up for many keys at once: read-only, on a connection of its own, within a timeout."""

from __future__ import annotations

import json
import math
import re
import sqlite3
import threading
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future
from contextlib import closing, suppress
from datetime import UTC, date, datetime
from datetime import time as time_of_day
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import sqlalchemy as sa

from sardonyx.errors import LookupFailedError
from sardonyx.store.charsets import Charset
from sardonyx.store.db import engines, sessions
from sardonyx.store.reference_data.settings import LookupSettings

__all__ = ["LookupQuery", "Values"]

Values = dict[str, Sequence[str] | None]
"""For each key that has some, its distinct values in order; None if XML cannot hold one of them."""

_ROWS = 1_000_000
_WITH_VALUE = f"v IS NOT NULL LIMIT {_ROWS + 1}"
_NUMBER = re.compile(r"[ \t\r\n]*([-+]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?0*[0-9]{1,3})?)[ \t\r\n]*")
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_NOT_XML = re.compile("[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
_KEY_TYPES = {
    **dict.fromkeys((20, 21, 23), "bigint"),
    700: "real",
    701: "float8",
    1700: "numeric",
    1042: "bpchar",
    2950: "uuid",
}
"""By the OID of the key column's type, the type of parameter with which PostgreSQL uses its index; otherwise text."""
_MAGNITUDES = {
    "real": (Decimal("1e-45"), Decimal("3.4028235e38")),
    "float8": (Decimal("5e-324"), Decimal("1.7976931348623157e308")),
}
"""The least and the greatest positive number of each floating-point type. `numeric` holds every key."""
_TEXT_TYPES = ("text", "bpchar")
_CONNECT_SECONDS = 2.0
"""The shortest `connect_timeout` of libpq."""


class LookupQuery:
    """Connects on use. Thread-safe. Raises `SettingsError` for a database that is neither SQLite nor PostgreSQL."""

    def __init__(self, settings: LookupSettings, store_url: str) -> None:
        self._seconds = settings.timeout_seconds
        waits = {"connect_timeout": math.ceil(self._seconds), "tcp_user_timeout": math.ceil(2000 * self._seconds)}
        defaults = {name: str(waits[name]) for name in waits}
        self._engine = engines.create(settings.database or store_url, defaults, purpose="lookup")
        if self._engine.dialect.name == "postgresql":
            sa.event.listen(self._engine, "connect", _tolerate_times)
        self._rows = f"WITH sardonyx_lookup (k, v) AS (\n{settings.query.strip().rstrip(';')}\n)"
        self._key_type: str | None = None

    def disconnect(self) -> None:
        """Close its idle connections; the next `run` opens a new one."""
        self._engine.dispose()

    def close(self) -> None:
        """Close its connections."""
        engines.close(self._engine)

    def run(self, keys: Collection[str]) -> Values:
        """The values of keys. Raises `LookupFailedError` with the database's message.

        The type of a row's key decides: text equals the same text, and a number every spelling of it.
        """
        spellings: dict[Decimal | UUID, list[str]] = {}
        for key in keys:
            if (typed := _typed(key)) is not None:
                spellings.setdefault(typed, []).append(key)
        query = self._sqlite if self._engine.dialect.name == "sqlite" else self._postgresql
        try:
            rows = _in_thread(lambda: query(keys, spellings), 2 * self._seconds + _CONNECT_SECONDS)
        except (sqlite3.Error, sa.exc.SQLAlchemyError, TimeoutError) as error:
            self._key_type = None
            cause = str(getattr(error, "orig", error)).partition("\n")[0]
            if cause == "interrupted":
                cause = f"timeout after {self._seconds:g} s"
            raise LookupFailedError(cause) from None
        if len(rows) > _ROWS:
            raise LookupFailedError(f"it has more than {_ROWS:,} rows for the keys of one batch")
        found: dict[str, set[str | None]] = {}
        for own, value in rows:
            for key in [own] if isinstance(own, str) else spellings.get(_exact(own), ()):
                found.setdefault(key, set()).add(_as_text(value))
        return {key: None if None in texts else sorted(map(str, texts)) for key, texts in found.items()}

    def _sqlite(self, keys: Collection[str], typed: Collection[Decimal | UUID]) -> list[Any]:
        numbers = [int(each) if _is_bigint(each) else float(each) for each in _parameter("float8", keys, typed)]
        file = Path(str(self._engine.url.database)).absolute().as_uri()
        deadline = time.monotonic() + self._seconds
        # Not pooled, so that a file which was replaced counts at once.
        with closing(sqlite3.connect(f"{file}?mode=ro", timeout=self._seconds, uri=True)) as connection:
            connection.set_progress_handler(lambda: time.monotonic() > deadline, 10_000)
            wanted = f"k IN (SELECT value FROM json_each(?)) AND {_WITH_VALUE}"
            statement = f"{self._rows} SELECT k, v FROM sardonyx_lookup WHERE {wanted}"
            return connection.execute(statement, [json.dumps([*keys, *numbers], ensure_ascii=False)]).fetchall()

    def _postgresql(self, keys: Collection[str], typed: Collection[Decimal | UUID]) -> list[Any]:
        try:
            return self._transaction(keys, typed, self._key_type)
        except sa.exc.DBAPIError as error:
            # The server may have restarted, or the key column may have another type now (undefined_function).
            if not error.connection_invalidated and getattr(error.orig, "sqlstate", None) != "42883":
                raise
        return self._transaction(keys, typed, None)

    def _transaction(self, keys: Collection[str], typed: Collection[Decimal | UUID], kind: str | None) -> list[Any]:
        """Each result tells the type of the key column; where that is not `kind`, the query is repeated."""
        with self._engine.connect() as connection:
            limit = f"SET LOCAL statement_timeout = {math.ceil(1000 * self._seconds)}"
            driver: Any = connection.connection.driver_connection
            connection.exec_driver_sql(f"SET TRANSACTION READ ONLY; {sessions.local_settings(driver, 'lookup')}{limit}")
            charset = Charset(driver.info.parameter_status("server_encoding") or "UTF8")
            if charset.is_limited:  # a key with other characters has no row, and would fail the query
                keys = [key for key in keys if not charset.missing(key)]
            rows = self._rows.replace("%", "%%")
            while True:
                key = "k::text" if kind == "text" else "k"
                select = f"{rows} SELECT {'k::text' if kind in _TEXT_TYPES else 'k'}, v, k FROM sardonyx_lookup WHERE"
                if kind is None:
                    result = connection.exec_driver_sql(f"{select} false", ())
                else:
                    statement = f"{select} {key} = ANY (%s::{kind}[]) AND {_WITH_VALUE}"
                    result = connection.exec_driver_sql(statement, (_parameter(kind, keys, typed),))
                with result:
                    type_oid: Any = result.cursor.description[2][1]
                    self._key_type = actual = _KEY_TYPES.get(type_oid, "text")
                    if actual == kind:
                        return [row[:2] for row in result]
                kind = actual


def _in_thread(query: Callable[[], list[Any]], seconds: float) -> list[Any]:
    """Raises `TimeoutError` after `seconds`, and leaves the query to end by itself.

    `statement_timeout` covers neither the queue of a pooler nor a server that has stopped responding. And in the main
    thread, `sqlite3` would discard a `KeyboardInterrupt` that is raised in its progress handler.
    """
    result: Future[list[Any]] = Future()

    def run() -> None:
        try:
            result.set_result(query())
        except BaseException as error:  # noqa: BLE001  raised in the caller's thread
            result.set_exception(error)

    threading.Thread(target=run, name="sardonyx-lookup", daemon=True).start()
    try:
        return result.result(seconds)
    except TimeoutError:
        raise TimeoutError(f"timeout: no response from the database in {seconds:g} s") from None


def _tolerate_times(connection: Any, _record: object) -> None:
    """A time that Python cannot hold, such as `infinity`, is read as bytes: it fails its key, not the whole query."""
    import psycopg  # slow to import, and only PostgreSQL needs it
    from psycopg.types import datetime as times

    def tolerant(strict: Any) -> Any:
        def load(loader: Any, data: bytes) -> object:
            try:
                return strict.load(loader, data)
            except psycopg.DataError, NotImplementedError:  # the latter for an unusual `IntervalStyle`
                return bytes(data)

        return type(strict.__name__, (strict,), {"load": load})

    loaders = {"date": times.DateLoader, "timestamp": times.TimestampLoader}
    loaders |= {"time": times.TimeLoader, "timetz": times.TimetzLoader, "interval": times.IntervalLoader}
    for name, strict in loaders.items():
        connection.adapters.register_loader(name, tolerant(strict))


def _parameter(kind: str, keys: Collection[str], typed: Collection[Decimal | UUID]) -> list[Any]:
    """Those keys that a PostgreSQL type can hold."""
    if kind in _TEXT_TYPES:
        return list(keys)
    if kind == "uuid":
        return [each for each in typed if isinstance(each, UUID)]
    numbers = [each for each in typed if isinstance(each, Decimal)]
    if kind in _MAGNITUDES:
        least, greatest = _MAGNITUDES[kind]
        return [each for each in numbers if not each or least <= each.copy_abs() <= greatest]
    return [int(each) for each in numbers if _is_bigint(each)] if kind == "bigint" else numbers


def _typed(key: str) -> Decimal | UUID | None:
    if number := _NUMBER.fullmatch(key):
        return Decimal(number[1])
    return UUID(key) if _UUID.fullmatch(key) else None


def _is_bigint(number: Decimal) -> bool:
    return -(2**63) <= number < 2**63 and number == int(number)


def _exact(value: Any) -> Any:
    return Decimal(repr(value)) if isinstance(value, float) else value


def _as_text(value: object) -> str | None:
    """A value as XPath reads it: numbers without an exponent, times in ISO 8601. None if it has no such form."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float | Decimal):
        return format(_exact(value), "f").replace("Infinity", "INF")
    if isinstance(value, datetime) and value.tzinfo is not None:
        with suppress(OverflowError):  # the end of the year 9999 in the west keeps its offset
            return value.astimezone(UTC).isoformat()
    if isinstance(value, date | time_of_day):
        return value.isoformat()
    return str(value) if isinstance(value, str | int | UUID) and not _NOT_XML.search(str(value)) else None
