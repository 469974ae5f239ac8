"""Values of documents that subscriptions cannot read, such as `1,5` where a number is compared.

Matching passes over such values, and the index does not even evaluate the subscription. Commands that help with
writing queries look for them in a pass of their own.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

import pyarrow as pa

from sardonyx import _core
from sardonyx.inputs import payloads
from sardonyx.model import Document

__all__ = ["CUT_SHORT", "Unreadable", "UnreadableTally", "UnreadableValue", "hints"]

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
        values = "1 unreadable value" if self.values == 1 else f"{self.values:,} unreadable values"
        return f"{values} of {self.name} in {'1 document' if self.documents == 1 else f'{self.documents:,} documents'}"

    def describe(self, example: UnreadableValue) -> str:
        """What is wrong with one of the examples, and what helps."""
        advice = "" if example.advice is None else f"; {example.advice}"
        return f'"{example.value}" at {example.path} {self.problem}{advice}'

    def __str__(self) -> str:
        """The counts and the first example."""
        return f"{self.counts}: {self.describe(self.examples[0])}"


class UnreadableTally:
    """Counts the values of documents that the filters of an index, or the conditions in its joins, cannot read.

    It keeps the subscriptions that the index has when it is made; with `subscription_id` only that one. It is for one
    thread. Transformations are not looked at, because they fail with a dead letter.

    >>> index = _core.Index()
    >>> index.register_one("dear", "/item[price > 100]")
    >>> tally = UnreadableTally(index)
    >>> tally.add([Document("a", "<item><price>1e3</price></item>"), Document("b", "<item><price>7</price></item>")])
    >>> print(tally.found[0])
    1 unreadable value of price in 1 document: "1e3" at /item/price is not a number in XPath 1.0; the language ...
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
        self,
        documents: Sequence[Document | bytes | str] | pa.Array,
        arrival: datetime | None = None,
        threads: int = 1,
        *,
        streams: Sequence[str] | None = None,
        name: Callable[[int], str] | None = None,
    ) -> None:
        """Look at documents, and skip those that cannot be parsed. `arrival` is for those that have none.

        Plain payloads can be given their `streams`, and a function for the `name` of a row.
        """
        if not self._checker:
            return
        for part in payloads.many(documents, streams, arrival).parts:
            findings = self._checker.unreadable(part.payloads, part.streams, threads, part.arrivals_us, part.trees)
            for row, groups, is_cut_short in findings:
                document = documents[part.start + row]
                own_id = document.document_id if isinstance(document, Document) else None
                document_id = own_id if name is None else name(part.start + row)
                self.cut_short += is_cut_short
                for node, problem, count, shown, ids in groups:
                    examples = tuple(UnreadableValue(value, path, document_id, advice) for value, path, advice in shown)
                    self._count(Unreadable(node, problem, count, 1, examples, tuple(ids)))

    def _count(self, more: Unreadable) -> None:
        if (more.name, more.problem) not in self._found and len(self._found) >= _NAMES:
            more = replace(more, name=_OTHERS)
        key = (more.name, more.problem)
        if (known := self._found.get(key)) is not None:
            shown = {example.value for example in known.examples}
            more = replace(
                known,
                values=known.values + more.values,
                documents=known.documents + more.documents,
                examples=(*known.examples, *(each for each in more.examples if each.value not in shown))[:_EXAMPLES],
                subscription_ids=tuple(sorted({*known.subscription_ids, *more.subscription_ids}))[:_EXAMPLES],
            )
        self._found[key] = more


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
