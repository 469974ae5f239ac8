"""Finds the absences whose request may have come after its reply, as when it was sent again after downtime.

Such a request is stamped with its arrival, and looks exactly like a new request that follows an old reply with the
same key. Leaving its absence out could lose a notification, so the absence is reported, as uncertain.

A reply can overtake its request unless both come through one input that keeps its order, such as one partition, and
that input had no outage. HTTP is no such input, since the service cannot tell how many publishers and connections it
stands for. Requests that state their own time need no search, because their order of arrival does not matter.

A look-back has the opposite problem: its request can overtake a predecessor that still waits in a source.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import product

from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import SardonyxError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.joins.outline import JoinOutline
from sardonyx.model import Document, Notification
from sardonyx.publishing.tenants.bucket import Bucket
from sardonyx.service.summaries.wording import Wording
from sardonyx.store.details import Outage
from sardonyx.store.joins.lookup import JoinLookup
from sardonyx.store.lookup import Found
from sardonyx.store.scope import prefix_in

__all__ = ["OvertakingSearch", "downtime_before", "may_be_overtaken", "overtaken", "searched_since", "unjoined_since"]

_log = logging.getLogger("sardonyx")

_RETRY_PERIOD = timedelta(minutes=15)
"""How long after downtime publishers may retry their failed documents. The join state assumes the same."""
_JOIN_DELAY = timedelta(minutes=1)
"""How long a document that Spark has stored is assumed to wait for the joins, unless there is an outage."""
_DOCUMENTS = 2000
"""The most documents that are read to rule out a reply."""
_BYTES = 4 * 2**20
"""The most bytes of these documents."""
_REPLAY_START = datetime(2000, 1, 1, tzinfo=UTC)
_END_OF_TIME = datetime(9999, 1, 1, tzinfo=UTC)
_CPU_SHARE = 0.05
"""The share of the elapsed time that one owner's searches may take as CPU time."""
_BURST_SECONDS = 1.0
"""The most CPU time that they may take at once."""
_BATCH_DOCUMENTS = 200
_now = partial(datetime.now, UTC)
_UNCHECKED = (
    "an absence of %r was not compared with all documents of the 15 minutes before its request, because %s. Such an "
    "absence may lack the mark `overtaken`; requests with their own timestamp need no comparison"
)


class OvertakingSearch:
    """Searches for a reply that arrived shortly before its request, and after no other request with that key.

    The search runs the subscription in a temporary broker, once on the requests alone and once with the other stored
    documents. An absence that disappears in the second run was overtaken. The documents are replayed backwards in time,
    scaled so that the join's window covers `_RETRY_PERIOD`. A chain keeps its order instead, and all other documents
    follow it. Each owner has a CPU allowance. Use it on the publishing thread.
    """

    def __init__(self) -> None:
        self._allowances = dict[str, Bucket]()
        self._logged_owners = set[str]()

    def note_unchecked(self, subscription_id: str, reason: str) -> None:
        """Log once for each owner that a search was incomplete. Nothing suggests that the absence is false."""
        if (owner := prefix_in(subscription_id)) not in self._logged_owners:
            self._logged_owners.add(owner)
            _log.info(_UNCHECKED, subscription_id, reason)

    def find(
        self,
        lookup: JoinLookup,
        broker: Broker,
        subscription_id: str,
        requests: Mapping[int, datetime],
        streams: Collection[str] | None,
        window_us: int,
        wording: Wording,
        chains: Collection[int] | None = None,
    ) -> set[int]:
        """The numbers of the undated `requests` that a reply has overtaken. `requests` maps numbers to arrivals.

        The subscription is an absence that reads `streams`. If it has more than two blocks, `chains` are the documents
        that precede the requests. The search reads the newest documents first, and ends at its limits.
        """
        allowance = self._allowance(subscription_id)
        found = set[int]()
        is_complete = False
        started = time.thread_time()
        if (seconds := _BURST_SECONDS - allowance.used) > 0:
            since = searched_since(requests.values())
            arrivals, is_complete = lookup.before(streams, max(requests), since, _DOCUMENTS, _BYTES)
            stored = sorted(lookup.documents(list(arrivals), _BYTES) or (), reverse=True)
            if chains is None:
                replayed = _backwards(stored, arrivals, window_us)
                asked = [document for document in replayed if int(document.document_id) in requests]
            else:
                numbers = {*chains, *requests}
                chain_rows = sorted(lookup.documents(list(numbers), _BYTES) or ())
                replayed = _in_order([*chain_rows, *(row for row in stored if row.number not in numbers)])
                asked = replayed[: len(chain_rows)]
            try:
                alone, both = (_absences(broker, subscription_id, run, started + seconds) for run in (asked, replayed))
                ended = {int(number) for _, number in alone - both}
                found = _first_of_their_keys(ended, stored, wording)
                is_complete &= chains is None or {int(number) for _, number in alone}.issuperset(requests)
            except SardonyxError, TimeoutError:  # `SardonyxError` if the join has just been suspended
                is_complete = False
            allowance.take(time.thread_time() - started, may_owe=True)
        if not is_complete:
            self.note_unchecked(subscription_id, "the search has reached its limit")
        return found

    def without_predecessor(
        self,
        lookup: JoinLookup,
        broker: Broker,
        subscription_id: str,
        requests: Collection[int],
        awaited: Collection[str] | None,
        since: datetime,
    ) -> set[int]:
        """The numbers of the `requests` that would notify even if all documents stored since a time preceded them.

        The subscription is a look-back of two blocks, and `awaited` are the streams of its predecessors. Returns no
        request if there is too much to read, or if the owner's allowance is used up.
        """
        allowance = self._allowance(subscription_id)
        started = time.thread_time()
        if (seconds := _BURST_SECONDS - allowance.used) <= 0:
            return set()
        try:
            candidates = lookup.around(awaited, min(requests), since, _END_OF_TIME, _DOCUMENTS)
            if candidates == []:
                return set(requests)
            if candidates is None or (stored := lookup.documents(list({*requests, *candidates}), _BYTES)) is None:
                return set()
            asked = _stamped((row for row in stored if row.number in requests), _REPLAY_START)
            earlier = _stamped(
                (row for row in stored if row.number not in requests), _REPLAY_START - timedelta(microseconds=1)
            )
            alone = _absences(broker, subscription_id, asked, started + seconds)
            ended = alone - _absences(broker, subscription_id, earlier + asked, started + seconds)
            return {int(number) for _, number in alone} - {int(number) for _, number in ended}
        except SardonyxError, TimeoutError:  # `SardonyxError` if the join has just been suspended
            return set()
        finally:
            allowance.take(time.thread_time() - started, may_owe=True)

    def _allowance(self, subscription_id: str) -> Bucket:
        return self._allowances.setdefault(prefix_in(subscription_id), Bucket(_now, _CPU_SHARE, _BURST_SECONDS))


def may_be_overtaken(outline: JoinOutline) -> bool:
    """Whether the query of an absence can have a reply that came first, and that its window has not counted.

    Without a key, no reply can be assigned to a request. Between equal blocks, as for heartbeats, an earlier reply is
    an earlier request. A window that begins early enough contains every reply that the search could find.
    """
    lower_us, _ = outline.windows_us[-1]
    is_heartbeat = outline.is_reflexive and len(set(outline.blocks)) == 1
    counts_earlier_replies = timedelta(microseconds=lower_us or 0) <= -_RETRY_PERIOD
    return bool(outline.keys and outline.window_us) and not (is_heartbeat or counts_earlier_replies)


def searched_since(arrivals: Iterable[datetime]) -> datetime:
    """The earliest time at which a reply may have overtaken one of the requests with these arrivals."""
    return min(arrivals) - _RETRY_PERIOD


def unjoined_since(outages: Sequence[Outage], arrival: datetime) -> datetime:
    """The earliest time at which a document may have been stored that was joined after one stored at `arrival`.

    Spark stores documents before the service joins them, so the two orders can differ.
    """
    recent = arrival - _JOIN_DELAY
    starts = (outage.since for outage in outages if outage.until is None or outage.until >= recent)
    return min([arrival, *starts]) - _JOIN_DELAY


def _backwards(stored: Sequence[Found], arrivals: Mapping[int, datetime], window_us: int) -> list[Document]:
    """Give rising timestamps to documents that are sorted newest first."""
    scale = timedelta(microseconds=window_us) / _RETRY_PERIOD
    newest = max(arrivals.values(), default=_REPLAY_START)
    documents = list[Document]()
    timestamp = _REPLAY_START
    for row in stored:
        timestamp = max(timestamp + timedelta(microseconds=1), _REPLAY_START + (newest - arrivals[row.number]) * scale)
        documents += _stamped([row], timestamp)
    return documents


def _in_order(stored: Sequence[Found]) -> list[Document]:
    return [
        document
        for position, row in enumerate(stored)
        for document in _stamped([row], _REPLAY_START + timedelta(microseconds=position))
    ]


def _first_of_their_keys(requests: Collection[int], stored: Sequence[Found], wording: Wording) -> set[int]:
    """Drop each request that follows another with the same key, since the earlier reply answered that other request."""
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
    down = (outage for outage in reversed(outages) if outage.cause == "down")
    return next(
        (outage for outage in down if outage.since <= arrival <= (outage.until or arrival) + _RETRY_PERIOD), None
    )


def overtaken(
    lookup: JoinLookup,
    broker: Broker,
    subscription_id: str,
    requests: Collection[int],
    awaited: Collection[str] | None,
    downtime: Outage,
    *,
    is_dated: bool,
) -> Collection[int]:
    """The numbers of the requests that a document since the downtime would have answered, had it come later.

    The subscription is an absence of two blocks. `awaited` are the streams of its replies. If these are dated, a reply
    may also arrive after its request but have an earlier timestamp. Returns all requests if there is too much to read.
    """
    until = (downtime.until or downtime.since) + _RETRY_PERIOD if is_dated else None
    replies = lookup.around(awaited, max(requests), downtime.since, until, _DOCUMENTS)
    if replies is None:
        return requests
    if not (replies := [number for number in replies if number not in requests]):
        return ()
    if (stored := lookup.documents([*requests, *replies], _BYTES)) is None:
        return requests
    asked = _stamped((row for row in stored if row.number in requests), _REPLAY_START)
    answered = _stamped(
        (row for row in stored if row.number not in requests), _REPLAY_START + timedelta(microseconds=1)
    )
    try:
        ended = _absences(broker, subscription_id, asked) - _absences(broker, subscription_id, asked + answered)
    except SardonyxError:  # it has just been suspended
        return requests
    return {int(number) for _, number in ended}


def _stamped(stored: Iterable[Found], timestamp: datetime) -> list[Document]:
    return [Document(str(number), document.payload, document.stream, timestamp) for number, document in stored]


def _absences(
    broker: Broker, subscription_id: str, documents: Sequence[Document], until: float = math.inf
) -> set[tuple[str, str]]:
    """The id and the document of each absence that some documents alone lead to.

    Raises `TimeoutError` once the thread's CPU time has passed `until`.
    """
    trial = QuietBroker(broker.settings)
    trial.register_many([broker[subscription_id]], stored=True)
    found: list[Notification] = []
    for start in range(0, len(documents), _BATCH_DOCUMENTS):
        if time.thread_time() > until:
            raise TimeoutError
        found += trial.publish_many(documents[start : start + _BATCH_DOCUMENTS], together=False).notifications
    found += trial.advance(_END_OF_TIME).notifications
    return {(absence.notification_id, absence.document_id) for absence in found}
