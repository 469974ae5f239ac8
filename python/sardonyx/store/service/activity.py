"""Queries for the console's pages of alerts and recipients."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.interests import IS_PAYMENT_RULE
from sardonyx.store.joins import reported_requests
from sardonyx.store.prefixes import has_prefix, prefix_of
from sardonyx.store.reading.queries import MANY, Queries
from sardonyx.store.records import Attempt
from sardonyx.store.scope import NOTICES

_document, _notification, _letter = tables.document.c, tables.notification.c, tables.dead_letter.c


def batch_sizes(queries: Queries, attempts: Sequence[Attempt]) -> list[int]:
    """How many notifications each request carried, of those that are still stored."""
    counts = [
        sa.select(sa.func.count())
        .where(_notification.endpoint == queries.scope.stored(each.endpoint))
        .where(_notification.number.between(each.first_notification, each.last_notification))
        for each in attempts
    ]
    with queries.store.reading() as connection:
        return [connection.execute(count).scalar_one() for count in counts]


class Failures(NamedTuple):
    """The times of a subscription's last dead letter, and of the last message that its endpoint has refused."""

    last_at: datetime | None = None
    refused_at: datetime | None = None


def last_failures(queries: Queries, subscription_ids: Sequence[str]) -> dict[str, Failures]:
    """The failures of some subscriptions, among the newest 10,000 dead letters."""
    letters = sa.select(_letter.subscription_id, _letter.refused_at, _letter.kind)
    letters = letters.where(queries.scope.owns(_letter.subscription_id)).order_by(_letter.number.desc())
    name, moment, kind = letters.limit(MANY).subquery().c
    query = sa.select(name, sa.func.max(moment), sa.func.max(moment).filter(kind == "refused_by_endpoint"))
    query = query.where(name.in_([queries.scope.stored(shown) for shown in subscription_ids])).group_by(name)
    with queries.store.reading() as connection:
        return {queries.scope.shown(stored_id): Failures(*times) for stored_id, *times in connection.execute(query)}


def possible_absences(
    queries: Queries, limit: int, *, only_stopped: bool = False, only_unanswered: bool = False
) -> list[str]:
    """The ids of the oldest joins that may have `NOT FOLLOWED BY`. The operator does not get those of tenants.

    `only_unanswered` leaves out those whose reported requests are known to be answered.
    """
    known = tables.subscription.c
    is_own = queries.scope.owns(known.subscription_id) if queries.scope.prefix else ~has_prefix(known.subscription_id)
    query = sa.select(known.subscription_id).where(
        is_own, known.language == "xscl", known.query.ilike("%not%followed%")
    )
    query = query.where(known.suspended_at.is_not(None)) if only_stopped else query
    query = query.where(reported_requests.may_have_unanswered()) if only_unanswered else query
    with queries.store.reading() as connection:
        # With a plain `number`, the database would scan the table in that order instead of using an index.
        return list(map(queries.scope.shown, connection.scalars(query.order_by(known.number + 0).limit(limit))))


def has_reader(queries: Queries, stream: str | None, *, only_stopped: bool = False) -> bool:
    """Whether an own subscription, paused or not, may read a stream; with None, any stream but that of notices."""
    known = tables.subscription.c
    is_own = queries.scope.owns(known.subscription_id) if queries.scope.prefix else ~has_prefix(known.subscription_id)
    if stream is None:
        reads = known.stream.is_distinct_from(queries.scope.stored_stream(NOTICES))
    else:
        is_filter_of_all = known.stream.is_(None) & (known.language != "xscl")
        is_named = ((known.language == "xscl") | IS_PAYMENT_RULE) & known.query.contains(stream, autoescape=True)
        reads = (known.stream == queries.scope.stored_stream(stream)) | is_filter_of_all | is_named
    if only_stopped:
        reads &= known.suspended_at.is_not(None)
    with queries.store.reading() as connection:
        return bool(connection.scalar(sa.select(sa.exists().where(is_own, reads))))


def channels_in_use(queries: Queries) -> list[tuple[str, str]]:
    """The channel of each visible endpoint with the prefix of the endpoint's tenant, in order and without repeats."""
    endpoint = tables.endpoint.c
    prefix = sa.case((has_prefix(endpoint.endpoint_id), prefix_of(endpoint.endpoint_id)), else_="")
    query = sa.select(endpoint.channel, prefix).where(
        endpoint.channel.is_not(None), queries.scope.owns(endpoint.endpoint_id)
    )
    with queries.store.reading() as connection:
        return sorted((row[0], row[1]) for row in connection.execute(query.distinct()))


def unique_numbers(queries: Queries, streams: Sequence[str], document_ids: Sequence[str]) -> list[int]:
    """The numbers of the visible documents with some ids, except for an id that several of the streams have."""
    is_wanted = _document.stream.in_([queries.scope.stored_stream(stream) for stream in streams])
    query = sa.select(sa.func.min(_document.number)).where(
        is_wanted, _document.document_id.in_(document_ids), queries.scope.documents()
    )
    with queries.store.reading() as connection:
        return list(connection.scalars(query.group_by(_document.document_id).having(sa.func.count() == 1)))


def resumed_at(queries: Queries, subscription_id: str) -> datetime | None:
    """When the last pause of a subscription ended, if it has had a pause."""
    query = sa.select(tables.subscription.c.resumed_at).filter_by(subscription_id=queries.scope.stored(subscription_id))
    with queries.store.reading() as connection:
        moment: datetime | None = connection.scalar(query)
    return moment
