"""What a list of documents needs of a profile: the number and date for its index, and plain values for its export."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import date

from sardonyx.profiles.display import places_of
from sardonyx.profiles.profile import Profile, read_time

__all__ = ["KeyReader", "ValueReader", "day_of"]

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
        self._profile, self._index = profile, profile._reader(("id", "time"), 1).index

    def read(self, payload: bytes) -> tuple[str | None, date | None]:
        """Both values, also from an envelope with one document. Raises `DocumentError`."""
        nodes = self._index.first_nodes(payload)
        if not nodes and len(contents := self._profile.unwrap(payload)) == 1:
            nodes = self._index.first_nodes(contents[0])
        number = day = None
        for name, _, value in nodes:
            if name.startswith("id"):
                number = value.strip() or number
            elif day is None:
                day = day_of(value.strip())
        return number, day


class ValueReader:
    """Reads the named fields of a profile as the document writes them. Thread-safe."""

    def __init__(self, profile: Profile) -> None:
        self._profile, self._index = profile, profile._reader((), 1, places_of(profile.display)).index

    def read(self, payload: bytes) -> dict[str, tuple[str, str]]:
        """By label, the value and the unit of each field that the document has. Raises `DocumentError`."""
        contents, texts = self._profile.unwrap(payload), dict[str, str]()
        for name, _, value in self._index.first_nodes(contents[0] if len(contents) == 1 else payload):
            if text := " ".join(value.split()):
                texts.setdefault(name.rpartition(" ")[0], text)
        return {
            field.label: (texts[f"display.{position}.path"], texts.get(f"display.{position}.unit", ""))
            for position, field in enumerate(self._profile.display)
            if f"display.{position}.path" in texts
        }
