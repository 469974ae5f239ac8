"""The columns of the Arrow tables in reports."""

import pyarrow as pa

__all__ = [
    "DEAD_LETTERS_SCHEMA",
    "DERIVED_SCHEMA",
    "ERRORS_SCHEMA",
    "FIELD_ERRORS_SCHEMA",
    "MATCHES_SCHEMA",
    "NOTIFICATIONS_SCHEMA",
    "NO_DEAD_LETTERS",
    "NO_DERIVED",
    "NO_ERRORS",
]

MATCHES_SCHEMA = pa.schema(
    [
        ("document", pa.uint32()),
        ("subscription_id", pa.dictionary(pa.uint32(), pa.string())),
        ("result", pa.dictionary(pa.uint32(), pa.large_string())),
    ]
)
"""Columns of `MatchReport.matches`. Results are a dictionary because equal queries of many subscribers share them."""

ERRORS_SCHEMA = pa.schema(
    [
        ("document", pa.uint32()),
        ("subscription_id", pa.string()),
        ("kind", pa.string()),
        ("message", pa.string()),
        ("line", pa.uint64()),
        ("column", pa.uint64()),
        ("offset", pa.uint64()),
    ]
)
"""Columns of `MatchReport.errors`."""

FIELD_ERRORS_SCHEMA = pa.schema(
    [("document", pa.uint32()), *((name, pa.string()) for name in ("field", "value", "kind", "message"))]
)
"""Columns of `MatchReport.field_errors`."""

_MOMENT = pa.timestamp("us", "UTC")

NOTIFICATIONS_SCHEMA = pa.schema(
    [
        *((name, pa.string()) for name in ("document_id", "subscription_id", "notification_id")),
        MATCHES_SCHEMA.field("result"),
        ("documents", pa.list_(pa.string())),
        ("kind", pa.string()),
        ("due", _MOMENT),
        ("uncertainty", pa.string()),
    ]
)
"""Columns of `PublishTables.notifications`."""

DEAD_LETTERS_SCHEMA = ERRORS_SCHEMA.set(0, pa.field("document_id", pa.string()))
"""Columns of `PublishTables.dead_letters`."""

DERIVED_SCHEMA = pa.schema(
    [("document_id", pa.string()), ("payload", pa.large_string()), ("stream", pa.string()), ("timestamp", _MOMENT)]
)
"""Columns of `PublishTables.derived`."""

NO_ERRORS, NO_DEAD_LETTERS, NO_DERIVED = (
    pa.table([pa.nulls(0, field.type) for field in schema], schema=schema)
    for schema in (ERRORS_SCHEMA, DEAD_LETTERS_SCHEMA, DERIVED_SCHEMA)
)
"""Tables without rows; `Schema.empty_table` would import pandas. Reports get slices, which `to_pandas` may destroy."""
