"""What a list of documents needs of a profile: the number and date for its index, and plain values for its export."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import date

import pyarrow as pa

from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.profiles.display import places_of, value_at
from sardonyx.profiles.profile import Profile, read_time

__all__ = ["KeyReader", "ValueReader", "day_of", "numbers_and_days"]

_DAY = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}|[0-9]{8}$")


def day_of(text: str) -> date | None:
    """The day of a date or time. In ISO 8601 it is the day as written, whatever the zone.

    >>> [str(day_of(text)) for text in ("2026-05-01+02:00", "20260501", "Fri, 01 May 2026 08:00:00 GMT", "soon")]
    ['2026-05-01', '2026-05-01', '2026-05-01', 'None']
    """
    if written := _DAY.match(text):
        with suppress(ValueError):
            return date.fromisoformat(written[0])
    return None if (moment := read_time(text)) is None else moment.date()


class KeyReader:
    """Reads a document's own number, which is the last part of its id, and its date. Thread-safe."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._index = profile._reader(("id", "time")).index

    def read(self, payloads: Sequence[bytes]) -> list[tuple[str | None, int | None]]:
        """The number of each document and the ordinal of its date, also from an envelope with one document.

        A document that cannot be read has neither.
        """
        found = self._read(payloads)
        for position in [position for position, values in enumerate(found) if values == (None, None)]:
            with suppress(DocumentError, EvaluationError):
                if len(contents := self._profile.unwrap(payloads[position])) == 1:
                    (found[position],) = self._read(contents)
        return found

    def _read(self, payloads: Sequence[bytes]) -> list[tuple[str | None, int | None]]:
        columns = self._index.first_nodes_batch(pa.array(payloads, pa.large_binary()), [None] * len(payloads))
        return numbers_and_days([(name, column) for name, _, column in columns], len(payloads))


def numbers_and_days(columns: Sequence[tuple[str, pa.Array]], count: int) -> list[tuple[str | None, int | None]]:
    """As `KeyReader.read`, from the texts that a profile's paths have selected in so many documents."""
    numbers: list[str | None] = [None] * count
    days: list[int | None] = [None] * count
    for name, column in reversed(columns):
        if name.startswith("id") and None in numbers:
            pairs = zip(numbers, column.to_pylist(), strict=True)
            numbers = [later or (text and text.strip()) or None for later, text in pairs]
    for name, column in columns:
        if name.startswith("time") and None in days:
            texts = column.to_pylist()
            ordinals = {text: day.toordinal() for text in set(texts) if text and (day := day_of(text.strip()))}
            days = [earlier or ordinals.get(text) for text, earlier in zip(texts, days, strict=True)]
    return list(zip(numbers, days, strict=True))


class ValueReader:
    """Reads the named fields of a profile as the document writes them. Thread-safe."""

    def __init__(self, profile: Profile) -> None:
        self._profile, self._index = profile, profile._reader((), places_of(profile.display)).index

    def read(self, payload: bytes) -> dict[str, tuple[str, str]]:
        """By label, the value and the unit of each field that the document has. Raises `DocumentError`."""
        contents, texts = self._profile.unwrap(payload), dict[str, str]()
        for name, _, value in self._index.first_nodes(contents[0] if len(contents) == 1 else payload):
            if text := " ".join(value.split()):
                texts.setdefault(name.rpartition(" ")[0], text)
        return {
            field.label: (value, texts.get(f"display.{position}.unit", ""))
            for position, field in enumerate(self._profile.display)
            if (value := value_at(position, texts))
        }
