"""Tells the user when a table with a rescued column drops a detail that may have a meaning, such as a time's offset."""

from __future__ import annotations

import logging
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from sardonyx.fields.declarations import Field, each_field

__all__ = ["DETAIL", "LostDetails"]

DETAIL = "detail\0"
"""The start of a detail's key in the metadata of the core's table of errors."""
_logger = logging.getLogger("sardonyx")
_NAMED_CASES = 3
_MOST_DETAILS = 100_000
_AS_STRING = "to keep the spelling, make such a field a string in the saved draft, or add a string with the same path"
_AS_FIELD = "if that has a meaning, add a field for it, or read the element with the type xml"
_OMISSIONS = {
    "blank": "a blank attribute such as {} looks like a missing one",
    "nil": "a nil element such as <{}> is null, like a missing one",
    "null": "a JSON null such as that of {!r} looks like a missing key",
    "instruction": "processing instructions such as <?{}?> are left out",
}


class LostDetails:
    """Collects the spellings and omissions that the core reports. Threads may share it, and it can be pickled."""

    def __init__(self, columns: Sequence[Field]) -> None:
        self._columns = columns
        self.examples: dict[tuple[str, str], str] = {}
        """The first example for each field and name of a detail."""
        self._judged_details = 0
        self._logged: set[str] = set()

    @property
    def topic(self) -> str:
        """A text that is equal for the details of equal fields."""
        return " ".join(field.full_path for field in self._columns)

    def add(self, key: str) -> None:
        """Note a detail by its key."""
        field, name, example = key.removeprefix(DETAIL).rsplit("\0", 2)
        if example or len(self.examples) < _MOST_DETAILS:  # only the pairs of siblings, without examples, can be many
            self.examples.setdefault((field, name), example)

    def merge(self, other: LostDetails) -> None:
        """Add the details of another task. Losses that it has logged are not logged again."""
        self.examples = other.examples | self.examples
        self._logged |= other._logged

    def log(self) -> None:
        """Log each loss that has not been logged yet."""
        if len(self.examples) == self._judged_details:
            return
        examples = self.examples.copy()
        self._judged_details = len(examples)
        self._log(dict(_spellings(list(each_field(self._columns)), examples)), _AS_STRING)
        self._log(
            dict(_varying_orders(name for _, name in examples)), _AS_FIELD, "no column shows the varying order in "
        )
        for (_, name), example in sorted(examples.items()):
            if name in _OMISSIONS:
                self._log({name: _OMISSIONS[name].format(example)}, _AS_FIELD)

    def _log(self, phrases: Mapping[str, str], remedy: str, start: str = "") -> None:
        """Log the phrases with new topics in one line. Spark's driver drops the lines of tasks with equal topics."""
        if topics := [topic for topic in phrases if topic not in self._logged]:
            self._logged.update(topics)
            named = start + ", ".join(phrases[topic] for topic in topics[:_NAMED_CASES])
            more = f" and {len(topics) - _NAMED_CASES:,} more" if len(topics) > _NAMED_CASES else ""
            _logger.warning("%s%s; %s", named, more, remedy, extra={"sardonyx_topic": " ".join(topics)})


def _spellings(fields: Sequence[Field], examples: Mapping[tuple[str, str], str]) -> Iterator[tuple[str, str]]:
    """A topic and a phrase for each field whose type drops something that its texts spell out."""
    from sardonyx.fields.drafts.guessing import lost_spelling  # most programs start without drafts

    spellings: defaultdict[str, dict[str, str]] = defaultdict(dict)
    for (name, spelling), example in examples.items():
        spellings[name][spelling] = example
    has_comma = any("comma" in found for found in spellings.values())
    kept_texts = {field.full_path for field in fields if field.item_type == "large_string"}
    for field in fields:
        if field.full_path not in kept_texts and (loss := lost_spelling(field, spellings[field.full_name], has_comma)):
            yield f"spelling {field.full_name}", f"{field.full_name!r} {loss}"


def _varying_orders(details: Iterable[str]) -> Iterator[tuple[str, str]]:
    """A topic and a phrase for each element whose children follow no single order. A fixed order says nothing."""
    orders: defaultdict[str, TopologicalSorter[str]] = defaultdict(TopologicalSorter)
    for detail in sorted(details):
        # The versions of a namespace give equal steps.
        if (pair := re.fullmatch("order\t(.*)\t(.*)\t(.*)", detail)) and pair[2] != pair[3]:
            orders[pair[1]].add(pair[3], pair[2])
    for parent, order in orders.items():
        try:
            order.prepare()
        except CycleError as cycle:
            children = " and ".join(cycle.args[1][:2])
            yield f"order {parent}", f"<{parent}> (around {children})"
