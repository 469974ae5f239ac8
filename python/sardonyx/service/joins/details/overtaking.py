"""Finds the absences whose request may have come after its reply, as when it was sent again after downtime.

Such a request is stamped with its arrival, and looks exactly like a new request that follows an old reply with the
same key. Leaving its absence out could lose a notification, so the absence is reported, as uncertain.
"""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import product

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.model import Document, Notification
from sardonyx.publishing.references import Streams
from sardonyx.publishing.tenants.bucket import Bucket
from sardonyx.service.joins.details.wording import Wording
from sardonyx.store.details import Outage
from sardonyx.store.lookup import Found, Lookup
from sardonyx.store.scope import prefix_in

__all__ = ["Overtaking", "downtime_before", "overtaken"]

_RETRIES = timedelta(minutes=15)
"""For so long after downtime, publishers may repeat what they could not send. The join state assumes the same."""
_DOCUMENTS, _BYTES = 2000, 4 * 2**20
"""The most that is read to rule out a reply."""
_ASKED = datetime(2000, 1, 1, tzinfo=UTC)
_END_OF_TIME = datetime(9999, 1, 1, tzinfo=UTC)
_SHARE, _BURST_SECONDS = 0.05, 1.0
"""The CPU time that the search for replies may take for one owner: a share of all time, and at once."""
_AT_A_TIME = 200
_now = partial(datetime.now, UTC)
_UNCHECKED = (
    "an absence could not be compared with all documents of the 15 minutes before its request, so it is not marked as "
    "uncertain if its reply came first"
)
_ADVICE = "publish requests with their timestamp, or give the window a negative lower bound"
_OF_DERIVED = (
    "an absence reads a derived stream and documents without a timestamp, so it is not marked as uncertain if its "
    "reply came before its request"
)


class Overtaking:
    """Looks for a reply that came shortly before its request, and after no other request with that key.

    It replays the stored documents backwards in time, scaled so that the join's window covers `_RETRIES`. A chain
    keeps its order instead, and all other documents follow it. For the publishing thread.
    """

    def __init__(self, streams: Streams) -> None:
        self._streams, self._allowances = streams, dict[str, Bucket]()

    def warn_of_derived(self, subscription_id: str) -> None:
        """Tell the owner of an absence that no reply was looked for, since derived documents cannot be replayed."""
        advice = "publish documents with their timestamp"
        self._streams.warn(Document("", None), "derived", _OF_DERIVED, advice, subscription_id)

    def find(
        self, lookup: Lookup, broker: Broker, subscription_id: str, requests: Mapping[int, datetime],
        streams: Collection[str] | None, window_us: int, wording: Wording, chains: Collection[int] | None = None,
    ) -> set[int]:  # fmt: skip
        """Those of some undated requests, given by number with their arrivals, that a reply has overtaken.

        The subscription is an absence that reads `streams`. If it has more than two blocks, `chains` are the documents
        that precede the requests. Its owner is told if the search is incomplete.
        """
        allowance = self._allowances.setdefault(prefix_in(subscription_id), Bucket(_now, _SHARE, _BURST_SECONDS))
        found, is_complete, started = set[int](), False, time.thread_time()
        if (seconds := _BURST_SECONDS - allowance.used) > 0:
            since = min(requests.values()) - _RETRIES
            arrivals, is_complete = lookup.before(streams, max(requests), since, _DOCUMENTS, _BYTES)
            stored = sorted(lookup.documents(list(arrivals), _BYTES) or (), reverse=True)
            if chains is None:
                replayed = _backwards(stored, arrivals, window_us)
                asked = [each for each in replayed if int(each.document_id) in requests]
            else:
                numbers = {*chains, *requests}
                own = sorted(lookup.documents(list(numbers), _BYTES) or ())
                replayed = _in_order([*own, *(each for each in stored if each.number not in numbers)])
                asked = replayed[: len(own)]
            try:
                alone, both = (_absences(broker, subscription_id, it, started + seconds) for it in (asked, replayed))
                ended = {int(number) for _, number in alone - both}
                found = _first_of_their_keys(ended, stored, wording)
                is_complete &= chains is None or {int(number) for _, number in alone}.issuperset(requests)
            except (SardonyxError, TimeoutError):  # the former if it has just been suspended
                is_complete = False
            allowance.take(time.thread_time() - started, may_owe=True)
        if not is_complete:
            self._streams.warn(Document("", None), "overtaking", _UNCHECKED, _ADVICE, subscription_id)
        return found


def _backwards(stored: Sequence[Found], arrivals: Mapping[int, datetime], window_us: int) -> list[Document]:
    """Documents that are given newest first, with rising timestamps."""
    scale, newest = timedelta(microseconds=window_us) / _RETRIES, max(arrivals.values(), default=_ASKED)
    documents, at = list[Document](), _ASKED
    for each in stored:
        at = max(at + timedelta(microseconds=1), _ASKED + (newest - arrivals[each.number]) * scale)
        documents += _stamped([each], at)
    return documents


def _in_order(stored: Sequence[Found]) -> list[Document]:
    return [it for at, each in enumerate(stored) for it in _stamped([each], _ASKED + timedelta(microseconds=at))]


def _first_of_their_keys(requests: Collection[int], stored: Sequence[Found], wording: Wording) -> set[int]:
    """Without the requests that follow another with their key, which the earlier reply has answered."""
    first: set[int] = set()
    known: set[tuple[str, ...]] = set()
    for number, document in reversed(stored) if requests else ():
        key = wording.key_in_document(as_bytes(document.payload))
        values = set(product(*key))
        if number in requests and key and known.isdisjoint(values):
            first.add(number)
        known |= values
    return first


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


def _absences(
    broker: Broker, subscription_id: str, documents: Sequence[Document], until: float = math.inf
) -> set[tuple[str, str]]:
    """The id and the document of each absence that some documents alone lead to.

    Raises `TimeoutError` once the thread's CPU time has passed `until`.
    """
    trial = Broker(broker.settings)
    trial.register_many([broker[subscription_id]], stored=True)
    found: list[Notification] = []
    for start in range(0, len(documents), _AT_A_TIME):
        if time.thread_time() > until:
            raise TimeoutError
        found += trial.publish_many(documents[start : start + _AT_A_TIME]).notifications
    found += trial.advance(_END_OF_TIME).notifications
    return {(each.notification_id, each.document_id) for each in found}
