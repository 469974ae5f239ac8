"""The notifications of one subscription in the order of the log, always by the index on both columns.

With a plain `=`, PostgreSQL walks the whole log for a subscription that has a large share of it. That takes long if
the subscription's notifications lie at the other end.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

from sardonyx.store import tables

__all__ = ["by_subscription"]

_notification = tables.notification.c


class _Only(FunctionElement[str]):
    """The right side of an `=`, in a form that does not let PostgreSQL drop the left side from `ORDER BY`."""

    inherit_cache = True


@compiles(_Only)
def _only(element: _Only, compiler: SQLCompiler, **options: Any) -> str:
    value = compiler.process(element.clauses, **options)
    return f"ANY (ARRAY[{value}])" if compiler.dialect.name == "postgresql" else value


def by_subscription[Query: sa.Select[*tuple[Any, ...]]](
    query: Query, subscription_id: str | sa.ColumnElement[str], *, newest: bool
) -> Query:
    """A query on `notification`, restricted to a stored id, and ordered by number."""
    order = (each.desc() if newest else each for each in (_notification.subscription_id, _notification.number))
    return query.where(_notification.subscription_id == _Only(subscription_id)).order_by(*order)
