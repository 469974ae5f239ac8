"""Aggregated tables as records of compacted topics: one for each entry, and a *seal* with the hash of all.

A site's own table is in `interests`, with keys `~KEY/0`. `routes` has its copy of each neighbour's entries, with
keys `NEIGHBOUR/KEY`. A seal's `KEY` is empty.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from hashlib import blake2b

from sardonyx.routing.entries import Entries
from sardonyx.routing.kafka.control.announcements import TABLE, Announcements

__all__ = ["Acknowledgements", "InterestsTopic", "Records", "RoutesTopic", "SealedTable"]

Records = list[tuple[bytes, bytes | None]]

_SEAL = ""
_SEEN = "seen."


class SealedTable:
    """Entries that change atomically, when a seal confirms them. Not thread-safe.

    >>> written, read = SealedTable(), SealedTable()
    >>> *entries, seal = written.update({"1": b"a", "2": b"b"}, generation=7).items()
    >>> for key, value in entries:
    ...     read.take(key, value)
    >>> read.changes()
    {}
    >>> read.take(*seal)
    >>> read.changes(), read.generation
    ({'1': b'a', '2': b'b'}, 7)
    """

    def __init__(self) -> None:
        self.entries: dict[str, bytes] = {}
        self.generation: int | None = None
        """That of the last seal that matched."""
        self.is_broken = False
        """Whether the last seal did not match: records are missing, or compaction has overtaken the reader."""
        self._hash = 0
        self._unhashed: dict[str, bytes | None] = {}
        """The records since the last seal."""
        self._unsealed: dict[str, bytes | None] = {}
        self._changes: dict[str, bytes | None] = {}

    def take(self, key: str, value: bytes | None) -> None:
        """Apply a record."""
        if key != _SEAL:
            self._unhashed[key] = value
            return
        self._update_hash()
        try:
            seal = json.loads(value or b"")
            generation, self.is_broken = int(seal["generation"]), int(seal["hash"], 16) != self._hash
        except ValueError, LookupError, TypeError, OverflowError:
            self.is_broken = True
        if not self.is_broken:
            self.generation = generation
            for name, entry in self._unsealed.items():
                if entry is None:
                    self.entries.pop(name, None)
                else:
                    self.entries[name] = entry
            self._changes |= self._unsealed
            self._unsealed = {}

    def changes(self) -> dict[str, bytes | None]:
        """The sealed changes since the last call."""
        changes, self._changes = self._changes, {}
        return changes

    def update(self, changed: Entries, generation: int, *, always: bool = False) -> dict[str, bytes | None]:
        """Apply changes, and return the records to write, the seal last. Unless `always`, none if nothing changes."""
        self._update_hash()
        written = self._written(changed)
        records = {key: value for key, value in changed.items() if value != written.get(key)}
        if records or always or self._unsealed or self.is_broken or self.generation is None:
            self._unhashed.update(records)
            self._update_hash()
            records[_SEAL] = json.dumps({"generation": generation, "hash": f"{self._hash:x}"}).encode()
            self.take(_SEAL, records[_SEAL])
        return records

    def replacing(self, entries: Mapping[str, bytes | None]) -> Entries:
        """The changes that leave exactly these entries."""
        return {**dict.fromkeys(self.entries), **dict.fromkeys(self._unsealed | self._unhashed), **entries}

    def _written(self, changed: Entries) -> Entries:
        """The values that `_hash` has for these keys."""
        tables = (self.entries, self._unsealed)
        return {key: table[key] for table in tables for key in table.keys() & changed.keys()}

    def _update_hash(self) -> None:
        if self._unhashed:
            self._hash ^= _hash(self._written(self._unhashed)) ^ _hash(self._unhashed)
            self._unsealed |= self._unhashed
            self._unhashed = {}


def _hash(entries: Entries) -> int:
    found, number = 0, int.from_bytes
    for key, value in entries.items():
        if value is not None:
            found ^= number(blake2b(key.encode() + b"/" + value).digest()[:16])
    return found


class Acknowledgements(Announcements):
    """What the topic `interests` of a site holds, without the entries of its aggregated table."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: dict[str, bytes | None] = {}
        """For each neighbour the generation of its table that the site has copied, as a decimal number."""

    def take(self, key: bytes, value: bytes | None) -> str:
        """See `Announcements.take`."""
        if key.startswith(TABLE):
            name = key.removeprefix(TABLE).decode().removesuffix("/0")
            if name.startswith(_SEEN):
                self.seen[name.removeprefix(_SEEN)] = value
            else:
                self._take_entry(name, value)
        return super().take(key, value)

    def is_stale(self, neighbour: str, generation: int) -> bool:
        """Whether a copy in `routes` with this generation may be older than the one that was acknowledged."""
        seen = self.seen.get(neighbour) or b""
        # The generation 0 takes every document, and follows any other.
        return seen.isdigit() and generation != 0 and not 0 < int(seen) <= generation

    def _take_entry(self, name: str, value: bytes | None) -> None:
        """Only the leader needs the entries."""


class InterestsTopic(Acknowledgements):
    """What the topic `interests` of a site holds, with its aggregated table."""

    def __init__(self) -> None:
        super().__init__()
        self.table = SealedTable()

    def _take_entry(self, name: str, value: bytes | None) -> None:
        self.table.take(name, value)

    def update(self, changed: Entries, generation: int) -> Records:
        """`SealedTable.update` of the table, as records of the topic."""
        records = self.table.update(changed, generation)
        self.table.changes()
        return [(_key(name), value) for name, value in records.items()]

    def acknowledge(self, neighbour: str, generation: int) -> Records:
        """The record that tells a neighbour which generation of its table has been copied, unless it is there."""
        if self.seen.get(neighbour) == (value := str(generation).encode()):
            return []
        self.seen[neighbour] = value
        return [(_key(_SEEN + neighbour), value)]


def _key(name: str) -> bytes:
    return TABLE + name.encode() + b"/0"


class RoutesTopic:
    """What the topic `routes` holds: for each neighbour its entries for this site, with its table's generation."""

    def __init__(self, neighbours: Iterable[str]) -> None:
        self.tables = {neighbour: SealedTable() for neighbour in neighbours}

    def take(self, key: bytes, value: bytes | None) -> str:
        """Apply a record, unless it is of a former neighbour; returns whose it is. Raises `ValueError`."""
        neighbour, _, name = key.decode().partition("/")
        if neighbour in self.tables:
            self.tables[neighbour].take(name, value)
        return neighbour

    def update(self, neighbour: str, changed: Entries, generation: int) -> Records:
        """`SealedTable.update` of a neighbour's table, as records of the topic."""
        table = self.tables[neighbour]
        records = table.update(changed, generation, always=generation != table.generation)
        return [(f"{neighbour}/{name}".encode(), value) for name, value in records.items()]
