"""The requests for which joins have reported an absence, and whether a reply has come since."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite

from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.joins.included_samples import SAMPLE_ID

__all__ = [
    "IS_ORPHAN",
    "SearchState",
    "add",
    "all_of",
    "among",
    "count_unanswered",
    "has_doubtful",
    "ids_from",
    "may_have_unanswered",
    "save_search",
    "to_search",
    "unanswered",
]

_reported = tables.reported_request.c
_subscription = tables.subscription.c
_document = tables.document.c
_sample = tables.sample.c
_IS_STORED = sa.or_(*(sa.exists().where(column == _reported.document) for column in (_document.number, _sample.number)))
_IS_UNANSWERED = ~_reported.is_answered & _IS_STORED
IS_ORPHAN = ~_IS_STORED | ~sa.exists().where(_subscription.number == _reported.subscription)
"""Whether the request or the join of a row has been deleted."""


class SearchState(NamedTuple):
    """What a search for replies would have to cover now."""

    checksum: int
    """Of the join's query. It is never 0."""
    last_reply: int
    """The number of the newest document that may be a reply."""


def add(connection: sa.Connection, requests: Collection[tuple[str, int]]) -> None:
    """Record absences, each as the id of its join and the number of its request."""
    if not requests:
        return
    dialect = sqlite if connection.dialect.name == "sqlite" else postgresql
    zero = sa.literal_column("0", sa.BigInteger)
    row = sa.select(
        _subscription.number, sa.bindparam("request", type_=sa.BigInteger), sa.false(), sa.false(), zero, zero
    )
    row = row.where(_subscription.subscription_id == sa.bindparam("name"))
    insert = dialect.insert(tables.reported_request).from_select(_reported.keys(), row).on_conflict_do_nothing()
    connection.execute(insert, [{"name": name, "request": number} for name, number in requests])


def all_of(connection: sa.Connection, subscription: int) -> set[int]:
    """The stored documents that the join with a number has reported."""
    return set(
        connection.scalars(sa.select(_reported.document).where(_reported.subscription == subscription, _IS_STORED))
    )


def among(connection: sa.Connection, subscription: int, numbers: set[int]) -> set[int]:
    """Those of some documents that the join with a number has reported."""
    is_wanted = _reported.document.in_(sa.bindparam("keys", expanding=True))
    query = sa.select(_reported.document).where(_reported.subscription == subscription, is_wanted)
    return {number for (number,) in select_among(connection, query, numbers)}


def ids_from(connection: sa.Connection, subscription: int, first_number: int) -> set[str]:
    """The ids under which a join knows its reported requests, from a number on."""
    is_wanted = (_reported.subscription == subscription) & (_reported.document >= first_number)
    published = sa.select(_document.document_id).where(is_wanted, _document.number == _reported.document)
    uploaded = sa.select(SAMPLE_ID).where(is_wanted, _sample.number == _reported.document)
    return {*connection.scalars(published), *connection.scalars(uploaded)}


def may_have_unanswered() -> sa.ColumnElement[bool]:
    """Whether a row of `subscription` has a request for which no reply is known, or only one for a former query."""
    is_own = _reported.subscription == _subscription.number
    was_edited = sa.exists().where(tables.join_rebuild.c.subscription == _subscription.number)
    return sa.exists().where(is_own, _IS_UNANSWERED) | (was_edited & sa.exists().where(is_own))


def has_doubtful(connection: sa.Connection, subscription: int) -> bool:
    """Whether a limit has refused a possible reply to one of the unanswered requests."""
    is_wanted = (_reported.subscription == subscription) & _reported.is_doubtful & _IS_UNANSWERED
    return bool(connection.scalar(sa.select(sa.exists().where(is_wanted))))


def unanswered(connection: sa.Connection, subscription: int, before: int, limit: int) -> Sequence[int]:
    """The numbers of the newest requests below a number for which no reply is known."""
    query = sa.select(_reported.document).where(_reported.subscription == subscription, _IS_UNANSWERED)
    return connection.scalars(
        query.where(_reported.document < before).order_by(_reported.document.desc()).limit(limit)
    ).all()


def count_unanswered(connection: sa.Connection, subscription: int, limit: int) -> int:
    """For how many requests no reply is known, up to a limit."""
    rows = sa.select(_reported.document).where(_reported.subscription == subscription, _IS_UNANSWERED).limit(limit)
    return connection.execute(sa.select(sa.func.count()).select_from(rows.subquery())).scalar_one()


def to_search(
    connection: sa.Connection, subscription: int, state: SearchState, before: int, limit: int
) -> dict[int, int]:
    """The newest requests below a number whose search is outdated, each with the last document that it has covered."""
    is_current_query = _reported.searched_with == state.checksum
    is_outdated = ~is_current_query | (~_reported.is_answered & (_reported.searched_up_to < state.last_reply))
    query = sa.select(_reported.document, sa.case((is_current_query, _reported.searched_up_to), else_=0))
    query = query.where(_reported.subscription == subscription, _reported.document < before, is_outdated, _IS_STORED)
    return {row[0]: row[1] for row in connection.execute(query.order_by(_reported.document.desc()).limit(limit))}


def save_search(
    connection: sa.Connection,
    subscription: int,
    state: SearchState,
    requests: Collection[int],
    answered: set[int],
    *,
    is_doubtful: bool,
) -> None:
    """Record that a search has covered `state` for some requests, and which of them it has found to be answered."""
    update = sa.update(tables.reported_request)
    update = update.where(_reported.subscription == subscription, _reported.document.in_(list(requests)))
    was_doubtful = _reported.is_doubtful & (_reported.searched_with == state.checksum)
    update = update.values(is_answered=_reported.document.in_(answered), is_doubtful=is_doubtful or was_doubtful)
    connection.execute(update.values(searched_with=state.checksum, searched_up_to=state.last_reply))
