"""`Repairer`: the stage through which every runner applies `Limits.repair`."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any, NamedTuple, TypeVar

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.repair.tally import RepairTally
from sardonyx.model import DeadLetter, Document, is_unicode
from sardonyx.setting_values import LimitValues
from sardonyx.system.arrays import array_of
lazy from sardonyx.inputs.repair.advice import advice, needs_advice

__all__ = ["Answer", "Repairer"]

_FAULTS = ("not_well_formed", "encoding", "unread_entity")
_logger = logging.getLogger("sardonyx")

_Payload = TypeVar("_Payload", bound=bytes | str | None)
Kinds = dict[int, set[str]]
"""The kinds of repair of each repaired row."""


class Answer(NamedTuple):
    """The result of `Repairer.answer`."""

    tables: Sequence[Any]
    """The tables that the core returned for `payloads`."""
    payloads: pa.Array
    repairs: Kinds


class Repairer:
    """Repairs the documents that the parser refuses, and counts them. Thread-safe.

    A caller that parses once and changes nothing uses `answer`, which repairs after a failure. A caller that stores,
    forwards or joins documents repairs them first, with `payload` or `column`. While `Limits.repair` is off, no
    payload changes, and `answer`, `advised` and `advise` name the setting in the errors that it may avoid.
    While it is on, they name the fault that has made a repair fail.
    """

    def __init__(self, limits: LimitValues, *, logs: bool = False) -> None:
        """If it `logs`, the counts are a warning at the 1st, 10th, 100th and so on repair of each kind."""
        self._limits, self.is_on, self.logs = limits, limits.repair, logs
        self.tally = RepairTally()
        self._lock = threading.Lock()
        self._expects_faults = False
        """Whether the last batch of `answer` needed a repair, so that the next is checked before it is matched."""

    @cached_property
    def _parser(self) -> _core.Index:
        """An index without subscriptions only parses, and uses the trees that payloads carry."""
        return _core.Index(self._limits.for_core())

    def parse(self, payload: _Payload) -> tuple[_Payload, bool]:
        """While repair is on, an equal payload that carries its tree, and whether it is malformed."""
        if not (self.is_on and payload) or (isinstance(payload, str) and not is_unicode(payload)):
            return payload, False
        given: Any = payload  # users may also pass a buffer
        carrier: Any = parsed(given if isinstance(given, bytes | str) else bytes(given), self._limits)
        try:
            self._parser.match(carrier)
        except DocumentError as error:
            return carrier, error.kind in _FAULTS
        return carrier, False

    def check(self, payload: _Payload) -> tuple[_Payload, set[str]]:
        """The payload to use, which carries its tree, and the kinds of its repairs. They are not counted."""
        payload, is_malformed = self.parse(payload)
        if is_malformed and (repaired := self._repaired(payload)):
            return parsed(repaired[0], self._limits), repaired[1]
        return payload, set()

    def payload(self, payload: _Payload, document_id: str | None = None) -> _Payload:
        """As `check`, and counts the repairs."""
        payload, kinds = self.check(payload)
        if kinds:
            self.count_document(kinds, document_id)
        return payload

    def document(self, document: Document) -> Document:
        """As `payload`, for a document."""
        if not self.is_on:
            return document
        return replace(document, payload=self.payload(document.payload, document.document_id))

    def documents(self, items: Iterable[Document | DeadLetter]) -> Iterator[Document | DeadLetter]:
        """As `document`, for the documents of a file."""
        return (self.document(item) if isinstance(item, Document) else item for item in items)

    def column(
        self, payloads: pa.Array, threads: int = 1, trees: Sequence[_core.Tree | None] | None = None
    ) -> tuple[pa.Array, Kinds]:
        """As `check`, for payloads in Arrow. Without their `trees`, this costs a parse."""
        if not self.is_on:
            return payloads, {}
        return self._replaced(payloads, self._parser.match_batch(payloads, threads=threads, trees=trees)[1])

    def answer(self, payloads: pa.Array, ask: Callable[[pa.Array], Sequence[Any]], threads: int = 1) -> Answer:
        """Call the core, and again if payloads had to be repaired. The second result of `ask` is a table of errors."""
        if self._expects_faults:
            payloads, repairs = self.column(payloads, threads)
            tables = ask(payloads)
        else:
            tables = ask(payloads)
            payloads, repairs = self._replaced(payloads, tables[1]) if self.is_on else (payloads, {})
            tables = ask(payloads) if repairs else tables
        self._expects_faults = bool(repairs)
        return Answer(self.advised(tables, payloads), payloads, repairs)

    def count(self, repairs: Kinds, ids: pa.Array | Callable[[int], str] | None = None) -> None:
        """Count the repairs of `column` or `answer`. `ids` has or gives the id of each row."""
        for row, kinds in repairs.items():
            self.count_document(kinds, None if ids is None else ids(row) if callable(ids) else ids[row].as_py())

    def advise(self, error: DocumentError, payload: bytes | str | None) -> None:
        """Add the `advice` to an exception."""
        error.message += self.advice_for(error, payload)

    def advice_for(self, error: DocumentError | DeadLetter, payload: bytes | str | None) -> str:
        """The `advice` for an error of a whole document, or empty."""
        return advice(error.message, payload, self._limits) if error.kind in _FAULTS else ""

    def advised_letters(self, letters: list[DeadLetter], payload: bytes | str) -> list[DeadLetter]:
        """The dead letters of one document, with the `advice` added. There must be at least one."""
        first = letters[0]
        if first.subscription_id is None and (text := self.advice_for(first, payload)):
            return [replace(first, message=first.message + text), *letters[1:]]
        return letters

    def advised(self, tables: Sequence[Any], *columns: pa.Array | None) -> Sequence[Any]:
        """The core's results, with the `advice` in their errors. Each payload is in one of the `columns`."""
        found, errors, *others = tables
        if not (faults := _faults(errors)):
            return tables
        messages = errors["message"].to_pylist()
        for position, row, _ in faults:
            if needs_advice(message := messages[position]):
                payloads = (_value(column[row]) for column in filter(None, columns))
                messages[position] += "".join(advice(message, payload, self._limits) for payload in payloads)
        field = errors.schema.field(place := errors.schema.get_field_index("message"))
        return found, errors.set_column(place, field, array_of(messages, field.type)), *others

    def _repaired(self, payload: Any) -> tuple[Any, set[str]] | None:
        from sardonyx.inputs.repair.document import repair_document  # its patterns would slow every start

        return repair_document(payload, self._limits) if payload else None

    def _replaced(self, payloads: pa.Array, errors: pa.RecordBatch) -> tuple[pa.Array, Kinds]:
        """The payloads, with each malformed payload repaired if possible, and the kinds of the repairs."""
        attempts = ((row, self._repaired(_value(payloads[row]))) for _, row, _ in _faults(errors))
        repaired = {row: result for row, result in attempts if result}
        if not repaired:
            return payloads, {}
        is_repaired = array_of([row in repaired for row in range(len(payloads))], pa.bool_())
        values = array_of([repaired[row][0] for row in sorted(repaired)], payloads.type)
        whole = payloads.combine_chunks() if isinstance(payloads, pa.ChunkedArray) else payloads
        return pc.replace_with_mask(whole, is_repaired, values), {row: kinds for row, (_, kinds) in repaired.items()}

    def count_document(self, kinds: Collection[str], document_id: str | None) -> None:
        """Count one repaired document."""
        with self._lock:
            self.tally.add(kinds, document_id)
            if self.logs and any(str(self.tally.kinds[kind]).rstrip("0") == "1" for kind in kinds):
                _logger.warning("%s", *self.tally.warnings(" so far"))


def _faults(errors: pa.RecordBatch) -> list[tuple[int, int, str]]:
    """The position in `errors`, the document's row and the kind of each error of a malformed document."""
    if not len(errors):
        return []
    positions = pc.indices_nonzero(errors["subscription_id"].is_null())
    rows, kinds = (errors[name].take(positions).to_pylist() for name in ("document", "kind"))
    return [fault for fault in zip(positions.to_pylist(), rows, kinds, strict=True) if fault[2] in _FAULTS]


def _value(payload: pa.Scalar) -> bytes | str | None:
    try:
        value: bytes | str | None = payload.as_py()
    except UnicodeDecodeError:  # Spark does not check its strings
        return None
    return value
