"""`FirstPoll`: for a source with `notify_backlog: false`, decides which documents are stored without notifying."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.profiles.profile import read_time
from sardonyx.publishing.identity import Incoming, backlog_of, incoming
from sardonyx.service.sources.context import Shared
from sardonyx.service.sources.memory import Memory
from sardonyx.store import sources
from sardonyx.store.outcomes import DocumentOutcomes

__all__ = ["FirstPoll"]

_logger = logging.getLogger("sardonyx")
_UNSTATED_VALIDITY = timedelta(days=7)
"""An alert that states no expiry counts as in force for so long after it was issued."""


class FirstPoll:
    """The first poll of a source, which a restart or a failure of the store may interrupt. Its methods block.

    Without `begin`, it marks old documents that a later poll has found.
    For one thread at a time.
    """

    def __init__(self, shared: Shared, memory: Memory) -> None:
        self._shared, self._memory, self._key = shared, memory, (memory.source_id, memory.stream)
        self._references = shared.intake.references
        self._reporter = shared.intake.conditions.about(*self._key)
        self._is_resumed = False
        self.is_over = False
        """Whether documents notify again. `end` has yet to record that."""

    def begin(self, asked_at: datetime) -> None:
        """Call it before each attempt publishes anything, with the time at which the source was asked."""
        if (since := self._memory.backlog_since) is None:
            sources.begin_backlog(self._shared.store, *self._key, asked_at)
            self._memory.backlog_since = self._memory.first_polled_at = asked_at
        elif not self._is_resumed:
            self._is_resumed = True
            _logger.warning(
                "the first poll of %s was interrupted, or the source has moved; only what has appeared there since %s "
                "UTC notifies", shown_url(self._memory.source_id), f"{since:%Y-%m-%d %H:%M:%S}",
            )  # fmt: skip

    def end(self) -> None:
        """Record that the poll is complete, and log how many documents it has withheld."""
        self.is_over, self._memory.backlog_since = True, None
        if count := sources.end_backlog(self._shared.store, *self._key):
            _logger.info(
                "the first poll of %s has stored its backlog without notifying (notify_backlog: false); documents: %s",
                shown_url(self._memory.source_id), f"{count:,}",
            )  # fmt: skip

    def mark(self, documents: Sequence[Document]) -> list[Document]:
        """New documents, each after those that it refers to, with `backlog_of` set where they must not notify."""
        references, now = self._references, self._shared.clock.now()
        marked: list[Document] = []
        notifying: set[tuple[str | None, str]] = set()
        for given in documents:
            read = incoming(given, references.streams.profile(given.stream), self._shared.settings.broker.limits)
            if not isinstance(read, Incoming):
                read = Incoming(read.document_id, read.payload, read.stream, read.timestamp)
            stated, referenced = references.stated_ids(read)
            # Whoever has got an alert must get its updates and its cancellation too.
            follows = bool(referenced) and (not notifying.isdisjoint(referenced) or self._follows_stored(read))
            if follows or self._is_new(read) or self._is_in_force(read, now):
                notifying.update(stated)
                marked.append(read)
            else:
                marked.append(replace(read, backlog_of=self._key))
        self._report_undated([each for each in marked if backlog_of(each)])
        return marked

    def _report_undated(self, withheld: Sequence[Document]) -> None:
        """Joins date a document without a timestamp by its arrival, so its deadlines lie ahead however old it is."""
        if read := self._shared.intake.undated_for_joins(withheld):
            text = (
                "joins read documents of the backlog that have no timestamp, and take them for new, so absences may be "
                "reported for old documents. Name their timestamps in broker.joins.timestamps"
            )
            if read[0].stream in self._references.streams.by_arrival:
                text = (
                    "the stream has `clock: arrival`, so joins take the documents of the backlog for new ones: they "
                    "count towards totals, and absences may be reported for them"
                )
            self._reporter.event("source-warning", text, cause="undated backlog", count=len(read))

    def _follows_stored(self, document: Document) -> bool:
        numbers = [each.number for each in self._references.of(document)]
        return len(DocumentOutcomes(self._references.lookup.source).withheld(numbers)) < len(numbers)

    def _is_new(self, document: Incoming) -> bool:
        """Whether it has appeared while the poll was interrupted."""
        since, issued = self._memory.backlog_since, (document.facts and document.facts.timestamp) or document.timestamp
        return self._is_resumed and since is not None and issued is not None and issued.timestamp() > since.timestamp()

    def _is_in_force(self, document: Document, now: datetime) -> bool:
        profile = self._references.streams.profile(document.stream)
        try:
            if profile is None or profile.feed is not None:  # a stream may mix RSS and Atom
                profile = Profile.of_feed(document.payload or b"") or profile
            if profile is None and Profile.load("cap").facts(document.payload or b"", brief=True).is_recognised:
                profile = Profile.load("cap")
            if profile is None or not profile.document.end:
                return False
            payloads = [each.payload for each in self._references.wrapped(document)] or [document.payload or b""]
            return any(_is_valid(profile, payload, now) for payload in payloads)
        except SardonyxError:  # publishing makes a dead letter of it
            return False


def _is_valid(profile: Profile, payload: bytes | str, now: datetime) -> bool:
    """Whether an alert has not expired, in any of its parts. A feed entry is an alert only if it has an expiry."""
    tree = _core.Document.parse(payload, {"json_documents": True})
    found: list[Any] = [tree.evaluate(path, profile.prefixes()) for path in profile.document.end]
    texts = [node["value"].strip() for nodes in found if isinstance(nodes, list) for node in nodes]
    if ends := list(filter(None, map(read_time, filter(None, texts)))):
        return max(ends) > now
    facts = profile.facts(payload, brief=True)
    is_alert = bool(texts) if profile.feed is not None else facts.is_recognised
    return is_alert and (facts.timestamp is None or facts.timestamp + _UNSTATED_VALIDITY > now)
