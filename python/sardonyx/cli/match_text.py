"""The output of `sardonyx match` for people: a table, or a list of nodes."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import cache, partial

from sardonyx._core import Index
from sardonyx.cli import common
from sardonyx.cli.layout import Layout, Span
from sardonyx.cli.matched import Matched
from sardonyx.explanation import printable
from sardonyx.joins.outline import outline_of
from sardonyx.model import DeadLetter, Hit, Notification, join_fields_as_text
from sardonyx.reports import MatchResult
from sardonyx.wording import counted

_TABLE_ROWS = 1000
"""A longer table is printed in parts, so that a dump need not fit in memory."""
_SHOWN_IDS = 20
_SHOWN_CHARACTERS = 500


class _Text(ABC):
    """The base of both outputs for people: notifications on standard output, refusals on standard error."""

    def __init__(self, index: Index) -> None:
        self._outline = cache(partial(outline_of, index))
        self._out = common.console()
        self._layout = Layout(self._out)
        self._found = 0
        self._letters: list[DeadLetter] = []
        self._printed_letters = 0
        self._refused = 0

    def refused(self, letters: list[DeadLetter]) -> None:
        self._refused = len(letters)
        if letters:
            common.console(stderr=True).print(common.refusals("Refused subscriptions", letters))

    def add(self, matched: Matched) -> None:
        for row in matched.rows_with_errors():
            self._letters += [*matched.letters.get(row, ()), *matched.field_letters(row)]
        self._found += matched.report.matches.num_rows
        self._show(matched)
        self._layout.print()

    def add_joined(self, letters: Sequence[DeadLetter], notifications: Sequence[Notification]) -> None:
        self._letters += letters
        self._found += len(notifications)
        for each in notifications:
            self._show_joined(each)
        self._layout.print()

    def _happened(self, joined: Notification) -> str:
        """Describe a join's notification: its documents, its kind and due time, and any uncertainty."""
        text, fields = " + ".join(map(printable, joined.documents)), join_fields_as_text(joined)
        if kind := fields.pop("kind", None):
            outline = self._outline(joined.subscription_id)
            absent = "nothing preceded at" if outline and outline.look_back_us else "nothing followed until"
            text += f": {absent if kind == 'absence' else 'total reached at'} {fields.pop('due')}"
        return text + "".join(f" ({name}: {value})" for name, value in fields.items())

    @abstractmethod
    def _show(self, matched: Matched) -> None:
        """Show the notifications and dead letters of some documents."""

    @abstractmethod
    def _show_joined(self, joined: Notification) -> None:
        """Show a notification of a join."""

    def flush(self) -> None:
        """Print the dead letters so far."""
        if self._letters:
            common.console(stderr=True).print(common.refusals("Dead letters", self._letters))
            self._printed_letters += len(self._letters)
            self._letters = []

    def end(self, documents: int, subscriptions: int) -> None:
        self.flush()
        counts = [
            counted(self._found, "notification"),
            counted(self._printed_letters, "dead letter"),
            counted(self._refused, "refused subscription"),
        ]
        given = f"{counted(documents, 'document')}, {counted(subscriptions, 'subscription')}"
        self._out.print(f"{given}: {', '.join(counts)}")


class ResultTable(_Text):
    """A table: all filters of a document share a row, and each transformation or join has a separate row."""

    def __init__(self, index: Index, has_results: bool, fields: Sequence[str], only_results: bool) -> None:
        """With `only_results`, filters and fields are left out, because they go to a file."""
        super().__init__(index)
        self._has_results = has_results
        self._fields = () if only_results else fields
        self._only_results = only_results
        self._headings = ["document", "subscriptions", *["result"] * has_results, *map(printable, self._fields)]
        self._rows: list[Sequence[Span]] = []

    def _show_joined(self, joined: Notification) -> None:
        who = printable(joined.subscription_id)
        self._rows.append(((self._happened(joined), ""), (who, "green"), _shown(joined.result or "")))
        self._print_from(_TABLE_ROWS)

    def _show(self, matched: Matched) -> None:
        found = matched.by_row(only_results=self._only_results)
        no_result = [("", "")] * self._has_results
        for row in range(len(matched.batch)) if self._fields else list(found):
            name = (printable(_title(matched, row)), "")
            values = matched.values[row] if self._fields else {}
            filters = [who for who, text in found[row].items() if text is None]
            if filters or values:
                ids = printable(", ".join(filters[:_SHOWN_IDS]))
                more = len(filters) - _SHOWN_IDS
                shown = ids + (f" and {more} more (--json lists all)" if more > 0 else "")
                self._rows.append((name, (shown, "green"), *no_result, *map(_value, values.values())))
            for who, text in found[row].items() if self._has_results else ():
                if text is not None:
                    self._rows.append((name, (printable(who), "green"), _shown(text)))
            self._print_from(_TABLE_ROWS)

    def _print_from(self, fewest_rows: int) -> None:
        if len(self._rows) >= fewest_rows:
            self._layout.add_table(self._headings, self._rows)
            self._rows = []
            self._layout.print()

    def flush(self) -> None:
        """Print the rows and the dead letters so far."""
        self._print_from(1)
        super().flush()


class NodeList(_Text):
    """A list: below each document its subscriptions, and below these their hits and their nodes."""

    def _show_joined(self, joined: Notification) -> None:
        self._layout.add_line(0, self._happened(joined), "bold")
        self._layout.add_line(2, printable(joined.subscription_id), "green")
        self._layout.add_line(4, *_shown(joined.result or ""))

    def _show(self, matched: Matched) -> None:
        found = matched.by_row()
        for row, values in enumerate(matched.values):
            selections = matched.selections.get(row) or [MatchResult(who, ()) for who in found[row]]
            if selections or values:
                hits = matched.hits[row] if matched.hits else {}
                self._show_document(_title(matched, row), values, selections, found[row], hits)

    def _show_document(
        self,
        name: str,
        values: dict[str, str | None],
        selections: list[MatchResult],
        texts: dict[str, str | None],
        hits: dict[str, tuple[Hit, ...]],
    ) -> None:
        layout = self._layout
        layout.add_line(0, printable(name), "bold")
        for field, content in values.items():
            layout.add_spans(2, (f"{printable(field)}: ", ""), _value(content))
        for selection in selections:
            layout.add_line(2, printable(selection.subscription_id), "green")
            if (text := texts.get(selection.subscription_id)) is not None:
                layout.add_line(4, *_shown(text))
            for hit in hits.get(selection.subscription_id, ()):
                layout.add_line(4, printable(f"{hit.term}: {hit.count} in {hit.node or 'a string'}"))
                before, term, after = map(
                    printable, (hit.passage[: hit.start], hit.passage[hit.start : hit.end], hit.passage[hit.end :])
                )
                layout.add_spans(6, (before, "dim"), (term, "bold"), (after, "dim"))
            for node in selection.nodes:
                layout.add_line(4, f"line {node.line}: {printable(node.path)}")
                if value := printable(" ".join(node.value.split())):
                    layout.add_cut_line(6, value, "dim")


def _title(matched: Matched, row: int) -> str:
    """The name of a document, with its uncertainty if a join has published it."""
    name = matched.batch.name(row)
    return f"{name} (uncertainty: {matched.uncertainties[name]})" if name in matched.uncertainties else name


def _value(value: str | None) -> Span:
    """The value of a field for a cell."""
    return ("null", "dim") if value is None else _shown(value)


def _shown(result: str) -> Span:
    """A result for a cell: on one line, and cut where it is long."""
    if not result:
        return "(empty)", "dim"
    text = printable(" ".join(result[: 2 * _SHOWN_CHARACTERS].split()))
    if len(result) <= _SHOWN_CHARACTERS:
        return text, ""
    return f"{text[:_SHOWN_CHARACTERS]} ... ({len(result):,} characters; --json has all)", ""
