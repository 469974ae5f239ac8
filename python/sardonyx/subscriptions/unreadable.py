"""Values of documents that subscriptions cannot read, such as `1,5` where a number is compared.

Matching passes over such values, and the index does not even evaluate the subscription. Commands that help with
writing queries look for them in a search of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

from sardonyx import _core
from sardonyx.inputs import payloads
from sardonyx.model import Document
from sardonyx.wording import counted

__all__ = ["CUT_SHORT", "Search", "Unreadable", "UnreadableTally", "UnreadableValue", "hints"]

CUT_SHORT = "the search for unreadable values reached its limit"

_EXAMPLES = 5
_NAMES = 100
"""Values of further names are counted together."""
_OTHERS = "other nodes"


@dataclass(frozen=True, slots=True)
class UnreadableValue:
    """One value that a subscription cannot read."""

    value: str
    """Its first 80 characters."""
    path: str
    """The node that it is the value of, or that it was computed at."""
    document_id: str | None
    """The document, if it has an id."""
    advice: str | None
    """What to write so that the value is read."""


@dataclass(frozen=True, slots=True)
class Unreadable:
    """The values that are unreadable at nodes of one name, for one reason."""

    name: str
    """The name of the nodes, such as `price` or `@value`."""
    problem: str
    """What is wrong with each value, such as `is not an xs:date`."""
    values: int
    """How many values there are."""
    documents: int
    """How many documents have any."""
    examples: tuple[UnreadableValue, ...]
    """The first five different values."""
    subscription_ids: tuple[str, ...]
    """Up to five of the subscriptions that read them."""

    @property
    def counts(self) -> str:
        """How many there are, in words."""
        return f"{counted(self.values, 'unreadable value')} of {self.name} in {counted(self.documents, 'document')}"

    def describe(self, example: UnreadableValue) -> str:
        """What is wrong with one of the examples, and what helps."""
        advice = "" if example.advice is None else f"; {example.advice}"
        return f'"{example.value}" at {example.path} {self.problem}{advice}'

    def __str__(self) -> str:
        """The counts and the first example."""
        return f"{self.counts}: {self.describe(self.examples[0])}"


class Search(NamedTuple):
    """What `Batches.match` needs to look for unreadable values."""

    checker: _core.ConversionChecker
    add: Callable[[int, Any], None]
    """Takes the first row of some documents, and what the checker has found in these."""


class UnreadableTally:
    """Counts the values of documents that the filters of an index, or the conditions in its joins, cannot read.

    It keeps the subscriptions that the index has when it is made; with `subscription_id` only that one. It is for one
    thread. Transformations are not looked at, because they fail with a dead letter.

    >>> index = _core.Index()
    >>> index.register_one("dear", "/item[price > 100]")
    >>> tally = UnreadableTally(index)
    >>> tally.add([Document("a", "<item><price>1,500</price></item>"), Document("b", "<item><price>7</price></item>")])
    >>> print(tally.found[0])
    1 unreadable value of price in 1 document: "1,500" at /item/price is not a number; ...
    """

    def __init__(self, index: _core.Index, subscription_id: str | None = None) -> None:
        self._checker = _core.ConversionChecker(index, subscription_id)
        self._found: dict[tuple[str, str], Unreadable] = {}
        self.cut_short = 0
        """In how many documents the search reached its limit, so that they may have more."""

    @property
    def found(self) -> tuple[Unreadable, ...]:
        """What was found so far, the most frequent first."""
        return tuple(sorted(self._found.values(), key=lambda each: -each.values))

    def add(
        self, documents: Sequence[Document | bytes | str], arrival: datetime | None = None, threads: int = 1
    ) -> None:
        """Look at documents, and skip those that cannot be parsed. `arrival` is for those that have none."""

        def name(row: int) -> str | None:
            return document.document_id if isinstance(document := documents[row], Document) else None

        for part in payloads.many(documents, None, arrival).parts if self._checker else ():
            findings = self._checker.unreadable(part.payloads, part.streams, threads, part.arrivals_us, part.trees)
            self._add(name, part.start, findings)

    def search(self, name: Callable[[int], str]) -> Search | None:
        """The same for a batch that is matched anyway, with the `name` of each row; None if nothing is converted."""
        return Search(self._checker, partial(self._add, name)) if self._checker else None

    def _add(self, name: Callable[[int], str | None], start: int, findings: Any) -> None:
        for row, groups, is_cut_short in findings:
            self.cut_short += is_cut_short
            for node, problem, count, shown, ids in groups:
                key = (node if (node, problem) in self._found or len(self._found) < _NAMES else _OTHERS, problem)
                known = self._found.get(key) or Unreadable(*key, 0, 0, (), ())
                examples, seen = known.examples, {example.value for example in known.examples}
                for value, path, advice in shown:
                    if len(examples) < _EXAMPLES and value not in seen:
                        examples += (UnreadableValue(value, path, name(start + row), advice),)
                readers = tuple(sorted({*known.subscription_ids, *ids}))[:_EXAMPLES]
                self._found[key] = Unreadable(*key, known.values + count, known.documents + 1, examples, readers)


def hints(index: _core.Index, subscription_id: str, documents: Sequence[Document | bytes | str]) -> tuple[str, ...]:
    """For an explanation: the values of some documents that one subscription cannot read."""
    tally = UnreadableTally(index, subscription_id)
    tally.add(documents)
    lines: list[str] = []
    for found in tally.found:
        lines += map(found.describe, found.examples)
        if found.values > len(found.examples):
            lines.append(f"in all, {found.counts}")
    return (*lines, CUT_SHORT) if tally.cut_short else tuple(lines)
