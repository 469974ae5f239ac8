"""Matching a batch for `sardonyx match`. What was found stays in Arrow; only what is shown becomes an object."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast

import pyarrow as pa

from sardonyx.broker import Broker
from sardonyx.cli import common
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.fields import Fields
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import DOCUMENTS, Batch
from sardonyx.inputs.files import with_hints
from sardonyx.inputs.payloads import sorted_matches, subscription_lists
from sardonyx.model import DeadLetter, Document, Hit
from sardonyx.reports import MATCHES_SCHEMA, MatchReport, MatchResult
from sardonyx.subscriptions.unreadable import UnreadableTally
from sardonyx.tables.converter import document_letters, field_tally, parsed_rows
from sardonyx.tables.texts import as_texts

if TYPE_CHECKING:
    from sardonyx.profiles import Profile

__all__ = ["BatchMatcher", "Matched"]

_MOST_ROWS = 16_384
_MOST_MATCHES = 200_000


@dataclass
class Matched:
    """What became of the documents of a batch."""

    batch: Batch
    report: MatchReport
    letters: dict[int, list[DeadLetter]] = field(default_factory=lambda: defaultdict(list))
    """By row: why the document, or a subscription on it, could not be processed."""
    failed: set[int] = field(default_factory=set)
    """The rows that could not be parsed."""
    field_errors: dict[int, list[dict[str, Any]]] = field(default_factory=lambda: defaultdict(list))
    """By row: its rows of `MatchReport.field_errors`."""
    selections: dict[int, list[MatchResult]] = field(default_factory=dict)
    """By row: the subscriptions with the nodes that they selected, where these were asked for."""
    uncertainties: dict[str, str] = field(default_factory=dict)
    """By the id of a derived document: why the notification that has published it may be false."""

    @cached_property
    def matches(self) -> pa.RecordBatch:
        """`MatchReport.matches`, sorted by document and subscription."""
        return sorted_matches(self.report.matches)

    @cached_property
    def values(self) -> list[dict[str, str | None]]:
        """The fields of each row as texts, by their names; empty for a row that could not be parsed."""
        if (fields := self.report.fields) is None:
            return [{}] * len(self.batch)
        rows = enumerate(zip(*(as_texts(column).to_pylist() for column in fields.columns), strict=True))
        names = fields.column_names
        return [{} if row in self.failed else dict(zip(names, each, strict=True)) for row, each in rows]

    def parsed(self) -> pa.Array:
        """The rows that could be parsed."""
        return parsed_rows(self.report)

    def rows_with_errors(self) -> list[int]:
        """The rows that have a dead letter, or an error of a field; ascending."""
        return sorted(self.letters.keys() | self.field_errors.keys())

    def field_letters(self, row: int) -> list[DeadLetter]:
        """The errors of the fields of a row as dead letters."""
        errors = self.field_errors.get(row, ())
        return [DeadLetter(error["kind"], error["message"], self.batch.name(row)) for error in errors]

    def by_row(self, *, only_results: bool = False) -> dict[int, dict[str, str | None]]:
        """For each row with a match: its subscriptions in order, with the results of transformations."""
        found: dict[int, dict[str, str | None]] = defaultdict(dict)
        if only_results and self.report.matches["result"].null_count == self.report.matches.num_rows:
            return found
        matches = self.matches.select(MATCHES_SCHEMA.names)
        rows, ids, results = (matches.drop_null() if only_results else matches).columns
        texts, ids = results.dictionary.to_pylist(), ids.dictionary_decode()
        for row, who, text in zip(rows.to_pylist(), ids.to_pylist(), results.indices.to_pylist(), strict=True):
            found[row][who] = None if text is None else texts[text]
        return found

    @cached_property
    def hits(self) -> list[dict[str, tuple[Hit, ...]]]:
        """For each row, the hits by subscription; empty if none were asked for."""
        return self.report._hits()

    def subscription_ids(self) -> pa.Array:
        """For each row, the list of its subscriptions."""
        if not self.report.matches.num_rows:
            zeros = pa.Array.from_buffers(
                pa.int32(), len(self.batch) + 1, [None, pa.py_buffer(bytes(4 * len(self.batch) + 4))]
            )
            return pa.ListArray.from_arrays(zeros, pa.nulls(0, pa.string()))
        return subscription_lists(self.matches, len(self.batch))

    def add_letters(self, letters: Sequence[DeadLetter]) -> list[DeadLetter]:
        """Add dead letters to the rows with their ids. Gives those of other documents, grouped by their ids."""
        rows = {self.batch.name(row): row for row in range(len(self.batch) if letters else 0)}
        others: dict[str, list[DeadLetter]] = defaultdict(list)
        for letter in letters:
            name = letter.document_id or ""
            (self.letters[rows[name]] if name in rows else others[name]).append(letter)
        return [letter for own in others.values() for letter in own]


class BatchMatcher:
    """Matches batches, and counts the fields and values that could not be read. Not thread-safe."""

    def __init__(
        self,
        broker: Broker,
        reader: FileReader,
        fields: Fields | None,
        nodes: bool,
        now: datetime,
        profile: Profile | None = None,
    ) -> None:
        """With `nodes`, it also finds what each filter selects. `now` is the arrival of the next documents."""
        self._formats = None
        if profile is not None:
            from sardonyx.profiles.columns import FormatCheck  # most commands start without profiles

            self._formats = FormatCheck(profile)
        self._broker, self._reader, self._fields, self._nodes = broker, reader, fields, nodes
        self.now = now
        self.unreadable = UnreadableTally(broker.index)
        self.tally = None if fields is None else field_tally(fields, reader, "--namespace or --ignore-namespaces")
        has_texts = nodes or broker._settings.hits or broker.stats()["transformations"] > 0
        self._rows = DOCUMENTS if has_texts else min(max(_MOST_MATCHES // max(len(broker), 1), DOCUMENTS), _MOST_ROWS)

    def in_parts(self, batch: Batch) -> Iterator[Matched]:
        """Match a batch in parts, which have more than `DOCUMENTS` rows only if their output is sure to be small."""
        return (self.match(batch.slice(start, self._rows)) for start in range(0, len(batch), self._rows))

    def match(self, batch: Batch, *, is_derived: bool = False) -> Matched:
        """Match all documents of a batch at once, and warn of those in another format, unless joins have made them."""
        (documents, streams), formats = batch.for_matching(), None if is_derived else self._formats
        view, search = self._broker.index.view(), self.unreadable.search(batch.name)
        report = self._broker._batches.match(
            documents,
            streams,
            self.now,
            None,
            view,
            routes=formats,
            fields=self._fields,
            search=search,
            name=batch.name,
        )
        if formats is not None:
            for row in formats.take_others(report.errors).to_pylist():
                payload, _ = self._broker._repairer.check(cast("Document", batch[row]).payload or b"")
                common.warn(formats.warning(batch.name(row), payload))
        if self.tally is not None:
            self.tally.add(report.fields, report.errors, report.field_errors)
        matched = Matched(batch, report)
        for row, letter in document_letters(batch, report, self._reader):
            matched.letters[row].append(letter)
            if letter.subscription_id is None:
                matched.failed.add(row)
        for error in [] if report.field_errors is None else report.field_errors.to_pylist():
            matched.field_errors[error["document"]].append(error)
        for row, found in matched.by_row().items() if self._nodes else ():
            self._select(matched, row, list(found))
        return matched

    def _select(self, matched: Matched, row: int, found: list[str]) -> None:
        """Add the nodes that the filters select. If that fails, the matches stay, without their nodes."""
        document = matched.batch[row]
        assert isinstance(document, Document)
        try:
            matched.selections[row] = self._broker.match(replace(document, arrival=self.now), nodes=True)
        except (DocumentError, EvaluationError) as error:
            matched.selections[row] = [MatchResult(who, ()) for who in found]
            if row in matched.letters:
                common.warn(
                    f"{document.document_id}: no nodes are shown, because a subscription failed on this document"
                )
            else:
                error.document_id = document.document_id
                matched.letters[row].append(with_hints(DeadLetter.of(error), self._reader))
