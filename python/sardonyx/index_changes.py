"""Changing a saved index without building it again.

The core keeps a loaded file mapped, and puts later changes into small segments and tombstones. So a process can follow
subscriptions with a saved index, the *base*, and the rows that have changed since. `SavedIndex` reads these rows from
its store, and the workers of a Spark stream get them as a file.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import IndexFormatError
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.subscriptions.tabular import FIELDS, SCHEMA
from sardonyx.system.arrays import array_of, packed

__all__ = ["IndexChanges", "load_changed", "register_stored"]

_LARGEST_QUERIES = {"query_bytes": 2**31 - 1, "query_depth": 1000, "query_parts": 2**31 - 1}
"""Changed subscriptions, like the subscriptions of their base, were accepted before, perhaps under other limits."""


def register_stored(broker: Broker, rows: Iterable[pa.Table]) -> list[DeadLetter]:
    """Register subscriptions that were accepted before. One that is refused now loses its former query too."""
    reports = (broker.register_many(table.select(FIELDS), stored=True, keep_state=True) for table in rows)
    refused = [letter for report in reports for letter in report.refused]
    if refused:
        broker.unregister([str(letter.subscription_id) for letter in refused])
    return refused


@dataclass(frozen=True, slots=True)
class IndexChanges:
    """All that differs from a base. Joins never do: their saved state depends on the order in which they compile."""

    base_hash: str
    """The content hash of the base."""
    rows: pa.Table
    """A row of `SCHEMA` for each subscription that is new, replaced or removed. A removed one has no query."""

    @classmethod
    def of(cls, base_hash: str, registered: Iterable[pa.Table], removed: Sequence[str]) -> Self:
        """The same changes in any order give the same `content`."""
        removals = pa.table([array_of(removed, pa.string())], FIELDS[:1])
        rows = pa.concat_tables([SCHEMA.empty_table(), *registered, removals], promote_options="default")
        return cls(base_hash, rows.select(FIELDS).sort_by("subscription_id").combine_chunks())

    @classmethod
    def read(cls, path: str, content_hash: str) -> Self:
        """The changes in a file. Raises `OSError`, and `IndexFormatError` unless the file has that hash."""
        content = Path(path).read_bytes()
        if cls.hash_of(content) != content_hash:
            raise IndexFormatError(f"{path} is damaged: these changes of an index do not have the hash {content_hash}")
        rows = pa.ipc.open_stream(content).read_all()
        return cls(rows.schema.metadata[b"base_hash"].decode(), rows)

    def content(self) -> bytes:
        """The bytes of its file."""
        return packed(self.rows.replace_schema_metadata({"base_hash": self.base_hash}))

    @staticmethod
    def hash_of(content: bytes) -> str:
        """The content hash of a base with the changes in a file."""
        return hashlib.sha256(content).hexdigest()[:32]

    @property
    def registered(self) -> pa.Table:
        """The subscriptions that are new or replaced."""
        return self.rows.filter(pc.is_valid(self.rows["query"]))

    @property
    def removed(self) -> list[str]:
        """The ids of the subscriptions that are removed."""
        return list(self.rows["subscription_id"].filter(pc.is_null(self.rows["query"])).to_pylist())


def load_changed(base: str, changes: IndexChanges, limits: Limits) -> _core.Index:
    """Map a base without verifying it, and apply changes. Raises `IndexFormatError`."""
    settings = BrokerSettings(limits=limits.model_copy(update=_LARGEST_QUERIES))
    broker = QuietBroker.load(base, settings, verify=False, mapped=True)
    if broker.index.content_hash != changes.base_hash:
        raise IndexFormatError(f"{base} is not the index {changes.base_hash}, which its changes need")
    broker.unregister(changes.removed)
    if refused := register_stored(broker, [changes.registered]):
        raise IndexFormatError(f"the changes of {base} cannot be loaded: {refused[0]}")
    return broker.index
