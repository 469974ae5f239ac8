"""The tables in which the rules for missing payments keep the balances of invoices.

Their rows outlast the documents that they were read from, so a deleted statement reopens no invoice.
"""

from __future__ import annotations

from sqlalchemy import Boolean, Column, Index, Table, Text

from sardonyx.store.column_types import MOMENT
from sardonyx.store.tables.base import NUMBER, metadata


def _key(*names: str) -> list[Column[int]]:
    return [Column(name, NUMBER, primary_key=True, autoincrement=False) for name in ("subscription", *names)]


ledger = Table(
    "sardonyx_ledger",
    metadata,
    *_key(),
    *(Column(name, NUMBER, nullable=False) for name in ("revision", "meaning", "first_document")),
    *(Column(name, NUMBER, nullable=False) for name in ("last_document", "last_sample", "rebuilt_at_document")),
    *(Column(name, Text) for name in ("direction", "invoice_stream", "bank_stream")),
    *(Column(name, MOMENT) for name in ("included_at", "unseen_before", "unreadable_at")),
    Column("query_checksum", NUMBER, nullable=False),
)
"""One row for each rule. Every change of its ledger raises `revision`.

The rule watches the invoices from the number `first_document` on, and the earlier invoices whose deadline is after
`included_at`. It has read the documents of its streams (null: all) and its samples up to `last_document` and
`last_sample`. `meaning` is a checksum of the rule that has read them, or 0 if they must be read again. Such a rebuild
is over at `rebuilt_at_document`. Retention had deleted the bank messages before `unseen_before` when the rule began.
`unreadable_at` is the arrival of the last document that the rule could not read. The streams belong to the query with
`query_checksum`; after an import, the rule may have another query until the service has read it.
"""

ledger_entry = Table(
    "sardonyx_ledger_entry",
    metadata,
    *_key("entry"),
    Column("document", NUMBER, nullable=False),
    *(Column(name, Text, nullable=False) for name in ("stream", "fact")),
    Column("needed_until", MOMENT),
)
"""The invoices, credit notes and bookings as JSON. `entry` is made of the document's number and a position in it.

Retention spares the document until `needed_until`, since an open invoice refers to it."""

_is_needed = ledger_entry.c.needed_until.is_not(None)
Index("sardonyx_ledger_entry_needed", ledger_entry.c.document, sqlite_where=_is_needed, postgresql_where=_is_needed)

ledger_link = Table(
    "sardonyx_ledger_link",
    metadata,
    *_key("topic", "entry"),
    Index("sardonyx_ledger_link_entry", "subscription", "entry", "topic"),
    sqlite_with_rowid=False,
)
"""The entries that share a `topic`, which is a hash, are settled together."""

ledger_key = Table("sardonyx_ledger_key", metadata, *_key("search_key", "time_us", "entry"), sqlite_with_rowid=False)
"""Hashes by which a booking finds the invoices that it may name, and an invoice the bookings that may name it."""

invoice_balance = Table(
    "sardonyx_invoice_balance",
    metadata,
    *_key("document"),
    Column("is_watched", Boolean, nullable=False),
    *(Column(name, NUMBER) for name in ("latest", "reported_return")),
    *(Column(name, MOMENT) for name in ("report_at", "overdue_since")),
    Column("balance", Text),
)
"""The state of each invoice for a rule. `latest` is the version that counts; null while the invoice is not read.

Only the row of that version has the `balance` as JSON, the deadline `report_at` if a report is pending, and
`overdue_since` if the invoice is reported and open. `reported_return` is null until it is reported, and then the number
of the last document whose returns that report has covered. `is_watched` and `reported_return` outlast a rebuild.
"""

_is_pending = invoice_balance.c.report_at.is_not(None)
Index(
    "sardonyx_invoice_balance_pending",
    *invoice_balance.c["subscription", "report_at", "document"],
    sqlite_where=_is_pending,
    postgresql_where=_is_pending,
)
_is_overdue = invoice_balance.c.overdue_since.is_not(None)
Index(
    "sardonyx_invoice_balance_overdue",
    *invoice_balance.c["subscription", "document"],
    sqlite_where=_is_overdue,
    postgresql_where=_is_overdue,
)
