"""`Decoder`: decodes the messages of a source, and splits them into records, as every runner does with files."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from sardonyx.errors import DocumentError
from sardonyx.inputs.bodies import content_runs, decoded, is_plain
from sardonyx.inputs.documents import FileReader, Item
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.items import each_item
from sardonyx.inputs.messages import Message, with_suffix
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.identity import content_id
from sardonyx.publishing.outlines import OUTLINE_TYPE

__all__ = ["PORTION_BYTES", "Decoder", "Mask", "size_of"]

_logger = logging.getLogger("sardonyx")
PORTION_BYTES = 16 * 1024 * 1024
_DOCUMENT_BYTES = 4096
"""What a document counts beside its payload."""
_WARNING_SECONDS = 60.0


class Mask(Protocol):
    """Hides the secrets of a source."""

    def __call__[Text: bytes | str](self, payload: Text, /) -> Text:
        """The same object if it has none."""


def _unmasked[Text: bytes | str](payload: Text, /) -> Text:
    return payload


@dataclass(slots=True)
class Decoder:
    """Of one source; for one thread at a time."""

    source: str
    reader: FileReader
    skips_repeated_records: bool
    mask: Mask = _unmasked
    """For what `portions` unpacks, with its names and faults, and for warnings."""
    on_warning: Callable[[str], None] | None = None
    """Gets the warnings that are logged."""
    note_records: Callable[[bool], None] | None = None
    """Gets whether a message that `portions` has split had any record."""
    _warned_at: float = float("-inf")

    @property
    def record_key(self) -> str:
        """The `idempotency_key` of the records whose repeats are skipped. It is stored."""
        return f"a record of {self.source}"

    @property
    def may_skip_records(self) -> bool:
        """Whether the records get the `record_key`."""
        return self.reader.record is not None and self.skips_repeated_records

    def is_needed(self, messages: Sequence[Message | Document]) -> bool:
        """Whether any of the messages may not be a document as it is. Does not block."""
        # Finding the entities that a message uses reads all of it, so that is left to `portions`.
        entities = self.reader.entities
        return bool(entities and entities.texts) or any(map(self._needs_decoding, messages))

    def portions(self, messages: Sequence[Message | Document]) -> Iterator[list[Message | Document]]:
        """The messages in their order, each replaced by its members and records; a bounded size at a time."""
        portion: list[Message | Document] = []
        size = 0
        for message in messages:
            for part in self._parts(message):
                portion.append(part)
                if (size := size + size_of(part.payload)) > PORTION_BYTES:
                    yield portion
                    portion, size = [], 0
        if portion:
            yield portion

    def part(self, whole: Message, item: Item) -> Message:
        """A member or a record of a message or a file."""
        part = with_suffix(whole, item.suffix)
        if isinstance(item.payload, DocumentError):
            return part._replace(payload=None if item.suffix else whole.payload, fault=DeadLetter.of(item.payload))
        if item.record is not None and self.skips_repeated_records:
            return part._replace(payload=item.payload, idempotency_key=self.record_key)
        return part._replace(payload=item.payload)

    def _needs_decoding(self, message: Message | Document) -> bool:
        """Whether a message is split into records, is packed, or has a charset or a content encoding."""
        if not isinstance(message, Message) or message.fault is not None or not message.payload:
            return False
        return message.content_type != OUTLINE_TYPE and (self.reader.record is not None or not is_plain(message))

    def _lacks_declarations(self, message: Message) -> bool:
        return message.fault is None and self.reader.declared(body := as_bytes(message.payload)) != body

    def _parts(self, message: Message | Document) -> Iterator[Message | Document]:
        if isinstance(message, Document) or not (self._needs_decoding(message) or self._lacks_declarations(message)):
            yield message
            return
        named = message._replace(name=message.name or content_id(message.payload or b""))
        if (plain := decoded(named, self.reader.limits)).fault is not None:
            yield plain
            return
        item = None
        for item in each_item(content_runs(plain, self.reader, self.warn)):
            payload = self.mask(item.payload) if isinstance(item.payload, bytes) else item.payload
            part = self.part(named, Item(self.mask(item.member), item.record, payload))
            yield (
                part._replace(fault=replace(fault, message=self.mask(fault.message))) if (fault := part.fault) else part
            )
        if self.note_records is not None:
            self.note_records(item is not None)

    def warn(self, warning: str) -> None:
        """Log what is skipped, without repeating it for every message."""
        if time.monotonic() >= self._warned_at + _WARNING_SECONDS:
            self._warned_at = time.monotonic()
            _logger.warning("%s: %s (logged at most once a minute)", shown_url(self.source), self.mask(warning))
            if self.on_warning is not None:
                self.on_warning(self.mask(warning))


def size_of(payload: object) -> int:
    """What a payload, or the error in its place, counts towards a bound in bytes."""
    return _DOCUMENT_BYTES + (len(payload) if isinstance(payload, bytes | str) else 0)
