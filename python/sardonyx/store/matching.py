"""The matching phase of publishing, which touches no table."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache

import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.document_batches import documents_at_once
from sardonyx.errors import LimitError, SardonyxError
from sardonyx.inputs.batch import as_batch
from sardonyx.inputs.columns import DocumentColumns
from sardonyx.inputs.payloads import sorted_matches
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.reports import MatchReport, PublishReport
from sardonyx.store.fan_outs import FanOutColumns, text_lists
from sardonyx.store.joins.join_advances import Advance
from sardonyx.system.memory import release_memory

_FEW = 32
"""So many documents are matched faster one by one than as a batch."""
_CAREFUL_CALLS = 100
"""After a subscription failed, so many calls use a batch: one by one, each failure would be evaluated twice."""
_ROW_SIZE = 100
"""What a notification or dead letter counts in `Matches.size`, apart from its text."""
_COLUMN_BYTES = 4096
"""What the matches of a document may take on average in Arrow, which copies the ids and results that objects share."""

Select = Callable[[Document, Sequence[str]], Sequence[str]]
"""Given a document and the subscriptions that it satisfies, names those to notify."""


@dataclass(slots=True)
class Matches:
    """What documents with distinct ids satisfy."""

    _ids: dict[str, Sequence[str]] = field(default_factory=dict)
    _results: dict[str, dict[str, str]] = field(default_factory=lambda: defaultdict(dict))
    notifications: Sequence[Notification] = ()
    """Complete notifications, of other subscriptions than `ids`."""
    letters: Sequence[DeadLetter] = ()
    derived: Sequence[Document] = ()
    earlier: set[str] = field(default_factory=set)
    """Ids of joins' notifications whose `document_id` names an earlier document, even if a new one has it too."""
    postponed: int = 0
    """So many of the last documents are not matched yet, because the results of the others must be written first."""
    advances: Sequence[Advance] = ()
    """The advances that made these matches, before any of the documents."""
    columns: FanOutColumns | None = None
    """Holds `ids` and `results` in Arrow, until either is used."""
    is_joined: bool = False
    """Whether `ids` come from a pass that also ran joins. A document's `ids` then precede its `notifications`."""

    @property
    def ids(self) -> dict[str, Sequence[str]]:
        """Subscriptions by document id. Their notification ids are computed when somebody reads them."""
        if self.columns is not None:
            self._leave_arrow(self.columns)
        return self._ids

    @property
    def results(self) -> dict[str, dict[str, str]]:
        """By document id, what the transformations among `ids` made."""
        if self.columns is not None:
            self._leave_arrow(self.columns)
        return self._results

    def _leave_arrow(self, columns: FanOutColumns) -> None:
        self.columns = None
        self._ids = dict(zip(columns.document_ids.to_pylist(), text_lists(columns.subscription_ids), strict=True))
        if columns.has_results:
            for (name, ids), texts in zip(self._ids.items(), text_lists(columns.results), strict=True):
                self._results[name] = {who: text for who, text in zip(ids, texts, strict=True) if text is not None}

    @classmethod
    def of(cls, report: PublishReport) -> Matches:
        """The content of a report."""
        return cls(notifications=report.notifications, letters=report.dead_letters, derived=report.derived)

    @classmethod
    def of_batch(
        cls, broker: Broker, documents: Sequence[Document], shares: int = 1, size_limit: int | None = None
    ) -> Matches:
        """What documents satisfy of a broker's filters and transformations.

        Once the matches have the `size` of `size_limit`, the other documents are `postponed`.
        """
        report = broker._batches.match(documents, None, None, None, broker.index.view(), shares, size_limit=size_limit)
        return cls.of_matched(documents, report)

    @classmethod
    def of_matched(cls, documents: Sequence[Document], report: MatchReport) -> Matches:
        """The content of a report about the first of some documents. The others are `postponed`."""
        count = report.documents
        if isinstance(documents, DocumentColumns) and _suits_columns(report):
            columns = FanOutColumns.of(documents.ids[:count], sorted_matches(report.matches))
            letters = report.dead_letters(documents[:count].document_ids()) if report.errors.num_rows else ()
            return cls(letters=letters, postponed=len(documents) - count, columns=columns)
        names = as_batch(documents[:count]).document_ids()
        ids: dict[str, Sequence[str]] = dict(zip(names, report.ids(), strict=True))
        results = dict(zip(names, report.results(), strict=True))
        return cls(ids, results, letters=report.dead_letters(names), postponed=len(documents) - len(names))

    def split_off(self, documents: Sequence[Document]) -> Matches:
        """Take out the `ids`, `results` and `letters` of some documents."""
        names = dict.fromkeys(each.document_id for each in documents)
        ids = {name: self.ids.pop(name) for name in names if name in self.ids}
        results = {name: self.results.pop(name) for name in names if name in self.results}
        letters = [each for each in self.letters if each.document_id in names]
        self.letters = [each for each in self.letters if each.document_id not in names]
        return Matches(ids, results, letters=letters)

    def mark_earlier(self, broker: Broker, documents: Sequence[Document]) -> None:
        """Fill `earlier`, given the documents that the broker's joins were given."""
        documents = as_batch(documents).among({each.document_id for each in self.notifications if each.documents})
        streams, read_by = {each.document_id: each.stream for each in documents}, cache(broker.index.last_block_stream)
        for each in (each for each in self.notifications if each.documents):
            if each.document_id not in streams or read_by(each.subscription_id) not in (
                None,
                streams[each.document_id],
            ):
                self.earlier.add(each.notification_id)

    def size(self) -> int:
        """Roughly the characters that they hold."""
        size = _ROW_SIZE * (sum(map(len, self._ids.values())) + len(self.notifications))
        if self.columns is not None:
            size += _ROW_SIZE * self.columns.notifications + self.columns.result_bytes()
        for results in self._results.values():
            size += sum(map(len, results.values()))
        if self.notifications or self.letters or self.derived:
            size += sum(len(each.result or "") for each in self.notifications)
            size += sum(_ROW_SIZE + len(each.message) for each in self.letters)
            size += sum(len(each.payload or "") for each in self.derived)
        return size

    def extend(self, other: Matches) -> None:
        """Add the matches of other documents, or the complete notifications of other subscriptions."""
        self.earlier |= other.earlier
        self.is_joined |= other.is_joined
        if other.columns is not None and not self._ids:
            parts = [other.columns] if self.columns is None else [self.columns, other.columns]
            self.columns = FanOutColumns.concatenated(parts)
        elif other.ids or other.results:
            self.ids.update(other.ids)
            self.results.update(other.results)
        if not (other.notifications or other.letters or other.derived or other.advances):
            return
        for name in ("notifications", "letters", "derived", "advances"):
            if more := getattr(other, name):
                own = getattr(self, name)
                setattr(self, name, own := own if isinstance(own, list) else list(own))
                own += more


def _suits_columns(report: MatchReport) -> bool:
    """Whether the ids and results of a report fit `_COLUMN_BYTES`."""
    matches = report.matches
    texts = [each for each in (*matches["subscription_id"].chunks, *matches["result"].chunks) if len(each.dictionary)]
    lengths = (pc.binary_length(each.dictionary).take(each.indices) for each in texts)
    size = 16 * matches.num_rows + sum(pc.sum(each).as_py() or 0 for each in lengths)
    return bool(size <= _COLUMN_BYTES * report.documents)


Matcher = Callable[[Sequence[Document]], Matches]
"""Matches documents with distinct ids."""


class BrokerMatcher:
    """Matches with a broker, for one thread."""

    def __init__(self, broker: Broker, *, joins: bool = True) -> None:
        """Without `joins`, the broker's joins get no documents."""
        self._broker, self._joins = broker, joins
        self._careful_calls = 0

    def __call__(self, documents: Sequence[Document], shares: int = 1, size_limit: int | None = None) -> Matches:
        """Match documents in the cheapest way, each with one of so many `shares` of the budget.

        `size_limit` is that of `Matches.of_batch`. Joins cannot stop early, so where there are any, a call with a
        `size_limit` matches only a few documents.
        """
        broker = self._broker
        if self._joins and broker.index.view().joins:
            if isinstance(documents, DocumentColumns) and size_limit is None:
                found = Matches(is_joined=True)
                for part, matched, joined in broker._batches.publish_columns(
                    documents, broker.notification_ids, shares
                ):
                    found.extend(Matches.of_matched(part, matched))
                    found.extend(Matches.of(joined))
                return found
            some = documents if size_limit is None else documents[: documents_at_once(shares)]
            found = Matches.of(broker.publish_many(some, together=False, shares=shares))
            found.postponed = len(documents) - len(some)
            return found
        found, count = Matches(), 0
        are_few = len(documents) <= _FEW and not isinstance(documents, DocumentColumns)
        for document in documents if are_few and not self._careful_calls else ():
            ids: list[str] = []
            results: dict[str, str] = {}
            try:
                for name, result in broker.results(document, shares=shares):
                    ids.append(name)
                    if result is not None:
                        results[name] = result
            except LimitError as error:  # too costly to parse again
                release_memory()
                found.letters = [*found.letters, DeadLetter.of(error)]
            except SardonyxError:
                break  # a batch reports errors by subscription
            found.ids[document.document_id], found.results[document.document_id] = ids, results
            count += 1
            if size_limit is not None:
                size_limit -= _ROW_SIZE * len(ids) + sum(map(len, results.values()))
                if size_limit <= 0:
                    found.postponed = len(documents) - count
                    break
        if count + found.postponed < len(documents):
            rest = Matches.of_batch(broker, documents[count:], shares, size_limit)
            found.extend(rest)
            found.postponed = rest.postponed
        if found.letters and any(letter.subscription_id is not None for letter in found.letters):
            self._careful_calls = _CAREFUL_CALLS
        elif self._careful_calls:
            self._careful_calls -= 1
        return found
