"""Group commit and backpressure in front of the publish transaction.

What comes while others are being written is the next group, and shares a transaction: so many publishers wait for one
disk together, and one alone waits for nobody.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from sardonyx.model import Document
from sardonyx.service.areas.parts import PartSelector
from sardonyx.service.publishing.batch import Batch
from sardonyx.service.publishing.delayed import DelayedMatching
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
from sardonyx.store.documents import arrived
from sardonyx.store.lookup import Lookup
from sardonyx.store.matching import Matches
from sardonyx.store.operator_joins import OperatorJoins
from sardonyx.store.publishing import PublishPolicy, transaction
from sardonyx.store.records import Published
from sardonyx.store.waiting import is_overtaken

__all__ = ["BusyError", "OnCommit", "Publisher"]

OnCommit = Callable[[Sequence[Published], float], None]
"""Gets a committed group and the seconds that it took, on the event loop."""

_GROUP_DOCUMENTS = 500
_FEW_DOCUMENTS = 32
_GROUP_BYTES = 32 * 1024 * 1024
_WAITING_BYTES = 256 * 1024 * 1024


@dataclass(slots=True)
class _Request:
    documents: Sequence[Document]
    also: Mapping[str, Sequence[str]]
    answer: asyncio.Future[list[Published]]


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
        self._thread = ThreadPoolExecutor(1, "sardonyx-publishing")
        self._waiting: deque[_Request] = deque()
        self._waiting_bytes = 0
        self._writer: asyncio.Task[None] | None = None

    async def publish(
        self, documents: Sequence[Document], also: Mapping[str, Sequence[str]] | None = None
    ) -> list[Published]:
        """Publish documents; the answer comes when all of them are on the disk.

        `also` names, by the id of a document, subscriptions that are notified whatever they ask for. Raises `BusyError`
        while too much waits.
        """
        if self._waiting_bytes > _WAITING_BYTES:
            raise BusyError(f"documents of {self._waiting_bytes:,} bytes wait to be written")
        request = _Request(documents, also or {}, asyncio.get_running_loop().create_future())
        self._waiting.append(request)
        self._waiting_bytes += _size(documents)
        if self._writer is None:
            self._writer = asyncio.create_task(self._write_all())
        return await request.answer

    def between(self, work: Callable[[], None]) -> None:
        """Do something while nothing is published, and wait for it."""
        self._thread.submit(work).result()

    async def close(self) -> None:
        """Wait until everything is written that was given."""
        if self._writer is not None:
            await self._writer
        await asyncio.to_thread(self.between, self._joins.save)
        # Without the claim, its state may lack what the active service has published.
        if self._store.engine.dialect.name != "postgresql" or fence_of(self._store.engine) is not None:
            for prefixes in self._tenant_joins.unsaved():
                await asyncio.to_thread(self.between, partial(self._tenant_joins.save, prefixes))
        self._thread.shutdown()

    async def _write_all(self) -> None:
        try:
            while self._waiting:
                await self._answer(self._next_group())
        finally:
            self._writer = None

    def _next_group(self) -> list[_Request]:
        group: list[_Request] = []
        documents = size = 0
        while self._waiting and (not group or (documents < _GROUP_DOCUMENTS and size < _GROUP_BYTES)):
            request = self._waiting.popleft()
            group.append(request)
            documents += len(request.documents)
            size += _size(request.documents)
        self._waiting_bytes -= size
        return group

    async def _answer(self, group: list[_Request], may_retry: bool = True) -> None:
        try:
            committed, seconds = await asyncio.wrap_future(self._thread.submit(self._write, group))
        except Exception as error:  # noqa: BLE001  whoever asked gets it
            for request in group:
                # One request must not fail the others. After a lost connection, what was committed is a duplicate.
                if may_retry and (len(group) > 1 or is_disconnect(error)):
                    await self._answer([request], may_retry=False)
                elif not request.answer.done():
                    request.answer.set_exception(error)
            return
        self._on_commit(committed, seconds)
        published = iter(committed)
        for request in group:
            own = [next(published) for _ in request.documents]
            if not request.answer.done():
                request.answer.set_result(own)

    def _match(self, documents: Sequence[Document]) -> Matches:
        # A tenant's notices must not move the watermark of the operator's joins.
        tenants = self._tenants
        private = {stream for stream in {each.stream for each in documents} if tenants.owner_of(stream).tenant_id}
        matches = self._fair([each for each in documents if each.stream not in private] if private else documents)
        if private:
            matches.extend(self._fair_notices([each for each in documents if each.stream in private]))
        if matches.notifications:
            matches.mark_earlier(self._population.broker, documents)
        if self._with_lookups:
            self._with_lookups.add_to(matches, documents, self._store.notification_ids, self._fair_lookups)
        if self._tenant_joins.is_used:
            matches.extend(self._tenant_joins.publish(documents, self._suspender.withhold))
        return matches

    def _at_a_time(self) -> int:
        """So few documents that a tenant's results for them fit into memory until they are charged and written.

        Each document may have one share of `output_bytes`, and Python may take four bytes for each.
        """
        if self._tenant_joins.is_used or self._fair.has_transformations:
            return max(1, min(self._fair.shares // 3, _FEW_DOCUMENTS))
        return _GROUP_DOCUMENTS

    def _withhold(self, due: dict[str, str]) -> None:
        self._suspender.withhold(due)
        self._with_lookups.withhold(due)

    def _write(self, group: Sequence[_Request]) -> tuple[list[Published], float]:
        started = time.perf_counter()
        population = self._population
        documents = arrived([document for request in group for document in request.documents])
        batch = Batch(documents, population.profile)
        also = {name: names for request in group for name, names in request.also.items()}

        def select(document: Document, matched: Sequence[str]) -> Sequence[str]:
            ids = choose(document, matched)
            extra = [name for name in also.get(document.document_id, ()) if name not in ids]
            return [*ids, *extra] if extra else ids

        index = self._population.index
        tenants = self._tenants
        quota = StorageQuota(tenants, self._copies_bytes, lambda _, due: self._withhold(due)) if tenants else None
        policy = PublishPolicy(
            quarantines=True,
            answers_duplicates=True,
            select=select,
            result_copies_bytes=self._copies_bytes,
            document_bytes=population.broker.settings.limits.document_bytes,
            allowance=quota,
            at_a_time=self._at_a_time if tenants else None,
        )
        version = index.version
        if version != self._caught_up and is_overtaken(self._store):
            self._delayed.catch_up()
        self._caught_up = version
        self._joins.repair()
        self._tenant_joins.repair()
        try:
            with transaction(self._store, policy, version, index.broker.generation) as publishing:
                references = References(population.streams, Lookup(publishing))
                recipients = Recipients(references, population.areas, self._parts)
                choose = self._tenants.confined(recipients.select)
                published = batch.publish(publishing, self._match, references, recipients)
                self._suspender.write(publishing.connection)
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
        return published, time.perf_counter() - started


def _size(documents: Sequence[Document]) -> int:
    return sum(len(document.payload or b"") for document in documents)
