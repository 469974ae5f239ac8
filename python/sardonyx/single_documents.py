"""One document, or one advance of time, on its way through a broker without Arrow.

The stages are those of `document_batches`, and so is their state. Only the calls of the core differ: they take scalars
and return tuples, since making the tables of a batch costs many times as much as joining a small document.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import repeat
from typing import Any

from sardonyx import _core
from sardonyx.document_batches import Batches
from sardonyx.errors import DocumentError
from sardonyx.fields import Fields
from sardonyx.fields.broker_fields import BrokerFields
from sardonyx.inputs import payloads
from sardonyx.inputs.repair import Repairer
from sardonyx.joins.engine import JoinEngine, Objects
from sardonyx.joins.file_times import FileTimes
from sardonyx.joins.output import sharing
from sardonyx.joins.reception import unnamed
from sardonyx.losses import LossLog
from sardonyx.model import DeadLetter, Document, Hit, Notification
from sardonyx.notification_ids import NotificationIds
from sardonyx.notification_objects import letters_of, of_document
from sardonyx.reports import PublishReport
from sardonyx.setting_values import MatcherName

__all__ = ["Singles"]

_NO_MATCH = PublishReport((), (), 1)
_NOTHING_DUE = PublishReport((), (), 0)


class Singles:
    """Publishes single documents and advances time for one `Broker`. Thread-safe."""

    def __init__(
        self, batches: Batches, engine: JoinEngine, repairer: Repairer, matcher: MatcherName, has_hits: bool,
        losses: LossLog, file_times: FileTimes, fields: BrokerFields,
    ) -> None:  # fmt: skip
        self._batches = batches
        self._engine = engine
        self._index = engine.index
        self._repairer = repairer
        self._matcher = matcher
        self._has_hits = has_hits
        self._losses = losses
        self._file_times = file_times
        self._fields = fields

    def publish(self, given: Document | DeadLetter, ids: NotificationIds, fields: Fields | None) -> PublishReport:
        """As `Broker.publish`."""
        if isinstance(given, DeadLetter):
            return self._unreadable([given], fields)
        batches, engine, document = self._batches, self._engine, given
        is_joined = engine.has_joined or batches.joins(view := self._index.view())
        letters: list[DeadLetter] = []
        if is_joined:
            if engine.rebuilt:
                return self._with_rebuilt(given, ids, fields)
            if self._repairer.is_on:
                document = self._repairer.document(document)
            if document.modified is not None:
                (document,) = self._file_times.dated([document])
            if not document.document_id.isascii():
                letters = unnamed([document])
            timing = batches.clock.checked_timing(batches.reception.timing(document), document.stream)
        try:
            payload, stream, name, now_us = payloads.single(document)
        except DocumentError as error:
            if batches.watch.is_waiting:
                batches.watch.see_documents([document], has_matched=False)
            return self._unreadable([DeadLetter.of(error), *letters], fields)

        reader = None if fields is None else fields._reader
        if is_joined:
            (place,) = (document.named_after and ids.places([document])) or (0,)
            now_us = time.time_ns() // 1000 if now_us is None else now_us
            answer, found = engine.join_one(
                document, payload, place, timing, now_us, self._matcher, self._has_hits, reader
            )
        else:
            found = None
            answer = self._index.answer(payload, stream, now_us, self._matcher, self._has_hits, reader, view, 1)
            if answer[3] and (repaired := self._repairer.payload(payload, name)) != payload:
                answer = self._index.answer(repaired, stream, now_us, self._matcher, self._has_hits, reader, view, 1)
        subscription_ids, _, _, errors, _ = answer
        if batches.watch.is_waiting:
            batches.watch.see(payload, stream, has_matched=bool(subscription_ids or (found and found[0].notifications)))

        notifications = _notifications(answer, given, ids) if subscription_ids else []
        if errors:
            letters = self._advised(letters_of(errors, name), payload) + letters
        if found is not None:
            report = self._report(notifications, letters, 1, [found], ids)
        else:
            report = PublishReport(tuple(notifications), tuple(letters), 1) if notifications or letters else _NO_MATCH
        if batches.unreturned or report.dead_letters:
            report = self._completed(report)
        return report if fields is None else self._with_fields(report, fields, answer, name)

    def advance(self, target: datetime | timedelta | None, ids: NotificationIds) -> PublishReport:
        """As `Broker.advance`."""
        now_us = time.time_ns() // 1000
        advances = self._batches.clock.advances(target)
        found = [self._engine.advance_objects(time_us, now_us, stream_sets) for time_us, stream_sets in advances]
        return self._completed(self._report([], [], 0, filter(None, found), ids) if any(found) else _NOTHING_DUE)

    def _report(
        self, notifications: list[Notification], letters: list[DeadLetter], documents: int, found: Iterable[Objects],
        ids: NotificationIds,
    ) -> PublishReport:  # fmt: skip
        """The report of a call, with what joins have found and the matches of the documents that they published."""
        repetitions = 0
        derived: list[Document] = []
        for joined, view in found:
            notifications += joined.notifications
            letters += joined.dead_letters
            repetitions += joined.repetitions
            if not joined.derived:
                continue
            derived += joined.derived
            matches: list[Notification] = []
            for siblings, start, end in sharing(joined.budgets):
                for document in joined.derived[start:end]:
                    payload, stream, name, now_us = payloads.single(document)
                    given = (payload, stream, now_us, self._matcher, self._has_hits)
                    answer = self._index.answer(*given, None, view, siblings)
                    matches += _notifications(answer, document, ids)
                    letters += letters_of(answer[3], name)
            notifications += joined.with_uncertainties(matches)
        return PublishReport(tuple(notifications), tuple(letters), documents, repetitions, tuple(derived))

    def _completed(self, report: PublishReport) -> PublishReport:
        """The report after the results that earlier calls could not return. Its losses are logged."""
        if self._batches.unreturned:
            reports = [*self._batches.take_unreturned(), report]
            parts: dict[str, Any] = {
                name: tuple(item for each in reports for item in getattr(each, name))
                for name in ("notifications", "dead_letters", "derived")
            }
            report = replace(report, **parts)
        self._losses.dead_letters(report.dead_letters)
        return report

    def _advised(self, letters: list[DeadLetter], payload: bytes | str) -> list[DeadLetter]:
        first = letters[0]
        if first.subscription_id is None and (advice := self._repairer.advice_for(first, payload)):
            letters[0] = replace(first, message=first.message + advice)
        return letters

    def _unreadable(self, letters: list[DeadLetter], fields: Fields | None) -> PublishReport:
        values = None if fields is None else dict.fromkeys(fields.names)
        return self._completed(PublishReport((), tuple(letters), 1, fields=values))

    def _with_fields(
        self, report: PublishReport, fields: Fields, answer: _core.Answer, document_id: str | None
    ) -> PublishReport:
        values, letters = self._fields.of_answer(fields, answer, document_id)
        self._losses.field_letters(letters)
        found = (report.notifications, report.dead_letters + letters)
        return PublishReport(*found, report.documents, report.repetitions, report.derived, values)

    def _with_rebuilt(self, document: Document, ids: NotificationIds, fields: Fields | None) -> PublishReport:
        """The outputs of several join states are merged as tables. Only the service makes such states."""
        report = self._completed(self._batches.publish_many([document], ids, 1, None, None, 1))
        if fields is None:
            return report
        try:
            payload, stream, name, now_us = payloads.single(document)
        except DocumentError:
            return replace(report, fields=dict.fromkeys(fields.names))
        given = (self._repairer.check(payload)[0], stream, now_us, self._matcher, False, fields._reader)
        answer = self._index.answer(*given, self._index.view(), 1)
        return self._with_fields(report, fields, answer, name)


def _notifications(answer: _core.Answer, document: Document, ids: NotificationIds) -> list[Notification]:
    subscription_ids, results, hits, _, _ = answer
    own_hits: Iterable[tuple[Hit, ...]] = repeat(())
    if hits is not None:
        distinct = [Hit(*row) for row in hits[0]]
        own_hits = [tuple(distinct[place] for place in places) for places in hits[1]]
    made_ids = ids.make_list(ids.identity(document), subscription_ids, document.stream)
    return of_document(document.document_id, subscription_ids, made_ids, results, own_hits)
