"""Tells the user when a table with a rescued column drops a detail that may have a meaning, such as a time's offset."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from sardonyx.fields.declarations import Field, each_field

__all__ = ["DETAIL", "LostDetails"]

DETAIL = "detail\0"
"""The start of a detail's key in the metadata of the core's table of errors."""
_logger = logging.getLogger("sardonyx")
_MOST_OMISSIONS = 100_000
"""Further orders, blanks and nils are not kept. The core reports more than these before it stops."""
_OVERFLOW = "", "overflow"
_MESSAGES = {
    "number": "{}; to keep the spelling, make such a field a string in a saved draft",
    "utc": "{}; to keep the spelling, make such a field a string in a saved draft",
    "nanoseconds": "digits below a microsecond were cut from {}; to keep them, make such a field a string",
    "order": "no column shows the varying order in {}; if it has a meaning, add an array of the children (*)",
    "blank": "a blank attribute looks like a missing one at {}; to tell them apart, read it with a string field",
    "nil": "no column shows that an element is nil at {}; if that has a meaning, read its attribute xsi:nil",
    "null": "a JSON null looks like a missing key at {}; to tell them apart, read the object with the type xml",
    "instruction": "processing instructions are left out: {}; to keep them, read their element with the type xml",
    "overflow": "the input has over {} different orders, blanks and nils, and further ones get no warning",
}
"""The message for each kind of loss, with a place for its cases."""
_NOTATIONS = {"utc", "nanoseconds", "order", "nil", "null"}
"""The kinds in which ordinary documents differ from a table only in notation. They are logged at the level INFO."""


class LostDetails:
    """Collects the spellings and omissions that the core reports. Threads may share it, and it can be pickled."""

    def __init__(self, columns: Sequence[Field]) -> None:
        self._columns = columns
        self.examples: dict[tuple[str, str], str] = {}
        """The first example for each field and spelling. An omission has its path in its name, and no example."""
        self._judged_details = 0
        self._reported: set[tuple[str, str]] = set()

    @property
    def topic(self) -> str:
        """A text that is equal for the details of equal fields."""
        return " ".join(field.full_path for field in self._columns)

    @property
    def truncated_times(self) -> dict[str, str]:
        """For each field whose times have lost digits below a microsecond, the first such time."""
        return {field: text for (field, name), text in sorted(self.examples.copy().items()) if name == "nanoseconds"}

    def add(self, key: str) -> None:
        """Note a detail by its key."""
        field, name, example = key.removeprefix(DETAIL).rsplit("\0", 2)
        self.merge({(field, name): example})

    def merge(self, examples: Mapping[tuple[str, str], str]) -> None:
        """Add the `examples` of another task or of a sample."""
        for detail, example in list(examples.items()):
            has_room = example or detail in self.examples or len(self.examples) < _MOST_OMISSIONS
            self.examples.setdefault(detail if has_room else _OVERFLOW, example)

    def log(self) -> None:
        """Log the `new_messages`."""
        for level, message in self.new_messages():
            _logger.log(level, "%s", message)

    def new_messages(self) -> Iterator[tuple[int, str]]:
        """The level and one message for each kind of loss with cases that no earlier call has reported."""
        if len(self.examples) == self._judged_details:
            return
        examples = self.examples.copy()
        self._judged_details = len(examples)
        cases: defaultdict[str, dict[str, str]] = defaultdict(dict)  # by kind: the phrase for each field or path
        for _, name in sorted(examples):
            kind, _, path = name.partition("\t")
            cases[kind][path] = f"{_MOST_OMISSIONS:,}" if kind == "overflow" else path
        cases["order"] = dict(_varying_orders(cases["order"]))
        cases["nanoseconds"] = {name: f"{name!r}, as in {text}" for name, text in self.truncated_times.items()}
        for kind, name, phrase in _spellings(list(each_field(self._columns)), examples):
            cases[kind][name] = phrase
        for kind, message in _MESSAGES.items():
            if phrases := [phrase for place, phrase in cases[kind].items() if (kind, place) not in self._reported]:
                self._reported.update((kind, place) for place in cases[kind])
                more = f" (and {len(phrases) - 1:,} more)" if len(phrases) > 1 else ""
                yield logging.INFO if kind in _NOTATIONS else logging.WARNING, message.format(phrases[0] + more)


def _spellings(fields: Sequence[Field], examples: Mapping[tuple[str, str], str]) -> Iterator[tuple[str, str, str]]:
    """The kind of loss, the name and a phrase for each field whose type drops something that its texts spell out."""
    from sardonyx.fields.drafts.guessing import lost_spelling  # most programs start without drafts

    spellings: defaultdict[str, dict[str, str]] = defaultdict(dict)
    for (name, spelling), example in examples.items():
        spellings[name][spelling] = example
    has_comma = any("comma" in found for found in spellings.values())
    has_comma |= any(field.options.get("decimal_mark") == "," for field in fields)
    kept_texts = {field.full_path for field in fields if field.item_type == "large_string"}
    for field in fields:
        if field.full_path not in kept_texts and (loss := lost_spelling(field, spellings[field.full_name], has_comma)):
            kind = "utc" if "offset" in spellings[field.full_name] else "number"
            yield kind, field.full_name, f"{field.full_name!r} {loss}"


def _varying_orders(pairs: Iterable[str]) -> Iterator[tuple[str, str]]:
    """The path and a phrase for each element whose children follow no single order. A fixed order says nothing."""
    orders: defaultdict[str, TopologicalSorter[str]] = defaultdict(TopologicalSorter)
    for pair in pairs:
        parent, earlier, later = pair.rsplit("\t", 2)
        if earlier != later:  # the versions of a namespace give equal steps
            orders[parent].add(later, earlier)
    for parent, order in orders.items():
        try:
            order.prepare()
        except CycleError as cycle:
            yield parent, f"{parent} (around {' and '.join(sorted(cycle.args[1][:2]))})"
