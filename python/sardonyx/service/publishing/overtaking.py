"""Finds the absences whose request may have been sent again after downtime, and so have come after its reply.

Such a request is stamped with its arrival, and looks exactly like a new request that follows an old reply with the
same key. Leaving its absence out could lose a notification, so the absence is reported, as uncertain.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.model import Document
from sardonyx.store.details import Outage
from sardonyx.store.lookup import Found, Lookup

__all__ = ["downtime_before", "overtaken"]

_RETRIES = timedelta(minutes=15)
"""For so long after downtime, publishers may repeat what they could not send. The join state assumes the same."""
_DOCUMENTS, _BYTES = 2000, 4 * 2**20
"""The most that is read to rule out a reply."""
_ASKED = datetime(2000, 1, 1, tzinfo=UTC)
_END_OF_TIME = datetime(9999, 1, 1, tzinfo=UTC)


def downtime_before(outages: Sequence[Outage], arrival: datetime) -> Outage | None:
    """The earliest downtime that may have held up a document, among outages that are given newest first."""
    down = (each for each in reversed(outages) if each.cause == "down")
    return next((each for each in down if each.since <= arrival <= (each.until or arrival) + _RETRIES), None)


def overtaken(
    lookup: Lookup, broker: Broker, subscription_id: str, requests: Collection[int], awaited: Collection[str] | None,
    downtime: Outage, *, is_dated: bool,
) -> Collection[int]:  # fmt: skip
    """The numbers of those of some requests that a document since the downtime would answer if it had come later.

    The subscription is an absence of two blocks. `awaited` are the streams of its replies; if these state their own
    time, a reply may also arrive after its request and be earlier. Returns all requests if there is too much to read.
    """
    until = (downtime.until or downtime.since) + _RETRIES if is_dated else None
    replies = lookup.around(awaited, max(requests), downtime.since, until, _DOCUMENTS)
    if replies is None:
        return requests
    if not (replies := [number for number in replies if number not in requests]):
        return ()
    if (stored := lookup.documents([*requests, *replies], _BYTES)) is None:
        return requests
    asked = _stamped((each for each in stored if each.number in requests), _ASKED)
    answered = _stamped((each for each in stored if each.number not in requests), _ASKED + timedelta(microseconds=1))
    try:
        ended = _absences(broker, subscription_id, asked) - _absences(broker, subscription_id, asked + answered)
    except SardonyxError:  # it has just been suspended
        return requests
    return {int(number) for _, number in ended}


def _stamped(stored: Iterable[Found], timestamp: datetime) -> list[Document]:
    return [replace(document, document_id=str(number), timestamp=timestamp) for number, document in stored]


def _absences(broker: Broker, subscription_id: str, documents: Sequence[Document]) -> set[tuple[str, str]]:
    """The id and the document of each absence that some documents alone lead to."""
    trial = Broker(broker.settings)
    trial.register_many([broker[subscription_id]], stored=True)
    found = [*trial.publish_many(documents).notifications, *trial.advance(_END_OF_TIME).notifications]
    return {(each.notification_id, each.document_id) for each in found}
