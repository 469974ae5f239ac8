"""Parses the service's own fields in imported subscriptions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import InvalidFieldError
from sardonyx.model import FILTER_LANGUAGES, Subscription
from sardonyx.service.accounts.plain_words import misunderstanding
from sardonyx.store.status import STATUS
from sardonyx.store.subscriptions import KEPT, OMITTED, OPTIONS
from sardonyx.subscriptions.cautions import caution
from sardonyx.subscriptions.columns import as_cell
from sardonyx.subscriptions.sources import LazyBatches
from sardonyx.subscriptions.tabular import FIELDS, LACKING, SubscriptionBatch, lacking_bits, refusing
from sardonyx.system.json_objects import DECODER, RepeatedNameError

__all__ = ["with_options"]

_FLAGS = dict.fromkeys(("true", "yes", "1"), True) | dict.fromkeys(("false", "no", "0", ""), False)
_WORDS = r"^\s*\pL[\pL\pN_-]*(\s+(or|and)\s+\pL[\pL\pN_-]*)*\s*$"
"""Words that are valid XPath."""


def with_options(batches: Iterable[SubscriptionBatch]) -> LazyBatches:
    """Turn batches that were read `for_service` into those that the store registers.

    A row's value comes first, then that of the whole call. Without either, a row that lacks the field keeps the stored
    value, and an empty field clears it.
    """
    return LazyBatches(_with_first_word(map(_typed, batches)))


def _with_first_word(batches: Iterator[SubscriptionBatch]) -> Iterator[SubscriptionBatch]:
    """Add a warning for the first filter that is only words. A whole file of them needs only one."""
    for batch in batches:
        if (warning := _about_words(batch.table)) is not None:
            yield replace(batch, warnings=(*batch.warnings, warning))
            break
        yield batch
    yield from batches


def _about_words(table: pa.Table) -> str | None:
    is_filter = pc.is_in(table["language"], pa.array([None, *FILTER_LANGUAGES], table["language"].type))
    found = table.filter(pc.and_(is_filter, pc.match_substring_regex(table["query"], _WORDS)))
    for row in found.select(["subscription_id", "query"]).slice(0, 1).to_pylist():
        if (warning := misunderstanding(Subscription("row", row["query"]), has_matches=False)) is not None:
            return caution(row["subscription_id"], warning, others=found.num_rows - 1)
    return None


def _typed(batch: SubscriptionBatch) -> SubscriptionBatch:
    given = batch.table
    table = given.select(FIELDS)
    omitted = _omitted(given)
    errors = {}
    for field in (*OPTIONS, *STATUS):
        values: list[str | float | None] = [None] * given.num_rows
        for row, cell in enumerate(given[field.name].to_pylist() if field.name in given.column_names else ()):
            if cell is None:
                continue
            omitted[row] &= ~KEPT.get(field.name, 0)
            try:
                values[row] = _parsed(field.name, cell)
            except ValueError as error:
                name = given["subscription_id"][row].as_py()
                errors[row] = InvalidFieldError(str(error), subscription_id=name)
        table = table.append_column(field, pa.array(values, field.type))
    table = table.append_column(OMITTED, pa.array(omitted, OMITTED.type))
    return refusing(replace(batch, table=table), errors)


def _omitted(given: pa.Table) -> list[int]:
    """The column `OMITTED`, as if the rows had no options. A text file gives only XPath queries."""
    has_column = LACKING.name in given.column_names
    lacking = given[LACKING.name].to_pylist() if has_column else [lacking_bits(["language"])] * given.num_rows
    options = sum(KEPT[name] for name in OPTIONS.names)
    return [bits | options for bits in lacking]


def _parsed(name: str, cell: str) -> str | float | None:
    """The value of a cell as a PUT would store it; raises `ValueError`."""
    if name == "display_name":
        return cell.strip()
    if name in ("paused", "reader_links"):
        if (flag := _FLAGS.get(cell.strip().lower())) is None:
            raise ValueError(f"{name} is {cell[:60]!r}; it must be true or false")
        return flag
    if name in ("endpoint", "once_per") or not cell.strip():
        return cell.strip() or None
    try:
        return as_cell(DECODER.decode(cell)) or None if name == "area" else float(cell)
    except RepeatedNameError as error:
        raise ValueError(f"{name}: {error}") from None
    except ValueError, RecursionError:
        needed = "GeoJSON" if name == "area" else "a number such as 90 or 1.5"
        raise ValueError(f"{name} is {cell[:60]!r}; it must be {needed}") from None
