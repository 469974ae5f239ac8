"""`SubscriptionChanges`: many changes of a site's subscriptions, in columns."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import NoneType
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.model import Subscription
from sardonyx.subscriptions import tabular

__all__ = ["Changed", "SubscriptionChanges", "table_of_fields"]

_TYPES: dict[str, set[type]] = {name: {bool if name in tabular.FLAGS else str, NoneType} for name in tabular.FIELDS}
_TYPES["query"] = {str}
_DEFAULTS = tabular.row_of(Subscription("", ""))


@dataclass(frozen=True, slots=True)
class SubscriptionChanges:
    """No id occurs twice. False if nothing changes.

    >>> changes = SubscriptionChanges.of({"1": Subscription("1", "/a"), "2": None})
    >>> changes.ids(), changes.gone, changes.removing(["1"]).gone
    (['1'], ['2'], ['2', '1'])
    """

    table: pa.Table
    """The subscriptions that are new or replaced, in `tabular.SCHEMA`."""
    gone: list[str]
    """The ids of those that are removed."""

    @classmethod
    def of(cls, changed: Changed) -> SubscriptionChanges:
        """Changes in either form, in columns."""
        if isinstance(changed, SubscriptionChanges):
            return changed
        table = tabular.table_of([one for one in changed.values() if one is not None])
        return cls(table, [name for name, one in changed.items() if one is None])

    def __bool__(self) -> bool:
        """Whether anything changes."""
        return bool(self.table.num_rows or self.gone)

    def ids(self, language: str | None = None) -> list[str]:
        """The ids in `table`, or those of one language."""
        ids = self.table["subscription_id"]
        if language is not None:
            ids = ids.filter(pc.equal(self.table["language"], language))
        found: list[str] = ids.to_pylist()
        return found

    def removing(self, ids: Iterable[str]) -> SubscriptionChanges:
        """The same changes, except that these subscriptions of `table` are removed."""
        if not (names := list(ids)):
            return self
        is_kept = pc.invert(pc.is_in(self.table["subscription_id"], pa.array(names, pa.string())))
        return SubscriptionChanges(self.table.filter(is_kept), self.gone + names)


Changed = SubscriptionChanges | Mapping[str, Subscription | None]
"""Changes in columns, or subscriptions by id with None for those that are removed."""


def table_of_fields(ids: Sequence[str], rows: Sequence[Any]) -> pa.Table:
    """Subscriptions in `tabular.SCHEMA`, from their ids and a dictionary of fields for each.

    Raises `ValueError` if any is invalid; `tabular.subscription_of` and `tabular.check` can say which, and why.
    """
    if not all(ids) or set(map(type, rows)) - {dict} or (given := {"query"}.union(*rows)) - _TYPES.keys():
        raise ValueError("a subscription has no id, or other fields")
    columns = [pa.array(ids, pa.string())]
    for field in tabular.SCHEMA.remove(0):
        name, default = field.name, pa.scalar(_DEFAULTS[field.name], field.type)
        if name not in given:
            columns.append(pa.repeat(default, len(rows)))
            continue
        values = [row.get(name) for row in rows]
        if name == "namespaces":
            values = _namespace_texts(values)
        elif set(map(type, values)) - _TYPES[name]:
            raise ValueError(f"a subscription has an invalid {name}")
        columns.append(pa.array(values, field.type).fill_null(default))
    return pa.table(columns, schema=tabular.SCHEMA)


def _namespace_texts(maps: list[Any]) -> list[str | None]:
    """Most subscriptions share a few maps, which are checked and encoded once."""
    keys = list(map(repr, maps))
    distinct = {key: value for key, value in zip(keys, maps, strict=True) if value is not None}
    if not all(map(tabular.is_prefix_map, distinct.values())):
        raise ValueError("a subscription has invalid namespaces")
    return list(map({key: json.dumps(value) for key, value in distinct.items()}.get, keys))
