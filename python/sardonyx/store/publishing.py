"""The publish transaction: deduplicate, match, select recipients, write, and keep documents for delayed matching."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

import sqlalchemy as sa

from sardonyx import errors
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.store import notifications, tables
from sardonyx.store.contents import Allowance, share_results, write_derived
from sardonyx.store.db.database import Database
from sardonyx.store.documents import arrived, quarantine, refusal, write_documents, write_letters
from sardonyx.store.matching import Matches, Select
from sardonyx.store.notifications import Backlog, FanOut, Row
from sardonyx.store.records import Published
from sardonyx.store.waiting import let_wait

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

_ByCause = dict[str | None, list[Notification]]


@dataclass(frozen=True, slots=True)
class PublishPolicy:
    """Where the callers of the transaction differ."""

    quarantines: bool = False
    """Whether a refused or malformed document is kept in its dead letter, which leaves its id free for a repair.
    Otherwise a malformed document is stored like any other."""
    answers_duplicates: bool = False
    """Whether the recipients of a duplicate are looked up."""
    select: Select = lambda _document, ids: ids
    """Called once for each new document. Ids that it adds get a notification without a result."""
    result_copies_bytes: int | None = None
    """Past this size of their copies, the equal results of a document are stored once."""
    document_bytes: int | None = None
    """A larger document is refused before it is written, which would take several copies of it."""
    allowance: Allowance | None = None
    """Decides what is written for each owner, and shares results in place of `result_copies_bytes`."""
    at_a_time: Callable[[], int] | None = None
    """How many documents to match next; what they cause is written before further ones are matched."""


@contextmanager
def transaction(database: Database, policy: PublishPolicy, version: int, generation: int = 0) -> Iterator[Transaction]:
    """Commits what is published in it, or nothing. The subscriptions that match are at least of this `version`."""
    with database.writing(publishes=True) as connection:
        yield Transaction(connection, policy, version, generation)


@dataclass(frozen=True, slots=True)
class Transaction:
    """An open publish transaction, for one thread."""

    connection: sa.Connection
    policy: PublishPolicy
    version: int
    generation: int

    def publish(self, run: Sequence[Document], match: Callable[[Sequence[Document]], Matches]) -> list[Published]:
        """Publish documents with distinct ids (see `documents.runs`); `match` gets those that are new."""
        run, published = arrived(run), list[Published]()
        while (start := len(published)) < len(run):
            count = len(run) if self.policy.at_a_time is None else self.policy.at_a_time()
            published += self._publish(run[start : start + count], match)
        return published

    def _publish(self, run: Sequence[Document], match: Callable[[Sequence[Document]], Matches]) -> list[Published]:
        connection, allowance = self.connection, self.policy.allowance
        refused = {each.document_id: letter for each in run if (letter := self._refusal(each)) is not None}
        storable = [each for each in run if each.document_id not in refused]
        numbers, duplicates, conflicts = write_documents(connection, storable)
        refused.update((str(letter.document_id), letter) for letter in conflicts)
        matches = match([each for each in run if each.document_id in numbers])
        if self.policy.quarantines:
            refused.update(self._withdraw_unreadable(numbers, matches))
        letters = [each for each in matches.letters if each.document_id not in refused]
        letters = letters if allowance is None else allowance.admit_letters(connection, letters)
        backlog, new = Backlog.read(connection), [each for each in run if each.document_id in numbers]
        notified = self._notify(new, numbers, matches, backlog, letters)
        undecided: dict[str, list[DeadLetter]] = {}
        for letter in letters:
            undecided.setdefault(letter.document_id or "", []).append(letter)
        write_letters(connection, [(numbers.get(name), each) for name, own in undecided.items() for each in own])
        let_wait(connection, numbers.values(), self.version, backlog.shortest_delay)

        def answer(document: Document) -> Published:
            name = document.document_id
            about = (name, document.stream, self.generation)
            if name in numbers:
                return Published(*about, numbers[name], notified[name], undecided=tuple(undecided.get(name, ())))
            if name in refused:
                return Published(*about, refused=refused[name], dead_letter=self._refuse(document, refused[name]))
            is_wanted = self.policy.answers_duplicates
            ids = notifications.recipients(connection, duplicates[name], with_held=False) if is_wanted else ()
            return Published(*about, duplicates[name], tuple(ids), is_duplicate=True)

        return list(map(answer, run))

    def _refusal(self, document: Document) -> DeadLetter | None:
        size, limit = len(document.payload or b""), self.policy.document_bytes
        if limit is None or size <= limit:
            return refusal(document)
        message = f"bytes of a document: {size} given, the setting document_bytes allows {limit}"
        return DeadLetter("limit", message, document_id=document.document_id)

    def _withdraw_unreadable(self, numbers: dict[str, int], matches: Matches) -> dict[str, DeadLetter]:
        """Take malformed documents out of the table and of `numbers`; finding them first would parse all twice."""
        letters = [each for each in matches.letters if each.subscription_id is None and each.kind in _UNREADABLE]
        unreadable = {str(each.document_id): each for each in letters if each.document_id in numbers}
        if unreadable:
            delete = sa.delete(tables.document).where(tables.document.c.number == sa.bindparam("gone"))
            self.connection.execute(delete, [{"gone": numbers.pop(name)} for name in unreadable])
        return unreadable

    def _refuse(self, document: Document, letter: DeadLetter) -> int | None:
        if self.policy.quarantines:
            return quarantine(self.connection, document, letter)
        write_letters(self.connection, [(None, letter)])
        return None

    def _notify(
        self, new: Sequence[Document], numbers: Mapping[str, int], found: Matches, backlog: Backlog,
        letters: list[DeadLetter],
    ) -> dict[str, tuple[str, ...]]:  # fmt: skip
        """Write the notifications in the order of their documents; returns the recipients of each.

        Those that the allowance refuses are added to `letters`.
        """
        caused = _by_cause(found.notifications, numbers)
        notified: dict[str, tuple[str, ...]] = {}
        rows: list[Row] = []
        fan_outs: list[FanOut] = []

        def number_of(each: Notification) -> int | None:
            return None if each.notification_id in found.earlier else numbers.get(each.document_id)

        def admitted(stream: str | None, own: list[Row]) -> list[Row]:
            if self.policy.allowance is None:
                return share_results(self.connection, own, self.policy.result_copies_bytes)
            own, refused = self.policy.allowance.admit(self.connection, stream, own)
            letters.extend(refused)
            return own

        def add(own: list[Row]) -> None:
            for earlier in fan_outs:
                rows.extend(earlier.rows())
            fan_outs.clear()
            rows.extend(own)

        for document in new:
            name, number = document.document_id, numbers[document.document_id]
            complete, results = caused.get(name, []), found.results.get(name, {})
            covered = [each.subscription_id for each in complete if number_of(each) == number]
            plain = found.ids.get(name, ())
            matched = [*covered, *plain] if covered else plain
            ids = self.policy.select(document, matched)
            if ids is matched:
                ids = plain
            elif covered:
                chosen, has_row = set(ids), set(covered)
                complete = [each for each in complete if number_of(each) != number or each.subscription_id in chosen]
                ids = [each for each in ids if each not in has_row]
            if complete or results:
                own = _rows(complete, number_of) + [(number, name, each, results.get(each), None) for each in ids]
                add(own := admitted(document.stream, own))
                notified[name] = tuple(row[2] for row in own)
                continue
            if self.policy.allowance is not None:
                ids = [row[2] for row in admitted(document.stream, FanOut(number, name, ids).rows())]
            notified[name] = tuple(ids)
            if ids:
                fan_outs.append(FanOut(number, name, ids))
        if None in caused:
            add(own := admitted(None, _rows(caused[None], number_of)))
            told = {row[1] for row in own}
            self._keep_derived([each for each in found.derived if each.document_id in told], caused, numbers)
        notifications.append(self.connection, backlog, rows, fan_outs)
        return notified

    def _keep_derived(self, derived: Sequence[Document], caused: _ByCause, numbers: Mapping[str, int]) -> None:
        if numbers:
            made_by = {each.notification_id: numbers[name] for name in numbers for each in caused.get(name, ())}
            last = max(numbers.values())  # stands in where a derived document led to another
            origins = {each.document_id: made_by.get(each.document_id, last) for each in caused[None]}
            write_derived(self.connection, [each for each in derived if each.document_id in origins], origins)


def _by_cause(found: Sequence[Notification], numbers: Mapping[str, int]) -> _ByCause:
    """Notifications by the new document that caused them; under None those of derived documents."""
    caused: _ByCause = {}
    for each in found:
        name: str | None = each.document_id
        if name not in numbers:
            # The last block of a join may have found an earlier document.
            name = max((own for own in each.documents if own in numbers), key=numbers.__getitem__, default=None)
        caused.setdefault(name, []).append(each)
    return caused


def _rows(found: Sequence[Notification], number_of: Callable[[Notification], int | None]) -> list[Row]:
    return [
        (number_of(each), each.document_id, each.subscription_id, each.result, each.notification_id) for each in found
    ]
