"""The table that `sardonyx match --output` writes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import pyarrow as pa

from sardonyx.cli.matched import Matched
from sardonyx.fields import Fields
from sardonyx.inputs.file_batches import escaped
from sardonyx.model import Notification, join_fields
from sardonyx.tables.converter import document_rows
from sardonyx.tables.layouts import DOCUMENTS, OWN_COLUMNS, NamedRows, OneTable

__all__ = ["MatchTable"]

_RESULTS = "subscription_results"
_MEMBERS = [("subscription_id", pa.string()), ("result", pa.string())]
_JOIN_MEMBERS = [
    ("documents", pa.list_(pa.string())),
    ("kind", pa.string()),
    ("due", pa.timestamp("us", "UTC")),
    ("uncertainty", pa.string()),
]


class MatchTable:
    """A row for each parsed document, and a row without fields for each notification of a join. Immutable."""

    def __init__(self, fields: Fields | None, explode: str | None, *, has_results: bool, has_joins: bool) -> None:
        """Raises `SettingsError` for a wrong `explode`, or a field with the name of one of the table's own columns."""
        self._has_results = has_results
        self._results = pa.field(_RESULTS, pa.list_(pa.struct([*_MEMBERS, *_JOIN_MEMBERS * has_joins])))
        self._layout = OneTable(fields, explode, [*OWN_COLUMNS, *[self._results] * has_results])
        self.schemas = self._layout.schemas

    def document_rows(self, matched: Matched) -> Iterator[NamedRows]:
        """The rows of a batch, with the results of transformations."""
        keys = {"subscription_ids": matched.subscription_ids()}
        if self._has_results:
            results: list[list[dict[str, str | None]]] = [[] for _ in range(len(matched.batch))]
            for row, texts in matched.by_row(only_results=True).items():
                mark = matched.uncertainties.get(matched.batch.name(row))
                results[row] = [
                    {"subscription_id": who, "result": text, "uncertainty": mark} for who, text in texts.items()
                ]
            keys[_RESULTS] = pa.array(results, self._results.type)
        return self._layout.tables(document_rows(matched.batch, matched.report, **keys))

    def join_rows(self, notifications: Sequence[Notification]) -> Iterator[NamedRows]:
        """The rows for notifications of joins, each under the id of its last document."""
        rows = [
            {
                "document_id": escaped(each.document_id),
                "subscription_ids": [each.subscription_id],
                _RESULTS: [
                    {
                        "subscription_id": each.subscription_id,
                        "result": each.result,
                        "documents": list(map(escaped, each.documents)),
                        **join_fields(each),
                    }
                ],
            }
            for each in notifications
        ]
        if rows:
            yield DOCUMENTS, pa.Table.from_pylist(rows, self.schemas[DOCUMENTS])
