"""Publishing: a document, its notifications and the answer, in one transaction.

What comes while others are being written is the next group, and shares a transaction: so many publishers wait for one
disk together, and one alone waits for nobody.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import TypeAlias

import sqlalchemy as sa

from sardonyx import errors
from sardonyx.broker import Broker
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.service.subscriptions import LiveSubscriptions
from sardonyx.store import Store, batches, tables
from sardonyx.store.documents import Match, let_wait, match_here, refusal, runs, write_documents, write_news
from sardonyx.store.join_state import JoinMemory
from sardonyx.store.records import Published
from sardonyx.store.store import version_of

__all__ = ["BusyError", "Publisher"]

_GROUP_DOCUMENTS = 500
_GROUP_BYTES = 32 * 1024 * 1024
_WAITING_BYTES = 256 * 1024 * 1024
_FEW = 32
"""So many documents are matched faster one by one than as a batch."""

_UNREADABLE = {
    kind
    for cls in (
        errors.NotWellFormedError,
        errors.EncodingError,
        errors.LimitError,
        errors.DoctypeForbiddenError,
        errors.UnreadEntityError,
        errors.MissingPayloadError,
    )
    for kind in cls.kinds
}
"""Documents that nothing can be said about; joins refuse others, which filters have received."""

_Found: TypeAlias = dict[str, list[Notification | Match]]
"""Notifications by the id of their document."""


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
        self,
        store: Store,
        population: LiveSubscriptions,
        joins: JoinMemory,
        on_news: Callable[[], None],
        observe: Callable[[float], None],
    ) -> None:
        self._store = store
        self._population = population
        self._joins = joins
        self._on_news = on_news
        self._observe = observe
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
        self._thread.shutdown()

    async def _write_all(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            while self._waiting:
                group = self._next_group()
                try:
                    published = await loop.run_in_executor(self._thread, self._write, group)
                except Exception as error:  # noqa: BLE001  whoever asked gets it
                    await self._write_singly(group, error)
                    continue
                self._on_news()
                start = 0
                for request in group:
                    end = start + len(request.documents)
                    if not request.answer.done():
                        request.answer.set_result(published[start:end])
                    start = end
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

    async def _write_singly(self, group: list[_Request], error: Exception) -> None:
        """What one request did wrong must not be the fault of the others."""
        loop = asyncio.get_running_loop()
        # A database that was restarted closes all connections. What it has already is a duplicate now.
        is_lost = isinstance(error, sa.exc.DBAPIError) and error.connection_invalidated
        for request in group:
            try:
                if len(group) == 1 and not is_lost:
                    raise error
                published = await loop.run_in_executor(self._thread, self._write, [request])
            except Exception as own:  # noqa: BLE001  whoever asked gets it
                if not request.answer.done():
                    request.answer.set_exception(own)
            else:
                self._on_news()
                if not request.answer.done():
                    request.answer.set_result(published)

    def _write(self, group: Sequence[_Request]) -> list[Published]:
        started = time.perf_counter()
        documents = [document for request in group for document in request.documents]
        also = {name: names for request in group for name, names in request.also.items()}
        published: list[Published] = []
        self._joins.repair()
        try:
            with self._store.writing() as connection:
                match_here(connection)
                for run in runs(documents):
                    published += _write_run(connection, run, self._population, also)
        except BaseException:
            # Joins have met documents that are not there.
            self._joins.restore()
            raise
        self._observe(time.perf_counter() - started)
        return published


def _size(documents: Sequence[Document]) -> int:
    return sum(len(document.payload or b"") for document in documents)


def _write_run(
    connection: sa.Connection, run: Sequence[Document], population: LiveSubscriptions, also: Mapping[str, Sequence[str]]
) -> list[Published]:
    """Write and match documents with different ids, in a transaction that somebody else commits."""
    broker, version = population.broker, population.index.version
    generation = broker.generation
    letters = {document.document_id: letter for document in run if (letter := refusal(document)) is not None}
    storable = [document for document in run if document.document_id not in letters]
    numbers, _, differing = write_documents(connection, storable)
    letters.update((str(letter.document_id), letter) for letter in differing)
    new = [document for document in storable if document.document_id in numbers]
    found, faults, many = _match(broker, new)
    unreadable = {
        str(fault.document_id): fault for fault in faults if fault.subscription_id is None and fault.kind in _UNREADABLE
    }
    if unreadable:
        # It may come again, repaired, under the same id.
        gone = [numbers[name] for name in unreadable]
        connection.execute(sa.delete(tables.document).where(tables.document.c.number.in_(gone)))
        letters.update(unreadable)
    notified = _chosen([each for each in new if each.document_id not in unreadable], found, population, also)
    for document in new:
        if document.document_id in many:
            names = population.select(document, many[document.document_id])
            many[document.document_id] = names
            # A notice is written at once for those it is about, whether they ask for it or not.
            told_at_once = also.get(document.document_id, ())
            later = [each for each in names if each not in told_at_once]
            batches.keep(connection, numbers[document.document_id], later)
    told = [each for names in notified.values() for each in names]
    joined = _joined(new, told)
    rest = [fault for fault in faults if fault.document_id not in unreadable]
    write_news(
        connection,
        [(numbers.get(each.document_id), each) for each in told],
        [(numbers.get(fault.document_id or ""), fault) for fault in rest],
    )
    if population.has_delays:
        accepted = [number for name, number in numbers.items() if name not in unreadable]
        let_wait(connection, accepted, version, version_of(connection))
    answers = []
    for document in run:
        name = document.document_id
        answer = Published(name, document.stream, generation)
        if name in letters:
            letter = replace(letters[name], document_id=name)
            answer = replace(answer, refused=letter, dead_letter=_keep(connection, document, letter))
        elif name in numbers:
            answer = replace(
                answer,
                number=numbers[name],
                subscriptions=tuple(many.get(name, ())) or tuple(each.subscription_id for each in joined.get(name, ())),
                undecided=tuple(fault for fault in rest if fault.document_id == name),
            )
        else:
            answer = _repeated(connection, answer)
        answers.append(answer)
    return answers


def _match(broker: Broker, documents: Sequence[Document]) -> tuple[_Found, list[DeadLetter], dict[str, Sequence[str]]]:
    """Notifications by document, dead letters, and the subscriptions of documents that very many are notified of."""
    found: _Found = {}
    if broker.index.view().joins:
        report = broker.publish_many(documents)
        for each in report:
            found.setdefault(each.document_id, []).append(each)
        return found, list(report.dead_letters), {}
    letters: list[DeadLetter] = []
    many: dict[str, Sequence[str]] = {}
    for name, ids, results in _answers(broker, documents, letters):
        if len(ids) > batches.MANY and not results:
            many[name] = ids
        elif ids:
            found[name] = [Match(name, who, results.get(who)) for who in ids]
    # Those with a fault were answered last.
    in_order = {each.document_id: found[each.document_id] for each in documents if each.document_id in found}
    return in_order, letters, many


def _answers(
    broker: Broker, documents: Sequence[Document], letters: list[DeadLetter]
) -> Iterator[tuple[str, Sequence[str], Mapping[str, str]]]:
    """For each document its id, the subscriptions that it satisfies, and what transformations made of it."""
    rest = documents
    if len(documents) <= _FEW:
        rest = []
        for document in documents:
            try:
                said = broker.results(document)
            except errors.SardonyxError:
                # A report says of each subscription what went wrong.
                rest.append(document)
            else:
                made = {who: result for who, result in said if result is not None}
                yield document.document_id, [who for who, _ in said], made
    if rest:
        names = [document.document_id for document in rest]
        report = broker.match_batch(rest)
        letters += report.dead_letters(names)
        yield from zip(names, report.ids(), report.results(), strict=True)


def _chosen(
    new: Sequence[Document], found: _Found, population: LiveSubscriptions, also: Mapping[str, Sequence[str]]
) -> _Found:
    """The notifications of each document that somebody wants."""
    for document in new:
        if document.document_id in found:
            own = found[document.document_id]
            names = [each.subscription_id for each in own]
            chosen = population.select(document, names)
            if len(chosen) != len(names):
                wanted = set(chosen)
                found[document.document_id] = [each for each in own if each.subscription_id in wanted]
        for name in also.get(document.document_id, ()):
            own = found.setdefault(document.document_id, [])
            if name not in {each.subscription_id for each in own}:
                own.append(Match(document.document_id, name))
    return found


def _joined(new: Sequence[Document], told: Sequence[Notification | Match]) -> _Found:
    """The notifications that each document brought about.

    The last block of a join may have found a document that came earlier: then it is the last new one of the others.
    """
    found: _Found = {document.document_id: [] for document in new}
    for each in told:
        name = each.document_id
        if name not in found:
            name = next((own for own in reversed(found) if own in each.documents), name)
        found.setdefault(name, []).append(each)
    return found


def _keep(connection: sa.Connection, document: Document, letter: DeadLetter) -> int:
    """Write the dead letter of a document that is not stored, once however often it comes; returns its number."""
    table = tables.dead_letter
    payload = (
        document.payload.encode("utf-8", "surrogatepass") if isinstance(document.payload, str) else document.payload
    )
    row = {
        "kind": letter.kind,
        "message": letter.message,
        "line": letter.line,
        "column": letter.column,
        "document_id": None if refusal(document) else document.document_id,
        "stream": None if refusal(document) else document.stream or "",
        "payload": payload,
    }
    same = sa.select(table.c.number).where(*(table.c[name].is_not_distinct_from(value) for name, value in row.items()))
    known = connection.scalar(same.limit(1)) if row["document_id"] is not None else None
    return known or int(connection.execute(sa.insert(table).values(row).returning(table.c.number)).scalar_one())


def _repeated(connection: sa.Connection, answer: Published) -> Published:
    """The answer for a document that is there already."""
    known, told = tables.document.c, tables.notification.c
    asked = sa.select(known.number).where(
        known.stream == (answer.stream or ""), known.document_id == answer.document_id
    )
    number = connection.scalar(asked)
    names = list(
        connection.scalars(sa.select(told.subscription_id).where(told.document == number).order_by(told.number))
    )
    names += batches.waiting(connection, number)
    return replace(answer, number=number, subscriptions=tuple(names), is_duplicate=True)
