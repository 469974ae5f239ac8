"""The exact types of the columns that Sardonyx adds, as Spark and as Arrow types."""

from __future__ import annotations

import pyarrow as pa
from pyspark.sql import types
from pyspark.sql.types import ArrayType, BinaryType, DataType, LongType, StringType, StructField, StructType

from sardonyx.fields import Fields

__all__ = [
    "FIELD_ERRORS",
    "FILE_PATH",
    "HITS",
    "JOINED",
    "JOINED_IN_FULL",
    "KIND_AND_DUE",
    "MATCHES",
    "POSITION_ID",
    "REASON",
    "UNCERTAINTY",
    "WITNESSES",
    "arrow_type",
    "field_types",
    "matches_type",
    "read_type",
]

_STRING, _LONG = StringType(), LongType()
_ARROW_TYPES: dict[DataType, pa.DataType] = {
    _STRING: pa.string(),
    BinaryType(): pa.binary(),
    types.BooleanType(): pa.bool_(),
    types.ByteType(): pa.int8(),
    types.ShortType(): pa.int16(),
    types.IntegerType(): pa.int32(),
    _LONG: pa.int64(),
    types.FloatType(): pa.float32(),
    types.DoubleType(): pa.float64(),
    types.DateType(): pa.date32(),
    types.TimestampType(): pa.timestamp("us", "UTC"),
    types.TimestampNTZType(): pa.timestamp("us"),
}
_SPARK_TYPES = {pa.large_string(): _STRING} | {arrow: spark for spark, arrow in _ARROW_TYPES.items()}


def _struct(*columns: tuple[str, DataType]) -> StructType:
    return StructType([StructField(name, kind, nullable=True) for name, kind in columns])


def arrow_type(kind: DataType) -> pa.DataType:
    """The Arrow type of one of the types here; Spark accepts nothing that differs from it."""
    if isinstance(kind, StructType):
        return pa.struct([(field.name, arrow_type(field.dataType)) for field in kind.fields])
    if isinstance(kind, ArrayType):
        return pa.list_(pa.field("element", arrow_type(kind.elementType)))
    if isinstance(kind, types.DecimalType):
        return pa.decimal128(kind.precision, kind.scale)
    return _ARROW_TYPES[kind]


def _spark_type(kind: pa.DataType) -> DataType:
    if pa.types.is_list(kind):
        return ArrayType(_spark_type(kind.value_type))
    if pa.types.is_struct(kind):
        return _struct(*((member.name, _spark_type(member.type)) for member in kind))
    return types.DecimalType(kind.precision, kind.scale) if pa.types.is_decimal(kind) else _SPARK_TYPES[kind]


def field_types(schema: pa.Schema) -> StructType:
    """Spark's types for the columns of fields."""
    return _struct(*((field.name, _spark_type(field.type)) for field in schema))


def matches_type(fields: Fields | None, has_hits: bool = False) -> StructType:
    """The type of a matcher column: `MATCHES`, and with fields also the members `fields` and `field_errors`."""
    members = list(MATCHES)
    if has_hits:
        members[0] = StructField("notifications", ArrayType(_struct(*_NOTIFICATION, ("hits", HITS))))
    if fields is None:
        return StructType(members)
    return StructType([*members, *_struct(("fields", field_types(fields.schema)), ("field_errors", FIELD_ERRORS))])


def read_type(fields: Fields) -> StructType:
    """The type of a `FieldReader`'s column."""
    return _struct(("fields", field_types(fields.schema)), ("error", REASON), ("field_errors", FIELD_ERRORS))


FILE_PATH = "sardonyx_path"
"""The temporary column with the path of a document's file, for `FileColumns`."""

POSITION_ID = "concat_ws('-', topic, partition, offset)"
"""The id of a Kafka record whose publisher gave it none, as an SQL expression."""

REASON = _struct(("kind", _STRING), ("message", _STRING), ("line", _LONG), ("column", _LONG))
"""Why a document or a query failed: one of `sardonyx.errors.KINDS`, what is wrong, and where, from 1."""

_NOTIFICATION = (("subscription_id", _STRING), ("notification_id", _STRING), ("result", _STRING))
_INTEGER = types.IntegerType()
HITS = ArrayType(
    _struct(
        ("term", _STRING),
        ("node", _STRING),
        ("count", _INTEGER),
        ("passage", _STRING),
        ("start", _INTEGER),
        ("end", _INTEGER),
    )
)
"""`Notification.hits`."""

_UNDECIDED = ArrayType(_struct(("subscription_id", _STRING), *((field.name, field.dataType) for field in REASON)))

MATCHES = _struct(("notifications", ArrayType(_struct(*_NOTIFICATION))), ("error", REASON), ("undecided", _UNDECIDED))
"""The value of a matcher column: the `notifications` of a document, the `error` of one that could not be matched (else
null), and the subscriptions that were left `undecided` on it, because they cost too much or failed."""

FIELD_ERRORS = ArrayType(_struct(*((name, _STRING) for name in ("field", "value", "kind", "message"))))
"""The values of a document's fields that are null because they could not be cast or computed."""

JOINED = _struct(("document_id", _STRING), *_NOTIFICATION, ("document_ids", ArrayType(_STRING)), ("error", REASON))
"""The rows that joins give: notifications, with the documents that were joined in `document_ids` and the last of them
in `document_id`; and documents that could not be joined, with the `error`, which is null elsewhere."""

KIND_AND_DUE = _struct(("kind", _STRING), ("due", types.TimestampType()))
"""`Notification.kind` and `Notification.due`; both are null in a row with an `error`."""

UNCERTAINTY = _struct(("uncertainty", _STRING))
"""`Notification.uncertainty`: why a notification may be false, or null."""

JOINED_IN_FULL = StructType([*JOINED, *KIND_AND_DUE, *UNCERTAINTY])
"""The rows of joins with all their columns. A pipeline that has no join writes only those of `JOINED`."""

WITNESSES = _struct(("timestamp_us", _LONG), ("witnesses", BinaryType()), ("errors", _UNDECIDED))
"""What a document has to join with, as the core writes it, and what went wrong on the way."""
