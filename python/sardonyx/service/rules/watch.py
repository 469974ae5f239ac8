"""`RuleWatch`: tells people of the documents that their rules cannot read, and keeps second alerts in step."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple

from sardonyx.broker import QuietBroker
from sardonyx.errors import SardonyxError, SubscriptionError
from sardonyx.model import Document
from sardonyx.service.accounts.account import Account
from sardonyx.service.notices.condition_texts import ALERT_GONE
from sardonyx.service.rules import safeguards
from sardonyx.service.rules.coverage import loss_filters, scope_filters
from sardonyx.service.rules.queries import rule_of
from sardonyx.store.reading.history import last_document
from sardonyx.store.scope import prefix_in
from sardonyx.store.service import activity, rule_checks
from sardonyx.store.service.following import DocumentFollower
from sardonyx.store.service.rule_checks import Candidate

__all__ = ["RuleWatch"]

_MOST_RULES = 2000
_SECONDS = 1.0
"""A run starts no further batch after so long, which leaves the CPU to publishing."""
_LISTED = 20
"""The documents that one notice names."""
_BEHIND_FOR = timedelta(hours=1)
_BEHIND = "Documents arrive faster than they are checked for the fields that rules need"
_TOO_MANY = f"Only the oldest {_MOST_RULES:,} rules are checked for unreadable documents and outdated second alerts"


class _Check(NamedTuple):
    """The meaning of one filter in the broker."""

    rule: Candidate
    reason: str
    """Why the rule cannot read the documents that the filter matches; empty for one of its `scope_filters`."""
    stream: str | None
    since: datetime


class _Skipped(NamedTuple):
    """A document that a rule cannot read."""

    document_id: str
    reason: str
    received_at: datetime


_Found = dict[Candidate, dict[int, _Skipped]]
"""For each rule, the documents by their numbers."""


class RuleWatch:
    """Checks all stored documents with a cursor, including the documents from Spark. Use it on the event loop.

    The cursor moves after the notices are stored, so a crash can repeat a notice but not lose it.
    """

    def __init__(self, operator: Account) -> None:
        self._operator = operator
        self._store = operator.store
        self._publishing = operator.stages.publishing
        self._running = asyncio.Lock()
        self._follower = DocumentFollower(self._store)
        self._broker = QuietBroker(operator.settings.broker)
        self._checks: dict[str, _Check] = {}
        self._rules: set[Candidate] = set()
        self._numbers: set[int] = set()
        """The numbers of the rules, and of the first candidate beyond the limit."""
        self._version = 0

    async def run(self) -> None:
        """Apply the changes of subscriptions, and check the new documents."""
        if self._operator.stages.is_displaced:
            return
        async with self._running:
            try:
                # A rule is loaded before any document that has arrived after it is checked.
                end = await asyncio.to_thread(last_document, self._store)
                await self._refresh()
                await self._check_documents(end)
            except BaseException:
                self._follower = DocumentFollower(self._store)
                raise

    async def why_unread(self, account: Account, documents: Sequence[Document]) -> dict[int, str]:
        """By position, why none of an account's rules can read a document. Empty if the account has no rules."""
        async with self._running:
            await self._refresh()
            return await asyncio.to_thread(self._why_unread, account, documents)

    def _why_unread(self, account: Account, documents: Sequence[Document]) -> dict[int, str]:
        prefix = account.scope.prefix
        found = {}
        own = {name: check for name, check in self._checks.items() if check.rule.subscription_id.startswith(prefix)}
        has_rules = any(prefix_in(check.rule.subscription_id) == prefix for check in own.values())
        with account.metered():
            matched = self._broker.match_batch(documents, threads=1).ids() if has_rules else []
        # A paused rule has no checks, but may read the documents when it is resumed.
        streams = {document.stream for document in documents} if matched else ()
        paused = {stream for stream in streams if activity.has_reader(account, stream, only_stopped=True)}
        for position, names in enumerate(matched):
            checks = [own[name] for name in names if name in own]
            reasons = {check.rule: f"a rule leaves it out, because {check.reason}" for check in checks if check.reason}
            if all(check.rule in reasons for check in checks) and (checks or documents[position].stream not in paused):
                unknown = f"no rule reads its format in the stream {documents[position].stream}"
                found[position] = next(iter(reasons.values()), unknown)
        return found

    async def _refresh(self) -> None:
        if (version := await asyncio.to_thread(lambda: self._store.version)) == self._version:
            return
        found = await asyncio.to_thread(self._candidates)
        rules = set(found[:_MOST_RULES])
        self._report_limit("rules", _TOO_MANY if len(found) > _MOST_RULES else None, timedelta())
        if outdated := [name for name, check in self._checks.items() if check.rule not in rules]:
            await asyncio.to_thread(self._broker.unregister, outdated)
            self._checks = {name: check for name, check in self._checks.items() if check.rule in rules}
        for rule in sorted(rules - self._rules):
            try:
                if rule.subscription_id.endswith(safeguards.SUFFIX):
                    await self._align(rule)
                else:
                    await asyncio.to_thread(self._register, rule)
            except (SubscriptionError, ValueError, ArithmeticError) as error:  # a rule's comment may be hand-made
                self._report_unchecked(rule, error.message if isinstance(error, SubscriptionError) else str(error))
        names = {rule.subscription_id for rule in rules}
        for key in self._publishing.conditions.all():
            if key.kind == "subscription-outdated" and key.subject not in names:
                self._publishing.conditions.about(key.subject).end(key.kind, remark=ALERT_GONE)
        self._rules = rules
        self._numbers = {rule.number for rule in found}
        self._version = version

    def _candidates(self) -> list[Candidate]:
        """All subscriptions are read again only if a rule beyond the limit may have moved up."""
        read = partial(rule_checks.candidates, self._store, ending=safeguards.SUFFIX, limit=_MOST_RULES + 1)
        found = read(self._version, self._numbers)
        has_changed = self._numbers != {rule.number for rule in found}
        return read(0, ()) if has_changed and len(self._numbers) > _MOST_RULES else found

    async def _align(self, second: Candidate) -> None:
        """A second alert that was changed after its first alert stays as it is."""
        name = second.subscription_id
        if second.first_version is not None and second.first_version > second.version:
            with suppress(SardonyxError):  # the remaining difference is reported
                await safeguards.catch_up(self._operator, name)
        known = await asyncio.to_thread(self._operator.subscription, name)
        difference = (
            None if known is None else await asyncio.to_thread(safeguards.second_alert_mismatch, self._operator, known)
        )
        if difference is None:
            self._publishing.conditions.about(name).end("subscription-outdated")
        else:
            self._publishing.conditions.about(name).begin("subscription-outdated", difference)

    def _register(self, candidate: Candidate) -> None:
        owner = self._operator.account_of(candidate.subscription_id)
        known = owner.subscription(owner.scope.shown(candidate.subscription_id))
        if known is None or not known.is_active or (rule := rule_of(owner, known)) is None:
            return
        drafts = []
        scopes = [("", draft) for draft in scope_filters(rule)]
        for position, (reason, draft) in enumerate([*loss_filters(owner, rule), *scopes]):
            name = f"{candidate.number} {position}"
            stream = draft.stream and owner.scope.stored_stream(draft.stream)
            drafts.append(replace(draft, subscription_id=name, stream=stream))
            self._checks[name] = _Check(candidate, reason, stream, known.changed_at.replace(microsecond=0))
        for letter in self._broker.register_many(drafts).refused[:1]:
            self._report_unchecked(candidate, letter.message)

    def _report_unchecked(self, rule: Candidate, cause: str) -> None:
        text = f"Documents that lack its fields may go unreported: {cause}"
        self._publishing.conditions.about(rule.subscription_id).event("subscription-warning", text, cause="unchecked")

    async def _check_documents(self, end: int) -> None:
        cursor = await asyncio.to_thread(rule_checks.checked_up_to, self._store)
        last, found = await asyncio.to_thread(self._scan, cursor, end) if self._checks else (end, {})
        for rule, skipped in found.items():
            await self._report(rule, skipped)
        if found:
            await asyncio.to_thread(self._publishing.conditions.save)
        if last > cursor:
            await asyncio.to_thread(rule_checks.set_checked, self._store, last)
        self._report_limit("backlog", _BEHIND if last < end else None, _BEHIND_FOR)

    def _scan(self, cursor: int, end: int) -> tuple[int, _Found]:
        """Check some documents after the cursor. Returns the new cursor too."""
        found: _Found = defaultdict(dict)
        streams = {check.stream for check in self._checks.values() if check.reason}
        deadline = time.monotonic() + _SECONDS
        while cursor < end and time.monotonic() < deadline and (arrivals := self._follower.next_arrivals(cursor)):
            after = cursor
            cursor = min(end, max(arrival.last for arrival in arrivals))
            for row in rule_checks.documents_between(self._store, after, cursor, streams):
                document = Document(row.document_id, row.payload, row.stream or None)
                report = self._broker.match_batch([document], threads=1)
                for error in report.errors.slice(0, 1).to_pylist():
                    text = f"The check of “{row.document_id[:200]}” has failed: {error['message']}"
                    self._publishing.conditions.about().event("rules-unchecked", text, cause="error")
                for name in report.ids()[0]:
                    check = self._checks[name]
                    visible = self._operator.stages.tenants.owner_of(check.rule.subscription_id).scope.streams
                    if check.reason and row.received_at >= check.since and (visible is None or row.stream in visible):
                        found[check.rule].setdefault(
                            row.number, _Skipped(row.document_id[:200], check.reason, row.received_at)
                        )
                if time.monotonic() >= deadline:
                    return row.number, found
        return cursor, found

    async def _report(self, rule: Candidate, skipped: dict[int, _Skipped]) -> None:
        listed = list(skipped.values())[:_LISTED]
        lines = [f"It has left out “{document.document_id}”, because {document.reason}." for document in listed]
        reporter = self._publishing.conditions.about(rule.subscription_id)
        reporter.event("subscription-incomplete", " ".join(lines[:3]), count=len(skipped), logs=False)
        if rule.is_from_console and await asyncio.to_thread(self._has_reader, rule):
            lines += [f"It has left out {len(skipped) - _LISTED:,} more."] if len(skipped) > _LISTED else []
            await self._publishing.report_to_reader(rule.subscription_id, rule.version, listed[0].received_at, lines)

    def _has_reader(self, rule: Candidate) -> bool:
        """Whether a rule is delivered to a person. A program would take the notice for a match."""
        known = self._operator.subscription(rule.subscription_id)
        endpoint = None if known is None or known.endpoint is None else self._operator.endpoint(known.endpoint)
        opened = (
            None
            if endpoint is None or endpoint.channel is None
            else self._operator.stages.channels.get(endpoint.channel)
        )
        return opened is not None and opened.channel.transport.makes_digests

    def _report_limit(self, cause: str, text: str | None, after: timedelta) -> None:
        if text is None:
            self._publishing.conditions.about().end("rules-unchecked", cause=cause)
        else:
            self._publishing.conditions.about().begin("rules-unchecked", text, cause=cause, after=after)
