"""The tables of documents, samples and their indexes."""

from __future__ import annotations

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    ForeignKey,
    Index,
    Integer,
    LargeBinary,
    Table,
    Text,
    UniqueConstraint,
)

from sardonyx.store.column_types import EVENT_TIME, MOMENT
from sardonyx.store.tables.base import NOW, NUMBER, metadata

document = Table(
    "document",
    metadata,
    Column("number", NUMBER, primary_key=True),
    Column("document_id", Text, nullable=False),
    Column("stream", Text, nullable=False, server_default=""),
    Column("timestamp", EVENT_TIME),
    Column("received_at", MOMENT, nullable=False, server_default=NOW),
    Column("payload", LargeBinary, nullable=False),
    Column("is_stamped", Boolean),
    Column("time_form", Integer),
    Column("place", BigInteger),
    UniqueConstraint("stream", "document_id"),
    Index(None, "stream", "number"),
    sqlite_autoincrement=True,
)
"""The documents, their bytes as received. A document of no stream has the empty one.

`is_stamped` is true if the `timestamp` is only the arrival of an undated document, and otherwise null.
`time_form` is the `TimeForm` of a given `timestamp`, or null for an instant.
`place` is a hash of the path of the file that the id is made from, if `Store.publish` got the document from a file."""

document_alias = Table(
    "sardonyx_document_alias",
    metadata,
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True),
    Column("alias", Text, primary_key=True),
    Index(None, "alias", "document"),
)
"""Hashes of the sender and id that an alert states and, after a `>`, of the alerts that it refers to.
The alias of the id that the alert is stored under may be empty."""

document_header = Table(
    "sardonyx_document_header",
    metadata,
    Column(
        "document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True, autoincrement=False
    ),
    Column("header", LargeBinary, nullable=False),
)
"""The header of the envelope that a document was the first to be taken out of, in UTF-8."""

document_key = Table(
    "sardonyx_document_key",
    metadata,
    Column("document", NUMBER, primary_key=True, autoincrement=False),
    Column("search_key", LargeBinary, index=True),
    Column("day", Integer),
)
"""The number that a document states, without case and punctuation, and the ordinal of the date that it states.

A foreign key would make PostgreSQL lock and write each document again, so retention deletes these rows itself."""

document_day = Table(
    "sardonyx_document_day",
    metadata,
    Column("is_stated", Boolean, primary_key=True),
    Column("day", Integer, primary_key=True, autoincrement=False),
    *(Column(name, NUMBER, nullable=False) for name in ("first_document", "last_document")),
)
"""The range of the documents that arrived on a day, or that state it. An undated document states its day of arrival."""

indexed = Table(
    "sardonyx_indexed",
    metadata,
    Column("profiles", Text, primary_key=True),
    Column("last_document", NUMBER, nullable=False),
)
"""At most one row: how far `document_key` and `document_day` are complete, and a hash of the profiles behind them."""

retention = Table(
    "sardonyx_retention", metadata, Column("stream", Text, primary_key=True), Column("complete_since_us", NUMBER)
)
"""For each stream that retention has deleted from, the time of arrival since which it has deleted no document.

A row without a time says that this is not recorded yet; see `store.migrations.former_retention`."""

sample = Table(
    "sardonyx_sample",
    metadata,
    Column("number", NUMBER, primary_key=True, autoincrement=False),
    *(Column(name, Text, nullable=False) for name in ("owner", "stream", "digest", "document_id")),
    Column("received_at", MOMENT, nullable=False),
    Column("search_key", LargeBinary, index=True),
    Column("day", Integer),
    Column("payload", LargeBinary, nullable=False),
    UniqueConstraint("owner", "stream", "digest"),
    Index(None, "stream", "number"),
)
"""The documents that were uploaded without being published; see `store.samples`.

`owner` is a tenant's prefix, or empty. `digest` is a hash of the payload. `search_key` and `day` are as in
`document_key`."""

alert_outline = Table(
    "sardonyx_alert_outline",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("stream", "document_id")),
    Column("alias", Text, nullable=False, index=True),
    Column("outline", Text, nullable=False),
    Column("received_at", MOMENT, nullable=False),
    Index(None, "stream", "received_at"),
)
"""The documents that nobody wanted, and that a pipeline or a prefilter has therefore not stored in `document`.

`alias` is that of `document_alias`, or empty. `outline` is a JSON object with a hash of the content, and for an alert
with its id, sender, time, area and keys of `once_per`.
"""

derived_document = Table(
    "sardonyx_derived_document",
    metadata,
    Column("document_id", Text, primary_key=True),
    Column("document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), index=True),
    Column("stream", Text, nullable=False),
    Column("payload", LargeBinary, nullable=False),
    Column("made_at", MOMENT),
)
"""Documents that a join published and somebody was notified of; they are deleted with the `document` that led there.

Those that were published because time passed have `made_at` instead, and are kept as long as their notifications.
"""
