"""Group commit and backpressure in front of the publish transaction.

What comes while others are being written is the next group, and shares a transaction: so many publishers wait for one
disk together, and one alone waits for nobody.
"""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import accumulate
from typing import NamedTuple

from sardonyx.model import Document
from sardonyx.service.areas.parts import PartSelector
from sardonyx.service.publishing.batch import Batch
from sardonyx.service.publishing.delayed import DelayedMatching
from sardonyx.service.publishing.identity import Incoming
from sardonyx.service.publishing.notices import Notices
from sardonyx.service.publishing.recipients import Recipients
from sardonyx.service.publishing.references import References
from sardonyx.service.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.publishing.suspending import Suspender
from sardonyx.service.publishing.tenant_joins import TenantJoins
from sardonyx.service.tenants.budgets import FairMatcher
from sardonyx.service.tenants.registry import Tenants
from sardonyx.service.tenants.storage import StorageQuota
from sardonyx.store.db.failures import is_disconnect
from sardonyx.store.db.fence import fence_of
from sardonyx.store.documents import arrived, runs
from sardonyx.store.lookup import Lookup
from sardonyx.store.matching import Matches, Select
from sardonyx.store.operator_joins import OperatorJoins
from sardonyx.store.publishing import PublishPolicy, Transaction
from sardonyx.store.records import Published
from sardonyx.store.scope import tenant_of
from sardonyx.store.waiting import is_overtaken
from sardonyx.system.serial_thread import SerialThread

__all__ = ["BusyError", "OnCommit", "Publisher"]

OnCommit = Callable[[Sequence[Published], float], None]
"""Gets a committed group and the seconds that it took, on the event loop."""

_GROUP_DOCUMENTS = 500
_FEW_DOCUMENTS = 32
_GROUP_BYTES = 32 * 1024 * 1024
_WAITING_BYTES = 256 * 1024 * 1024
_UNWRITTEN_SIZE = 2 * 1024 * 1024
"""With tenants, matches of this `Matches.size` are charged and written before further documents are matched."""
_JOINED_BYTES = 1024 * 1024
"""Payloads that are converted together for tenants' joins."""


class _Request(NamedTuple):
    documents: Sequence[Document]
    also: Mapping[str, Sequence[str]] | None
    size: int
    answer: asyncio.Future[list[Published]]
    is_retry: bool = False


class BusyError(Exception):
    """More documents wait to be written than the service keeps; the publisher should come back in a moment."""


class Publisher:
    """Writes documents in groups."""

    def __init__(
        self, population: LiveSubscriptions, tenants: Tenants, joins: OperatorJoins, tenant_joins: TenantJoins,
        delayed: DelayedMatching, notices: Notices, result_copies_bytes: int | None, on_commit: OnCommit,
    ) -> None:  # fmt: skip
        self._store, self._population, self._tenants = population.store, population, tenants
        self._joins, self._tenant_joins, self._delayed, self._notices = joins, tenant_joins, delayed, notices
        self._suspender = Suspender(population.index, tenant_joins, notices.clock)
        self._fair = FairMatcher(population.broker, tenants, self._suspender.withhold)
        self._fair_notices = FairMatcher(population.broker, tenants, self._suspender.withhold, only_filters=True)
        self._with_lookups = population.with_lookups
        self._fair_lookups = FairMatcher(self._with_lookups.broker, tenants, self._withhold, only_filters=True)
        self._parts = PartSelector(population.find, tenants.budget, population.broker)
        self._caught_up = -1
        self._copies_bytes = result_copies_bytes
        self._on_commit = on_commit
        self._thread = SerialThread("sardonyx-publishing")
        self._waiting: deque[_Request] = deque()
        self._waiting_bytes = 0
        self._writing_for: asyncio.AbstractEventLoop | None = None
        """The event loop that hands the thread one group after the other, until nothing waits."""

    def publish(
        self, documents: Sequence[Document], also: Mapping[str, Sequence[str]] | None = None
    ) -> asyncio.Future[list[Published]]:
        """Publish documents; the answer comes when all of them are on the disk.

        `also` names, by the id of a document, subscriptions that are notified whatever they ask for. Raises `BusyError`
        while too much waits.
        """
        if self._waiting_bytes > _WAITING_BYTES:
            raise BusyError(f"documents of {self._waiting_bytes:,} bytes wait to be written")
        loop, size = asyncio.get_running_loop(), 0
        for document in documents:
            size += len(document.payload or b"")
        answer = loop.create_future()
        self._waiting.append(_Request(documents, also, size, answer))
        self._waiting_bytes += size
        if not self._is_writing():
            self._writing_for = loop
            loop.call_soon(self._write_next, loop)  # requests that came together share the first group
        return answer

    def _is_writing(self) -> bool:
        return self._writing_for is not None and not self._writing_for.is_closed()

    def between(self, work: Callable[[], None]) -> None:
        """Do something while nothing is published, and wait for it."""
        self._thread.call(work)

    async def close(self) -> None:
        """Wait until everything is written that was given."""
        while self._is_writing():
            await asyncio.to_thread(self.between, lambda: None)
        await asyncio.to_thread(self.between, self._joins.save)
        # Without the claim, its state may lack what the active service has published.
        if self._store.engine.dialect.name != "postgresql" or fence_of(self._store.engine) is not None:
            for prefixes in self._tenant_joins.unsaved():
                await asyncio.to_thread(self.between, partial(self._tenant_joins.save, prefixes))
        self._thread.close()

    def _write_next(self, loop: asyncio.AbstractEventLoop) -> None:
        """Hand the next group to the thread. A request that is retried makes a group of its own."""
        if not self._waiting:
            self._writing_for = None
            return
        group = [first := self._waiting.popleft()]
        documents, size = len(first.documents), first.size
        while self._waiting and not first.is_retry and documents < _GROUP_DOCUMENTS and size < _GROUP_BYTES:
            group.append(request := self._waiting.popleft())
            documents += len(request.documents)
            size += request.size
        self._waiting_bytes -= size
        try:
            self._thread.post(partial(self._write_for, loop, group))
        except RuntimeError as error:  # closed
            loop.call_soon(self._fail, loop, group, error)

    def _write_for(self, loop: asyncio.AbstractEventLoop, group: list[_Request]) -> None:
        started = time.perf_counter()
        with suppress(RuntimeError):  # the loop is closed, so nobody waits for an answer
            try:
                published = self._write(group)
            except BaseException as error:  # noqa: BLE001  whoever asked gets it
                loop.call_soon_threadsafe(self._fail, loop, group, error)
            else:
                loop.call_soon_threadsafe(self._answer, loop, group, published, time.perf_counter() - started)

    def _answer(
        self, loop: asyncio.AbstractEventLoop, group: list[_Request], published: list[Published], seconds: float
    ) -> None:
        self._write_next(loop)
        end = 0
        for request in group:
            start, end = end, end + len(request.documents)
            if not request.answer.done():
                request.answer.set_result(published[start:end])
        self._on_commit(published, seconds)

    def _fail(self, loop: asyncio.AbstractEventLoop, group: list[_Request], error: BaseException) -> None:
        for request in reversed(group):
            # One request must not fail the others. After a lost connection, what was committed is a duplicate.
            if not request.is_retry and (len(group) > 1 or is_disconnect(error)):
                self._waiting.appendleft(request._replace(is_retry=True))
                self._waiting_bytes += request.size
            elif not request.answer.done():
                request.answer.set_exception(error)
        self._write_next(loop)

    def _write(self, group: Sequence[_Request]) -> list[Published]:
        population, tenants, index = self._population, self._tenants, self._population.index
        documents: list[Document] = []
        also: dict[str, Sequence[str]] = {}
        for request in group:
            documents += request.documents
            also |= request.also or {}
        documents, batch = arrived(documents), None
        for document in documents:
            if isinstance(document, Incoming) or population.profile(document.stream) is not None:
                batch = Batch(documents, population.profile, index.broker.settings.limits)
                break
        quota = StorageQuota(tenants, self._copies_bytes, lambda _, due: self._withhold(due)) if tenants else None
        version, broker = index.version, index.broker
        if version != self._caught_up and is_overtaken(self._store):
            self._delayed.catch_up()
        self._caught_up = version
        self._joins.repair()
        self._tenant_joins.repair()
        try:
            with self._store.writing(publishes=True) as connection:
                select: Select | None = None
                if batch is not None:  # only a profile tells the references and the areas of a document
                    references = References(population.streams, Lookup(connection))
                    recipients = Recipients(references, population.areas, self._parts)
                    select = recipients.select
                if quota is not None and any(map(tenant_of, {each.stream for each in documents})):
                    select = tenants.confined(select or _select_all)
                policy = PublishPolicy(
                    quarantines=True,
                    answers_duplicates=True,
                    select=partial(_select_also, select or _select_all, also) if also else select,
                    result_copies_bytes=self._copies_bytes,
                    document_bytes=broker.settings.limits.document_bytes,
                    allowance=quota,
                )
                transaction = Transaction(connection, policy, version, broker.generation)
                if batch is None:
                    published = [each for run in runs(documents) for each in transaction.publish(run, self._match)]
                else:
                    published = batch.publish(transaction, self._match, references, recipients)
                self._suspender.write(connection)
        except BaseException:
            if quota is not None:
                quota.refund()
            # Joins have met documents that are not there.
            self._joins.restore()
            raise
        if self._tenant_joins.is_used:
            self._tenant_joins.commit(max((each.number or 0 for each in published), default=0))
        if self._suspender.committed():
            self._notices.has_suspensions = True
            self._with_lookups.release()
        return published

    def _match(self, documents: Sequence[Document]) -> Matches:
        if self._tenants:
            count, matches, joined = self._match_some(documents)
            matches.postponed, documents = len(documents) - count, documents[:count]
        else:
            matches, joined = self._fair(documents), None
        if matches.notifications:
            matches.mark_earlier(self._population.broker, documents)
        if self._with_lookups:
            self._with_lookups.add_to(matches, documents, self._store.notification_ids, self._fair_lookups)
        if joined is not None:
            matches.extend(joined)
        return matches

    def _match_some(self, documents: Sequence[Document]) -> tuple[int, Matches, Matches]:
        """Match the first documents; returns how many, what the shared index finds, and what tenants' joins find.

        A tenant's results must fit into memory until they are charged and written. Each document may have one share of
        `output_bytes`, and Python may take four bytes for each. So where there can be results, only a few documents are
        matched at a time, and matching stops once the results that they really have are large.
        """
        shared, joined, join = Matches(), Matches(), None
        documents = documents[:_GROUP_DOCUMENTS]
        if self._tenant_joins.is_used:
            sizes = list(accumulate(len(each.payload or b"") for each in documents))
            documents = documents[: bisect_left(sizes, _JOINED_BYTES) + 1]
            join = self._tenant_joins.joiner(documents, self._suspender.withhold)
        private = {stream for stream in {each.stream for each in documents} if self._tenants.owner_of(stream).tenant_id}
        count = size = 0
        while count < len(documents) and size < _UNWRITTEN_SIZE:
            has_results = join is not None or self._fair.has_transformations
            step = max(1, min(self._fair.shares // 3, _FEW_DOCUMENTS)) if has_results else len(documents)
            some = documents[count : count + step]
            # A tenant's notices must not move the watermark of the operator's joins.
            matches = self._fair([each for each in some if each.stream not in private] if private else some)
            if private:
                matches.extend(self._fair_notices([each for each in some if each.stream in private]))
            shared.extend(matches)
            size += matches.size()
            if join is not None:
                joined.extend(matches := join(count, count + len(some)))
                size += matches.size()
            count += len(some)
        return count, shared, joined

    def _withhold(self, due: dict[str, str]) -> None:
        self._suspender.withhold(due)
        self._with_lookups.withhold(due)


def _select_all(_document: Document, matched: Sequence[str]) -> Sequence[str]:
    return matched


def _select_also(
    select: Select, also: Mapping[str, Sequence[str]], document: Document, matched: Sequence[str]
) -> Sequence[str]:
    ids = select(document, matched)
    extra = [name for name in also.get(document.document_id, ()) if name not in ids]
    return [*ids, *extra] if extra else ids
