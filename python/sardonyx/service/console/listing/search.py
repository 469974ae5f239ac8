"""`Search`: finds the documents that pass the filters, newest first, within a budget.

The index finds a document by its number, and bounds the numbers of a range of dates. Everything else is read from the
payloads. A search that has used up its budget says where it has stopped, so an empty result is never taken for "no".
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC
from functools import partial
from operator import attrgetter
from typing import NamedTuple, TypeVar

from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import holding
from sardonyx.service.console.listing.deadlines import open_deadlines
from sardonyx.service.console.listing.filters import Filters
from sardonyx.service.console.listing.words import Words
from sardonyx.service.console.times import local, user_zone
from sardonyx.service.intake.indexing import search_key
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.document_search import Candidate, DocumentReads

__all__ = ["PAGE_ROWS", "Budget", "Search"]

PAGE_ROWS = 25
_END = 2**63 - 1
_WINDOW_ROWS = 1000
_CHUNK_BYTES = 512 * 1024
_NAMESAKES = 1000
"""A number that so many documents share is searched for as text."""
_UNINDEXED_ROWS, _UNINDEXED_BYTES = 1000, 32 * 2**20
"""A search for a number reads so much beyond the end of the index."""
_Row = TypeVar("_Row")


class Budget(NamedTuple):
    """The most that one request examines."""

    rows: int
    payloads: int
    payload_bytes: int


class Search:
    """One pass over an account's documents. It blocks, and is not thread-safe."""

    def __init__(self, account: Account, filters: Filters, budget: Budget, after: int = 0) -> None:
        """Only positions above `after` count."""
        self._account, self._filters, self._budget, self._days = account, filters, budget, filters.days
        self._after, self._before = after, _END if filters.before is None else filters.before
        self._reads = DocumentReads(account.store, account.scope, filters.stream or None)
        self._index = account.stages.document_index
        self._index.is_wanted = True
        self._indexed_up_to = self._index.last_number() if filters.q or self._days is not None else 0
        self.stopped_at: Candidate | None = None
        """The last candidate that was examined, if the budget has ended before the documents did."""
        self.newest_position = after
        """The greatest position that was examined."""
        self.is_index_behind = False
        """Whether the search by number has left out documents that are not indexed yet."""
        may_be_number = bool(filters.q) and not (
            filters.in_text or filters.lists_matches or filters.lists_requests or filters.live
        )
        numbered = self._with_number(filters.q) if may_be_number else None
        self._numbered = list(filter(self._may_be_wanted, numbered or ()))
        self.is_by_number = bool(self._numbered)
        """Whether `q` is the number or id of some documents. Only these are then found."""
        self.is_number_unknown = numbered == [] and any(map(str.isdigit, filters.q)) and not self.is_index_behind
        """Whether no stored document of a known format has the number `q`, in the chosen streams."""
        self._words = Words(filters.wanted) if filters.q and not self.is_by_number else None

    @property
    def awaits_index(self) -> bool:
        """Whether the search would get further if all documents were indexed."""
        follows_documents = not (self._filters.lists_matches or self._filters.lists_requests)
        if self._days is None or self.stopped_at is None or not follows_documents or self.stopped_at.is_sample:
            return self.is_index_behind
        return self.is_index_behind or self.stopped_at.position > self._indexed_up_to

    def rows(self, describe: Callable[[Candidate, bytes], _Row]) -> Iterator[_Row]:
        """The result of `describe` for each found document and its payload."""
        return self._load(self._within_budget(), self._has_wanted_content, describe)

    def _load(
        self,
        candidates: Iterable[Candidate],
        is_wanted: Callable[[Candidate, bytes], bool],
        describe: Callable[[Candidate, bytes], _Row],
    ) -> Iterator[_Row]:
        def described(chunk: list[Candidate]) -> list[_Row]:
            payloads = self._account.payloads([candidate.number for candidate in chunk if candidate.number])
            pairs = ((candidate, payloads.get(candidate.number or 0, b"")) for candidate in chunk)
            return [describe(*pair) for pair in pairs if is_wanted(*pair)]

        for chunk in _chunks(candidates):
            with holding(chunk[-1].size):
                rows = described(chunk)
            yield from rows

    def _with_number(self, text: str) -> list[Candidate] | None:
        """The documents whose number or id is a text; None if they are too many."""
        keys = {search_key(text), search_key(self._filters.wanted)}
        found = [candidate for key in keys for candidate in self._reads.with_key(key, _NAMESAKES)]
        if len(found) >= _NAMESAKES:
            return None
        found += self._reads.with_id(text, [self._filters.stream, *self._account.stored_streams()])
        found += self._load(
            self._unindexed(),
            lambda candidate, payload: self._index.keys_of(candidate.stream, payload)[0] in keys,
            lambda candidate, _: candidate,
        )
        by_position = {candidate.position: candidate for candidate in found}
        return [by_position[position] for position in sorted(by_position, reverse=True)]

    def _unindexed(self) -> Iterator[Candidate]:
        size = 0
        for count, candidate in enumerate(_windows(self._reads.documents, self._indexed_up_to, _END)):
            if count >= _UNINDEXED_ROWS or size >= _UNINDEXED_BYTES:
                self.is_index_behind = True
                return
            size += candidate.size
            yield candidate

    def _candidates(self) -> Iterable[Candidate]:
        filters, after, before = self._filters, self._after, self._before
        if self.is_by_number:
            return (candidate for candidate in self._numbered if after < candidate.position < before)
        if filters.waiting:
            return open_deadlines(self._account, self._reads, filters.subscription, before)
        if filters.unanswered:
            return _windows(partial(self._reads.unanswered, filters.subscription), after, before)
        if filters.lists_matches:
            return _windows(partial(self._reads.notifications, filters.subscription or None), after, before)
        samples = _windows(self._reads.samples, after, before)
        if filters.show == "samples":
            return samples
        return heapq.merge(self._published(), samples, key=attrgetter("position"), reverse=True)

    def _published(self) -> Iterator[Candidate]:
        read, after, before, days = self._reads.documents, self._after, self._before, self._days
        if days is None:
            yield from _windows(read, after, before)
            return
        yield from _windows(read, max(after, self._indexed_up_to), before)
        # The index has the days of arrival in UTC, which overlap the user's neighbouring days.
        margin = 0 if user_zone() is UTC else 1
        if span := self._reads.span(
            days.start - margin, days.stop - 1 + margin, is_stated=self._filters.dates == "stated"
        ):
            yield from _windows(read, max(after, span[0] - 1), min(before, span[1] + 1, self._indexed_up_to + 1))

    def _within_budget(self) -> Iterator[Candidate]:
        budget, previous, payloads, size = self._budget, None, 0, 0
        for rows, candidate in enumerate(self._candidates()):
            if rows >= budget.rows or payloads >= budget.payloads or size >= budget.payload_bytes:
                self.stopped_at = previous
                return
            previous, self.newest_position = candidate, max(self.newest_position, candidate.position)
            if self._may_be_wanted(candidate):
                payloads, size = payloads + 1, size + candidate.size
                yield candidate

    def _may_be_wanted(self, candidate: Candidate) -> bool:
        """The filters that need no payload."""
        filters, stream = self._filters, candidate.stream
        if candidate.is_repeat or (filters.show == "samples" and not candidate.is_sample):
            return False
        if filters.stream:
            if self._account.scope.shown(stream) != filters.stream:
                return False
        elif stream == prefix_in(stream) + NOTICES and not filters.subscription:
            return False
        if self._days is None or self._lacks_day(candidate):
            return True
        stated_day = candidate.day if filters.dates == "stated" else None
        return (stated_day or local(candidate.received_at).toordinal()) in self._days

    def _lacks_day(self, candidate: Candidate) -> bool:
        is_indexed = candidate.is_sample or (candidate.number or 0) <= self._indexed_up_to
        return self._filters.dates == "stated" and not is_indexed

    def _has_wanted_content(self, candidate: Candidate, payload: bytes) -> bool:
        if self._days is not None and self._lacks_day(candidate):
            _, stated_day = self._index.keys_of(candidate.stream, payload)
            if (stated_day or local(candidate.received_at).toordinal()) not in self._days:
                return False
        summary = (candidate.details.summary if candidate.details else None) or ""
        return self._words is None or self._words.are_in(f"{candidate.document_id}\n{summary}", payload)


def _windows(read: Callable[[int, int, int], list[Candidate]], after: int, before: int) -> Iterator[Candidate]:
    """All candidates between two positions. The first read is just enough for a page, and later reads grow."""
    limit = PAGE_ROWS + 1
    while True:
        yield from (window := read(after, before, limit))
        if len(window) < limit:
            return
        before, limit = window[-1].position, min(4 * limit, _WINDOW_ROWS)


def _chunks(candidates: Iterable[Candidate]) -> Iterator[list[Candidate]]:
    """Candidates whose payloads are loaded together. A large document ends its chunk."""
    chunk, size = list[Candidate](), 0
    for candidate in candidates:
        chunk.append(candidate)
        size += candidate.size
        if len(chunk) > PAGE_ROWS or size > _CHUNK_BYTES:
            yield chunk
            chunk, size = [], 0
    if chunk:
        yield chunk
