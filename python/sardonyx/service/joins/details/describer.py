"""`Describer`: says what happened, for the notifications that are made because time has passed."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import cache, cached_property
from itertools import chain, groupby, islice
from operator import attrgetter
from typing import NamedTuple
from xml.etree.ElementTree import ParseError, fromstring

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.joins.outline import JoinOutline
from sardonyx.model import DeadLetter, Notification
from sardonyx.publishing.recipients import Recipients
from sardonyx.service.clock import Clock
from sardonyx.service.joins.details.overtaking import Overtaking, downtime_before, overtaken
from sardonyx.service.joins.details.uncertain_totals import may_affect, may_rest_on_a_lack
from sardonyx.service.joins.details.wording import Key, Wording
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.time.outages import Progress, seen_by, unread_by_stream
from sardonyx.service.joins.time.pauses import Window
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.settings import JoinSettings
from sardonyx.store.details import Details, Outage
from sardonyx.store.lookup import UNTIMED, Lookup, Missed
from sardonyx.store.orphans import NO_PUBLISHER
from sardonyx.store.service.join_state import tenant_key
from sardonyx.store.withholding import with_consequences

__all__ = ["Describer", "duration"]

_OUTAGES = 3
"""Outages that a notification names."""
_ROUNDING = timedelta(seconds=1)
"""The time of a dead letter may be rounded down by so much."""
_VALUE_CHARACTERS = 200
_LONG_AGO = datetime(1970, 1, 1, tzinfo=UTC)
_UNITS = ((86_400, "day"), (3600, "hour"), (60, "minute"), (1, "second"))
_READ_BYTES = 1024 * 1024
"""A larger document is not read for a key."""


class _Join(NamedTuple):
    """What the notifications of one subscription have in common."""

    outline: JoinOutline
    stream: str | None
    """The stream of their document, as it is stored; None if it may be any."""
    candidates: Collection[str] | None
    """The streams in which their document may be stored; None for all."""
    owner: str
    awaited: Collection[str] | None
    """The streams on which its last block depends; None for all."""
    outages: Sequence[Outage]
    """Those of all its streams, the newest first."""
    opened: float
    """See `Describer._opened`."""
    wording: Wording
    paused: Window

    def looked_back(self, moment: datetime) -> datetime:
        """Where a look-back from a moment after 1970 begins; for other windows, that moment."""
        return moment - min(timedelta(microseconds=self.outline.look_back_us or 0), moment - _LONG_AGO)


class Describer:
    """The `PublishPolicy.describe` of one transaction. It leaves out what is about another area, or a backlog."""

    def __init__(
        self, deadlines: Deadlines, timekeeper: Timekeeper, lookup: Lookup, recipients: Callable[[], Recipients] | None,
        clock: Clock, settings: JoinSettings, overtaking: Overtaking,
    ) -> None:  # fmt: skip
        """`recipients` is None if no subscription has an area."""
        self._deadlines, self._timekeeper, self._lookup, self._recipients = deadlines, timekeeper, lookup, recipients
        self._clock, self._settings, self._overtaking = clock, settings, overtaking
        self._joins: dict[str, _Join | None] = {}
        self._is_quiet = cache(deadlines.is_quiet)
        self._unread: dict[str, dict[str, datetime]] = {}
        """By owner, for the streams that it may read."""
        self.count = 0
        """How many notifications it has described."""

    def __call__(
        self, found: Sequence[Notification], new: Collection[str], letters: list[DeadLetter]
    ) -> dict[str, Details | None]:
        """By notification id, the details; None for a notification that is left out."""
        timed = [each for each in found if each.kind != "match" or (each.documents and self._has_waited(each, new))]
        said = {each.notification_id: self._marked(each, Details(each.kind)) for each in found if each.uncertainty}
        if not timed and not said:
            return {}
        stored = self._lookup.numbers({each.document_id for each in timed}, self._streams(timed))
        for each in timed:
            said[each.notification_id] = self._marked(each, self._details(each, stored.get(each.document_id, {})))
        past = with_consequences(found, self._of_backlog(timed, said))
        timed = [each for each in timed if each.notification_id not in past]
        self._add_doubts([each for each in timed if self._tells_of_a_lack(each)], said, letters)
        self._summarise(timed, said)
        elsewhere = self._elsewhere(timed, said, letters)
        self.count += len(timed) - len(elsewhere)
        for each in found:  # a published result is as doubtful as its notification
            origin, own = said.get(each.document_id), said.get(each.notification_id) or Details(each.kind)
            if origin is not None and origin.is_uncertain:
                outages, uncertainty = own.outages or origin.outages, own.uncertainty or origin.uncertainty
                said[each.notification_id] = replace(own, outages=outages, uncertainty=uncertainty)
        return {**said, **dict.fromkeys((*elsewhere, *past))}

    def _tells_of_a_lack(self, notification: Notification) -> bool:
        """Whether it is an absence, or a total such as "fewer than", which a missing document can cause."""
        join = self._join(notification.subscription_id) if notification.kind == "total" else None
        if join is None:
            return notification.kind == "absence"
        return may_rest_on_a_lack(join.outline, _key_and_totals(notification.result)[1])

    def _has_waited(self, pair: Notification, new: Collection[str]) -> bool:
        """Unless lateness or an input holds the watermark, a `NEXT` pair fires with its document, like any match.

        A result with a quiet period always waits.
        """
        may_have = self._settings.lateness or not any(name in new for name in pair.documents)
        return bool((may_have or self._is_quiet(pair.subscription_id)) and self._join(pair.subscription_id))

    def _marked(self, notification: Notification, details: Details) -> Details:
        """With the notification's uncertainty, and the sources that time has passed without."""
        if notification.uncertainty is None:
            return details
        join = self._join(notification.subscription_id) if notification.uncertainty == "unread_input" else None
        lasting = (each for each in join.outages if each.until is None) if join else ()
        return replace(details, uncertainty=notification.uncertainty, outages=tuple(islice(lasting, _OUTAGES)))

    def _of_backlog(self, timed: Sequence[Notification], said: Mapping[str, Details]) -> Iterator[str]:
        """The notifications of withheld documents, except absences that were not yet due when their document came."""
        numbers = {each.notification_id: said[each.notification_id].document or 0 for each in timed}
        arrivals = self._lookup.arrivals(list(self._lookup.withheld(list(set(numbers.values())))))
        for each in timed:
            arrival = arrivals.get(numbers[each.notification_id])
            if arrival is not None and (each.kind != "absence" or each.due is None or each.due <= arrival):
                yield each.notification_id

    @cached_property
    def _outages(self) -> list[Outage]:
        return self._timekeeper.all_outages()

    @cached_property
    def _feeds_of_tenants(self) -> Sequence[Progress]:
        return self._timekeeper.outages.of_tenants()

    def _unawaited(self, join: _Join, due: datetime | None) -> Iterator[Outage]:
        """The streams in which another tenant's feed may still hold a partner. Nothing tells whose feed, or why."""
        if (unread := self._unread.get(join.owner)) is None:
            readable, found = self._deadlines.readable(join.owner), unread_by_stream(self._feeds_of_tenants, join.owner)
            unread = {name: since for name, since in found.items() if readable is None or name in readable}
            self._unread[join.owner] = unread
        for stream in unread if join.awaited is None else join.awaited:
            if due is not None and unread.get(stream, due) < due:
                yield Outage("backlog", unread[stream], stream=stream)

    def _join(self, subscription_id: str) -> _Join | None:
        if subscription_id not in self._joins:
            self._joins[subscription_id] = self._find(subscription_id)
        return self._joins[subscription_id]

    def _find(self, subscription_id: str) -> _Join | None:
        if (found := self._deadlines.find(subscription_id)) is None:
            return None
        owner, broker, outline = found
        stream = broker.index.last_block_stream(subscription_id)
        candidates = self._deadlines.readable(owner)
        if stream is not None and (candidates is None or stream in candidates):
            candidates = [stream]
        elif stream is not None:  # a tenant's derived stream, which may be named like a stream of the operator
            stream, candidates = owner + stream, []
        right, streams = outline.streams[-1], self._deadlines.streams_of(subscription_id)
        awaited = streams if right is None or outline.reads_derived else [right]
        outages = list(seen_by(self._outages, streams, owner))
        opened = self._opened(outages, (outline.window_us or 0) / 1e6)
        try:
            wording = Wording(broker[subscription_id], outline, broker.settings.limits)
        except UnknownSubscriptionError:  # it has just been suspended
            return None
        paused = Window(broker.joins, outline, self._timekeeper.pauses.dated)
        return _Join(outline, stream, candidates, owner, awaited, outages, opened, wording, paused)

    def _streams(self, timed: Sequence[Notification]) -> set[str] | None:
        joins = filter(None, map(self._join, {each.subscription_id for each in timed}))
        candidates = [each.candidates for each in joins]
        return None if None in candidates else {stream for each in candidates for stream in each or ()}

    def _details(self, notification: Notification, numbers: Mapping[str, int]) -> Details:
        """`numbers` has, by stream, the stored documents that have the id of the notification's document."""
        kind, due = notification.kind, notification.due
        if (join := self._join(notification.subscription_id)) is None:  # it has just been suspended
            return Details(kind, due)
        own = [each for each in numbers.items() if join.candidates is None or each[0] in join.candidates]
        stream, number = own[0] if len(own) == 1 else (join.stream, None)
        window = None if join.outline.window_us is None else join.outline.window_us / 1e6
        details = Details(kind, due, window_seconds=window, document=number, stream=stream or None)
        if kind == "total":
            key, totals = _key_and_totals(notification.result)
            return replace(details, key=key or None, total=next(iter(totals), None) or None)
        return details

    def _add_doubts(
        self, absences: Sequence[Notification], said: dict[str, Details], letters: Sequence[DeadLetter]
    ) -> None:
        """Add to absences and the like the newest dead letter and the outages that may have hidden a partner."""
        arrivals = self._lookup.arrivals([at for each in absences if (at := said[each.notification_id].document)])
        opened: list[tuple[Notification, _Join, datetime | None, datetime]] = []
        for each in absences:
            if (join := self._join(each.subscription_id)) is not None and each.due is not None:
                arrival = arrivals.get(said[each.notification_id].document or 0)
                since = join.looked_back(max(arrival or join.paused.opened(each.due), _LONG_AGO)) - _ROUNDING
                if each.kind == "total":  # its document may be the last of the window
                    since = min(since, self._start_of_total(join, each.due, arrival) - _ROUNDING)
                opened.append((each, join, arrival, since))
        missed = self._missed(min(since for *_, since in opened), letters) if opened else []
        orphans = {it.subscription_id: [it] for it in missed if it.kind == NO_PUBLISHER}
        missed = [it for it in missed if it.kind != NO_PUBLISHER]
        retried = self._retried(
            [(each, join, arrival) for each, join, arrival, _ in opened if each.kind == "absence"], said
        )
        resumed = self._lookup.resumed({each.subscription_id for each, *_ in opened}) if opened else {}
        inherited = self._inherited(absences, said) if arrivals and self._lookup.has_queued(arrivals) else {}
        for each, join, arrival, since in opened:
            lost: Iterable[Outage | None]
            known = chain(orphans.get(each.subscription_id, ()), (it for it in missed if it.refused_at >= since))
            lost = (_doubt(it, each.subscription_id, join) for it in known)
            resumed_at = resumed.get(each.subscription_id)
            if resumed_at and each.due and join.looked_back(max(join.paused.opened(each.due), _LONG_AGO)) < resumed_at:
                # A late request, whose reply may have come while the subscription was paused.
                lost = chain(lost, [Outage("rebuilt", resumed_at, resumed_at)])
            if registered_at := inherited.get(each.subscription_id, {}).get(said[each.notification_id].document or 0):
                lost = chain(lost, [Outage("rebuilt", registered_at, registered_at)])
            during = islice(chain(self._during(each, join, arrival), self._unawaited(join, each.due)), _OUTAGES)
            doubts = chain(islice(filter(None, lost), 1), retried.get(each.notification_id, ()), during)
            if outages := tuple(dict.fromkeys((*doubts, *said[each.notification_id].outages)))[:_OUTAGES]:
                said[each.notification_id] = replace(said[each.notification_id], outages=outages)

    def _inherited(
        self, absences: Sequence[Notification], said: Mapping[str, Details]
    ) -> dict[str, dict[int, datetime]]:
        """By subscription, the requests that it got from its owner's queue although they precede its registration.

        Their replies may not have waited, and then never reached that join.
        """
        requests: dict[str, set[int]] = {}
        for absence in absences:
            requests.setdefault(absence.subscription_id, set()).add(said[absence.notification_id].document or 0)
        return {
            name: self._lookup.queued_before_registration(name, tenant_key(join.owner), numbers)
            for name, numbers in requests.items()
            if (join := self._join(name)) is not None
        }

    def _start_of_total(self, join: _Join, due: datetime, arrival: datetime | None) -> datetime:
        """When the window of a total began by the clock. With old data, the timestamps do not tell."""
        start = datetime.fromtimestamp(max(join.opened, 0), UTC)
        is_on_time = arrival is not None and arrival - due <= self._settings.lateness + self._settings.grace
        return min(start, max(join.paused.opened(due), _LONG_AGO)) if is_on_time else start

    def _during(self, notification: Notification, join: _Join, arrival: datetime | None) -> Iterator[Outage]:
        """The outages that may have hidden a document from an absence or a total."""
        outages = _during(join, due := notification.due, arrival)
        if notification.kind != "total" or due is None or join.outline.reads_derived:
            return outages
        window, dated = (join.paused.opened(due), due), self._timekeeper.pauses.dated
        return (each for each in outages if may_affect(each, window, arrival, join.awaited, dated, self._settings))

    def _retried(
        self, absences: Sequence[tuple[Notification, _Join, datetime | None]], said: Mapping[str, Details]
    ) -> dict[str, list[Outage]]:
        """By notification id, why a request may have arrived after its reply: downtime, or else a reply just before."""
        dated, found = set(self._timekeeper.pauses.dated), dict[str, list[Outage]]()
        suspects: dict[tuple[str, Outage], dict[int, list[str]]] = {}
        others: dict[str, list[tuple[Notification, int, datetime]]] = {}
        derived: dict[str, _Join] = {}
        for each, join, arrival in absences:
            details = said[each.notification_id]
            if join.outline.reads_derived and not each.uncertainty and (details.stream or "") not in dated:
                derived[each.subscription_id] = join
            if (details.stream or "") in dated or not arrival or not details.document:
                continue
            if downtime := downtime_before(join.outages, arrival):
                requests = suspects.setdefault((each.subscription_id, downtime), {})
                requests.setdefault(details.document, []).append(each.notification_id)
            elif not each.uncertainty:
                others.setdefault(each.subscription_id, []).append((each, details.document, arrival))
        for name, join in derived.items():
            if join.outline.keys and self._reads_undated(join.owner):
                self._overtaking.warn_of_derived(name)
        for name, own_requests in others.items():
            earlier = {document for each, *_ in own_requests for document in each.documents[:-1]}
            early = self._overtaken(name, {number: at for _, number, at in own_requests}, earlier)
            marked = ((each, at) for each, number, at in own_requests if number in early)
            found |= {each.notification_id: [Outage("overtaken", at, at)] for each, at in marked}
        for (name, downtime), requests in suspects.items():
            numbers: Collection[int] = requests
            own, broker = self._joins[name], self._deadlines.find(name)
            if own and broker and len(own.outline.operators) == 1 and not own.outline.reads_derived:
                is_dated = bool(dated if own.awaited is None else dated.intersection(own.awaited))
                numbers = overtaken(self._lookup, broker[1], name, requests, own.awaited, downtime, is_dated=is_dated)
            found |= {each: [downtime] for number in numbers for each in requests[number]}
        return found

    def _reads_undated(self, owner: str) -> bool:
        """Whether any absence of an owner rests on a stream whose documents are stamped with their arrival."""
        engine = self._deadlines.engine(owner)
        waiting = (each for each in engine.stream_sets() if each.has_absences) if engine else ()
        return any(self._timekeeper.pauses.is_stamped(stream) for each in waiting for stream in each.streams)

    def _overtaken(
        self, subscription_id: str, requests: Mapping[int, datetime], earlier: Collection[str]
    ) -> Collection[int]:
        """`earlier` are the ids of the documents that precede the requests in their chains.

        Derived documents are not stored, and a join without a key cannot tell whose reply a document is.
        """
        join, running = self._joins[subscription_id], self._deadlines.find(subscription_id)
        if not (join and running) or join.outline.reads_derived:
            return ()
        if not (join.outline.keys and join.outline.window_us):
            return ()
        streams, window_us = self._deadlines.streams_of(subscription_id), join.outline.window_us
        chains = None
        if len(join.outline.operators) > 1:
            chains = {at for own in self._lookup.numbers(earlier, streams).values() for at in own.values()}
        return self._overtaking.find(
            self._lookup, running[1], subscription_id, requests, streams, window_us, join.wording, chains
        )

    def _missed(self, since: datetime, letters: Sequence[DeadLetter]) -> list[Missed]:
        """As `Lookup.missed`, with some dead letters that are not written yet; the newest first."""
        missed = self._lookup.missed(since)
        if names := {str(each.document_id) for each in letters if each.kind in UNTIMED}:
            streams = {stream for own in self._lookup.numbers(names, None).values() for stream in own}
            missed += (Missed("timestamp", stream, None, datetime.now(UTC)) for stream in streams)
        return sorted(missed, key=attrgetter("refused_at"), reverse=True)

    def _summarise(self, timed: Sequence[Notification], said: dict[str, Details]) -> None:
        """Add the summaries. A stored document is read only for a very long value that the result does not show."""
        unclear: dict[int, list[tuple[Notification, _Join, Key]]] = {}
        for each in timed:
            if each.kind == "match" or (join := self._join(each.subscription_id)) is None:
                continue
            details, key = said[each.notification_id], join.wording.key(each)
            if details.document is not None and not all(key):
                unclear.setdefault(details.document, []).append((each, join, key))
            said[each.notification_id] = _summarised(details, join, each, key)
        for number, payload in self._lookup.payloads(list(unclear), _READ_BYTES):
            stored: dict[str, Key] = {}
            for each, join, key in unclear[number]:
                if each.subscription_id not in stored:
                    stored[each.subscription_id] = join.wording.key_in_document(payload)
                whole = [own or other for own, other in zip(key, stored[each.subscription_id], strict=True)]
                said[each.notification_id] = _summarised(said[each.notification_id], join, each, whole)

    def _opened(self, outages: Sequence[Outage], window: float) -> float:
        """The earliest POSIX time at which a deadline that fires now may have been opened."""
        waited = window + (self._settings.lateness + self._settings.grace).total_seconds()
        opened = self._clock.now().timestamp() - waited
        for each in outages:
            if each.cause == "down" and each.until is not None and each.until.timestamp() >= opened:
                opened -= (each.until - each.since).total_seconds()
        return opened

    def _elsewhere(
        self, timed: Sequence[Notification], said: Mapping[str, Details], letters: list[DeadLetter]
    ) -> list[str]:
        """The ids of the notifications whose document is about another area. One that is deleted may be about any."""
        if self._recipients is None:
            return []
        recipients, elsewhere = self._recipients(), list[str]()
        located = [each for each in timed if recipients.has_area(each.subscription_id)]
        for name, group in groupby(sorted(located, key=attrgetter("document_id")), attrgetter("document_id")):
            by_stream: dict[str | None, list[Notification]] = {}
            for each in (each for each in group if said[each.notification_id].document is not None):
                by_stream.setdefault(said[each.notification_id].stream, []).append(each)
            for stream, own in by_stream.items():
                for _, document in self._lookup.by_ids(stream, [name]).values():
                    ids, undecided = recipients.in_area(document, sorted({each.subscription_id for each in own}))
                    elsewhere += (each.notification_id for each in own if each.subscription_id not in ids)
                    letters += undecided
        return elsewhere


def _summarised(details: Details, join: _Join, notification: Notification, key: Key) -> Details:
    seconds = join.outline.look_back_us / 1e6 if join.outline.look_back_us else details.window_seconds
    within = "" if seconds is None else f" within {duration(seconds)}"
    if details.kind == "absence":
        return replace(details, summary=join.wording.absence(key, notification.document_id) + within)
    return replace(details, summary=join.wording.total(key, _key_and_totals(notification.result)[1], within))


def _during(join: _Join, due: datetime | None, arrival: datetime | None) -> Iterator[Outage]:
    """The outages in a window. It counts both by the documents' time and by the clock, which differ for old data."""
    opened = join.opened if arrival is None else min(join.opened, arrival.timestamp())

    def counts(outage: Outage) -> bool:
        if due is not None and join.paused.makes_up_for(outage, due):
            return False
        if due is not None and outage.stream and join.awaited is not None and outage.stream not in join.awaited:
            return join.paused.may_have_let_overtake(outage, due)
        until = math.inf if outage.until is None else outage.until.timestamp()
        if outage.cause in ("bypassed", "lost"):  # after other outages, a predecessor has still been joined
            until += (join.outline.look_back_us or 0) / 1e6
        is_in_window = due is not None and outage.since <= due and until >= join.paused.opened(due).timestamp()
        return is_in_window or until > opened

    return filter(counts, join.outages)


def _doubt(missed: Missed, subscription_id: str, join: _Join) -> Outage | None:
    """What a dead letter means for the absences of a join, if it concerns them."""
    at = missed.refused_at
    if missed.kind == NO_PUBLISHER:
        return Outage("unpublished", at, stream=(missed.stream or "").removeprefix(join.owner))
    if missed.kind == "join_state":
        return Outage("rebuilt", at, at) if missed.subscription_id in (subscription_id, join.owner or None) else None
    is_awaited = join.awaited is None or missed.stream in join.awaited
    return Outage("refused", at, at, stream=missed.stream or None) if is_awaited else None


def _cut(text: str) -> str:
    return text if len(text) <= _VALUE_CHARACTERS else f"{text[: _VALUE_CHARACTERS - 1]}…"


def duration(seconds: float) -> str:
    """A window in its largest whole unit.

    >>> duration(172_800), duration(5400), duration(3600), duration(0.25)
    ('2 days', '90 minutes', '1 hour', '0.25 seconds')
    """
    size, unit = next((each for each in _UNITS if seconds >= each[0] and not seconds % each[0]), _UNITS[-1])
    return f"{seconds / size:,.15g} {unit}{'' if seconds == size else 's'}"


def _key_and_totals(result: str | None) -> tuple[dict[str, str], list[str]]:
    """What a result of the default form says, also one that `SELECT` has built; nothing for any other result.

    >>> _key_and_totals('<result><key name="c">4711</key><total>1200.50</total></result>')
    ({'c': '4711'}, ['1200.50'])
    """
    if result is None or not result.startswith(("<result><key name=", "<result><total")):
        return {}, []
    try:
        root = fromstring(result)  # noqa: S314  it has no prolog, so no DTD
    except ParseError:
        return {}, []
    key = {each.get("name", ""): _cut(each.text or "") for each in root.iterfind("key")}
    totals = [_cut(each.text or "") for each in root.iterfind("total")]
    return (key, totals) if any(totals) else ({}, [])
