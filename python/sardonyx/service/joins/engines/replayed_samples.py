"""`ReplayedSamples`: the included samples of the join that a replay rebuilds."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from sardonyx.model import Document
from sardonyx.publishing.identity import content_id
from sardonyx.store import Store
from sardonyx.store.joins import included_samples

__all__ = ["ReplayedSamples"]


class ReplayedSamples:
    """Gives a replay the samples, and keeps their published copies from it, so that each counts once.

    Only the first equal document is the copy of a sample. Further ones count like any repeated document.
    """

    def __init__(self, store: Store, subscription: int) -> None:
        self._store = store
        with store.reading() as connection:
            rows = included_samples.of_join(connection, subscription)
        self.numbers = [row.number for row in rows]
        self.new_copies: dict[int, int] = {}
        """By the number of a sample, that of the copy which this replay has found."""
        self._ids = {row.number: included_samples.id_in_join(row) for row in rows}
        self._copies = {row.published_copy: row.number for row in rows}
        """By the number of a copy, that of its sample."""
        self._skipped_ids: dict[int, str] = {}
        """By the number of a sample, the id of the copy that this replay has skipped."""
        self._awaited: dict[str | None, dict[str, int]] = {}
        """By stream and digest, the samples without a copy."""
        for row in rows:
            if row.published_copy is None:
                self._awaited.setdefault(row.stream, {})[row.digest] = row.number

    def read(self) -> Iterator[tuple[int, Document]]:
        """The samples with their numbers, oldest first."""
        return included_samples.read(self._store, self.numbers)

    def without_copies(self, stored: Iterable[tuple[int, Document]]) -> Iterator[tuple[int, Document]]:
        """Some published documents with their numbers, except the copies of samples."""
        for number, document in stored:
            awaited = None if number in self._copies else self._awaited.get(document.stream)
            if awaited and (sample := awaited.pop(content_id(document.payload or b""), None)):
                self.new_copies[sample] = number
                self._copies[number] = sample
            if number in self._copies:
                self._skipped_ids[self._copies[number]] = document.document_id
            else:
                yield number, document

    def with_copies_among(self, document_ids: Container[str]) -> set[str]:
        """The ids of the samples whose skipped copies have one of some ids."""
        return {self._ids[sample] for sample, name in self._skipped_ids.items() if name in document_ids}
