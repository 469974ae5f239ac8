"""`Describer`: says what happened, for the notifications that are made because time has passed."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import cached_property
from itertools import groupby, islice
from operator import attrgetter
from typing import Any, NamedTuple
from xml.etree.ElementTree import ParseError, fromstring

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.service.clock import Clock
from sardonyx.service.publishing.deadlines import Deadlines
from sardonyx.service.publishing.outages import seen_by
from sardonyx.service.publishing.pauses import Window
from sardonyx.service.publishing.recipients import Recipients
from sardonyx.service.publishing.timekeeper import Timekeeper
from sardonyx.service.publishing.wording import Key, Wording, short
from sardonyx.settings import JoinSettings
from sardonyx.store.details import Details, Outage
from sardonyx.store.lookup import Lookup

__all__ = ["Describer"]

_OUTAGES = 3
"""Outages that a notification names."""
_VALUE_CHARACTERS = 200
_UNITS = ((86_400, "day"), (3600, "hour"), (60, "minute"), (1, "second"))
_READ_BYTES = 1024 * 1024
"""A larger document is not read for a key."""


class _Join(NamedTuple):
    """What the notifications of one subscription have in common."""

    outline: Mapping[str, Any]
    stream: str | None
    """The stream of their document, as it is stored; None if it may be any."""
    candidates: Collection[str] | None
    """The streams in which their document may be stored; None for all."""
    outages: Sequence[Outage]
    """Those of its streams, the newest first."""
    opened: float
    """See `Describer._opened`."""
    wording: Wording | None
    paused: Window


class Describer:
    """The `PublishPolicy.describe` of one transaction. It also leaves out what is about another area."""

    def __init__(
        self, deadlines: Deadlines, timekeeper: Timekeeper, lookup: Lookup, recipients: Callable[[], Recipients] | None,
        clock: Clock, settings: JoinSettings,
    ) -> None:  # fmt: skip
        """`recipients` is None if no subscription has an area."""
        self._deadlines, self._timekeeper, self._lookup, self._recipients = deadlines, timekeeper, lookup, recipients
        self._clock, self._settings = clock, settings
        self._next_waits = bool(settings.lateness)
        """Without lateness, a `NEXT` pair fires with its document, like any match."""
        self._joins: dict[str, _Join | None] = {}
        self.count = 0
        """How many notifications it has described."""

    def __call__(self, found: Sequence[Notification], letters: list[DeadLetter]) -> dict[str, Details | None]:
        """By notification id, the details; None for a notification of a document outside the subscription's area."""
        timed = [
            each
            for each in found
            if each.kind != "match" or (self._next_waits and each.documents and self._join(each.subscription_id))
        ]
        if not timed:
            return {}
        stored = self._lookup.numbers({each.document_id for each in timed}, self._streams(timed))
        said = {each.notification_id: self._details(each, stored.get(each.document_id, {})) for each in timed}
        self._summarise(timed, said)
        elsewhere = self._elsewhere(timed, said, letters)
        self.count += len(said) - len(elsewhere)
        for each in found:  # a published absence is as doubtful as the absence
            origin = said.get(each.document_id)
            if origin is not None and origin.outages and each.notification_id not in said:
                said[each.notification_id] = Details(each.kind, outages=origin.outages)
        return {**said, **dict.fromkeys(elsewhere)}

    @cached_property
    def _outages(self) -> list[Outage]:
        return self._timekeeper.all_outages()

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
        outages = list(seen_by(self._outages, self._deadlines.streams_of(subscription_id), is_tenant=bool(owner)))
        opened = self._opened(outages, (outline["window_us"] or 0) / 1e6)
        wording = None
        with suppress(UnknownSubscriptionError):
            wording = Wording.of(broker[subscription_id], broker.settings)
        paused = Window(broker, outline, self._timekeeper.pauses.dated)
        return _Join(outline, stream, candidates, outages, opened, wording, paused)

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
        window = None if join.outline["window_us"] is None else join.outline["window_us"] / 1e6
        details = Details(kind, due, window_seconds=window, document=number, stream=stream or None)
        if kind == "absence":
            return replace(details, outages=_during(join, due))
        if kind == "total":
            key, total = _key_and_total(notification.result)
            return replace(details, key=key, total=total)
        return details

    def _summarise(self, timed: Sequence[Notification], said: dict[str, Details]) -> None:
        """Add the summaries. A stored document is read only where a result does not show one value for each operand."""
        unclear: dict[int, dict[str, list[Notification]]] = {}
        for each in timed:
            if each.kind == "match" or (join := self._join(each.subscription_id)) is None:
                continue
            details = said[each.notification_id]
            key: Key = [[value] for value in (details.key or {}).values()]
            if join.wording is not None:
                key = key or join.wording.key_in_result(each.result)
                if details.document is not None and not _is_clear(key):
                    unclear.setdefault(details.document, {}).setdefault(each.subscription_id, []).append(each)
            said[each.notification_id] = _summarised(details, join, each, key)
        for number, payload in self._lookup.payloads(list(unclear), _READ_BYTES):
            for subscription_id, own in unclear[number].items():
                join, first = self._joins[subscription_id], said[own[0].notification_id]
                assert join is not None
                assert join.wording is not None
                key, keys = join.wording.key_in_document(payload), dict[str, Key]()
                if first.kind == "absence" and first.due is not None and not _is_clear(key):
                    timestamp = join.paused.opened(first.due)
                    keys |= join.wording.keys_by_id(Document(own[0].document_id, payload, first.stream, timestamp))
                for each in own:
                    name = each.notification_id
                    if name in keys or all(key):
                        said[name] = _summarised(said[name], join, each, keys.get(name, key))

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


def _is_clear(key: Key) -> bool:
    return all(len(values) == 1 for values in key)


def _summarised(details: Details, join: _Join, notification: Notification, key: Key) -> Details:
    within = "" if details.window_seconds is None else f" within {_duration(details.window_seconds)}"
    if join.wording is None and details.kind == "absence":
        summary = f"Nothing followed document {short(notification.document_id, _VALUE_CHARACTERS)}{within}"
    elif join.wording is None:
        summary = f"A total has reached {short(join.outline['having'])}{within}"
    elif details.kind == "absence":
        summary = join.wording.absence(key, notification.document_id) + within
    else:
        summary = join.wording.total(key, details.total, join.outline["having"], within)
    return replace(details, summary=summary)


def _during(join: _Join, due: datetime | None) -> tuple[Outage, ...]:
    """The outages in a window. It counts both by the documents' time and by the clock, which differ for old data."""

    def counts(outage: Outage) -> bool:
        if due is not None and join.paused.makes_up_for(outage, due):
            return False
        until = math.inf if outage.until is None else outage.until.timestamp()
        is_in_window = due is not None and outage.since <= due and until >= join.paused.opened(due).timestamp()
        return is_in_window or until > join.opened

    return tuple(islice(filter(counts, join.outages), _OUTAGES))


def _cut(text: str) -> str:
    return text if len(text) <= _VALUE_CHARACTERS else f"{text[: _VALUE_CHARACTERS - 1]}…"


def _duration(seconds: float) -> str:
    """A window in its largest whole unit.

    >>> _duration(172_800), _duration(5400), _duration(3600), _duration(0.25)
    ('2 days', '90 minutes', '1 hour', '0.25 seconds')
    """
    size, unit = next((each for each in _UNITS if seconds >= each[0] and not seconds % each[0]), _UNITS[-1])
    return f"{seconds / size:,.15g} {unit}{'' if seconds == size else 's'}"


def _key_and_total(result: str | None) -> tuple[dict[str, str] | None, str | None]:
    """What the default result of a total says; nothing for any other result.

    >>> _key_and_total('<result><key name="c">4711</key><total>1200.50</total></result>')
    ({'c': '4711'}, '1200.50')
    """
    if result is None or not result.startswith("<result><key name="):
        return None, None
    try:
        root = fromstring(result)  # noqa: S314  it has no prolog, so no DTD
    except ParseError:
        return None, None
    key = {each.get("name", ""): _cut(each.text or "") for each in root.iterfind("key")}
    return (key, _cut(total)) if (total := root.findtext("total")) else (None, None)
