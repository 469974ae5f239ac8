"""The service's own fields in imported subscriptions: parses them, and keeps stored values that a row omits."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

import pyarrow as pa

from sardonyx.errors import InvalidFieldError
from sardonyx.store.database import Database
from sardonyx.store.subscriptions import OPTIONS, stored_options
from sardonyx.subscriptions.columns import as_cell
from sardonyx.subscriptions.sources import LazyBatches
from sardonyx.subscriptions.tabular import FIELDS, SubscriptionBatch, notices, rejection

__all__ = ["with_options"]


def with_options(batches: Iterable[SubscriptionBatch], database: Database, defaults: Mapping[str, Any]) -> LazyBatches:
    """Turn batches that were read `for_service` into those that the store registers.

    A row's value comes first, then that of `defaults`, which the store fills in. Without either, a row that lacks the
    field keeps the stored value, and an empty field clears it. A last batch warns of what is cleared.
    """
    return LazyBatches(_resolved(batches, database, defaults))


def _resolved(
    batches: Iterable[SubscriptionBatch], database: Database, defaults: Mapping[str, Any]
) -> Iterator[SubscriptionBatch]:
    cleared: Counter[str] = Counter()
    first: dict[str, str] = {}
    for batch in batches:
        table = batch.table
        ids, streams = table["subscription_id"].to_pylist(), table["stream"].to_pylist()
        stored = stored_options(database, ids)
        given = {name: table[name].to_pylist() for name in OPTIONS.names if name in table.column_names}
        values: dict[str, list[Any]] = {name: [None] * len(ids) for name in OPTIONS.names}
        errors = {}
        for name, cells in given.items():
            for row, cell in enumerate(cells):
                try:
                    values[name][row] = _parsed(name, cell) if cell else None
                except ValueError as error:
                    errors[row] = rejection(batch, row, InvalidFieldError(str(error), subscription_id=ids[row]))
        for row, subscription_id in enumerate(ids):
            for name, former in () if row in errors else stored.get(subscription_id, {}).items():
                if values.get(name, streams)[row] is not None or defaults.get(name) is not None:
                    continue
                if name in values and (name not in given or given[name][row] is None):
                    values[name][row] = former
                else:
                    cleared[name] += 1
                    first.setdefault(name, subscription_id)
        table, locate = table.select(FIELDS), batch.locate
        for field in OPTIONS:
            table = table.append_column(field, pa.array(values[field.name], field.type))
        if errors:
            rows = pa.array([row for row in range(len(ids)) if row not in errors], pa.int64())
            table = table.take(rows)
            locate = locate and partial(lambda place, kept, row: place(kept[row].as_py()), locate, rows)
        yield SubscriptionBatch(table, (*batch.refused, *errors.values()), locate, batch.warnings)
    for name, count in cleared.items():
        yield from notices(f"rows that clear the {name} of a subscription: {count:,}, the first: {first[name]!r}")


def _parsed(name: str, cell: str) -> str | float | None:
    """The value of a cell as a PUT would store it; raises `ValueError`."""
    if name == "endpoint" or cell.isspace():
        return cell.strip() or None
    try:
        return as_cell(json.loads(cell)) or None if name == "area" else float(cell)
    except (ValueError, RecursionError):
        needed = "GeoJSON" if name == "area" else "a number such as 90 or 1.5"
        raise ValueError(f"{name} is {cell[:60]!r}; it must be {needed}") from None
