"""Tracks the faults that sources and stages report, and decides when a person gets a notice."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Literal, NamedTuple

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.clock import Clock
from sardonyx.store.scope import prefix_in
from sardonyx.store.service import conditions as stored
from sardonyx.store.service.conditions import Condition, Key
from sardonyx.store.store import Store

__all__ = ["KINDS", "Conditions", "DueNotice", "Kind", "Reporter"]

_log = logging.getLogger("sardonyx")

_NOTICE_DELAY = timedelta(minutes=1)
"""How long a notice is delayed, so that it covers all conditions with a common cause."""
_END_DELAY = timedelta(minutes=10)
"""How long a fault must be gone before its end is announced."""
_END_DELAY_AFTER_RETURN = timedelta(days=1)
"""Replaces `_END_DELAY` for a fault that has returned, so that a flapping source causes few notices."""
_WEEK = timedelta(days=7)
"""How long a condition is remembered after its end."""
_PERIODIC = ("formatting", "moved", "no record", "replaced")
"""The causes of events that may come with each issue of a daily or weekly feed or dump."""
_END_DELAY_OF_PERIODIC = timedelta(days=8)
_HOUR = timedelta(hours=1)
_NOTICES_PER_HOUR = 3
"""The limit for one kind and owner. Further conditions wait, and then share one notice."""
_MAX_CAUSES = 50
"""The most conditions of one subject. Further causes are counted as one."""
_MAX_CHARACTERS = 1000
_NOTE = "note:"
"""The prefix of the kinds of `Conditions.set_note`."""


class Kind(NamedTuple):
    """How the notices of one kind of condition are worded. `{0}` is the subject, `{1}` a kind of dead letter."""

    noun: Literal["source", "endpoint", "subscription", "stream", ""]
    """The attribute that names the subject."""
    begun: str
    ended: str
    quiet: timedelta = timedelta(days=1)
    """A series of events ends after this long without an event."""
    is_normal_if_brief: bool = False
    """Whether a healthy service is in this state now and then, so that it is a fault only once its notice is due."""


KINDS: Mapping[str, Kind] = {
    "source-failing": Kind("source", "{} fails", "{} no longer fails"),
    "source-stuck": Kind("source", "{} is stuck", "{} is no longer stuck"),
    "source-warning": Kind("source", "{} has a warning", "{} no longer has a warning", _WEEK),
    "source-loss": Kind("source", "{} may have lost documents", "{} has had no further losses"),
    "source-repeat": Kind("source", "{} may have repeated documents", "{} has had no further repeats"),
    "stream-warning": Kind("stream", "{} has a warning", "{} no longer has a warning", _WEEK),
    "stream-quiet": Kind("stream", "{} has stopped", "{} gets documents again"),
    "streams-unwatched": Kind("", "Some streams could stop unnoticed", "All streams are watched again"),
    "subscription-stopped": Kind("subscription", "{} was stopped by its reader", "{} is no longer stopped"),
    "subscription-incomplete": Kind(
        "subscription", "{} cannot read some documents", "{} has left out no more documents"
    ),
    "subscription-outdated": Kind("subscription", "{} differs from its first alert", "{} fits its first alert again"),
    "rules-unchecked": Kind(
        "", "Rules could leave out documents unnoticed", "All rules are checked again", is_normal_if_brief=True
    ),
    "subscription-repeat": Kind("subscription", "{} cannot recognise repeats", "{} recognises repeats again", _WEEK),
    "subscription-warning": Kind("subscription", "{} has a warning", "{} no longer has a warning", _WEEK),
    "subscription-rebuilt": Kind("subscription", "{} lacks earlier documents", "{} has had no further losses", _WEEK),
    "endpoint-unreachable": Kind("endpoint", "{} gets no notifications", "{} no longer fails"),
    "endpoint-loss": Kind("endpoint", "{} has lost notifications", "{} has had no further losses", _WEEK),
    "endpoint-repeat": Kind("endpoint", "{} may have got a message twice", "{} has had no further repeats"),
    "grants-missing": Kind("", "Tenants lack a grant", "Tenants no longer lack this grant"),
    "deadlines-held": Kind(
        "", "Deadlines wait for a source", "Deadlines no longer wait for a source", is_normal_if_brief=True
    ),
    "joins-waiting": Kind("", "Joins wait for a source", "Joins no longer wait for a source", is_normal_if_brief=True),
    "join-queue-full": Kind("", "Too many documents wait for joins", "The queue for joins has not been full again"),
    "join-order": Kind("", "A delay may have changed the results of joins", "Joins have had no further delays"),
    "join-warning": Kind("", "Joins depend on when documents are read", "Joins have had no further warning", _WEEK),
    "dead-letters": Kind("", "{1}", "No further cases: {1}", _WEEK),
    "disk-filling": Kind("", "The disk is filling up", "The disk is no longer filling up"),
    "disk-full": Kind("", "The disk is full", "The disk is no longer full"),
    "delivery-held": Kind("", "Delivery waits for a transaction", "Delivery no longer waits for a transaction"),
    "retention-behind": Kind("", "Retention has fallen behind", "Retention has caught up"),
    "retention-held": Kind("stream", "{} keeps expired documents", "{} no longer keeps these expired documents"),
    "retention-off": Kind("stream", "{} no longer deletes old documents", "{} has had no further change"),
    "store-encoding": Kind("", "The database is not in UTF8", "The database is now in UTF8"),
    "store-rewound": Kind("", "The database has lost commits", "The database has lost no further commits"),
    "service-interrupted": Kind("", "The service was interrupted", "The service has had no further interruptions"),
}


class DueNotice(NamedTuple):
    """The conditions of one owner and kind that share a notice."""

    prefix: str
    kind: str
    is_end: bool
    conditions: Mapping[Key, Condition]


class Conditions:
    """The current and recent conditions of all owners.

    A condition is a lasting state, such as a failing source, or a series of events, such as losses. Stages report
    conditions through a `Reporter`. Each condition starts as "untold", becomes "told" with its first notice, and is
    "over" once it has stayed away for a while. `Notices` publishes the result of `due`, and saves the conditions so
    that a restart repeats no notice.

    All methods are thread-safe. Only `load` and `save` block.
    """

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store, self._clock = store, clock
        self._change_lock, self._save_lock = threading.Lock(), threading.Lock()
        self._known: dict[Key, Condition] = {}
        self._keys: dict[tuple[str, str], set[Key]] = defaultdict(set)
        """By subject and stream."""
        self._unsaved: set[Key] = set()
        self._unconfirmed: set[Key] = set()
        """The conditions from the last run that this run has not reported. Their causes may be gone."""
        self._logged_at: dict[Key, datetime] = {}
        self._told_at: dict[tuple[str, str, bool], deque[datetime]] = defaultdict(
            lambda: deque(maxlen=_NOTICES_PER_HOUR)
        )
        self.load()

    def load(self) -> None:
        """Load the stored conditions, keeping any unsaved changes."""
        found = stored.load(self._store)
        with self._change_lock:
            for key in {*self._known, *found} - self._unsaved:
                self._set(key, found.get(key))
                self._unsaved.discard(key)
            self._unconfirmed = found.keys() - self._unsaved

    def save(self) -> None:
        """Write the changed conditions. After an error, the next call writes them again."""
        with self._save_lock:
            with self._change_lock:
                changes, self._unsaved = {key: self._known.get(key) for key in self._unsaved}, set()
            try:
                if changes:
                    stored.save(self._store, changes)
            except BaseException:
                with self._change_lock:
                    self._unsaved.update(changes)
                raise

    @property
    def is_saved(self) -> bool:
        """Whether `save` would do nothing."""
        return not self._unsaved

    def has_unsaved_events(self, subject: str, stream: str) -> bool:
        """Whether a loss of this subject, or the first event of another series, may still be unsaved."""
        if (subject, stream) not in self._keys:
            return False
        keys = (
            key
            for key, condition in self.of(subject, stream).items()
            if condition.events == 1 or key.kind == "source-loss"
        )
        return any(key in self._unsaved or self._save_lock.locked() for key in keys)

    def about(self, subject: str = "", stream: str = "") -> Reporter:
        """The reporter for a stored name. A tenant's prefix alone is that tenant, and the empty name the service."""
        return Reporter(self, subject, stream)

    def begin(self, key: Key, text: str, after: timedelta, since: datetime | None) -> None:
        """See `Reporter.begin`."""
        now, text = self._clock.now(), _storable(text)
        with self._change_lock:
            known = self._known.get(key := self._bounded(key))
            if known is None or known.state == "over":
                self._set(key, Condition(text, since or now, now + after, has_returned=known is not None))
            elif known.until is not None or known.text != text:
                self._set(key, replace(known, text=text, until=None))
            self._unconfirmed.discard(key)

    def end(self, subject: str, stream: str, has_ended: Callable[[Key], bool], remark: str = "") -> None:
        """End the subject's lasting states for which `has_ended` is true, and append `remark` to their texts."""
        if (subject, stream) not in self._keys:
            return
        with self._change_lock:
            for key in [key for key in self._keys.get((subject, stream), ()) if has_ended(key)]:
                if (known := self._known[key]).until is None:
                    text = f"{known.text.rstrip('.')}. {remark}" if remark else known.text
                    ended = replace(known, text=text, until=self._clock.now())
                    self._set(key, None if known.state == "untold" else ended)

    def event(self, key: Key, text: str, count: int, *, logs: bool) -> None:
        """See `Reporter.event`."""
        now, text = self._clock.now(), _storable(text)
        with self._change_lock:
            known = self._known.get(key := self._bounded(key))
            if known is None or known.state == "over":
                known = Condition(text, now, now + _NOTICE_DELAY)
            self._set(key, replace(known, text=text, until=now, events=known.events + count))
            if logs := logs and abs(now - self._logged_at.get(key, now - _HOUR)) >= _HOUR:
                self._logged_at[key] = now
        if logs:
            name = shown_url(key.subject) + (f" (stream {key.stream})" if key.stream else "")
            _log.warning("%s: %s (logged at most hourly)", name or key.kind, " ".join(text.split()))

    def of(self, subject: str, stream: str) -> dict[Key, Condition]:
        """The conditions of a subject, with those that have ended in the last week."""
        with self._change_lock:
            return {key: self._known[key] for key in sorted(self._keys.get((subject, stream), ()))}

    def has_described(self, subject: str, stream: str, kind: str) -> bool:
        """See `Reporter.has_described`."""
        since, known = self._clock.now() - _END_DELAY, self.of(subject, stream).items()
        return any(
            key.kind == kind and key.cause and condition.until and condition.until >= since for key, condition in known
        )

    def all(self) -> dict[Key, Condition]:
        """As `of`, for all subjects."""
        with self._change_lock:
            return {key: condition for key, condition in self._known.items() if not key.kind.startswith(_NOTE)}

    def set_note(self, topic: str, stream: str, period: tuple[datetime, datetime] | None) -> None:
        """Keep a period for the next run, or delete it. A note is saved with the conditions, but is never shown.

        `about(stream=stream).stored()` waits until the store has the note.
        """
        note = None if period is None else Condition("", period[0], period[1], period[1], events=1)
        with self._change_lock:
            self._set(Key("", stream, _NOTE + topic, ""), note)

    def notes(self, topic: str) -> dict[str, tuple[datetime, datetime]]:
        """The periods of `set_note`, by stream."""
        with self._change_lock:
            return {
                key.stream: (note.since, note.due_at) for key, note in self._known.items() if key.kind == _NOTE + topic
            }

    def forget(self, prefix: str) -> None:
        """Drop the conditions of a tenant that is gone."""
        with self._change_lock:
            for key in [key for key in self._known if prefix_in(key.subject) == prefix]:
                self._set(key, None)

    def due(self) -> list[DueNotice]:
        """The notices to publish now, after a `save`. Call `mark_told` after each."""
        now = self._clock.now()
        groups: dict[tuple[str, str, bool], dict[Key, Condition]] = defaultdict(dict)
        with self._change_lock:
            for key, condition in list(self._known.items()):
                if key.kind not in KINDS:  # a note, or from a later release
                    continue
                if condition.state == "untold":
                    if condition.due_at <= now and (condition.events or key not in self._unconfirmed):
                        groups[prefix_in(key.subject), key.kind, False][key] = condition
                elif condition.until is None or now - condition.until < _end_delay(key, condition):
                    continue
                elif condition.state == "over":
                    if now - condition.until >= _WEEK:
                        self._set(key, None)
                elif condition.events and condition.events == condition.told_events:
                    # The first notice covered all events.
                    self._set(key, replace(condition, state="over"))
                else:
                    groups[prefix_in(key.subject), key.kind, True][key] = condition
            recent = {
                group: sum(abs(now - told_at) < _HOUR for told_at in self._told_at.get(group, ())) for group in groups
            }
        return [
            DueNotice(*group, dict(sorted(members.items())))
            for group, members in groups.items()
            if recent[group] < _NOTICES_PER_HOUR
        ]

    def mark_told(self, due: DueNotice) -> None:
        """Note that a notice is published. Its conditions may have changed since `due`."""
        now = self._clock.now()
        with self._change_lock:
            self._told_at[due.prefix, due.kind, due.is_end].append(now)
            for key, told in due.conditions.items():
                known = self._known.get(key) or replace(told, until=now)
                if not due.is_end:
                    self._set(key, replace(known, state="told", told_events=told.events))
                elif known.until == told.until:
                    self._set(key, replace(known, state="over"))
                else:
                    anew = replace(known, since=now, due_at=now + _NOTICE_DELAY, state="untold", has_returned=True)
                    self._set(key, replace(anew, events=known.events - told.events, told_events=0))

    def _bounded(self, key: Key) -> Key:
        is_full = key not in self._known and len(self._keys.get(key[:2], ())) >= _MAX_CAUSES
        return key._replace(cause="") if is_full else key

    def _set(self, key: Key, condition: Condition | None) -> None:
        self._unsaved.add(key)
        if condition is not None:
            self._known[key] = condition
            self._keys[key[:2]].add(key)
        elif self._known.pop(key, None) is not None:
            self._logged_at.pop(key, None)
            self._keys[key[:2]].discard(key)
            if not self._keys[key[:2]]:
                del self._keys[key[:2]]


@dataclass(frozen=True, slots=True)
class Reporter:
    """How a source or a stage says what is wrong with one subject. Thread-safe, and it does not block.

    Report as often as you find a fault: `Conditions` decides when a person is told. A `kind` is a key of `KINDS`. A
    `cause` is a constant that tells apart the conditions of one kind. A `text` says what has happened and what to do,
    and holds no secret and nothing of another tenant.
    """

    conditions: Conditions
    subject: str
    stream: str

    def begin(
        self, kind: str, text: str, *, cause: str = "", after: timedelta = _NOTICE_DELAY, since: datetime | None = None
    ) -> None:
        """Report a state that lasts until `end`, even across a restart. No notice is sent if it ends within `after`."""
        self.conditions.begin(self._key(kind, cause), text, after, since)

    def end(self, kind: str, *, cause: str | None = None, remark: str = "") -> None:
        """End a state or, without `cause`, all states of a kind. Cheap enough to call at every poll."""
        self.end_each(lambda key: key.kind == kind and cause in (None, key.cause), remark)

    def end_each(self, has_ended: Callable[[Key], bool], remark: str = "") -> None:
        """End the states for which `has_ended` is true."""
        self.conditions.end(self.subject, self.stream, has_ended, remark)

    def event(self, kind: str, text: str, *, cause: str = "", count: int = 1, logs: bool = True) -> None:
        """Report an event, such as a possible loss. The first causes a notice; a later notice counts the repeats."""
        self.conditions.event(self._key(kind, cause), text, count, logs=logs)

    async def stored(self) -> None:
        """Wait until the store has the subject's events. Call it before a write that would hide their cause."""
        if self.conditions.has_unsaved_events(self.subject, self.stream):
            await asyncio.to_thread(self.conditions.save)

    def has_described(self, kind: str) -> bool:
        """Whether an event of a kind has lately been reported with a cause."""
        return self.conditions.has_described(self.subject, self.stream, kind)

    def _key(self, kind: str, cause: str) -> Key:
        if kind not in KINDS:
            raise ValueError(f"{kind!r} is no kind of condition")
        return Key(self.subject, self.stream, kind, _storable(cause)[:200])


def _end_delay(key: Key, condition: Condition) -> timedelta:
    if condition.events:
        return _END_DELAY_OF_PERIODIC if key.cause in _PERIODIC else KINDS[key.kind].quiet
    return _END_DELAY_AFTER_RETURN if condition.has_returned else _END_DELAY


def _storable(text: str) -> str:
    text = text[:_MAX_CHARACTERS]
    return text if text.isprintable() else "".join(character if character.isprintable() else " " for character in text)
