"""`Watch`: looks for the faults that no stage reports at the moment when they happen."""

from __future__ import annotations

import asyncio
import shutil
import threading
from collections.abc import Mapping
from datetime import timedelta

from sardonyx.publishing.clocks import PROFILE_DATE
from sardonyx.service.intake.stage import ROOM_BYTES
from sardonyx.service.notices.condition_texts import ENDPOINT_GONE, SOURCE_GONE
from sardonyx.service.notices.conditions import KINDS, Reporter
from sardonyx.service.wiring import Stages
from sardonyx.store.charsets import MOVE_TO_UTF8, charset_of
from sardonyx.store.scope import tenant_of
from sardonyx.store.service import watched
from sardonyx.store.service.conditions import Condition, Key
from sardonyx.store.service.delivery import endpoints

__all__ = ["Watch"]

_HELD_FOR = timedelta(minutes=15)
"""For so long a deadline may be overdue, or documents may wait for joins, before their owner is told."""
_JOINS_WAITING = (
    "Documents are ahead of a source that is behind, failing or seldom polled, and wait in the store so that they do "
    "not fill the join state. Their joins notify when that source has caught up. Filters are not delayed"
)
_WARNING_BYTES = (3 * ROOM_BYTES, 2 * 2**30)
"""The disk is filling when a tenth of it is left, but within these bounds."""
_LISTED = 5
_HELD_BACK_SECONDS = 300
_HELD_BACK = "An open PostgreSQL transaction has made notifications, and later ones wait. The log names its process"
_CRASHED = (
    "The service was killed, or lost its store. It has lost no accepted document, but the messages that it was "
    "sending are sent again, so they may arrive twice"
)
_UNDELIVERED = (
    "The undelivered notifications of all your endpoints have exceeded the quota backlog_bytes, so those of this "
    "endpoint up to number {} were deleted. It loses more until it is resumed, repaired or removed, or has caught up"
)
_REWOUND = (
    "PostgreSQL has lost the notifications after number {}, as in a failover or a restore, and perhaps documents and "
    "subscriptions too. Restart the service, and set the cursors of your clients back to that number"
)


class Watch:
    """Reports to the service's `Conditions`. For the event loop."""

    def __init__(self, stages: Stages) -> None:
        self._stages, self._store, self._conditions = stages, stages.store, stages.publishing.conditions
        self._service, self._looking = self._conditions.about(), asyncio.Lock()
        self._last_letter: int | None = None
        """None until the first look."""
        self._rewinds = 0
        self._saving, self._is_closed = threading.Lock(), False
        """The thread of a cancelled look may outlast `close`."""

    async def look(self) -> None:
        """Report what is wrong now, and end what is over."""
        async with self._looking:
            known = {key: each for key, each in self._conditions.all().items() if each.until is None}
            self._sources(known)
            self._deadlines(known)
            self._join_queues(known)
            if (log := self._stages.log).rewinds != self._rewinds:
                self._rewinds = log.rewinds
                self._service.event("store-rewound", _REWOUND.format(log.rewound_to), logs=False)
            if log.held_seconds() > _HELD_BACK_SECONDS:
                self._service.begin("delivery-held", _HELD_BACK, after=timedelta())
            else:
                self._service.end("delivery-held")
            await asyncio.to_thread(self._look_at_store, known)
            await self._stages.publishing.look_for_bypasses()
            await asyncio.to_thread(self._stages.joins.report_backlogs)

    def close(self) -> None:
        """Record that the service stops in order. It blocks."""
        with self._saving:
            self._is_closed = True
            if self._last_letter is not None:
                last = self._stages.publishing.last_document
                watched.save(self._store, watched.Watched(self._last_letter, is_running=False, last_document=last))

    def report_loss(self, endpoint_id: str, last: int) -> None:
        """Report that an endpoint's undelivered notifications up to a number were deleted for its tenant's quota."""
        self._conditions.about(endpoint_id).event("endpoint-loss", _UNDELIVERED.format(last))

    def _unsaved_losses(self) -> None:
        """Report the losses that retention had committed when the service was killed, and that have no condition."""
        known = {key.subject: loss.text for key, loss in self._conditions.all().items() if key.kind == "endpoint-loss"}
        for row in endpoints.load(self._store):
            if row.gap_up_to is not None and known.get(row.endpoint_id) != _UNDELIVERED.format(row.gap_up_to):
                self.report_loss(row.endpoint_id, row.gap_up_to)

    def _save(self, last_letter: int) -> None:
        with self._saving:
            if not self._is_closed:
                watched.save(self._store, watched.Watched(last_letter, is_running=True))
                self._last_letter = last_letter

    def _look_at_store(self, known: Mapping[Key, Condition]) -> None:
        self._disk()
        self._encoding()
        self._endpoints(known)
        self._letters()

    def _sources(self, known: Mapping[Key, Condition]) -> None:
        if not (supervisor := self._stages.supervisor).is_running:
            return
        for runner in supervisor.runners:
            runner.check_progress()
        if of_sources := [key for key in known if key.kind in KINDS and KINDS[key.kind].noun == "source"]:
            followed = {each.key for each in supervisor.runners}
            for key in (each for each in of_sources if each[:2] not in followed):
                self._end(key, remark=SOURCE_GONE)

    def _deadlines(self, known: Mapping[Key, Condition]) -> None:
        if (overdue := self._stages.joins.status.overdue) is None:
            return
        for owner, outages in overdue.items():
            advice = "The notifications come when these sources have caught up, or are removed"
            text = " ".join([*map(str, outages[:_LISTED]), advice])
            self._conditions.about(owner).begin("deadlines-held", text, after=_HELD_FOR)
        for key in (each for each in known if each.kind == "deadlines-held" and each.subject not in overdue):
            self._end(key)

    def _join_queues(self, known: Mapping[Key, Condition]) -> None:
        owners = self._stages.joins.status.owners_with_queued()
        for owner in owners:
            self._conditions.about(owner).begin("joins-waiting", _JOINS_WAITING, after=_HELD_FOR)
        for key in known:
            if key.kind == "joins-waiting" and key.subject not in owners:
                self._end(key)

    def _disk(self) -> None:
        folder, (least, most) = self._stages.settings.data, _WARNING_BYTES
        room = self._stages.publishing.free_bytes()
        room += self._store.reusable_bytes() if room < most else 0
        is_filling = room < most and room < max(least, shutil.disk_usage(folder).total // 10)
        advice = "Free some space, or give the streams a lower keep_days and restart"
        if room < ROOM_BYTES:
            text = f"No document is accepted, and sources wait, while delivery from {folder} goes on. {advice}"
            self._service.begin("disk-full", text, after=timedelta())
        else:
            self._service.end("disk-full")
        if not is_filling:
            self._service.end("disk-filling")
        elif room >= ROOM_BYTES:
            text = f"{room >> 20:,} MiB are left for {folder}, and publishing stops at {ROOM_BYTES >> 20} MiB. {advice}"
            self._service.begin("disk-filling", text)

    def _encoding(self) -> None:
        charset = charset_of(self._store.engine.dialect)
        if charset.name == "UTF8":
            self._service.end("store-encoding")
            return
        lost = "ids and results with other characters" if charset.is_limited else "rows that are not in UTF-8"
        text = f"Its encoding is {charset.name}, so {lost} become dead letters; {MOVE_TO_UTF8}"
        self._service.begin("store-encoding", text, after=timedelta())

    def _endpoints(self, known: Mapping[Key, Condition]) -> None:
        """`Notices.about_endpoint` begins these conditions a moment before the store shows the failure."""
        if not (own := {key: each for key, each in known.items() if key.kind == "endpoint-unreachable"}):
            return
        rows = {row.endpoint_id: row for row in endpoints.named(self._store, (key.subject for key in own))}
        for key, condition in own.items():
            if (row := rows.get(key.subject)) is not None and row.failing_since is not None:
                self._reporter(key).begin(key.kind, condition.text, cause=key.cause)
            elif condition.due_at <= self._stages.clock.now():
                self._end(key, remark=ENDPOINT_GONE if row is None else "")

    def _letters(self) -> None:
        if self._last_letter is None:
            before = watched.load(self._store)
            self._save(before.last_letter)
            if before.is_running:
                self._service.event("service-interrupted", _CRASHED, logs=False)
                self._unsaved_losses()
        while not self._is_closed and (
            found := watched.letters_after(self._store, self._last_letter or 0, PROFILE_DATE)
        ):
            for prefix, kind, advised_stream, count, _, stream, document_id, message in found:
                # The operator's own ids may look like those of a tenant.
                owner = prefix if self._stages.tenants.get(tenant_of(prefix)) else ""
                where = [repr(document_id[:200])] if document_id else []
                where += [f"in the stream {stream.removeprefix(owner)}"] if stream else []
                text = f"{' '.join(where)}: {message[:500]}" if where else message[:500]
                # Advice about a stream's clock has its own condition, so that no other dead letter displaces it.
                reporter = self._conditions.about(owner, advised_stream or "")
                reporter.event("dead-letters", text, cause=kind, count=count, logs=False)
            self._last_letter = max(each.last for each in found)  # they are counted, even if saving fails
            self._conditions.save()
            self._save(self._last_letter)

    def _reporter(self, key: Key) -> Reporter:
        return self._conditions.about(key.subject, key.stream)

    def _end(self, key: Key, remark: str = "") -> None:
        self._reporter(key).end(key.kind, cause=key.cause, remark=remark)
