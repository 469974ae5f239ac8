"""`JoinLookup`: finds the documents, dead letters and pauses behind the notification of a join."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from itertools import takewhile
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.model import Document, from_microseconds
from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.documents import UNREADABLE, Uploader
from sardonyx.store.joins import included_samples, join_rebuilds
from sardonyx.store.joins.orphans import NO_PUBLISHER
from sardonyx.store.lookup import Found
from sardonyx.store.scope import TENANT_NOTICES
from sardonyx.store.statements import Statements

__all__ = ["UNTIMED", "JoinLookup", "Missed"]

_IDS = 500
_PAYLOADS = 32
_document = tables.document.c
_NUMBERS = sa.select(_document.document_id, _document.number).where(
    _document.stream == sa.bindparam("stream"), _document.document_id.in_(sa.bindparam("ids", expanding=True))
)
# One look into the index for each stream; DISTINCT would read all of it.
_STREAMS = sa.text("""
WITH RECURSIVE known (name) AS (
    SELECT min(stream) FROM document
    UNION ALL SELECT (SELECT min(stream) FROM document WHERE stream > name) FROM known WHERE name IS NOT NULL
) SELECT name FROM known WHERE name NOT LIKE :notices
""").bindparams(notices=TENANT_NOTICES)
UNTIMED = ("timestamp", "future_timestamp")
"""The kinds of dead letters about stored documents whose time joins cannot use."""
_letter = tables.dead_letter.c
_IS_REFUSED = (
    _letter.kind.in_(sorted({*UNREADABLE, "document_differs"}))
    & _letter.subscription_id.is_(None)
    & _letter.source_id.is_distinct_from(Uploader("", is_sample=True).source_id)  # no join awaits a sample
)
_ABOUT = (_letter.kind, sa.func.coalesce(_letter.stream, _document.stream), _letter.subscription_id)
_IS_RECENT = _letter.refused_at >= sa.bindparam("since")
_MISSED = (
    sa.select(*_ABOUT, sa.func.max(_letter.refused_at))
    .outerjoin_from(tables.dead_letter, tables.document)
    .where(
        (_IS_REFUSED & _IS_RECENT)
        | (_letter.kind.in_((*UNTIMED, "join_state")) & _IS_RECENT)
        | (_letter.kind == NO_PUBLISHER)
    )
    .group_by(*_ABOUT)
)
_IS_SHARED = _document.stream.not_like(TENANT_NOTICES)


class Missed(NamedTuple):
    """The newest of some dead letters which say that joins lack documents."""

    kind: str
    stream: str | None
    subscription_id: str | None
    refused_at: datetime


class JoinLookup(Statements):
    """Reads what the details of absences and totals are made from. It writes nothing."""

    def numbers(self, ids: Collection[str], streams: Collection[str] | None) -> dict[str, dict[str, int]]:
        """By id and stream, the numbers of stored documents; without `streams`, in all but tenants' notices."""
        found: dict[str, dict[str, int]] = {}
        names = self.storable_ids(None, ids)
        with self._connection() as connection:
            for stream in connection.scalars(_STREAMS).all() if streams is None else streams:
                for start in range(0, len(names), _IDS):
                    asked = {"stream": stream, "ids": names[start : start + _IDS]}
                    for name, number in connection.execute(_NUMBERS, asked):
                        found.setdefault(name, {})[stream] = number
        return found

    def sample(self, subscription_id: str, document_id: str) -> Found | None:
        """The included sample that a join knows under an id."""
        with self._connection() as connection:
            row = included_samples.find(connection, subscription_id, document_id)
        return None if row is None else Found(row.number, included_samples.as_document(row))

    def arrivals(self, numbers: Sequence[int]) -> dict[int, datetime]:
        """By number, when stored documents were received."""
        asked = sa.select(_document.number, _document.received_at)
        found = dict[int, datetime]()
        with self._connection() as connection:
            for start in range(0, len(numbers), _IDS):
                rows = connection.execute(asked.where(_document.number.in_(numbers[start : start + _IDS])))
                found.update((row.number, row.received_at) for row in rows)
        return found

    def around(
        self,
        streams: Collection[str] | None,
        number: int,
        since: datetime,
        until: datetime | None,
        most: int,
        other_than: Collection[str] = (),
    ) -> list[int] | None:
        """The numbers of the documents of some streams, or of all `other_than` some, that were received since a time.

        They end with `number`, or else at the time `until`. Returns None if there are more than `most`.
        """
        is_wanted: sa.ColumnElement[bool] = _IS_SHARED
        if streams is not None:  # through the index, the documents of several streams would all be sorted
            is_wanted = (_document.stream if len(streams) == 1 else _document.stream + "").in_(streams)
        if other_than:
            is_wanted &= _document.stream.not_in(other_than)
        asked = sa.select(_document.number, _document.received_at).where(is_wanted).limit(most + 1)
        with self._connection() as connection:
            rows = connection.execute(asked.where(_document.number <= number).order_by(_document.number.desc())).all()
            found = [row.number for row in takewhile(lambda row: row.received_at >= since, rows)]
            if until is not None:
                rows = connection.execute(asked.where(_document.number > number).order_by(_document.number)).all()
                found += (row.number for row in takewhile(lambda row: row.received_at <= until, rows))
        return found if len(found) <= most else None

    def before(
        self, streams: Collection[str] | None, number: int, since: datetime, most: int, most_bytes: int
    ) -> tuple[dict[int, datetime], bool]:
        """The arrivals of the documents of some streams, or of all, from a number back to a time, the newest first.

        They end early at `most` documents or `most_bytes`; the second result says whether they are complete.
        """
        size = sa.func.coalesce(sa.func.length(_document.payload), 0)
        found = dict[int, datetime]()
        asked = sa.select(_document.number, _document.received_at, size).order_by(_document.number.desc())
        with self._connection() as connection:
            rows: list[Any] = []
            for is_wanted in [_IS_SHARED] if streams is None else [_document.stream == each for each in streams]:
                rows += connection.execute(asked.where(is_wanted, _document.number <= number).limit(most + 1))
        for own, received_at, own_bytes in sorted(rows, reverse=True):
            if received_at < since:
                break
            if len(found) == most or (most_bytes := most_bytes - own_bytes) < 0:
                return found, False
            found[own] = received_at
        return found, True

    def documents(self, numbers: Sequence[int], most_bytes: int) -> list[Found] | None:
        """Those of some documents that are stored; None if they are larger together than a size."""
        found: list[Found] = []
        with self._connection() as connection:
            for start in range(0, len(numbers), _IDS):
                is_wanted = _document.number.in_(numbers[start : start + _IDS])
                size = connection.scalar(sa.select(sa.func.sum(sa.func.length(_document.payload))).where(is_wanted))
                if (most_bytes := most_bytes - (size or 0)) < 0:
                    return None
                rows = connection.execute(
                    sa.select(*_document["number", "document_id", "payload", "stream"]).where(is_wanted)
                )
                found += (Found(it.number, Document(it.document_id, it.payload, it.stream or None)) for it in rows)
        return found

    def payloads(self, numbers: Sequence[int], most_bytes: int) -> Iterator[tuple[int, bytes]]:
        """Number and payload of those of some documents that are stored and no larger than a size, a few at a time."""
        asked = sa.select(_document.number, _document.payload).where(
            _document.number.in_(sa.bindparam("numbers", expanding=True)),
            sa.func.length(_document.payload) <= most_bytes,
        )
        for start in range(0, len(numbers), _PAYLOADS):
            with self._connection() as connection:
                rows = connection.execute(asked, {"numbers": numbers[start : start + _PAYLOADS]}).all()
            yield from ((number, payload) for number, payload in rows)

    def missed(self, since: datetime) -> list[Missed]:
        """What dead letters since a time say of documents that joins did not get, or lost in a rebuild."""
        with self._connection() as connection:
            return [Missed(*row) for row in connection.execute(_MISSED, {"since": since})]

    def resumed(self, subscription_ids: set[str]) -> dict[str, datetime]:
        """When the last pause ended, for those of some joins that have started empty after it."""
        known = tables.subscription.c
        rebuild = tables.join_rebuild.c
        has_replayed = sa.exists().where(
            rebuild.subscription == known.number, rebuild.paused_us.is_not(None) | rebuild.began_us.is_(None)
        )
        asked = sa.select(known.subscription_id, known.resumed_at).where(
            known.subscription_id.in_(sa.bindparam("keys", expanding=True)),
            known.resumed_at.is_not(None),
            ~has_replayed,
        )
        with self._connection() as connection:
            return {name: at for name, at in select_among(connection, asked, subscription_ids)}  # noqa: C416

    def last_pause(self, subscription_id: str) -> tuple[datetime, datetime] | None:
        """The start and the end of the last pause through which a running join has kept its state."""
        known = tables.subscription.c
        rebuild = tables.join_rebuild.c
        asked = sa.select(rebuild.paused_us, known.resumed_at).where(rebuild.subscription == known.number)
        with self._connection() as connection:
            row = connection.execute(asked.where(known.subscription_id == subscription_id)).first()
        return None if row is None or None in row else (from_microseconds(row[0]), row[1])

    def beginning(self, subscription_id: str) -> datetime | None:
        """As `join_rebuilds.beginning`."""
        with self._connection() as connection:
            return join_rebuilds.beginning(connection, subscription_id)

    def queued_before_registration(self, subscription_id: str, tenant: str, numbers: set[int]) -> dict[int, datetime]:
        """The given documents that have waited for a tenant's joins and precede a join's beginning, with that time."""
        queue = tables.join_queue.c
        ordered = sorted(numbers)
        found = dict[int, datetime]()
        with self._connection() as connection:
            if (began := join_rebuilds.beginning(connection, subscription_id)) is None:
                return {}
            asked = sa.select(queue.document).join_from(tables.join_queue, tables.document)
            asked = asked.where(queue.tenant == tenant, _document.received_at < began)
            for start in range(0, len(ordered), _IDS):
                rows = connection.execute(asked.where(queue.document.in_(ordered[start : start + _IDS])))
                found.update((row[0], began) for row in rows)
        return found

    def has_queued(self, numbers: Collection[int]) -> bool:
        """Whether any document in the range of some numbers has waited for joins."""
        exists = sa.exists().where(tables.join_queue.c.document.between(min(numbers), max(numbers)))
        with self._connection() as connection:
            return bool(connection.scalar(sa.select(exists)))
