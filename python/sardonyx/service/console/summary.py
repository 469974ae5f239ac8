"""What an overview needs: what came lately, how the sources are, and what documents are called."""

from __future__ import annotations

import re
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from html import unescape
from threading import Lock

import sqlalchemy as sa

from sardonyx.errors import DocumentError
from sardonyx.profiles import Profile
from sardonyx.service.service import Service
from sardonyx.store import tables
from sardonyx.store.counting import NOTICES
from sardonyx.store.queries import MANY, Queries, next_stream
from sardonyx.store.records import Attempt, StoredDocument

__all__ = [
    "Activity",
    "SourceState",
    "Titles",
    "activity",
    "brought",
    "endpoint_names",
    "profile_of",
    "sources",
    "streams",
]

_BARS = 48
_SHORTEST = timedelta(minutes=8)
_TITLE_BYTES = 1_000_000
"""Larger documents are called by their id: nobody waits for a list until they are read."""
_TITLES = 20_000
_STREAMS = 100
_document, _notification, _letter = tables.document.c, tables.notification.c, tables.dead_letter.c


@dataclass(frozen=True, slots=True)
class Activity:
    """What happened in the last time."""

    since: datetime
    """When the time begins."""
    documents: int
    """Documents that came; counted up to 10,000."""
    notifications: int
    """Notifications that were made; counted up to 10,000."""
    dead_letters: int
    """Dead letters; counted up to 10,000."""
    bars: tuple[tuple[datetime, int, int], ...]
    """The documents in equal parts of the time: when each part begins, how many came, and how many matched."""


@dataclass(frozen=True, slots=True)
class SourceState:
    """A feed or folder, and how reading it goes."""

    source_id: str
    """Its URL or path."""
    stream: str
    """The stream that its documents join."""
    checked_at: datetime | None
    """When it was last looked at."""
    succeeded_at: datetime | None
    """When that last went well."""
    due_at: datetime | None
    """When it is looked at next."""
    failures: int
    """Failures in a row."""
    error: str | None
    """Why the last look failed."""


def activity(queries: Queries, now: datetime | None = None, span: timedelta = timedelta(days=1)) -> Activity:
    """What happened in a time up to now.

    The bars begin with the first document, if it came in that time, and cover the last 10,000 documents at most.
    """
    now = now or datetime.now(UTC)
    since = now - span
    has_matched = sa.exists().where(_notification.document == _document.number)
    newest = sa.select(_document.received_at, has_matched).order_by(_document.number.desc()).limit(MANY)
    with queries.store.reading() as connection:
        rows = [(moment, bool(matched)) for moment, matched in connection.execute(newest)]
        told = _recent(connection, _notification.number, _notification.notified_at, since)
        refused = _recent(connection, _letter.number, _letter.refused_at, since)
    recent = [(moment, matched) for moment, matched in rows if moment > since]
    # A new service has no long past, and what is not counted is not shown.
    is_part = len(recent) == MANY or (len(rows) == len(recent) and recent)
    start = min(recent[-1][0], now - _SHORTEST) if is_part else since
    width = max((now - start) / _BARS, timedelta(seconds=1))
    bars = [[0, 0] for _ in range(_BARS)]
    for moment, matched in recent:
        bar = bars[min(int((moment - start) / width), _BARS - 1)]
        bar[0] += 1
        bar[1] += matched
    shown = tuple((start + width * number, came, matched) for number, (came, matched) in enumerate(bars))
    return Activity(start, len(recent), told, refused, shown)


def _recent(connection: sa.Connection, number: sa.Column[int], moment: sa.Column[datetime], since: datetime) -> int:
    times = connection.scalars(sa.select(moment).order_by(number.desc()).limit(MANY))
    return sum(time > since for time in times)


def endpoint_names(queries: Queries) -> list[str]:
    """The names of all endpoints."""
    with queries.store.reading() as connection:
        return list(
            connection.scalars(sa.select(tables.endpoint.c.endpoint_id).order_by(tables.endpoint.c.endpoint_id))
        )


def streams(service: Service, *others: str) -> list[str]:
    """The streams of the settings, `others`, and those of stored documents, of which the first hundred."""
    found = dict.fromkeys((*service.settings.streams, *filter(None, others)))
    last = ""
    with service.store.reading() as connection:
        # One look into the index for each; reading all documents would take long.
        for _ in range(_STREAMS):
            last = next_stream(connection, last) or ""
            if not last:
                break
            found[last] = None
    return list(found)


def brought(queries: Queries, attempts: Sequence[Attempt]) -> list[int]:
    """How many notifications each of some requests brought; 0 for a test, and for what is deleted."""
    with queries.store.reading() as connection:
        return [
            int(
                connection.scalar(
                    sa.select(sa.func.count()).where(
                        _notification.endpoint == each.endpoint,
                        _notification.number.between(each.first_notification, each.last_notification),
                    )
                )
                or 0
            )
            for each in attempts
        ]


def sources(queries: Queries) -> list[SourceState]:
    """All feeds and folders that were read."""
    columns = [tables.source.c[name] for name in SourceState.__dataclass_fields__]
    with queries.store.reading() as connection:
        return [
            SourceState(*row) for row in connection.execute(sa.select(*columns).order_by(tables.source.c.source_id))
        ]


def profile_of(service: Service, stream: str | None, payload: bytes | str) -> Profile | None:
    """The format of a document: that of its stream, or that of the feed it is an entry of. Raises `DocumentError`."""
    return service.profile(stream) or Profile.of_feed(payload)


class Titles:
    """What documents are called, read once from their payloads, where the profile of their stream says."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._known: OrderedDict[int, str | None] = OrderedDict()
        self._changing = Lock()

    def of(self, document: StoredDocument) -> str:
        """The title of a document; its id if it has none."""
        return self._known.get(document.number) or document.document_id

    def load(self, documents: Iterable[StoredDocument]) -> None:
        """Read the titles of some documents."""
        wanted = [each for each in documents if each.number not in self._known and each.size <= _TITLE_BYTES]
        payloads = self._payloads([each.number for each in wanted if each.payload is None])
        with self._changing:
            for each in wanted:
                self._known[each.number] = self._title(each, each.payload or payloads.get(each.number))
            while len(self._known) > _TITLES:
                self._known.popitem(last=False)

    def _payloads(self, numbers: Sequence[int]) -> dict[int, bytes]:
        if not numbers:
            return {}
        asked = sa.select(_document.number, _document.payload).where(_document.number.in_(numbers))
        with self._service.store.reading() as connection:
            return {row.number: row.payload for row in connection.execute(asked)}

    def _title(self, document: StoredDocument, payload: bytes | None) -> str | None:
        if payload is None:
            return None
        if document.stream == NOTICES:
            return unescape(re.sub("<[^>]*>", "", payload.decode("utf-8", "replace"))) or None
        try:
            profile = profile_of(self._service, document.stream, payload)
            return None if profile is None else profile.facts(payload).title
        except DocumentError:
            return None
