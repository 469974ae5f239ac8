"""Publishes the service's messages to the operator and to tenants, as documents in their stream `notices`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from xml.sax.saxutils import escape, quoteattr

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.joins.output import (
    HOT_KEY,
    UNCERTAIN_RESULT,
    UNFINDABLE_NAME,
    UNREADABLE_VALUE,
    JoinWarning,
)
from sardonyx.model import Document, notification_id
from sardonyx.publishing.conditions import CONDITION_ID, READER_NOTICE_ID
from sardonyx.publishing.intake.reader import REPAIRED
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.clock import Clock
from sardonyx.service.notices.condition_texts import (
    endpoint_label,
    name_of,
    readable_sizes,
    subject_labels,
    text_of,
    title_of,
)
from sardonyx.service.notices.conditions import KINDS, Conditions, DueNotice
from sardonyx.service.notices.remedies import SUSPENSION_REMEDY
from sardonyx.service.tenants.registry import Owner, Tenants
from sardonyx.store import suspension
from sardonyx.store.details import Outage
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import StoredSubscription
from sardonyx.store.scope import NOTICES, Scope, tenant_of
from sardonyx.store.service.delivery import endpoints
from sardonyx.store.service.maintenance.counting import Silence
from sardonyx.store.suspension import Suspension

__all__ = ["TIE", "Notices", "has_tie"]

_log, _notice_log = logging.getLogger("sardonyx"), logging.getLogger("sardonyx.notices")

Publish = Callable[[Sequence[Document], Mapping[str, Sequence[str]]], Awaitable[object]]

TIE = (
    "Equal timestamps have prevented a pair, or decided a step of NEXT. NEXT needs a later partner, so give the "
    "documents finer timestamps. Two documents that both match the left block pair at equal timestamps only if WHERE "
    "compares them, for example their ids with x != y."
)

_SKIPPED_PER_DAY = 3
_LAST_SKIPPED = (
    "You get no further message about unreadable documents today. The alert's owner can find them in the console."
)

_STREAM_TOPICS = ("area", "bypassed", "references", "skipped", "unrecognised", "unwrapped", "whole")
"""The topics of `Streams.warn` that have no dead letter, and concern no single subscription."""

_JOIN_WARNINGS = {
    "belated_reply": (
        "An absence of the subscription {} may be false: a document with its key and a timestamp in its window came "
        "only after it was reported. Raise joins.grace to the delay of that document's publisher."
    ),
    "hot_key": f"The subscription {{}} is getting slow. {HOT_KEY}.",
    "tie": f"The subscription {{}} may miss documents. {TIE}",
    "uncertain_result": f"The subscription {{}} has published an uncertain result. {UNCERTAIN_RESULT}.",
    "unfindable_name": f"The subscription {{}} may miss a name in a text. {UNFINDABLE_NAME}.",
    "unreadable_value": f"The subscription {{}} may have given a wrong answer. {UNREADABLE_VALUE}.",
}


class Notices:
    """Turns conditions, warnings and suspensions into notices for their owners.

    The id of a notice is derived from its subject and the start of its fault, so reporting the same fault again
    publishes nothing, even after a restart. Methods take ids in their stored form, with the tenant's prefix, and must
    run on the event loop.
    """

    def __init__(self, population: LiveSubscriptions, tenants: Tenants, clock: Clock, publish: Publish) -> None:
        self._population, self._store = population, population.store
        self._tenants, self._clock, self._publish = tenants, clock, publish
        self.conditions = Conditions(self._store, clock)
        self._suspensions_lock, self._conditions_lock = asyncio.Lock(), asyncio.Lock()
        self._stalled: set[tuple[str | None, datetime]] = set()
        population.streams.listeners.append(self._about_document)

    def _about_document(self, document: Document, topic: str, remark: str, subscription_id: str | None) -> None:
        """Record a warning from `Streams.warn` as a condition. Thread-safe."""
        text = f"{document.document_id[:200]!r}: {remark}" if document.document_id else remark
        if subscription_id is not None:
            text = text.replace(f" of {subscription_id!r}", "")  # the condition's heading has the alert's name
            text = text.replace(subscription_id, self._tenants.owner_of(subscription_id).scope.shown(subscription_id))
            kind = "subscription-repeat" if topic == "once_per" else "subscription-warning"
            self.conditions.about(subscription_id).event(kind, text, cause=topic, logs=False)
        elif topic in _STREAM_TOPICS or topic.startswith(REPAIRED):
            self.conditions.about("", document.stream or "").event("stream-warning", text, cause=topic, logs=False)

    async def report_conditions(self) -> None:
        """Publish the due notices about conditions that have begun or ended."""
        async with self._conditions_lock:
            for due in self.conditions.due():
                if (owner := self._tenants.get(tenant_of(due.prefix))) is None:
                    self.conditions.forget(due.prefix)
                    continue
                # The notice's id derives from the stored times, so that it is not published again after a crash.
                await asyncio.to_thread(self.conditions.save)
                await self._publish_due(owner, due)
                self.conditions.mark_told(due)
            if not self.conditions.is_saved:
                await asyncio.to_thread(self.conditions.save)

    async def _publish_due(self, owner: Owner, due: DueNotice) -> None:
        (key, first), noun = next(iter(due.conditions.items())), KINDS[due.kind].noun
        labels = await asyncio.to_thread(subject_labels, self._store, due.conditions)
        about = {"kind": f"{due.kind}-ended" if due.is_end else due.kind, "title": title_of(due, labels)}
        about |= {noun: name_of(key)} if noun else {}
        about |= {"cause": key.cause} if due.kind == "dead-letters" else {}
        identity = "\n".join(f"{key} {condition.since.isoformat()}" for key, condition in due.conditions.items())
        name = CONDITION_ID + notification_id(owner.scope.stored(about["kind"]), identity)
        await self._publish_once(owner, about, first.since, text_of(due, labels), [], name)
        _notice_log.info("notice%s: %s", f" for tenant {owner.tenant_id}" if owner.tenant_id else "", about["title"])

    async def about_endpoint(self, kind: str, endpoint_id: str, since: datetime, answer: str) -> None:
        """Report that an endpoint fails, is paused, or may have got a message twice."""
        owner, reporter = self._tenants.owner_of(endpoint_id), self.conditions.about(endpoint_id)
        if kind == "endpoint-repeat":
            reporter.event(kind, f"A message was sent again after an attempt without an answer: {answer}", logs=False)
            return
        name = owner.scope.shown(endpoint_id)
        label = f"The endpoint {name}"
        for row in await asyncio.to_thread(endpoints.named, self._store, [endpoint_id]):
            label = endpoint_label(row)
            if row.owner is None:
                failure = f"Sending to {row.recipient} has failed: {answer}" if row.recipient else answer
                reporter.begin("endpoint-unreachable", failure, cause=kind, since=since)
        text = f"{label} has not accepted notifications since {since:%Y-%m-%d %H:%M} UTC: {answer}"
        text += "\nCheck the address and its server" + (", and then resume it." if kind == "endpoint-paused" else ".")
        await self._publish_once(owner, {"kind": kind, "endpoint": name}, since, text, [])

    async def about_silence(self, silence: Silence) -> None:
        """Notify a subscription that no document has matched it for too long."""
        owner = self._tenants.owner_of(silence.subscription_id)
        name, since = owner.scope.shown(silence.subscription_id), silence.since
        text = (
            f"No document has matched the subscription “{await self._shown_name(owner, name)}” since "
            f"{since:%Y-%m-%d %H:%M} UTC.\nIf you expected one, check that documents still arrive in the same format."
        )
        await self._publish_once(
            owner, {"kind": "subscription-silent", "subscription": name}, since, text, [silence.subscription_id]
        )

    async def about_skipped(self, subscription_id: str, version: int, since: datetime, lines: Sequence[str]) -> None:
        """Notify a rule, and no other subscription, of the documents that it cannot read.

        A rule gets only a few such notices on one UTC day, and the last says so. Their ids keep count across restarts.
        """
        owner = self._tenants.owner_of(subscription_id)
        about = {"kind": "subscription-skipped", "subscription": owner.scope.shown(subscription_id)}
        text = "\n".join(["This alert may have missed something.", *lines, "Please check these documents by hand."])
        for count in range(1, _SKIPPED_PER_DAY + 1):
            name = READER_NOTICE_ID + notification_id(subscription_id, f"{version} {self._clock.now().date()} {count}")
            text += f"\n{_LAST_SKIPPED}" if count == _SKIPPED_PER_DAY else ""
            if await self._publish_once(owner, about, since, text, [subscription_id], name):
                return

    async def about_join(self, warning: JoinWarning) -> None:
        """Report a warning about a join to its owner. The notice is not delivered as a notification of that join."""
        owner = self._tenants.owner_of(warning.subject)
        name = owner.scope.shown(warning.subject)
        about = _about_warning(warning.kind, name)
        text = _JOIN_WARNINGS[warning.kind].format(await self._shown_name(owner, name))
        if warning.kind in ("belated_reply", "uncertain_result", "unreadable_value"):
            day = self._clock.now().replace(hour=0, minute=0, second=0, microsecond=0)
            await self._publish_once(owner, about, day, text, [])
        elif (known := await asyncio.to_thread(Queries(self._store, scope=owner.scope).subscription, name)) is not None:
            # The notice's id derives from the time of the registration, so each registration gets only one.
            await self._publish_once(owner, about, known.changed_at, text, [])

    async def about_stalled_sources(self, outages: Sequence[Outage]) -> None:
        """Report the sources that joins have stopped waiting for, once for each outage."""
        self._stalled &= {(outage.source, outage.since) for outage in outages}
        for outage in (outage for outage in outages if (outage.source, outage.since) not in self._stalled):
            owner = self._tenants.owner_of(outage.source or "")
            name = shown_url(owner.scope.shown(outage.source or ""))
            text = (
                f"{replace(outage, source=name)} It has made no progress for joins.hold_timeout, so totals and NEXT "
                "no longer wait for it and are marked as uncertain, and its backlog may be late. Absences that await "
                "its documents keep waiting, until it has caught up or is removed."
            )
            await self._publish_once(owner, {"kind": "source-stalled", "source": name}, outage.since, text, [])
            _log.warning("%s", _printable(text))
            self._stalled.add((outage.source, outage.since))

    async def report_suspensions(self) -> None:
        """Notify tenants of suspended subscriptions, with one notice for each cause, sent once to each endpoint.

        A call also waits for any earlier call to finish.
        """
        async with self._suspensions_lock:
            if self._population.has_suspensions:
                await self._report_untold()

    async def _report_untold(self) -> None:
        self._population.has_suspensions = False
        try:
            groups: dict[tuple[Owner, datetime, str], list[Suspension]] = {}
            for suspended in await asyncio.to_thread(suspension.untold, self._store):
                owner = self._tenants.owner_of(suspended.subscription_id)
                groups.setdefault((owner, suspended.since, suspended.reason), []).append(suspended)
            for (owner, _, _), group in groups.items():
                await self._report_suspended(owner, group)
        except BaseException:
            self._population.has_suspensions = True
            raise

    async def _report_suspended(self, owner: Owner, group: Sequence[Suspension]) -> None:
        first = group[0]
        name = owner.scope.shown(first.subscription_id)
        shown = await self._shown_name(owner, name)
        others = f", with {len(group) - 1:,} more" if len(group) > 1 else ""
        text = f"The subscription {shown} is suspended{others}: {first.reason}. {SUSPENSION_REMEDY}"
        if any(suspended.delay_seconds is not None for suspended in group):
            text += " Documents that still waited for its delay may not have been matched."
        _log.warning("tenant %s: %s", owner.tenant_id, _printable(text))
        by_endpoint = {suspended.endpoint: suspended.subscription_id for suspended in reversed(group)}
        about = {"kind": "subscription-suspended", "subscription": name}
        await self._publish_once(owner, about, first.since, text, list(by_endpoint.values()))
        names = [suspended.subscription_id for suspended in group]
        await asyncio.to_thread(suspension.mark_told, self._store, names, self._clock.now())

    async def _shown_name(self, owner: Owner, subscription_id: str) -> str:
        return await asyncio.to_thread(Queries(self._store, scope=owner.scope).shown_name, subscription_id)

    async def _publish_once(
        self, owner: Owner, about: dict[str, str], since: datetime, text: str, subscription_ids: Sequence[str],
        name: str | None = None,
    ) -> bool:  # fmt: skip
        """Publish a notice with the id `name`, unless it exists. The default id derives from `about` and `since`.

        `subscription_ids` get the notice regardless of their queries. Returns whether the notice is new.
        """
        attributes = {**about, "since": since.isoformat()}
        given = " ".join(f"{name}={quoteattr(_printable(value))}" for name, value in attributes.items())
        lines = "\n".join(map(_printable, readable_sizes(text).split("\n")))
        payload = f"<notice {given}>{escape(lines)}</notice>".encode("utf-8", "replace")
        name = name or _document_id(owner.scope, about, since)
        if await asyncio.to_thread(Queries(self._store, scope=owner.scope).document_number, NOTICES, name) is not None:
            return False
        notice = Document(name, payload, owner.scope.stored_stream(NOTICES))
        await self._publish([notice], {name: subscription_ids})
        return True


def has_tie(queries: Queries, known: StoredSubscription) -> bool:
    """Whether an account has the notice of a tie for one of its subscriptions. It blocks."""
    name = _document_id(queries.scope, _about_warning("tie", known.subscription.subscription_id), known.changed_at)
    return queries.document_number(NOTICES, name) is not None


def _about_warning(kind: str, name: str) -> dict[str, str]:
    return {"kind": f"subscription-{kind.replace('_', '-')}", "subscription": name}


def _document_id(scope: Scope, about: Mapping[str, str], since: datetime) -> str:
    return notification_id(scope.stored(about["kind"]), "\n".join([*about.values(), since.isoformat()]))


def _printable(text: str) -> str:
    """Replace unprintable characters by spaces, so that XML can hold the text."""
    return "".join(character if character.isprintable() else " " for character in text)
