"""Reads every subscription that needs documents, for a process that selects them on behalf of the service."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import NamedTuple

import pyarrow as pa
import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.changes import as_tables
from sardonyx.store.db.database import version_of
from sardonyx.store.once import key_paths
from sardonyx.store.status import IS_PAUSED
from sardonyx.subscriptions.key_paths import KeyPath
from sardonyx.subscriptions.lookups import FUNCTION
from sardonyx.subscriptions.tabular import FIELDS, SCHEMA

__all__ = ["IS_PAYMENT_RULE", "PAYMENT_RULE_QUERY", "ActiveChanges", "checksum_of", "read_active"]

PAYMENT_RULE_QUERY = (
    "(: The service keeps the balance of each invoice, and reports the unpaid invoices. No document matches this. :)\n"
    "/sardonyx-payment-rule"
)
"""The query of each rule for missing payments. The comment that follows it has the rule's terms as JSON."""
IS_PAYMENT_RULE = tables.subscription.c.query.startswith(PAYMENT_RULE_QUERY.partition("\n")[0])


class ActiveChanges(NamedTuple):
    """What happened since some version. Unlike `Changes` it includes delayed subscriptions and tenants' joins."""

    version: int
    """The version that these changes lead to."""
    removed: Sequence[str]
    """The ids of those that were removed or suspended. An id may be in `registered` again."""
    registered: Iterator[pa.Table]
    """Those that are new, replaced or resumed, with the columns `tabular.SCHEMA`."""
    area_streams: Sequence[str | None]
    """The streams of all subscriptions with an area, changed or not; None stands for every stream."""
    key_paths: Mapping[str | None, Collection[KeyPath]]
    """Likewise by stream, all expressions of `once_per`."""
    ledger_streams: Mapping[str, Collection[str | None]]
    """By the id of each rule for missing payments, the streams of which it needs all documents, even paused.

    An unchanged rule is left out if it has no ledger yet.
    """

    @property
    def alert_streams(self) -> set[str | None]:
        """Where unwanted alerts count too: an update or cancellation may inherit their area, or end their keys."""
        return {*self.area_streams, *self.key_paths}


@contextmanager
def read_active(connection: sa.Connection, since: int, *, skips_plain_filters: bool = False) -> Iterator[ActiveChanges]:
    """The changes after a version, in the connection's snapshot.

    `skips_plain_filters` is for a caller that has the service's index. It gets only transformations, joins, and filters
    with a delay or a look-up, and neither `area_streams` nor `key_paths`. Every changed id then counts as removed,
    since its subscription may have become a plain filter.
    """
    known, gone = tables.subscription.c, tables.unregistered.c
    is_active = known.suspended_at.is_(None)
    current = sa.select(*(known[name] for name in FIELDS)).where(known.version > since, is_active)
    outdated = sa.select(known.subscription_id).where(known.version > since)
    if not skips_plain_filters:
        outdated = outdated.where(~is_active)
        streams = connection.scalars(sa.select(known.stream).where(known.area.is_not(None), is_active).distinct()).all()
        paths = key_paths(connection)
    else:
        current = current.where(
            known.language.in_(("xquery", "xscl")) | known.delay_seconds.is_not(None) | known.query.contains(FUNCTION)
        )
        streams, paths = [], {}
    absent = sa.union_all(sa.select(gone.subscription_id).where(gone.version > since), outdated)
    removed = connection.scalars(absent).all() if since else []
    ledger_streams = _ledger_streams(connection, since)
    with closing(as_tables(connection, current, SCHEMA)) as registered:
        yield ActiveChanges(version_of(connection), removed, registered, streams, paths, ledger_streams)


def checksum_of(query: str) -> int:
    """The `query_checksum` of a ledger."""
    return zlib.crc32(query.encode())


def _ledger_streams(connection: sa.Connection, since: int) -> dict[str, set[str | None]]:
    """An imported rule needs every stream until the service has noted its streams in its ledger."""
    known = tables.subscription.c
    head = tables.ledger.c
    rules = sa.select(known.subscription_id, known.query, head.query_checksum, head.invoice_stream, head.bank_stream)
    rules = rules.outerjoin_from(tables.subscription, tables.ledger, head.subscription == known.number)
    rules = rules.where(IS_PAYMENT_RULE, known.suspended_at.is_(None) | IS_PAUSED)
    has_ledger = known.number.in_(sa.select(head.subscription).correlate(None))
    return {
        name: set(streams) if checksum == checksum_of(query) else {None}
        for part in (known.version > since, has_ledger)
        for name, query, checksum, *streams in connection.execute(rules.where(part))
    }
