"""`Repairer`: the stage through which every runner applies `Limits.repair`."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any, NamedTuple, TypeVar

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.repair.tally import RepairTally
from sardonyx.inputs.schema_registry import has_prefix, without_prefix
from sardonyx.model import DeadLetter, Document, is_unicode
from sardonyx.settings import Limits

__all__ = ["POSSIBLE_REPAIR", "Answer", "Repairer"]

POSSIBLE_REPAIR = "; the setting limits.repair may make it readable"
_CERTAIN_REPAIR = "; the setting limits.repair makes it readable"
_FAULTS = ("not_well_formed", "encoding", "unread_entity")
_TRIAL_BYTES = 256 * 1024
"""While repair is off, a larger document is not repaired on trial: that takes far longer than refusing it."""
_logger = logging.getLogger("sardonyx")

_Payload = TypeVar("_Payload", bound=bytes | str | None)
Kinds = dict[int, set[str]]
"""The kinds of repair of each repaired row."""


class Answer(NamedTuple):
    """The result of `Repairer.answer`."""

    tables: Sequence[Any]
    """What the core returned for `payloads`."""
    payloads: pa.Array
    repairs: Kinds


class Repairer:
    """Repairs the documents that the parser refuses, and counts them. Thread-safe.

    A caller that parses once and changes nothing uses `answer`, which repairs after a failure. A caller that stores,
    forwards or joins documents repairs them first, with `payload` or `column`. While `Limits.repair` is off, no
    payload changes, and `answer`, `advised` and `advice` name the setting in the errors that it would avoid.
    """

    def __init__(self, limits: Limits, *, logs: bool = False) -> None:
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
            self._count(kinds, document_id)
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
            tables = ask(payloads) if repairs else self.advised(tables, payloads)
        self._expects_faults = bool(repairs)
        return Answer(tables, payloads, repairs)

    def count(self, repairs: Kinds, ids: pa.Array | Callable[[int], str] | None = None) -> None:
        """Count the repairs of `column` or `answer`. `ids` has or gives the id of each row."""
        for row, kinds in repairs.items():
            self._count(kinds, None if ids is None else ids(row) if callable(ids) else ids[row].as_py())

    def advice(self, payload: bytes | str | None, kind: str) -> str:
        """The end of the message of a payload's error, which says if turning repair on would avoid that error."""
        if self.is_on or kind not in _FAULTS or not payload:
            return ""
        is_prefixed = isinstance(payload, bytes) and has_prefix(payload) and isinstance(without_prefix(payload), bytes)
        cause = "; it begins with Schema Registry's prefix" if is_prefixed else ""
        if len(payload) > _TRIAL_BYTES:
            return "" if _core.is_json(payload) else cause + POSSIBLE_REPAIR
        return cause + (_CERTAIN_REPAIR if self._repaired(payload) else "")

    def advise(self, error: DocumentError, payload: bytes | str | None) -> None:
        """Add the `advice` to an exception."""
        error.message += self.advice(payload, error.kind)

    def advised(self, tables: Sequence[Any], *columns: pa.Array | None) -> Sequence[Any]:
        """The core's results, with the `advice` in their errors. Each payload is in one of the `columns`."""
        found, errors, *others = tables
        if self.is_on or not len(errors):
            return tables
        advice = [""] * len(errors)
        for payloads in filter(None, columns):
            for position, row, kind in _faults(errors):
                advice[position] += self.advice(_value(payloads[row]), kind)
        if not any(advice):
            return tables
        messages = pa.array(map(str.__add__, errors["message"].to_pylist(), advice), errors["message"].type)
        place = errors.schema.get_field_index("message")
        return found, errors.set_column(place, errors.schema.field(place), messages), *others

    def _repaired(self, payload: Any) -> tuple[Any, set[str]] | None:
        from sardonyx.inputs.repair.document import repair_document  # its patterns would slow every start

        return repair_document(payload, self._limits) if payload else None

    def _replaced(self, payloads: pa.Array, errors: pa.RecordBatch) -> tuple[pa.Array, Kinds]:
        """The payloads, with repaired ones in the place of those that have errors."""
        attempts = ((row, self._repaired(_value(payloads[row]))) for _, row, _ in _faults(errors))
        repaired = {row: result for row, result in attempts if result}
        if not repaired:
            return payloads, {}
        is_repaired = pa.array(row in repaired for row in range(len(payloads)))
        values = pa.array([repaired[row][0] for row in sorted(repaired)], payloads.type)
        whole = payloads.combine_chunks() if isinstance(payloads, pa.ChunkedArray) else payloads
        return pc.replace_with_mask(whole, is_repaired, values), {row: kinds for row, (_, kinds) in repaired.items()}

    def _count(self, kinds: set[str], document_id: str | None) -> None:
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
