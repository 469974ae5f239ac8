"""The tenant's prefix of an id, in SQL. A query uses the partial indexes only if it spells both expressions as here."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

__all__ = ["has_prefix", "is_prefixed", "prefix_of"]

_ONE = sa.literal_column("1", sa.Integer)


class _Position(FunctionElement[int]):
    inherit_cache = True


@compiles(_Position)
def _position(element: _Position, compiler: SQLCompiler, **options: Any) -> str:
    function = "strpos" if compiler.dialect.name == "postgresql" else "instr"
    return f"{function}({compiler.process(element.clauses, **options)})"


def has_prefix(column: sa.ColumnElement[str]) -> sa.ColumnElement[bool]:
    """Whether an id begins with `@`."""
    return sa.func.substr(column, _ONE, _ONE) == sa.literal_column("'@'")


def prefix_of(column: sa.ColumnElement[str]) -> sa.ColumnElement[str]:
    """An id up to and including its first colon."""
    return sa.func.substr(column, _ONE, _Position(column, sa.literal_column("':'")), type_=sa.Text)


def is_prefixed(column: sa.ColumnElement[str], prefix: str) -> sa.ColumnElement[bool]:
    """Whether an id has a tenant's prefix. Unlike a range or `LIKE`, it depends on no collation.

    The empty prefix selects the operator's rows, among them those without an id.
    """
    if not prefix:
        return column.is_(None) | ~has_prefix(column) | (prefix_of(column) == prefix)
    return has_prefix(column) & (prefix_of(column) == prefix)
