"""What `sardonyx match` prints: JSON lines for programs, and a table or a list of nodes for people."""

from __future__ import annotations

import functools
import json
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

import click
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from sardonyx.cli import common
from sardonyx.cli.fields import as_json, as_text
from sardonyx.compat.cli import json_line
from sardonyx.explanation import printable
from sardonyx.model import DeadLetter, Notification
from sardonyx.reports import MatchResult

_TABLE_ROWS = 1000
"""A longer table is printed in parts, so that a dump need not fit in memory."""
_SHOWN_IDS = 20
_SHOWN_CHARACTERS = 500


@dataclass(slots=True)
class Outcome:
    """What became of one document."""

    name: str
    """The document, as given."""
    found: list[str]
    """The subscriptions that it satisfies."""
    texts: dict[str, str]
    """The results of those among them that are transformations."""
    selections: list[MatchResult]
    """The subscriptions with the nodes that they selected, where these were asked for."""
    letters: list[DeadLetter]
    """Why it, or a subscription on it, could not be processed."""
    joined: list[Notification] = field(default_factory=list)
    """The notifications of joins that were complete with it or soon after."""
    fields: dict[str, Any] | None = None
    """The values of its fields, by name; None if it could not be parsed."""
    field_errors: list[dict[str, Any]] = field(default_factory=list)
    """Its rows of `MatchReport.field_errors`."""

    def field_letters(self) -> list[DeadLetter]:
        """The errors of its fields as dead letters."""
        return [DeadLetter(error["kind"], error["message"], self.name) for error in self.field_errors]


class JsonLines:
    """Output as JSON lines, written as soon as known."""

    def __init__(self, nodes: bool) -> None:
        self._nodes = nodes
        # Large populations repeat their ids over many documents; each is encoded once.
        self._encode = functools.cache(json.dumps)

    def refused(self, letters: list[DeadLetter]) -> None:
        """Print the refused subscriptions."""
        for letter in letters:
            click.echo(json_line(subscription_id=letter.subscription_id, error=letter.error()))

    def add(self, outcomes: list[Outcome]) -> None:
        """Print what became of documents."""
        lines = []
        for outcome in outcomes:
            document = {"document_id": outcome.name}
            for letter in outcome.letters:
                failed = {} if letter.subscription_id is None else {"subscription_id": letter.subscription_id}
                lines.append(json_line(**document, **failed, error=letter.error()))
            for error, letter in zip(outcome.field_errors, outcome.field_letters(), strict=True):
                lines.append(json_line(**document, field=error["field"], value=error["value"], error=letter.error()))
            encode, texts, first = self._encode, outcome.texts, len(lines)
            if self._nodes:
                for selection in outcome.selections:
                    who = selection.subscription_id
                    result = {"result": texts[who]} if who in texts else {}
                    nodes = [asdict(node) for node in selection.nodes]
                    lines.append(json_line(**document, subscription_id=who, **result, nodes=nodes))
            else:
                # What `json_line` gives, put together from parts that are encoded once.
                name = json.dumps(outcome.name)
                head, old = f'{{"document_id": {name}, "subscription_id": ', f', "document": {name}, "subscription": '
                lines += [
                    f"{head}{(one := encode(who))}{self._result(texts, who)}{old}{one}}}" for who in outcome.found
                ]
            if outcome.fields:
                ending = f', "fields": {as_json(outcome.fields)}}}'
                lines[first:] = [line[:-1] + ending for line in lines[first:] or [json_line(**document)]]
            for joined in outcome.joined:
                said = {"document_id": joined.document_id, "documents": joined.documents}
                when = {} if joined.due is None else {"kind": joined.kind, "due": joined.due.isoformat()}
                lines.append(json_line(**said, subscription_id=joined.subscription_id, result=joined.result, **when))
        if lines:
            click.echo("\n".join(lines))

    @staticmethod
    def _result(texts: dict[str, str], who: str) -> str:
        return f', "result": {json.dumps(texts[who])}' if who in texts else ""

    def end(self, documents: int, subscriptions: int) -> None:
        """Nothing: every line is a finding."""


class _Text(ABC):
    """What both outputs for people share: notifications on standard output, refusals on standard error."""

    def __init__(self) -> None:
        self._out = common.console()
        self._found = 0
        self._letters: list[DeadLetter] = []
        self._refused = 0

    def refused(self, letters: list[DeadLetter]) -> None:
        self._refused = len(letters)
        if letters:
            common.console(stderr=True).print(common.refusals("Refused subscriptions", letters))

    def add(self, outcomes: list[Outcome]) -> None:
        for outcome in outcomes:
            self._letters += outcome.letters + outcome.field_letters()
            self._found += len(outcome.found) + len(outcome.joined)
            self._show(outcome)

    @abstractmethod
    def _show(self, outcome: Outcome) -> None:
        """Show what became of a document."""

    def end(self, documents: int, subscriptions: int) -> None:
        if self._letters:
            common.console(stderr=True).print(common.refusals("Dead letters", self._letters))
        counts = [
            common.counted(self._found, "notification"),
            common.counted(len(self._letters), "dead letter"),
            common.counted(self._refused, "refused subscription"),
        ]
        given = f"{common.counted(documents, 'document')}, {common.counted(subscriptions, 'subscription')}"
        self._out.print(f"{given}: {', '.join(counts)}")


class ResultTable(_Text):
    """A table: all filters of a document share a row, every transformation and join has its own."""

    def __init__(self, has_results: bool, fields: Sequence[str], only_results: bool) -> None:
        """With `only_results`, filters and fields are left out, because they go to a file."""
        super().__init__()
        self._has_results = has_results
        self._fields = () if only_results else fields
        self._only_results = only_results
        self._start()

    def _start(self) -> None:
        self._table = Table(border_style="dim", header_style="bold")
        self._table.add_column("document", overflow="fold")
        self._table.add_column("subscriptions", overflow="fold", style="green")
        if self._has_results:
            self._table.add_column("result", overflow="fold")
        for name in self._fields:
            self._table.add_column(Text(printable(name)), overflow="fold")

    def _show(self, outcome: Outcome) -> None:
        for one in outcome.joined:
            self._table.add_row(Text(_happened(one)), Text(printable(one.subscription_id)), _shown(one.result or ""))
        name = Text(printable(outcome.name))
        filters = [who for who in outcome.found if who not in outcome.texts]
        if (filters or outcome.fields) and not self._only_results:
            ids = ", ".join(map(printable, filters[:_SHOWN_IDS]))
            more = len(filters) - _SHOWN_IDS
            shown = Text(ids + (f" and {more} more (--json lists all)" if more > 0 else ""))
            self._table.add_row(name, shown, *[None] * self._has_results, *map(_value, (outcome.fields or {}).values()))
        for who, text in outcome.texts.items():
            self._table.add_row(name, Text(printable(who)), _shown(text))
        if self._table.row_count >= _TABLE_ROWS:
            self._out.print(self._table)
            self._start()

    def end(self, documents: int, subscriptions: int) -> None:
        """Print the rest of the table, and the summary."""
        if self._table.row_count:
            self._out.print(self._table)
        super().end(documents, subscriptions)


class NodeList(_Text):
    """A list: below each document its subscriptions, and below these the nodes with line, path and value."""

    def _show(self, outcome: Outcome) -> None:
        for one in outcome.joined:
            self._line(0, Text(_happened(one), "bold"))
            self._line(1, Text(printable(one.subscription_id), "green"))
            self._line(2, _shown(one.result or ""))
        if outcome.selections or outcome.fields:
            self._line(0, Text(printable(outcome.name), "bold"))
        for name, content in (outcome.fields or {}).items():
            self._line(1, Text(f"{printable(name)}: ") + _value(content))
        for selection in outcome.selections:
            self._line(1, Text(printable(selection.subscription_id), "green"))
            if selection.subscription_id in outcome.texts:
                self._line(2, _shown(outcome.texts[selection.subscription_id]))
            for node in selection.nodes:
                self._line(2, Text(f"line {node.line}: {printable(node.path)}"))
                value = Text(printable(" ".join(node.value.split())), "dim", no_wrap=True, overflow="ellipsis")
                if value:
                    self._line(3, value)

    def _line(self, level: int, text: Text) -> None:
        text.overflow = text.overflow or "fold"
        self._out.print(Padding.indent(text, 2 * level))


def _happened(joined: Notification) -> str:
    """The documents of a join's notification, and what time has shown of them."""
    names = " + ".join(map(printable, joined.documents))
    if joined.due is None:
        return names
    what = "nothing followed until" if joined.kind == "absence" else "total reached at"
    return f"{names}: {what} {joined.due.isoformat()}"


def _value(value: Any) -> Text:
    """The value of a field for a cell."""
    return Text("null", "dim") if value is None else _shown(as_text(value))


def _shown(result: str) -> Text:
    """A result for a cell: on one line, and cut where it is long."""
    if not result:
        return Text("(empty)", "dim")
    text = printable(" ".join(result[: 2 * _SHOWN_CHARACTERS].split()))
    if len(result) <= _SHOWN_CHARACTERS:
        return Text(text)
    return Text(f"{text[:_SHOWN_CHARACTERS]} ... ({len(result):,} characters; --json has all)")
