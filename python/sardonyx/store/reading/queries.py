"""What pages and programs ask the store: plain reads, none of which waits for a writer."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, TypeVar

import sqlalchemy as sa

from sardonyx.model import Subscription
from sardonyx.settings import BrokerSettings
from sardonyx.store import Store, samples, tables
from sardonyx.store.contents import select_among
from sardonyx.store.documents import LONGEST_MESSAGE
from sardonyx.store.joins.included_samples import SAMPLE_ID
from sardonyx.store.reading import history, search
from sardonyx.store.reading.by_subscription import by_subscription
from sardonyx.store.reading.pages import NOTIFICATIONS, Page, read_page
from sardonyx.store.reading.unreadable import read_around
from sardonyx.store.records import (
    Attempt,
    Cause,
    DeliveryTotals,
    EndpointState,
    SourceState,
    StoredDocument,
    StoredLetter,
    StoredNotification,
    StoredSubscription,
    Story,
)
from sardonyx.store.scope import EVERYTHING, Scope
from sardonyx.store.sizes import PART_BYTES, bytes_of
from sardonyx.store.status import IS_PAUSED, IS_SUSPENDED, PAUSED
from sardonyx.store.tenants import as_subscription
from sardonyx.wording import cut

__all__ = ["MANY", "Queries", "as_endpoint", "is_matched", "next_stream", "notified_of"]

MANY = 10_000
"""Counting ends here: a page that says "10,000+" does not wait for millions of rows."""
_TOLD = 1000
"""Notifications in the story of one document, and attempts."""
_TOLD_FAULTS = 100
"""Dead letters in a story, and attempts of each endpoint."""
_PART_ROWS = 1000
_Record = TypeVar("_Record")

_subscription, _document, _notification = tables.subscription.c, tables.document.c, tables.notification.c
_letter, _attempt, _endpoint = tables.dead_letter.c, tables.attempt.c, tables.endpoint.c
_sample = tables.sample.c

_DOCUMENT = (
    _document.number,
    _document.document_id,
    _document.stream,
    _document.timestamp,
    _document.received_at,
    sa.func.length(_document.payload).label("size"),
)
_BACKLOG = (
    sa.select(_notification.number)
    .where(_notification.endpoint == _endpoint.endpoint_id, _notification.number > _endpoint.cursor)
    .correlate(tables.endpoint)
    .order_by(_notification.number)  # or PostgreSQL may scan the table, expecting to reach the limit soon
    .limit(MANY)
)
_WAITING = sa.select(sa.func.count()).select_from(_BACKLOG.subquery()).label("waiting")
_SUBSCRIPTION_BYTES = bytes_of(
    *_subscription["subscription_id", "query", "namespaces", "area", "once_per", "display_name"]
)
_SUPPRESSED = sa.select(tables.suppressed_total).where(tables.suppressed_total.c.subscription == _subscription.number)
_STORED_SUBSCRIPTION = (
    tables.subscription,
    sa.func.coalesce(_SUPPRESSED.with_only_columns(tables.suppressed_total.c.total).scalar_subquery(), 0).label(
        "suppressed_count"
    ),
    _SUPPRESSED.with_only_columns(tables.suppressed_total.c.last_at).scalar_subquery().label("last_suppressed_at"),
)
_SUBSCRIPTION_FIELDS = tuple(StoredSubscription.__dataclass_fields__.keys() - {"subscription", "paused_at"})
# Making these takes longer than running them. A stored id has its tenant's prefix.
_ONE_SUBSCRIPTION = sa.select(*_STORED_SUBSCRIPTION).where(_subscription.subscription_id == sa.bindparam("name"))
_ONE_ENDPOINT = sa.select(tables.endpoint, _WAITING).where(_endpoint.endpoint_id == sa.bindparam("name"))
_ENDPOINT_FIELDS = tuple(EndpointState.__dataclass_fields__.keys() - {"header_names", "waiting"})
_ENDPOINT_BYTES = bytes_of(_endpoint.url, _endpoint.secret, _endpoint.headers, _endpoint.recipient)
_IS_FAILING, _IS_PAUSED = _endpoint.attempts > 0, _endpoint.paused_at.is_not(None)


def notified_of(number: Any, document_id: Any) -> tuple[sa.ColumnElement[bool], sa.ColumnElement[bool]]:
    """The two disjoint conditions for the notifications of a document, each of which has its own index.

    The arguments are SQL expressions. Notifications that time has made name their document only in their details.
    """
    member = sa.literal('"document":') + sa.cast(number, sa.Text)
    is_named = sa.or_(*(_notification.details.contains(member + end) for end in ",}"))
    is_timed = _notification.details.is_not(None) & (_notification.document_id == document_id)
    # `IS NULL` would let the database choose the index on `document`, and scan all notifications of that kind.
    return _notification.document == number, is_timed & is_named & (sa.func.coalesce(_notification.document, 0) == 0)


def is_matched(scope: Scope) -> sa.ColumnElement[bool]:
    """Whether a row of `document` has a notification in a scope."""
    is_own = scope.owns_row(_notification.subscription_id)
    kinds = notified_of(_document.number, _document.document_id)
    return sa.or_(*(sa.exists().where(kind, is_own).correlate(tables.document) for kind in kinds))


class Queries:
    """Reads of one store, restricted to a scope; ids are given and returned as its tenant writes them."""

    def __init__(self, store: Store, broker_settings: BrokerSettings | None = None, scope: Scope = EVERYTHING) -> None:
        self.store = store
        self.broker_settings = broker_settings
        self.scope = scope

    def _subscriptions(self, *columns: Any) -> sa.Select[*tuple[Any, ...]]:
        return sa.select(*columns or [tables.subscription]).where(self.scope.owns(_subscription.subscription_id))

    def _letters(self, *columns: Any) -> sa.Select[*tuple[Any, ...]]:
        return sa.select(*columns or _LETTER).where(self.scope.owns(_letter.subscription_id))

    def _endpoints(self, *columns: Any) -> sa.Select[*tuple[Any, ...]]:
        return sa.select(*columns or [tables.endpoint, _WAITING]).where(self.scope.owns(_endpoint.endpoint_id))

    def _document_columns(self) -> tuple[Any, ...]:
        own = sa.select(sa.func.count()).select_from(tables.notification).correlate(tables.document)
        own = own.where(self.scope.owns_row(_notification.subscription_id))
        direct, timed = (own.where(kind) for kind in notified_of(_document.number, _document.document_id))
        return (*_DOCUMENT, (direct.scalar_subquery() + timed.scalar_subquery()).label("notifications"))

    def _as_subscription(self, row: Any) -> StoredSubscription:
        fields = {name: getattr(row, name) for name in _SUBSCRIPTION_FIELDS}
        if row.suspended_reason == PAUSED:
            fields.update(paused_at=row.suspended_at, suspended_at=None, suspended_reason=None)
        return self.scope.record(StoredSubscription(subscription=self.scope.record(as_subscription(row)), **fields))

    def subscriptions(
        self,
        search_for: str = "",
        *,
        stream: str | None = None,
        after: int = 0,
        limit: int = 50,
        only_suspended: bool = False,
    ) -> list[StoredSubscription]:
        """Subscriptions whose id, display name or query contains a text, by number, behind the number `after`."""
        parts = self.subscription_parts(
            search_for, stream=stream, after=after, limit=limit, only_suspended=only_suspended
        )
        return [each for part, _ in parts for each in part]

    def subscription_parts(
        self,
        search_for: str = "",
        *,
        stream: str | None = None,
        after: int = 0,
        limit: int | None = 50,
        only_suspended: bool = False,
        only_paused: bool = False,
        with_possible_readers: bool = False,
    ) -> Iterator[tuple[list[StoredSubscription], bool]]:
        """As `subscriptions`, in parts of about 1 MiB, each with whether it is the last. There is at least one.

        With both `only_suspended` and `only_paused`, it finds the subscriptions in either state. Beside a `stream`,
        `with_possible_readers` also finds the subscriptions without a stream, and all joins, whose blocks may name it.
        """
        states = [state for state, is_asked in ((IS_SUSPENDED, only_suspended), (IS_PAUSED, only_paused)) if is_asked]
        asked = self._subscriptions(*_STORED_SUBSCRIPTION).order_by(_subscription.number)
        reads = None if stream is None else _subscription.stream == self.scope.stored_stream(stream)
        if reads is not None and with_possible_readers:
            reads |= _subscription.stream.is_(None) | (_subscription.language == "xscl")
        if search_for and not states:
            with self.store.reading() as connection:
                numbers = search.find(
                    connection, search_for, reads, after, sys.maxsize if limit is None else limit, self.scope
                )
            asked = asked.where(_subscription.number.in_(numbers))
        else:
            asked = asked.where(_subscription.number > after)
            asked = asked if reads is None else asked.where(reads)
        if states:
            has_text = search.contains(search_for, self.scope) | search.is_named(search_for)
            asked = asked.where(_subscription.suspended_at.is_not(None), sa.or_(*states), has_text)
        yield from self._parts(asked, limit, _subscription.number, _SUBSCRIPTION_BYTES, self._as_subscription)

    def _parts(
        self,
        asked: sa.Select[*tuple[Any, ...]],
        limit: int | None,
        key: sa.Column[Any],
        size: sa.ColumnElement[int],
        record: Callable[[Any], _Record],
    ) -> Iterator[tuple[list[_Record], bool]]:
        """Up to `limit` rows of a query that is ordered by `key`. No transaction stays open between two parts."""
        rest = asked
        while True:
            wanted = _PART_ROWS if limit is None else min(limit, _PART_ROWS)
            with self.store.reading() as connection:
                count, used, is_cut = 0, 0, False
                with connection.execute(rest.with_only_columns(key, size).limit(wanted)) as sizes:
                    for name, own in sizes:
                        if is_cut := count > 0 and used + own > PART_BYTES:
                            break
                        count, used, last = count + 1, used + own, name
                part = [record(row) for row in connection.execute(rest.limit(count))] if count else []
            limit = None if limit is None else limit - count
            is_last = limit == 0 or (count < wanted and not is_cut)
            yield part, is_last
            if is_last:
                return
            rest = asked.where(key > last)

    def all_delayed(self) -> dict[str, Subscription]:
        """The subscriptions that have a delay, by id."""
        asked = self._subscriptions().where(_subscription.delay_seconds.is_not(None))
        with self.store.reading() as connection:
            return {
                self.scope.shown(row.subscription_id): self.scope.record(as_subscription(row))
                for row in connection.execute(asked)
            }

    def delayed_count(self) -> int:
        """How many subscriptions have a delay."""
        asked = self._subscriptions(sa.func.count()).where(_subscription.delay_seconds.is_not(None))
        with self.store.reading() as connection:
            return int(connection.execute(asked).scalar_one())

    def all_joins(self) -> list[Subscription]:
        """The subscriptions that are joins."""
        asked = self._subscriptions().where(_subscription.language == "xscl")
        with self.store.reading() as connection:
            return [self.scope.record(as_subscription(row)) for row in connection.execute(asked)]

    def subscription(self, subscription_id: str) -> StoredSubscription | None:
        """The subscription of this id, if there is one."""
        with self.store.reading() as connection:
            return self.subscription_in(connection, subscription_id)

    def subscription_in(self, connection: sa.Connection, subscription_id: str) -> StoredSubscription | None:
        """The same, as an open transaction sees it."""
        row = connection.execute(_ONE_SUBSCRIPTION, {"name": self.scope.stored(subscription_id)}).one_or_none()
        return None if row is None else self._as_subscription(row)

    def display_names(self, subscription_ids: Sequence[str]) -> dict[str, str]:
        """By id, the display names of some subscriptions. A removed subscription has its last name."""
        stored_ids = set(map(self.scope.stored, subscription_ids))
        names: dict[str, str | None] = {}
        with self.store.reading() as connection:
            for table in (tables.unregistered, tables.subscription):
                asked = sa.select(table.c.subscription_id, table.c.display_name).order_by(table.c.version)
                asked = asked.where(table.c.subscription_id.in_(sa.bindparam("keys", expanding=True)))
                rows = select_among(connection, asked, stored_ids)
                names |= {self.scope.shown(row.subscription_id): row.display_name for row in rows}
        return {subscription_id: name for subscription_id, name in names.items() if name is not None}

    def shown_name(self, subscription_id: str) -> str:
        """The name that people see for a subscription, even after its removal."""
        return self.display_names([subscription_id]).get(subscription_id, subscription_id)

    def documents(
        self,
        *,
        stream: str | None = None,
        before: int | None = None,
        after: int | None = None,
        limit: int = 50,
        only_matched: bool = False,
        numbers: list[int] | None = None,
        with_samples: bool = False,
    ) -> list[StoredDocument]:
        """The newest documents first; `before` a number for the next page, `after` one for what is new.

        Uploaded samples are listed only `with_samples`, or if `numbers` names them.
        """
        conditions = []
        if before is not None:
            conditions.append(_document.number < before)
        if after is not None:
            conditions.append(_document.number > after)
        if numbers is not None:
            conditions.append(_document.number.in_(numbers))
        if only_matched:
            conditions.append(is_matched(self.scope))
        asked = self.scope.newest_documents(sa.select(*self._document_columns()), stream, limit, *conditions)
        with self.store.reading() as connection:
            found = [self.scope.record(_as_document(row)) for row in connection.execute(asked)]
            if (with_samples or numbers) and not only_matched:
                uploaded = samples.newest(self.scope, stream, before, limit, numbers)
                found += map(_as_sample, connection.execute(uploaded.where(_sample.number > (after or 0))))
        return sorted(found, key=lambda document: -document.number)[:limit]

    def document(self, number: int) -> StoredDocument | None:
        """A document with its payload."""
        asked = sa.select(*self._document_columns(), _document.payload).where(_document.number == number)
        with self.store.reading() as connection:
            row = connection.execute(asked.where(self.scope.documents())).one_or_none()
            if row is None:
                uploaded = samples.newest(self.scope, None, None, 1, [number]).add_columns(_sample.payload)
                return next(map(_as_sample, connection.execute(uploaded).all()), None)
        return self.scope.record(_as_document(row))

    def document_size(self, *numbers: int | None) -> int:
        """The size of the largest of some documents, without loading it; 0 if none is stored."""
        return max(self.document_sizes([number for number in numbers if number]).values(), default=0)

    def document_sizes(self, numbers: Sequence[int]) -> dict[int, int]:
        """The sizes of some documents by number, without loading them."""
        return self._of_payloads(numbers, sa.func.length)

    def _of_payloads(self, numbers: Sequence[int], value_of: Callable[[Any], Any]) -> dict[int, Any]:
        """By number, an SQL expression on the payloads of some documents and samples."""
        published = sa.select(_document.number, value_of(_document.payload)).where(_document.number.in_(numbers))
        with self.store.reading() as connection:
            found = {row[0]: row[1] for row in connection.execute(published.where(self.scope.documents()))}
            if missing := set(numbers) - found.keys():
                uploaded = sa.select(_sample.number, value_of(_sample.payload)).where(_sample.number.in_(missing))
                found |= {row[0]: row[1] for row in connection.execute(uploaded.where(samples.visible(self.scope)))}
        return found

    def document_number(self, stream: str | None, document_id: str) -> int | None:
        """The number of the document that has this id in a stream."""
        asked = sa.select(_document.number).where(
            _document.stream == self.scope.stored_stream(stream or ""), _document.document_id == document_id
        )
        with self.store.reading() as connection:
            number: int | None = connection.scalar(asked.where(self.scope.documents()))
        return number

    def payloads(self, numbers: Sequence[int]) -> dict[int, bytes]:
        """The payloads of some documents, by number."""
        # SQLite keeps a payload as text if a program inserts it so.
        return self._of_payloads(numbers, lambda payload: sa.cast(payload, sa.LargeBinary))

    def stored_streams(self, limit: int = 100) -> list[str]:
        """The first streams that have documents, by name; for a tenant, those that it may read."""
        if self.scope.streams is not None:
            return [self.scope.shown(name) for name in self.scope.streams]
        found = [""]
        with self.store.reading() as connection:
            while len(found) <= limit and (stream := next_stream(connection, found[-1])):
                found.append(stream)
            found = sorted({*found, *samples.streams(connection, limit)})[: limit + 1]
        return list(filter(self.scope.has, found[1:]))

    def sources(self) -> list[SourceState]:
        """The feeds, folders and topics that the service follows, with their stored ids; for a tenant, its feeds."""
        columns = tables.source.c
        asked = sa.select(*(columns[name] for name in SourceState.__dataclass_fields__ if name in columns))
        if self.scope.tenant is not None:
            own = sa.select(tables.feed.c.source_id).filter_by(tenant=self.scope.tenant.tenant_id)
            asked = asked.where(tables.source.c.source_id.in_(own))
        elif self.scope.hides_tenants:
            asked = asked.where(self.scope.owns(tables.source.c.source_id))
        # A source that was taken out of the settings is no longer due.
        asked = asked.where(tables.source.c.due_at.is_not(None) | tables.source.c.checked_at.is_(None))
        with self.store.reading() as connection:
            return [SourceState(*row) for row in connection.execute(asked.order_by(tables.source.c.source_id))]

    def story(self, number: int, *, results: bool = True) -> Story | None:
        """What happened to a document, from its arrival to its delivery; `results` are those of its notifications."""
        document = self.document(number)
        if document is None:
            return None
        longest = None if results else 0
        page = self.notification_page(document=number, limit=_TOLD, longest=longest, is_sample=document.is_sample)
        told, shortened = page.notifications, set[str]()
        if document.notifications > _TOLD:
            shortened.add("notifications")
        places: dict[str, list[int]] = {}
        for each in told:
            if each.endpoint is not None:
                places.setdefault(self.scope.stored(each.endpoint), []).append(each.number)
        attempts: list[Attempt] = []
        with self.store.reading() as connection:
            for name, numbers in places.items():
                brought = sa.select(tables.attempt).where(
                    _attempt.endpoint == name,
                    _attempt.last_notification >= numbers[0],
                    _attempt.first_notification <= numbers[-1],
                )
                most = min(_TOLD_FAULTS, _TOLD - len(attempts))
                rows = connection.execute(brought.order_by(_attempt.number).limit(most + 1)).all()
                attempts += [self.scope.record(_as_attempt(row)) for row in rows[:most]]
                shortened.update(["attempts"] if len(rows) > most else [])
            cursors = sa.select(_endpoint.endpoint_id, _endpoint.cursor).where(_endpoint.endpoint_id.in_(places))
            arrived = {self.scope.shown(row.endpoint_id): row.cursor for row in connection.execute(cursors)}
            faults = self._letters().where(_letter.document == number).order_by(_letter.number).limit(_TOLD_FAULTS + 1)
            letters = tuple(self.scope.record(_as_letter(row)) for row in connection.execute(faults))
        attempts.sort(key=lambda attempt: attempt.attempted_at)
        shortened.update(["dead_letters"] if len(letters) > _TOLD_FAULTS else [])
        return Story(document, tuple(told), tuple(attempts), arrived, letters[:_TOLD_FAULTS], tuple(sorted(shortened)))

    def notifications(
        self,
        *,
        subscription_id: str | None = None,
        endpoint: str | None = None,
        document: int | None = None,
        after: int = 0,
        limit: int = 100,
        newest: bool = False,
    ) -> list[StoredNotification]:
        """Notifications behind a place in the log, in its order, or the `newest` first."""
        return self.notification_page(
            subscription_id=subscription_id, endpoint=endpoint, document=document, after=after, limit=limit,
            newest=newest,
        ).notifications  # fmt: skip

    def notification_page(
        self,
        *,
        subscription_id: str | None = None,
        endpoint: str | None = None,
        document: int | None = None,
        after: int = 0,
        before: int | None = None,
        limit: int = 100,
        newest: bool = False,
        most_bytes: int | None = None,
        longest: int | None = None,
        payload_bytes: int = -1,
        numbers: Sequence[int] | None = None,
        is_sample: bool = False,
    ) -> Page:
        """As `notifications`, below the number `before`, and only the first that fit into `most_bytes`.

        A notification of more than `longest` bytes comes without its result and payload. Stored documents are
        included up to `payload_bytes`. `numbers` restricts it to these notifications. `is_sample` says that
        `document` is the number of a sample.
        """
        asked = NOTIFICATIONS.where(_notification.number > after)
        if before is not None:
            asked = asked.where(_notification.number < before)
        if numbers is not None:
            asked = asked.where(_notification.number.in_(numbers))
        if subscription_id is None and endpoint is None:  # these have the prefix, and better indexes
            owns = self.scope.owns if document is None and numbers is None else self.scope.owns_row
            asked = asked.where(owns(_notification.subscription_id))
        if endpoint is not None:
            asked = asked.where(_notification.endpoint == self.scope.stored(endpoint))
        if document is not None:
            name = sa.select(_document.document_id).where(_document.number == document).correlate(None)
            if is_sample:
                name = sa.select(SAMPLE_ID).where(_sample.number == document).correlate(None)
            kinds = notified_of(sa.literal(document, sa.BigInteger), name.scalar_subquery())
            parts = (sa.select(_notification.number).where(kind).correlate(None) for kind in kinds)
            asked = asked.where(_notification.number.in_(sa.union_all(*parts)))
        if subscription_id is None:
            asked = asked.order_by(_notification.number.desc() if newest else _notification.number).limit(limit)
        else:
            asked = by_subscription(asked, self.scope.stored(subscription_id), newest=newest).limit(limit)
        read = partial(read_page, most_bytes=most_bytes, payload_bytes=payload_bytes, longest=longest)
        ids = self.store.notification_ids
        page = read_around(self.store, asked, lambda connection, query: read(connection, ids, query))
        page.notifications = [self.scope.record(each) for each in page.notifications]
        return page

    def newest_matches(self, subscription_id: str, limit: int) -> Sequence[Any]:
        """Rows of `document`, `document_id`, `notified_at` and `details` for one subscription, without results."""
        return history.newest_notifications(self.store, self.scope.stored(subscription_id), limit)

    def endpoints(
        self, search_for: str = "", *, after: str = "", limit: int | None = None, only_unhealthy: bool = False
    ) -> list[EndpointState]:
        """Endpoints whose name, host, channel or recipient contains a text, by name, after `after`; by default all.

        `only_unhealthy` selects those that are failing or paused.
        """
        parts = self.endpoint_parts(search_for, after=after, limit=limit, only_unhealthy=only_unhealthy)
        return [each for part, _ in parts for each in part]

    def endpoint_parts(
        self, search_for: str = "", *, after: str = "", limit: int | None = None, only_unhealthy: bool = False
    ) -> Iterator[tuple[list[EndpointState], bool]]:
        """As `endpoints`, in parts of about 1 MiB, each with whether it is the last. There is at least one."""
        asked = self._endpoints().where(_endpoint.endpoint_id > self.scope.stored(after))
        if search_for:
            columns = (
                sa.func.substr(_endpoint.endpoint_id, len(self.scope.prefix) + 1, type_=sa.Text),
                _endpoint.channel,
                _endpoint.recipient,
            )
            has_text = (column.icontains(search_for, autoescape=True) for column in columns)
            asked = asked.where(sa.or_(*has_text, _has_host(search_for)))
        if only_unhealthy:
            asked = asked.where(_IS_FAILING | _IS_PAUSED)
        key = _endpoint.endpoint_id
        return self._parts(asked.order_by(key), limit, key, _ENDPOINT_BYTES, self._as_endpoint)

    def endpoint_names(self, most: int = 100) -> list[str] | None:
        """The names of all endpoints; None if there are more than `most`."""
        asked = self._endpoints(_endpoint.endpoint_id).order_by(_endpoint.endpoint_id).limit(most + 1)
        with self.store.reading() as connection:
            names = [self.scope.shown(name) for name in connection.scalars(asked)]
        return names if len(names) <= most else None

    def endpoint_count(self) -> int:
        """How many endpoints there are."""
        with self.store.reading() as connection:
            return int(connection.scalar(self._endpoints(sa.func.count()).select_from(tables.endpoint)))

    def endpoint(self, endpoint_id: str) -> EndpointState | None:
        """The endpoint of this name, if there is one."""
        with self.store.reading() as connection:
            row = connection.execute(_ONE_ENDPOINT, {"name": self.scope.stored(endpoint_id)}).one_or_none()
        return None if row is None else self._as_endpoint(row)

    def _as_endpoint(self, row: Any) -> EndpointState:
        return self.scope.record(as_endpoint(row, row.waiting))

    def delivery_totals(self) -> DeliveryTotals:
        """The backlog and health of all endpoints, read with one statement."""
        counts = (sa.func.count().filter(each) for each in (_IS_FAILING, _IS_PAUSED, _IS_FAILING | _IS_PAUSED))
        is_held = _endpoint.held_until.is_not(None) & ~_IS_PAUSED
        waiting, held = (sa.func.sum(_WAITING).filter(each) for each in (~is_held, is_held))
        asked = self._endpoints(waiting, *counts, held).select_from(tables.endpoint)
        with self.store.reading() as connection:
            return DeliveryTotals(*(int(value or 0) for value in connection.execute(asked).one()))

    def attempts(self, endpoint_id: str, limit: int = 50, *, before: int | None = None) -> list[Attempt]:
        """The last requests to an endpoint, the newest first; `before` a number for the next page."""
        asked = sa.select(tables.attempt).where(_attempt.endpoint == self.scope.stored(endpoint_id))
        asked = asked.order_by(_attempt.number.desc())
        if before is not None:
            asked = asked.where(_attempt.number < before)
        with self.store.reading() as connection:
            return [self.scope.record(_as_attempt(row)) for row in connection.execute(asked.limit(limit))]

    def dead_letters(
        self, *, kind: str | None = None, before: int | None = None, limit: int = 50
    ) -> list[StoredLetter]:
        """The newest dead letters first; `before` a number for the next page."""
        asked = self._letters().order_by(_letter.number.desc()).limit(limit)
        if kind is not None:
            asked = asked.where(_letter.kind == kind)
        if before is not None:
            asked = asked.where(_letter.number < before)
        with self.store.reading() as connection:
            return [self.scope.record(_as_letter(row)) for row in connection.execute(asked)]

    def dead_letter(self, number: int) -> StoredLetter | None:
        """The dead letter of this number, if there is one."""
        with self.store.reading() as connection:
            row = connection.execute(self._letters().where(_letter.number == number)).one_or_none()
        return None if row is None else self.scope.record(_as_letter(row))

    def dead_letter_size(self, number: int) -> int:
        """The size of a refused document, without loading it; 0 if none is stored."""
        asked = self._letters(sa.func.length(_letter.payload)).where(_letter.number == number)
        with self.store.reading() as connection:
            return int(connection.scalar(asked) or 0)

    def dead_letter_payload(self, number: int) -> tuple[str, str | None, bytes] | None:
        """Id, stream and bytes of a document that was refused."""
        asked = self._letters(_letter.document_id, _letter.stream, _letter.payload).where(
            _letter.number == number, _letter.payload.is_not(None)
        )
        with self.store.reading() as connection:
            row = connection.execute(asked).one_or_none()
        return None if row is None else (row.document_id, row.stream or None, row.payload)

    def causes(self) -> list[Cause]:
        """The newest 10,000 dead letters by their kinds, the most frequent first."""
        newest = self._letters(_letter.number, _letter.kind).order_by(_letter.number.desc()).limit(MANY).subquery()
        grouped = sa.select(newest.c.kind, sa.func.count(), sa.func.max(newest.c.number)).group_by(newest.c.kind)
        with self.store.reading() as connection:
            found = connection.execute(grouped).all()
            asked = sa.select(*_LETTER).where(_letter.number.in_([last for _, _, last in found]))
            letters = {row.number: self.scope.record(_as_letter(row)) for row in connection.execute(asked)}
        causes = [Cause(kind, count, letters[last]) for kind, count, last in found]
        return sorted(causes, key=lambda cause: -cause.count)

    def ends(self) -> tuple[int, int]:
        """The greatest number of a notification that was deleted because it was old, and the greatest of all."""
        with self.store.reading() as connection:
            deleted = int(connection.scalar(sa.select(tables.store.c.deleted_up_to)) or 0)
            return deleted, max(deleted, int(connection.scalar(sa.select(sa.func.max(_notification.number))) or 0))

    def user_of(self, endpoint_id: str) -> str | None:
        """A subscription that is delivered to an endpoint, if there is one."""
        return next(iter(self.users_of(endpoint_id, 1)), None)

    def users_of(self, endpoint_id: str | None, limit: int | None = None) -> list[str]:
        """The subscriptions that are delivered to an endpoint."""
        asked = self._subscriptions(_subscription.subscription_id).filter_by(endpoint=self.scope.stored(endpoint_id))
        with self.store.reading() as connection:
            return [self.scope.shown(name) for name in connection.scalars(asked.limit(limit))]


def _has_host(text: str) -> sa.ColumnElement[bool]:
    """Whether a webhook's host contains a text. A search in the rest of its URL would let a reader guess that."""
    if (found := re.fullmatch(r"(?:https?://)?([\w.:\[\]-]+)(?:/(?:\*\*\*\w*)?)?", text, re.ASCII)) is None:
        return sa.false()
    return _endpoint.url.regexp_match(rf"(?i)^\w+://([^/?#]*@)?[^/?#@]*{re.escape(found[1])}[^/?#@]*([/?#]|$)")


def next_stream(connection: sa.Connection, after: str | None) -> str | None:
    """The first stream of stored documents behind another one, or of all: one look into the index."""
    asked = sa.select(sa.func.min(_document.stream))
    found: str | None = connection.scalar(asked if after is None else asked.where(_document.stream > after))
    return found


_LETTER = (
    *(column for column in tables.dead_letter.c if column.name not in ("payload", "document_id", "stream", "message")),
    # In-database matching stores messages of any length. SQL_ASCII counts bytes, up to four for a character.
    sa.func.substr(_letter.message, 1, 4 * LONGEST_MESSAGE, type_=sa.Text).label("message"),
    # A letter about a stored document has only its number.
    *(
        sa.func.coalesce(
            _letter[name], sa.select(_document[name]).where(_document.number == _letter.document).scalar_subquery()
        ).label(name)
        for name in ("document_id", "stream")
    ),
    _letter.payload.is_not(None).label("has_payload"),
    sa.exists()
    .where(_subscription.subscription_id == _letter.subscription_id, _subscription.language != "xscl")
    .label("is_matchable"),
)


def _as_document(row: Any) -> StoredDocument:
    return StoredDocument(
        row.number,
        row.document_id,
        row.stream or None,
        row.timestamp,
        row.received_at,
        row.size,
        row.notifications,
        getattr(row, "payload", None),
    )


def _as_sample(row: Any) -> StoredDocument:
    payload = getattr(row, "payload", None)
    return StoredDocument(
        row.number, row.document_id, row.stream, None, row.received_at, row.size, 0, payload, is_sample=True
    )


def _as_attempt(row: Any) -> Attempt:
    return Attempt(*(getattr(row, name) for name in Attempt.__dataclass_fields__))


def as_endpoint(row: Any, waiting: int = 0) -> EndpointState:
    """A row of `endpoint`."""
    fields = {name: getattr(row, name) for name in _ENDPOINT_FIELDS}
    fields["digest_at"] = tuple((row.digest_at or "").split())
    if row.channel is not None:
        fields.update(url=None, secret=None)
    return EndpointState(**fields, waiting=waiting, header_names=tuple(json.loads(row.headers or "{}")))


def _as_letter(row: Any) -> StoredLetter:
    return StoredLetter(
        row.number,
        row.kind,
        cut(row.message, LONGEST_MESSAGE),
        row.document_id,
        row.stream or None,
        row.subscription_id,
        row.endpoint,
        row.line,
        row.column,
        row.refused_at,
        bool(row.has_payload),
        row.document,
        bool(row.is_matchable),
    )
