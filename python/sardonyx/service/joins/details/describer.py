"""Builds the details of notifications that timers have fired: the summary, and the reasons for uncertainty."""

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
from sardonyx.service.joins.details.overtaking import (
    OvertakingSearch,
    downtime_before,
    may_be_overtaken,
    overtaken,
    searched_since,
    unjoined_since,
)
from sardonyx.service.joins.details.uncertain_totals import may_affect, may_depend_on_absence
from sardonyx.service.joins.engines.deadlines import Deadlines
from sardonyx.service.joins.engines.join_state import tenant_key
from sardonyx.service.joins.time.outages import SourceProgress, unread_by_stream, visible_outages
from sardonyx.service.joins.time.pauses import PausedWindow
from sardonyx.service.joins.time.read_order import ReadOrder
from sardonyx.service.joins.time.timekeeper import Timekeeper
from sardonyx.service.summaries.wording import Key, Wording
from sardonyx.settings import JoinSettings
from sardonyx.store.details import Details, Outage, digest_of_key
from sardonyx.store.joins.lookup import UNTIMED, JoinLookup, Missed
from sardonyx.store.joins.orphans import NO_PUBLISHER
from sardonyx.store.lookup import Lookup
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.store.withholding import with_consequences
from sardonyx.wording import cut, duration

__all__ = ["Describer"]

_MAX_OUTAGES = 3
"""The most outages that a notification lists."""
_ROUNDING = timedelta(seconds=1)
"""The most by which the time of a dead letter is rounded down."""
_VALUE_CHARACTERS = 200
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_READ_BYTES = 1024 * 1024
"""A larger document is not read for a key."""


class _JoinFacts(NamedTuple):
    """The facts about one join that all its notifications in a transaction share."""

    outline: JoinOutline
    stream: str | None
    """The stored name of the stream of a notification's document; None if it may be any stream."""
    candidates: Collection[str] | None
    """The streams in which that document may be stored; None for all."""
    owner: str
    awaited: Collection[str] | None
    """The streams on which the join's last block or its derived streams depend; None for all."""
    outages: Sequence[Outage]
    """The outages of all the join's streams, newest first."""
    opened: float
    """See `Describer._earliest_opening`."""
    wording: Wording
    paused: PausedWindow
    downtime_in_pause: Collection[Outage]
    """The outages in which the service was down while the user had paused the join."""
    lateness: timedelta
    """None of the setting applies while the join has had only undated documents."""

    def look_back_start(self, moment: datetime) -> datetime:
        """The start of a look-back from `moment`, which must be after 1970. Other windows start at `moment` itself."""
        return moment - min(timedelta(microseconds=self.outline.look_back_us or 0), moment - _EPOCH)


class Describer:
    """The `PublishPolicy.describe` of one transaction.

    For each absence, total and delayed pair, it finds the stored document. Absences and totals get a summary, and a
    list of the outages and dead letters that may have hidden a partner. A notification is omitted if its document is
    outside the subscription's area, or belongs to a backlog that must not notify.

    Joins and outages are cached, so each transaction has a new describer.
    """

    def __init__(
        self,
        deadlines: Deadlines,
        timekeeper: Timekeeper,
        lookup: JoinLookup,
        recipients: Callable[[], Recipients] | None,
        clock: Clock,
        settings: JoinSettings,
        overtaking: OvertakingSearch,
        read_order: ReadOrder,
    ) -> None:
        """`recipients` is None if no subscription has an area."""
        self._deadlines = deadlines
        self._timekeeper = timekeeper
        self._lookup = lookup
        self._recipients = recipients
        self._clock = clock
        self._settings = settings
        self._overtaking = overtaking
        self._read_order = read_order
        self._joins: dict[str, _JoinFacts | None] = {}
        self._is_quiet = cache(deadlines.is_quiet)
        self._unread: dict[str, dict[str, datetime]] = {}
        """The result of `unread_by_stream` for each owner, limited to the streams that the owner may read."""
        self.count = 0
        """How many notifications have been described."""
        self.reported: set[tuple[str, int]] = set()
        """For each absence that is not left out, the id of its join and the number of its request."""

    def __call__(
        self, found: Sequence[Notification], new: Collection[str], letters: list[DeadLetter], earlier: Collection[str]
    ) -> dict[str, Details | None]:
        """By notification id, the details; None for a notification that is left out."""
        timed = [
            notification
            for notification in found
            if notification.kind != "match" or (notification.documents and self._has_waited(notification, new))
        ]
        described = {
            notification.notification_id: self._with_uncertainty(notification, Details(notification.kind))
            for notification in found
            if notification.uncertainty
        }
        reordered = self._locate_reordered(found, timed, earlier, described) if earlier else []
        if not timed and not described:
            return {}
        stored = self._lookup.numbers({notification.document_id for notification in timed}, self._streams(timed))
        for notification in timed:
            numbers = stored.get(notification.document_id) or self._sample_numbers(notification)
            details = self._details(notification, numbers)
            described[notification.notification_id] = self._with_uncertainty(notification, details)
        withheld = with_consequences(found, self._from_withheld_backlog(timed, described))
        timed = [notification for notification in timed if notification.notification_id not in withheld]
        self._add_outages(
            [notification for notification in timed if self._depends_on_absence(notification)], described, letters
        )
        self._warn_of_published(timed, described)
        self._summarise(timed, described)
        elsewhere = self._outside_area(timed, described, letters)
        self.count += len(timed) - len(elsewhere)
        elsewhere += self._outside_area(reordered, described, letters)
        for notification in found:  # a derived document inherits the uncertainty of its notification
            origin = described.get(notification.document_id)
            details = described.get(notification.notification_id) or Details(notification.kind)
            if origin is not None and origin.is_uncertain:
                outages = details.outages or origin.outages
                uncertainty = details.uncertainty or origin.uncertainty
                described[notification.notification_id] = replace(details, outages=outages, uncertainty=uncertainty)
        results = {**described, **dict.fromkeys((*elsewhere, *withheld))}
        for absence in timed:
            if absence.kind == "absence" and (kept := results[absence.notification_id]) and kept.document:
                self.reported.add((absence.subscription_id, kept.document))
        return results

    def _sample_numbers(self, notification: Notification) -> dict[str, int]:
        """If the document of a notification is an included sample, its number by its stream."""
        sample = self._lookup.sample(notification.subscription_id, notification.document_id)
        return {} if sample is None else {sample.document.stream or "": sample.number}

    def _locate_reordered(
        self,
        found: Sequence[Notification],
        timed: Sequence[Notification],
        earlier: Collection[str],
        described: dict[str, Details],
    ) -> list[Notification]:
        """Add the stored document to each match whose last block came in an earlier batch; returns those matches.

        A match gets no document if none or several of the streams that its last block reads have the document's id.
        """
        wanted = set(earlier).difference(notification.notification_id for notification in timed)
        matches = [notification for notification in found if notification.notification_id in wanted]
        streams_of = cache(self._deadlines.last_block_streams)
        by_streams: dict[frozenset[str] | None, list[Notification]] = {}
        for match in matches:
            streams = streams_of(match.subscription_id)
            by_streams.setdefault(None if streams is None else frozenset(streams), []).append(match)
        located = []
        for streams, group in by_streams.items():
            stored = self._lookup.numbers({match.document_id for match in group}, streams)
            for match in group:
                if len(numbers := stored.get(match.document_id, {})) == 1:
                    ((stream, number),) = numbers.items()
                    details = Details("match", document=number, stream=stream or None, is_reordered=True)
                    described[match.notification_id] = self._with_uncertainty(match, details)
                    located.append(match)
        return located

    def _warn_of_published(self, timed: Sequence[Notification], described: Mapping[str, Details]) -> None:
        """Add the warning `uncertain_result` for the results with outages, which the engine takes for certain."""
        by_owner: dict[str, set[str]] = {}
        for notification in timed:
            if described[notification.notification_id].outages and (join := self._join(notification.subscription_id)):
                by_owner.setdefault(join.owner, set()).add(notification.subscription_id)
        for owner, names in by_owner.items():
            if (engine := self._deadlines.engine(owner)) is not None:
                engine.warn_of_uncertain(names)

    def _depends_on_absence(self, notification: Notification) -> bool:
        """Whether a missing document can cause the notification: an absence, or a total such as "fewer than"."""
        join = self._join(notification.subscription_id) if notification.kind == "total" else None
        if join is None:
            return notification.kind == "absence"
        return may_depend_on_absence(join.outline, _key_and_totals(notification.result)[1])

    def _has_waited(self, pair: Notification, new: Collection[str]) -> bool:
        """Whether a pair was fired by a timer, after the arrival of its documents.

        Unless lateness or an input holds the watermark, a `NEXT` pair fires with its document, like any match. A result
        with a quiet period always waits.
        """
        may_have = self._is_quiet(pair.subscription_id) or not any(name in new for name in pair.documents)
        join = self._join(pair.subscription_id) if may_have or self._settings.lateness else None
        return join is not None and bool(may_have or join.lateness)

    def _with_uncertainty(self, notification: Notification, details: Details) -> Details:
        """Add the notification's uncertainty, and the outages of the sources for which its join stopped waiting."""
        if notification.uncertainty is None:
            return details
        join = self._join(notification.subscription_id) if notification.uncertainty == "unread_input" else None
        lasting = (outage for outage in join.outages if outage.until is None) if join else ()
        return replace(details, uncertainty=notification.uncertainty, outages=tuple(islice(lasting, _MAX_OUTAGES)))

    def _from_withheld_backlog(self, timed: Sequence[Notification], described: Mapping[str, Details]) -> Iterator[str]:
        """The notifications of withheld documents, except absences that were not yet due when their document came."""
        numbers = {
            notification.notification_id: described[notification.notification_id].document or 0
            for notification in timed
        }
        arrivals = self._lookup.arrivals(
            list(DocumentOutcomes(self._lookup.source).withheld(list(set(numbers.values()))))
        )
        for notification in timed:
            arrival = arrivals.get(numbers[notification.notification_id])
            if arrival is not None and (
                notification.kind != "absence" or notification.due is None or notification.due <= arrival
            ):
                yield notification.notification_id

    @cached_property
    def _outages(self) -> list[Outage]:
        return self._timekeeper.all_outages()

    @cached_property
    def _holds(self) -> list[Outage]:
        return [*self._timekeeper.outages.downtime(), *self._timekeeper.outages.holds(_EPOCH)]

    @cached_property
    def _feeds_of_tenants(self) -> Sequence[SourceProgress]:
        return self._timekeeper.outages.of_tenants()

    def _unread_feeds(self, join: _JoinFacts, due: datetime | None) -> Iterator[Outage]:
        """An anonymous outage for each stream in which another tenant's feed may still have an unread partner."""
        if (unread := self._unread.get(join.owner)) is None:
            readable = self._deadlines.readable(join.owner)
            found = unread_by_stream(self._feeds_of_tenants, join.owner)
            unread = {name: since for name, since in found.items() if readable is None or name in readable}
            self._unread[join.owner] = unread
        for stream in unread if join.awaited is None else join.awaited:
            if due is not None and unread.get(stream, due) < due:
                yield Outage("backlog", unread[stream], stream=stream)

    def _join(self, subscription_id: str) -> _JoinFacts | None:
        if subscription_id not in self._joins:
            self._joins[subscription_id] = self._find(subscription_id)
        return self._joins[subscription_id]

    def _find(self, subscription_id: str) -> _JoinFacts | None:
        if (found := self._deadlines.find(subscription_id)) is None:
            return None
        owner, broker, outline = found
        stream = broker.index.last_block_stream(subscription_id)
        candidates = self._deadlines.readable(owner)
        if stream is not None and (candidates is None or stream in candidates):
            candidates = [stream]
        elif stream is not None:  # a tenant's derived stream, which may be named like a stream of the operator
            stream = owner + stream
            candidates = []
        right = outline.streams[-1]
        streams = self._deadlines.streams_of(subscription_id)
        awaited = streams
        if None not in (feeding := {right, *outline.origins}):
            awaited = [name for name in filter(None, feeding) if streams is None or name in streams]
        outages = list(visible_outages(self._outages, streams, owner))
        lateness = timedelta(microseconds=found.lateness_us)
        opened = self._earliest_opening(outages, (outline.window_us or 0) / 1e6 + lateness.total_seconds())
        try:
            wording = Wording(broker[subscription_id], outline, broker.settings.limits)
        except UnknownSubscriptionError:  # it has just been suspended
            return None
        dated = [name for name in self._timekeeper.pauses.dated if streams is None or name in streams]
        paused = PausedWindow(broker.joins, outline, dated, self._holds)
        downtime = [outage for outage in outages if outage.cause == "down"]
        pause = self._lookup.last_pause(subscription_id) if downtime else None
        in_pause = [outage for outage in downtime if pause and outage.until and pause[0] <= outage.until <= pause[1]]
        return _JoinFacts(
            outline, stream, candidates, owner, awaited, outages, opened, wording, paused, in_pause, lateness
        )

    def _streams(self, timed: Sequence[Notification]) -> set[str] | None:
        joins = filter(None, map(self._join, {notification.subscription_id for notification in timed}))
        candidates = [join.candidates for join in joins]
        return None if None in candidates else {stream for streams in candidates for stream in streams or ()}

    def _details(self, notification: Notification, numbers: Mapping[str, int]) -> Details:
        """The basic details. `numbers` has, by stream, the stored documents with the notification's document id."""
        kind = notification.kind
        due = notification.due
        if (join := self._join(notification.subscription_id)) is None:  # it has just been suspended
            return Details(kind, due)
        candidates = [entry for entry in numbers.items() if join.candidates is None or entry[0] in join.candidates]
        stream, number = candidates[0] if len(candidates) == 1 else (join.stream, None)
        window = None if join.outline.window_us is None else join.outline.window_us / 1e6
        details = Details(kind, due, window_seconds=window, document=number, stream=stream or None)
        if kind == "total":
            key, totals = _key_and_totals(notification.result)
            total = next(iter(totals), None) or None
            return replace(details, key=key or None, total=total, key_digest=digest_of_key(notification.key))
        return details

    def _add_outages(
        self, absences: Sequence[Notification], described: dict[str, Details], letters: Sequence[DeadLetter]
    ) -> None:
        """Add the newest dead letter and the outages that may have hidden a document from each absence or total."""
        arrivals = self._lookup.arrivals(
            [number for absence in absences if (number := described[absence.notification_id].document)]
        )
        opened: list[tuple[Notification, _JoinFacts, datetime | None, datetime]] = []
        for absence in absences:
            if (join := self._join(absence.subscription_id)) is not None and absence.due is not None:
                arrival = arrivals.get(described[absence.notification_id].document or 0)
                since = join.look_back_start(max(arrival or join.paused.opened(absence.due), _EPOCH)) - _ROUNDING
                if absence.kind == "total":  # its document may be the last of the window
                    since = min(since, self._start_of_total(join, absence.due, arrival) - _ROUNDING)
                opened.append((absence, join, arrival, since))
        missed = self._missed(min(since for *_, since in opened), letters) if opened else []
        orphans = {letter.subscription_id: [letter] for letter in missed if letter.kind == NO_PUBLISHER}
        missed = [letter for letter in missed if letter.kind != NO_PUBLISHER]
        requests = [(absence, join, arrival) for absence, join, arrival, _ in opened if absence.kind == "absence"]
        retried = self._overtaking_outages(requests, described) | self._delayed_predecessors(requests, described)
        resumed = self._lookup.resumed({absence.subscription_id for absence, *_ in opened}) if opened else {}
        inherited = (
            self._inherited_requests(absences, described) if arrivals and self._lookup.has_queued(arrivals) else {}
        )
        for absence, join, arrival, since in opened:
            lost: Iterable[Outage | None]
            known = chain(
                orphans.get(absence.subscription_id, ()), (letter for letter in missed if letter.refused_at >= since)
            )
            lost = (_as_outage(letter, absence.subscription_id, join) for letter in known)
            resumed_at = resumed.get(absence.subscription_id)
            if (
                resumed_at
                and absence.due
                and join.look_back_start(max(join.paused.opened(absence.due), _EPOCH)) < resumed_at
            ):
                # A late request, whose reply may have come while the subscription was paused.
                lost = chain(lost, [Outage("rebuilt", resumed_at, resumed_at)])
            if registered_at := inherited.get(absence.subscription_id, {}).get(
                described[absence.notification_id].document or 0
            ):
                lost = chain(lost, [Outage("rebuilt", registered_at, registered_at)])
            during = islice(
                chain(self._outages_in_window(absence, join, arrival), self._unread_feeds(join, absence.due)),
                _MAX_OUTAGES,
            )
            doubts = chain(islice(filter(None, lost), 1), retried.get(absence.notification_id, ()), during)
            if outages := tuple(dict.fromkeys((*doubts, *described[absence.notification_id].outages)))[:_MAX_OUTAGES]:
                described[absence.notification_id] = replace(described[absence.notification_id], outages=outages)

    def _inherited_requests(
        self, absences: Sequence[Notification], described: Mapping[str, Details]
    ) -> dict[str, dict[int, datetime]]:
        """By subscription, the requests that it got from its owner's queue although they precede its registration.

        Their replies may not have waited, and then never reached that join.
        """
        requests: dict[str, set[int]] = {}
        for absence in absences:
            requests.setdefault(absence.subscription_id, set()).add(described[absence.notification_id].document or 0)
        return {
            name: self._lookup.queued_before_registration(name, tenant_key(join.owner), numbers)
            for name, numbers in requests.items()
            if (join := self._join(name)) is not None
        }

    def _start_of_total(self, join: _JoinFacts, due: datetime, arrival: datetime | None) -> datetime:
        """When the window of a total began by the wall clock, which the timestamps of old data do not show."""
        start = datetime.fromtimestamp(max(join.opened, 0), UTC)
        is_on_time = arrival is not None and arrival - due <= join.lateness + self._settings.grace
        return min(start, max(join.paused.opened(due), _EPOCH)) if is_on_time else start

    def _outages_in_window(
        self, notification: Notification, join: _JoinFacts, arrival: datetime | None
    ) -> Iterator[Outage]:
        """The outages that may have hidden a document from an absence or a total."""
        outages = _outages_in_window(join, due := notification.due, arrival)
        if due is None or join.outline.reads_derived:
            return outages
        if notification.kind != "total":
            return (outage for outage in outages if not self._is_harmless_backlog(outage, join))
        window = (join.paused.opened(due), due)
        dated = self._timekeeper.pauses.dated
        delay = join.lateness + self._settings.grace
        return (outage for outage in outages if may_affect(outage, window, arrival, join.awaited, dated, delay))

    def _is_harmless_backlog(self, outage: Outage, join: _JoinFacts) -> bool:
        """Whether an outage only delayed dated documents, all of which were read before the absence fired.

        After a failure or downtime, a publisher may still hold a reply that it could not deliver. A backlog refuses
        no document, and the engine itself marks an absence that a late document could have prevented.
        """
        return (
            outage.cause == "backlog"
            and outage.until is not None
            and len(join.outline.operators) == 1
            and outage.stream in self._timekeeper.pauses.dated
            and outage.stream not in self._read_order.notes.undated_streams()
        )

    def _overtaking_outages(
        self, absences: Sequence[tuple[Notification, _JoinFacts, datetime | None]], described: Mapping[str, Details]
    ) -> dict[str, list[Outage]]:
        """By notification id, why a request may have arrived after its reply: downtime, or else a reply just before."""
        dated = set(self._timekeeper.pauses.dated)
        found = dict[str, list[Outage]]()
        suspects: dict[tuple[str, Outage], dict[int, list[str]]] = {}
        others: dict[str, list[tuple[Notification, int, datetime]]] = {}
        derived: dict[str, _JoinFacts] = {}
        for absence, join, arrival in absences:
            details = described[absence.notification_id]
            is_explained = absence.uncertainty not in (None, "before_start")
            if join.outline.reads_derived and not is_explained and (details.stream or "") not in dated:
                derived[absence.subscription_id] = join
            if (details.stream or "") in dated or not arrival or not details.document:
                continue
            if downtime := downtime_before(join.outages, arrival):
                requests = suspects.setdefault((absence.subscription_id, downtime), {})
                requests.setdefault(details.document, []).append(absence.notification_id)
            elif not is_explained:
                others.setdefault(absence.subscription_id, []).append((absence, details.document, arrival))
        for name, join in derived.items():
            if may_be_overtaken(join.outline) and self._reads_undated(join.owner):
                self._overtaking.note_unchecked(name, "derived documents are not stored")
        for name, unmarked in others.items():
            earlier = {document for absence, *_ in unmarked for document in absence.documents[:-1]}
            early = self._overtaken(name, {number: arrived_at for _, number, arrived_at in unmarked}, earlier)
            marked = ((absence, arrived_at) for absence, number, arrived_at in unmarked if number in early)
            found |= {
                absence.notification_id: [Outage("overtaken", arrived_at, arrived_at)] for absence, arrived_at in marked
            }
        for (name, downtime), requests in suspects.items():
            numbers: Collection[int] = requests
            facts = self._joins[name]
            running = self._deadlines.find(name)
            if facts and running and len(facts.outline.operators) == 1 and not facts.outline.reads_derived:
                is_dated = bool(dated if facts.awaited is None else dated.intersection(facts.awaited))
                numbers = overtaken(
                    self._lookup, running[1], name, requests, facts.awaited, downtime, is_dated=is_dated
                )
            found |= {absence_id: [downtime] for number in numbers for absence_id in requests[number]}
        return found

    def _delayed_predecessors(
        self, absences: Sequence[tuple[Notification, _JoinFacts, datetime | None]], described: Mapping[str, Details]
    ) -> dict[str, list[Outage]]:
        """By notification id, a backlog for each look-back whose undated predecessor may have waited in a source.

        The engine accepts such a predecessor, unless the request may have come from the same source. The deadline has
        waited for that source, so the predecessor is stored by now. Chains and derived documents are not replayed, so
        their absences are always marked.
        """
        pauses = self._timekeeper.pauses
        now = self._clock.now()
        found = dict[str, list[Outage]]()
        look_backs: dict[str, list[tuple[Notification, int | None, datetime | None]]] = {}
        for absence, facts, arrival in absences:
            # With equal blocks and keys, as for a first login, the order decides only which of two documents notifies.
            if facts.outline.look_back_us and (len(set(facts.outline.blocks)) > 1 or not facts.outline.is_reflexive):
                request = (absence, described[absence.notification_id].document, arrival)
                look_backs.setdefault(absence.subscription_id, []).append(request)
        for name, requests in look_backs.items():
            join = self._joins[name]
            running = self._deadlines.find(name)
            if not (join and running):
                continue
            *lefts, right = join.outline.streams
            if not join.outline.reads_derived and all(pauses.are_read_apart(join.owner, left, right) for left in lefts):
                continue
            fed: Collection[str | None] = pauses.read_up_to(join.owner, join.awaited)
            if None in fed and join.awaited is not None:  # a source that may feed any stream
                fed = join.awaited
            if not (stamped := list(filter(pauses.is_stamped, fed))):
                continue
            arrivals = {number: arrival for _, number, arrival in requests if number and arrival}
            certain = set[int]()
            if arrivals and len(join.outline.operators) == 1 and not join.outline.reads_derived:
                first = min(arrivals.values())
                since = max(unjoined_since(join.outages, first), join.look_back_start(first))
                certain = self._overtaking.without_predecessor(
                    self._lookup, running[1], name, arrivals, join.awaited, since
                )
            stream = stamped[0] if len(stamped) == 1 else None
            found |= {
                absence.notification_id: [Outage("backlog", min(absence.due or now, now), now, stream=stream)]
                for absence, number, _ in requests
                if number not in certain
            }
        return found

    def _reads_undated(self, owner: str) -> bool:
        """Whether any absence of an owner reads a stream whose documents are stamped with their arrival."""
        engine = self._deadlines.engine(owner)
        waiting = (stream_set for stream_set in engine.stream_sets() if stream_set.has_absences) if engine else ()
        return any(
            self._timekeeper.pauses.is_stamped(stream) for stream_set in waiting for stream in stream_set.streams
        )

    def _overtaken(
        self, subscription_id: str, requests: Mapping[int, datetime], earlier: Collection[str]
    ) -> Collection[int]:
        """The requests whose reply arrived first. `earlier` has the ids of their chains' other documents.

        Joins of derived streams are skipped, because derived documents are not stored.
        """
        join = self._joins[subscription_id]
        running = self._deadlines.find(subscription_id)
        if not (join and running) or join.outline.reads_derived:
            return ()
        window_us = join.outline.window_us
        if not (window_us and may_be_overtaken(join.outline)):
            return ()
        streams = self._deadlines.streams_of(subscription_id)
        since = searched_since(requests.values())
        had_outage = any(outage.until is None or outage.until >= since for outage in join.outages)
        if not had_outage and self._read_order.has_kept_order(streams, since):
            return ()
        chains = None
        if len(join.outline.operators) > 1:
            chains = {
                number for by_stream in self._lookup.numbers(earlier, streams).values() for number in by_stream.values()
            }
        return self._overtaking.find(
            self._lookup, running[1], subscription_id, requests, streams, window_us, join.wording, chains
        )

    def _missed(self, since: datetime, letters: Sequence[DeadLetter]) -> list[Missed]:
        """As `JoinLookup.missed`, with some dead letters that are not written yet; the newest first."""
        missed = self._lookup.missed(since)
        if names := {str(letter.document_id) for letter in letters if letter.kind in UNTIMED}:
            streams = {stream for by_stream in self._lookup.numbers(names, None).values() for stream in by_stream}
            missed += (Missed("timestamp", stream, None, datetime.now(UTC)) for stream in streams)
        return sorted(missed, key=attrgetter("refused_at"), reverse=True)

    def _summarise(self, timed: Sequence[Notification], described: dict[str, Details]) -> None:
        """Add the summaries. A stored document is read only for a very long value that the result does not show."""
        unclear: dict[int, list[tuple[Notification, _JoinFacts, Key]]] = {}
        for notification in timed:
            if notification.kind == "match" or (join := self._join(notification.subscription_id)) is None:
                continue
            details = described[notification.notification_id]
            key = join.wording.key(notification)
            if details.document is not None and not all(key):
                unclear.setdefault(details.document, []).append((notification, join, key))
            described[notification.notification_id] = _summarised(details, join, notification, key)
        for number, payload in self._lookup.payloads(list(unclear), _READ_BYTES):
            stored: dict[str, Key] = {}
            for notification, join, key in unclear[number]:
                if notification.subscription_id not in stored:
                    stored[notification.subscription_id] = join.wording.key_in_document(payload)
                whole = [known or read for known, read in zip(key, stored[notification.subscription_id], strict=True)]
                described[notification.notification_id] = _summarised(
                    described[notification.notification_id], join, notification, whole
                )

    def _earliest_opening(self, outages: Sequence[Outage], open_seconds: float) -> float:
        """The earliest POSIX time at which a deadline that fires now may have been opened."""
        waited = open_seconds + self._settings.grace.total_seconds()
        opened = self._clock.now().timestamp() - waited
        for outage in outages:
            if outage.cause == "down" and outage.until is not None and outage.until.timestamp() >= opened:
                opened -= (outage.until - outage.since).total_seconds()
        return opened

    def _outside_area(
        self, timed: Sequence[Notification], described: Mapping[str, Details], letters: list[DeadLetter]
    ) -> list[str]:
        """The ids of the notifications whose document is outside their area.

        A deleted document counts as inside, because it may have been about any place.
        """
        if self._recipients is None:
            return []
        recipients = self._recipients()
        elsewhere = list[str]()
        located = [notification for notification in timed if recipients.has_area(notification.subscription_id)]
        for name, group in groupby(sorted(located, key=attrgetter("document_id")), attrgetter("document_id")):
            by_stream: dict[str | None, list[Notification]] = {}
            for notification in (
                notification for notification in group if described[notification.notification_id].document is not None
            ):
                by_stream.setdefault(described[notification.notification_id].stream, []).append(notification)
            for stream, in_stream in by_stream.items():
                published = Lookup(self._lookup.source).by_ids(stream, [name]).get(name)
                if found := published or self._lookup.sample(in_stream[0].subscription_id, name):
                    document = found.document
                    ids, undecided = recipients.in_area(
                        document, sorted({notification.subscription_id for notification in in_stream})
                    )
                    elsewhere += (
                        notification.notification_id
                        for notification in in_stream
                        if notification.subscription_id not in ids
                    )
                    letters += undecided
        return elsewhere


def _summarised(details: Details, join: _JoinFacts, notification: Notification, key: Key) -> Details:
    seconds = join.outline.look_back_us / 1e6 if join.outline.look_back_us else details.window_seconds
    within = "" if seconds is None else f" within {duration(seconds)}"
    if details.kind == "absence":
        return replace(details, summary=join.wording.absence(key, notification.document_id) + within)
    return replace(details, summary=join.wording.total(key, _key_and_totals(notification.result)[1], within))


def _outages_in_window(join: _JoinFacts, due: datetime | None, arrival: datetime | None) -> Iterator[Outage]:
    """The outages in a window, both in event time and by the wall clock, which differ for old data."""
    opened = join.opened if arrival is None else min(join.opened, arrival.timestamp())
    harmless = []
    if due is not None and join.downtime_in_pause and join.paused.ended_undisturbed(due, arrival, join.outages):
        # Without the pause, the absence would have been reported before this downtime.
        harmless = [outage for outage in join.downtime_in_pause if due < outage.since]

    def counts(outage: Outage) -> bool:
        if outage in harmless:
            return False
        if due is not None and join.paused.compensates_for(outage, due):
            return False
        if due is not None and outage.stream and join.awaited is not None and outage.stream not in join.awaited:
            return join.paused.may_have_delayed_request(outage, due)
        until = math.inf if outage.until is None else outage.until.timestamp()
        if outage.cause in ("bypassed", "lost"):  # after other outages, a predecessor has still been joined
            until += (join.outline.look_back_us or 0) / 1e6
        is_in_window = due is not None and outage.since <= due and until >= join.paused.opened(due).timestamp()
        return is_in_window or until > opened

    return filter(counts, join.outages)


def _as_outage(missed: Missed, subscription_id: str, join: _JoinFacts) -> Outage | None:
    """A dead letter as an outage, or None if the letter cannot affect the absences of this join."""
    refused_at = missed.refused_at
    if missed.kind == NO_PUBLISHER:
        return Outage("unpublished", refused_at, stream=(missed.stream or "").removeprefix(join.owner))
    if missed.kind == "join_state":
        return (
            Outage("rebuilt", refused_at, refused_at)
            if missed.subscription_id in (subscription_id, join.owner or None)
            else None
        )
    is_awaited = join.awaited is None or missed.stream in join.awaited
    return Outage("refused", refused_at, refused_at, stream=missed.stream or None) if is_awaited else None


def _key_and_totals(result: str | None) -> tuple[dict[str, str], list[str]]:
    """Parse the key and the aggregates from a result in the default form, even if `SELECT` built it; else empty.

    >>> _key_and_totals('<result><key name="c">4711</key><total>1200.50</total></result>')
    ({'c': '4711'}, ['1200.50'])
    """
    if result is None or not result.startswith(("<result><key name=", "<result><total")):
        return {}, []
    try:
        root = fromstring(result)  # noqa: S314  it has no prolog, so no DTD
    except ParseError:
        return {}, []
    key = {element.get("name", ""): cut(element.text or "", _VALUE_CHARACTERS) for element in root.iterfind("key")}
    totals = [cut(element.text or "", _VALUE_CHARACTERS) for element in root.iterfind("total")]
    return (key, totals) if any(totals) else ({}, [])
