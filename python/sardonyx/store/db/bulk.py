"""Arrow tables into and out of databases, many rows at a time."""

from __future__ import annotations

import io
from collections.abc import Sequence
from itertools import chain
from typing import Any

import pyarrow as pa
import pyarrow.csv

from sardonyx.store.db.namespace import identifier

__all__ = ["append", "as_table"]

_ROWS = (512, 64, 8, 1)
"""Rows that a statement of SQLite writes: of few sizes, since the driver keeps the last 128 statements in memory."""


def as_table(rows: Sequence[Sequence[Any]], schema: pa.Schema) -> pa.Table:
    """Rows as a table.

    >>> as_table([(1, "x"), (2, None)], pa.schema({"a": pa.int64(), "b": pa.string()})).column("b").to_pylist()
    ['x', None]
    """
    columns: Any = zip(*rows, strict=True) if rows else ((),) * len(schema)
    # SQLite has 0 and 1 for false and true.
    types = [None if pa.types.is_boolean(item.type) else item.type for item in schema]
    arrays = [pa.array(column, kind) for column, kind in zip(columns, types, strict=True)]
    return pa.table([array.cast(item.type) for array, item in zip(arrays, schema, strict=True)], schema=schema)


def append(connection: Any, name: str, table: pa.Table, schema: str | None = None) -> None:
    """Add rows to a table of SQLite or PostgreSQL, over a connection of `sqlite3` or `psycopg`.

    Columns are found by name. On PostgreSQL it is a `COPY`, in which strings are always quoted: so the empty string and
    null stay apart.
    """
    columns = ", ".join(f'"{column}"' for column in table.column_names)
    target = ".".join(identifier(part) for part in (schema, name) if part is not None)
    if hasattr(connection, "executemany"):
        # Many rows a statement: between statements other threads may take the interpreter for some milliseconds.
        row = f"({', '.join('?' * table.num_columns)})"
        start = 0
        for size in _ROWS:
            statement = f"INSERT INTO {target} ({columns}) VALUES {', '.join([row] * size)}"
            while start + size <= table.num_rows:
                values = (column.to_pylist() for column in table.slice(start, size).columns)
                connection.execute(statement, list(chain.from_iterable(zip(*values, strict=True))))
                start += size
        return
    text = io.BytesIO()
    options = pyarrow.csv.WriteOptions(include_header=False, quoting_style="needed")
    # With an empty chunk among others the writer would write zeros.
    pyarrow.csv.write_csv(table.combine_chunks(), text, options)
    with connection.cursor() as cursor, cursor.copy(f"COPY {target} ({columns}) FROM STDIN (FORMAT csv)") as copy:
        copy.write(text.getbuffer())
