"""What registration checks of filters with look-ups."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import pyarrow as pa

from sardonyx.errors import InvalidFieldError, SardonyxError, SubscriptionError
from sardonyx.store.reference_data.lookups import Lookups
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.tenants import Holdings
from sardonyx.subscriptions.lookups import rows_with_lookups, translate, with_queries

__all__ = ["NO_AREA", "refusals", "stand_ins"]

NO_AREA = "a filter with a look-up cannot have an area"


def stand_ins(
    table: pa.Table, lookups: Lookups, owners: Callable[[Sequence[str]], Mapping[str, str]]
) -> tuple[pa.Table, dict[int, SardonyxError]]:
    """The rows in a form that the core can check, and by row what is wrong with calls; `owners` gives tenants by id."""
    if not (rows := rows_with_lookups(table)):
        return table, {}
    ids, queries = (table[name].take(rows).to_pylist() for name in ("subscription_id", "query"))
    tenants, replaced = owners(ids), {}
    errors: dict[int, SardonyxError] = {}
    for row, name, query in zip(rows, ids, queries, strict=True):
        try:
            if (found := translate(query)) is not None:
                replaced[row] = found.stand_in
                if refusal := lookups.refusal(found.uses, tenants.get(name)):
                    errors[row] = refusal
        except SubscriptionError as error:
            errors[row] = error.with_traceback(None)
    for row, name in zip(rows, ids, strict=True):
        if row in errors:
            errors[row].subscription_id = name
    return with_queries(table, replaced), errors


def refusals(table: pa.Table, options: Mapping[str, Any], holdings: Holdings) -> Iterator[tuple[int, SardonyxError]]:
    """The rows, with stored ids, whose other fields rule out a look-up; `options` apply where a row has none."""
    if not (rows := rows_with_lookups(table)):
        return
    fields = table.select(["subscription_id", "stream", "delay_seconds", "area"]).take(rows).to_pydict()
    tenants = holdings.owners(fields["subscription_id"])
    for row, name, stream, delay, area in zip(rows, *fields.values(), strict=True):
        prefix = prefix_in(name)
        if delay or options["delay_seconds"]:
            yield row, InvalidFieldError("a filter with a look-up cannot have a delay: the data at publish time counts")
        elif area or options["area"]:
            yield row, InvalidFieldError(NO_AREA)
        elif name in tenants and prefix_in(stream) == prefix and stream != prefix + NOTICES:
            yield row, InvalidFieldError("a filter with a look-up cannot read a tenant's derived stream")
