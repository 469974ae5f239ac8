"""The tables that matching in SQL needs, beside `subscription`.

A subscription becomes one or several *filters*, conjunctions of conditions. A *condition* says that some node on a
linear path has a value, or is there at all; equal conditions of many subscriptions are one row.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from sardonyx.store.db.catalog import Component

__all__ = ["CONDITIONS", "DELAYED", "MATCHING", "RANGES", "TABLES", "TEMPORARY_TABLES", "Table"]

RANGES = 4
"""Paths whose numbers a row of `range_filter` can bound."""
CONDITIONS = 8
"""Conditions that a row of `condition_filter` can have."""
DELAYED = 2
"""What is added to `verify` where notifications may wait: so these rows are apart from all others."""


@dataclass(frozen=True, slots=True)
class Table:
    """A table, whatever the database."""

    columns: dict[str, str]
    """Names and types: `INTEGER`, `DOUBLE PRECISION` or `TEXT`."""
    key: tuple[str, ...]
    """The primary key; rows are stored in its order where a database can do that."""
    indexes: tuple[tuple[str, ...], ...] = field(default=())
    """Further indexes."""

    def named_indexes(self, table: str) -> dict[str, tuple[str, ...]]:
        """The further indexes by name, given that of the table."""
        return {f"{table}_{'_'.join(columns)}": columns for columns in self.indexes}


_bounds = [f"{side}_{place}" for place in range(1, RANGES + 1) for side in ("least", "most")]
_conditions = [f"condition_{place}" for place in range(1, CONDITIONS + 1)]

TABLES = {
    # One row: the store that these tables follow and its version, how often `linear_path` changed, and how many
    # subscriptions were removed since unused conditions were.
    "matching_state": Table(
        {"store": "TEXT", "version": "INTEGER", "paths": "INTEGER", "removed": "INTEGER"}, ("store",)
    ),
    # `use` is what is asked of the nodes: '=' their text, '#' their number, '<' bounds of it, '' that they are there.
    "linear_path": Table({"path": "INTEGER", "text": "TEXT", "use": "TEXT"}, ("path",), (("text", "use"),)),
    # The paths whose numbers are bounded together; 0 where there is none.
    "signature": Table(
        {"signature": "INTEGER", **{f"path_{place}": "INTEGER" for place in range(1, RANGES + 1)}}, ("signature",)
    ),
    # `value` is '=' and a text, '#' and the bits of a number, or '' where a node is enough; path 0 is every document.
    "condition": Table(
        {"condition": "INTEGER", "value": "TEXT", "path": "INTEGER", "stream": "TEXT", "signature": "INTEGER"},
        ("condition",),
        (("value", "path", "stream", "signature"),),
    ),
    # One condition and bounds of up to four numbers. `verify` is 1 where the row is necessary but not enough.
    "range_filter": Table(
        {
            "verify": "INTEGER",
            "condition": "INTEGER",
            **dict.fromkeys(_bounds, "DOUBLE PRECISION"),
            "number": "INTEGER",
        },
        ("verify", "condition", *_bounds, "number"),
        (("number",),),
    ),
    # Up to eight conditions, rarest first, 0 where there is none.
    "condition_filter": Table(
        {"verify": "INTEGER", **dict.fromkeys(_conditions, "INTEGER"), "number": "INTEGER"},
        ("verify", *_conditions, "number"),
        (("number",),),
    ),
}
"""The tables that last."""

MATCHING = Component(
    tables={name: table.columns for name, table in TABLES.items()},
    relations=[index for name, table in TABLES.items() for index in table.named_indexes(name)],
    implicit=[f"{name}_pkey" for name in TABLES],
)
"""The names that they take in the database of a store."""

_ranges = {f"{side}_{place}": "DOUBLE PRECISION" for place in range(1, RANGES + 1) for side in ("least", "greatest")}

_match = Table({"tag_path": "INTEGER", "path": "INTEGER"}, ("tag_path", "path"))

TEMPORARY_TABLES = {
    # Which linear paths select the nodes of a tag path, by what is asked of these: a value, to be there, a bound.
    "value_match": _match,
    "node_match": _match,
    "number_match": _match,
    "document_stream": Table({"document": "INTEGER", "stream": "TEXT"}, ("document",)),
    # The different values of all documents, and which of them each document has.
    "found_value": Table({"place": "INTEGER", "tag_path": "INTEGER", "value": "TEXT"}, ()),
    "document_value": Table({"place": "INTEGER", "document": "INTEGER"}, ("place", "document")),
    "document_node": Table({"tag_path": "INTEGER", "document": "INTEGER"}, ("tag_path", "document")),
    "document_number": Table({"document": "INTEGER", "tag_path": "INTEGER", "number": "DOUBLE PRECISION"}, ()),
    "document_condition": Table(
        {"condition": "INTEGER", "document": "INTEGER", "signature": "INTEGER"}, ("condition", "document")
    ),
    "document_slot": Table(
        {"document": "INTEGER", "path": "INTEGER", "least": "DOUBLE PRECISION", "greatest": "DOUBLE PRECISION"},
        ("document", "path"),
    ),
    "document_range": Table({"condition": "INTEGER", "document": "INTEGER", **_ranges}, ("condition", "document")),
    # Things that are looked for in the lasting table of the same name.
    **{
        f"incoming_{name}": Table({"place": "INTEGER", **dict(list(TABLES[name].columns.items())[1:])}, ("place",))
        for name in ("linear_path", "signature", "condition")
    },
    "incoming_subscription": Table({"number": "INTEGER"}, ("number",)),
}
"""Temporary tables, for the documents or the subscriptions at hand."""
