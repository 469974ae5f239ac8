"""Sizes of stored texts, in SQL."""

from __future__ import annotations

import sqlite3
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

__all__ = ["PART_BYTES", "bytes_of", "size_of"]

PART_BYTES = 2**20
"""How much of a long list is read at a time. A single larger row is read alone."""


class _OctetLength(FunctionElement[int]):
    type = sa.BigInteger()
    inherit_cache = True


@compiles(_OctetLength)
def _octet_length(element: _OctetLength, compiler: SQLCompiler, **options: Any) -> str:
    value = compiler.process(element.clauses, **options)
    is_known = compiler.dialect.name != "sqlite" or sqlite3.sqlite_version_info >= (3, 43)
    return f"octet_length({value})" if is_known else f"length(CAST({value} AS BLOB))"


def bytes_of(*columns: sa.ColumnElement[Any]) -> sa.ColumnElement[int]:
    """The bytes of some text or binary columns together; null counts as 0."""
    first, *others = (sa.func.coalesce(_OctetLength(each), sa.literal_column("0")) for each in columns)
    return sum(others, start=first)


def size_of(text: str | None) -> int:
    """The bytes of a text in UTF-8, as `bytes_of` counts them."""
    if not text:
        return 0
    return len(text) if text.isascii() else len(text.encode(errors="surrogatepass"))
