"""The warnings with which a `Broker` tells its user of losses and likely mistakes, once for each kind.

Runners report losses themselves, so they make a `QuietBroker`, which does not log these.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial

lazy import pyarrow as pa

from sardonyx.errors import DocumentError
from sardonyx.model import JOIN_ERRORS, DeadLetter
from sardonyx.reports import MatchReport, RegisterReport

__all__ = ["NO_LOG", "LossLog", "library_hint"]

_log = logging.getLogger("sardonyx")

_LOSSES = {
    "refused": "subscriptions that were refused",
    "never_matching": "warnings about subscriptions that can never match",
    "left_out": "warnings about files or tables of subscriptions",
    "restarted": "warnings about joins that lost their state",
    "doubtful": "warnings about queries that may mislead or be slow",
    "unreadable": "documents that could not be read",
    "undecided": "cases in which a subscription failed on a document, and is undecided",
    "unstored": "documents or notifications that the store has refused",
    "field": "values of fields that could not be read, and are null",
    "late_document": "documents that came too late for joins",
    "future_timestamp": "documents whose timestamp is too far ahead for joins",
    "timestamp": "documents without a valid timestamp for joins",
    "state_limit": "documents for which the state of joins has no room",
    "document_differs": "documents that joins could not tell from another one with the same id",
}
"""The losses that a report lists. The last five are the `JOIN_ERRORS`."""

_MISTAKES = {
    "unrun_joins": (
        "Broker.%s does not run joins, such as the subscription %r: they do not see this document, and give no "
        "notification for it. Use publish, publish_many or publish_batch"
    ),
    "swapped": (
        "the subscription %r has the query %r: the two look swapped. The id comes first, and then the query, also in "
        "a dict of queries"
    ),
    "no_braces": "the subscription %r copies %r into its result as plain text. For its value, put it in braces",
    "misplaced_paths": "%s",
    "on_use": "%s",
    "likely_cause": (
        "nothing has matched the first %s documents, perhaps because of a mistake in the subscription %r: %s. See "
        "Broker.explain"
    ),
    "no_stream": (
        "a document has no stream, so the subscriptions that read a named stream, such as %r, do not see it. Give the "
        "document its `stream`"
    ),
    "column": "the column %r of the documents is ignored. If it holds their `%s`, give it that name",
    "on_instance": "Broker.%s returns a new broker, and does not change this one. Write: broker = Broker.%s(...)",
    "index_suffix": (
        "%r is now a binary file, although its name is that of a file of subscriptions. Broker.%s writes no YAML, JSON "
        "or CSV; for YAML or JSON, dump [dataclasses.asdict(broker[name]) for name in broker]"
    ),
}
_SETTINGS = {
    "limits.json_documents": "Broker(json=True)",
    "limits.repair": 'Broker(BrokerSettings(limits={"repair": True}))',
    "JoinSettings.lateness": 'Broker(lateness="5 min"), with the longest delay',
    "Set time_zone": 'Broker(time_zone="Europe/Berlin")',
}


class LossLog:
    """Logs the first loss or mistake of each kind as a warning. Thread-safe.

    Later ones are only in the reports, so that a stream of bad documents does not flood the log. The brokers of the
    runners, which report losses in their own way, have a log that is off.
    """

    def __init__(self, *, is_on: bool) -> None:
        self._untold = dict.fromkeys((*_LOSSES, *_MISTAKES) if is_on else (), True)

    def wants(self, kind: str) -> bool:
        """Whether a warning of this kind would still be logged."""
        return kind in self._untold

    def mistake(self, kind: str, *values: object) -> None:
        """Log one of `_MISTAKES`, with the values of its message."""
        if self._untold.pop(kind, False):
            _log.warning(_MISTAKES[kind], *values)

    def _loss(self, kind: str, count: int, example: object, place: str) -> None:
        """Log one of `_LOSSES`; `place` is the part of the call's report that lists them."""
        if self._untold.pop(kind, False):
            text = "%s: %s, such as %s. See %s; further ones are not logged"
            _log.warning(text, _LOSSES[kind], f"{count:,}", example, place)

    def register_report(self, report: RegisterReport, warnings: Mapping[str, Sequence[str]]) -> None:
        """Log the refusals of a `RegisterReport`, and its `warnings`, which are given by kind."""
        if report.refused:
            self._loss("refused", len(report.refused), report.refused[0], "RegisterReport.refused")
        for kind, texts in warnings.items():
            if texts:
                self._loss(kind, len(texts), texts[0], "RegisterReport.warnings")

    def dead_letters(self, letters: Sequence[DeadLetter]) -> None:
        """Log the dead letters of a `PublishReport`."""
        if letters and self._untold:
            errors = ((each.kind, each.subscription_id) for each in letters)
            self._by_kind(errors, letters.__getitem__, "PublishReport.dead_letters")

    def field_letters(self, letters: Sequence[DeadLetter]) -> None:
        """Log the dead letters that a `PublishReport` has for its fields."""
        if letters:
            self._loss("field", len(letters), letters[0], "PublishReport.dead_letters")

    def unstored(self, letters: Sequence[DeadLetter]) -> None:
        """Log the dead letters that a store has added to the dead letters of its publisher."""
        if letters:
            self._loss("unstored", len(letters), letters[0], "PublishReport.dead_letters")

    def dead_letter_table(self, letters: pa.Table) -> None:
        """Log the dead letters of a `PublishTables`."""
        if letters.num_rows and self._untold:
            self._by_kind(
                _errors(letters),
                lambda row: DeadLetter(**letters[row : row + 1].to_pylist()[0]),
                "PublishTables.dead_letters",
            )

    def match_report(self, report: MatchReport) -> None:
        """Log the errors of a `MatchReport`, and the errors of its fields."""

        def letter(errors: pa.Table, row: int) -> DeadLetter:
            (one,) = replace(report, errors=errors[row : row + 1], field_errors=None).dead_letters()
            return one

        if report.errors.num_rows and self._untold:
            self._by_kind(_errors(report.errors), partial(letter, report.errors), "MatchReport.errors")
        if report.field_errors is not None and report.field_errors.num_rows and self.wants("field"):
            example = letter(report.field_errors.select(["document", "kind", "message"]), 0)
            self._loss("field", report.field_errors.num_rows, example, "MatchReport.field_errors")

    def _by_kind(
        self, errors: Iterable[tuple[str, str | None]], letter: Callable[[int], DeadLetter], place: str
    ) -> None:
        kinds = [
            kind if kind in JOIN_ERRORS else "unreadable" if subscription_id is None else "undecided"
            for kind, subscription_id in errors
        ]
        for kind, count in Counter(kinds).items():
            if self.wants(kind):
                example = letter(kinds.index(kind))
                self._loss(kind, count, f"{example}{library_hint(example)}", place)


NO_LOG = LossLog(is_on=False)


def library_hint(error: DocumentError | DeadLetter) -> str:
    """The remedy in Python for a document's error, to append to the message that all runners share; or empty."""
    if error.offset == 0 and error.message.startswith("text found outside"):
        return "; a string is the text of a document, so give a file as a pathlib.Path"
    if "SENR0001" in error.message:
        return "; for the value of an attribute, write string(@name)"
    return next((f"; in Python, write {code}" for name, code in _SETTINGS.items() if name in error.message), "")


def _errors(table: pa.Table) -> Iterable[tuple[str, str | None]]:
    """The kind and the subscription of each row of a table of errors."""
    return zip(table["kind"].to_pylist(), table["subscription_id"].to_pylist(), strict=True)
