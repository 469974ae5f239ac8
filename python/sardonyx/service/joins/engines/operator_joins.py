"""`OperatorJoins`: the state of the joins that belong to no tenant, which run in the broker of the filters."""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from sardonyx.broker import Broker, QuietBroker
from sardonyx.document_batches import processors
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.output import Joined
from sardonyx.joins.rebuilt import RebuiltState
from sardonyx.joins.reception import Reception
from sardonyx.model import Document
from sardonyx.service.joins.engines.join_state import AddJoins, JoinMemory
from sardonyx.store import SavedIndex, Store
from sardonyx.store.db.fence import fence_of
from sardonyx.store.joins import join_advances
from sardonyx.store.joins.join_snapshots import OPERATOR, Snapshot
from sardonyx.store.reading.history import last_document
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.tenants import Holdings, Registration
from sardonyx.system import durable
from sardonyx.system.folders import numbered

__all__ = ["OperatorJoins"]

_HEADER = b"Sardonyx join state "
"""Begins the first line of a file, which repeats the file's name. Files of release 0.2.0 and earlier lack that line."""
_ADVANCE = b"Sardonyx advance "
"""Begins a second line, which has the number of the last advance, if there has been one."""
_log = logging.getLogger("sardonyx")


class OperatorJoins(JoinMemory):
    """The `JoinMemory` of a `SavedIndex`.

    The process that has claimed a PostgreSQL store keeps the snapshot there, for its successor. Any other keeps a file
    in `folder`: it may not have met all documents.
    """

    def __init__(
        self,
        store: Store,
        index: SavedIndex,
        folder: Path,
        now: Callable[[], datetime],
    ) -> None:
        super().__init__(store, index.broker.settings.joins, now)
        self._index = index
        self._folder = folder
        self._name = store.identity
        self._threads = index.broker.settings.threads or processors()
        self._saved_version = index.joins_version
        self._written: tuple[int, int, bytes] | None = None
        """The digest of the snapshot in the database, if the state descends from it."""
        self._stand_in: Broker | None = None
        """Holds the joins during a rebuild: other threads must find all subscriptions in the real broker."""

    @property
    def is_outdated(self) -> bool:
        """Whether joins changed since the last `save`; after a restart, new ones would meet earlier documents."""
        if not self.is_used:
            return bool(self._index.broker.joins.rebuilt) or (self._is_shared and self._written is not None)
        return self._saved_version != self._index.joins_version or self._is_local

    @property
    def is_used(self) -> bool:
        """Whether there are joins."""
        return self._index.broker.index.view().joins > 0

    @property
    def _is_shared(self) -> bool:
        return fence_of(self._store.engine) is not None

    @property
    def _is_local(self) -> bool:
        """Whether the database should have a snapshot of this state, but only the folder has one."""
        return self._is_shared and self._written is None

    def save(self) -> None:
        """Write the state, if there are joins."""
        version = self._index.joins_version
        self.repair()
        self._index.broker.joins.follow_index()
        self._covered = last_document(self._store)
        self._unsaved.add(OPERATOR)
        self._save([OPERATOR])
        self._saved_version = version

    def attach(self, _owner: str, state: RebuiltState[JoinEngine]) -> None:
        """See `JoinMemory.attach`."""
        self._index.broker.joins.attach(state)
        self.save()

    def restore(self) -> None:
        """Bring the state to what it was after the last document of the store."""
        self._uncommitted.add(OPERATOR)
        last_advance = join_advances.last(self._store)
        self.repair()
        self._last_advance = last_advance
        if self.is_used and self._is_local:
            self.save()

    def join(self, documents: Sequence[Document]) -> Joined:
        """Join documents with their arrivals as a replay would, without matching. `commit` or `restore` must follow."""
        arrived = Reception(self._settings, is_replay=True).receive(documents, datetime.now(UTC))
        return self._index.broker.joins.join(arrived, threads=self._threads).objects(arrived)

    def owners(self) -> list[str]:
        """The operator, if there are joins."""
        return [OPERATOR] if self.is_used else []

    def _broker_of(self, _owner: str) -> Broker | None:
        if self._stand_in is not None:
            return self._stand_in
        return self._index.broker if self.is_used else None

    def _streams(self, _owners: Collection[str]) -> None:
        return None

    def _route(self, documents: Sequence[Document]) -> Mapping[str, Sequence[int]]:
        return {OPERATOR: [at for at, each in enumerate(documents) if not _is_tenants_notice(each.stream)]}

    def _registrations(self, _owner: str) -> Sequence[Registration]:
        return Holdings(self._store).operators_joins()

    @contextmanager
    def _emptied(self, _owners: Collection[str]) -> Iterator[AddJoins]:
        self._covered = last_document(self._store)
        self._written = None
        self._stand_in = stand_in = QuietBroker(self._index.broker.settings)
        try:
            yield lambda _, joins: stand_in.register_many([each.subscription for each in joins], stored=True)
        finally:
            self._stand_in = None
        self._index.broker.joins.restore(stand_in.joins.save())

    def _files(self) -> list[tuple[int, Path]]:
        """The files of this store with the number of their last document, newest first."""
        return numbered(self._folder, self._name, ".state")

    def _read(self, owner: str) -> Iterator[tuple[str, Snapshot]]:
        is_postgresql = self._store.engine.dialect.name == "postgresql"
        stored = list(super()._read(owner)) if is_postgresql else []
        last = last_document(self._store)
        self._written = None
        for number, path in self._files():
            try:
                if number <= last and any(number <= snapshot.document for _, snapshot in stored):
                    continue
                if number > last or (own := _snapshot(number, path)).advance > join_advances.last(self._store):
                    # The store was restored from a backup.
                    path.unlink(missing_ok=True)
                else:
                    yield f"the state file '{path}'", own
            except (OSError, ValueError) as error:
                _log.error("rebuilding the join state of the operator from stored documents: %s", error)
        for place, snapshot in stored:
            self._written = _digest(snapshot)
            yield place, snapshot

    def _write(self, snapshots: Mapping[str, Snapshot | None]) -> None:
        snapshot = snapshots[OPERATOR]
        kept = None
        if self._is_shared:
            digest = None if snapshot is None else _digest(snapshot)
            if snapshot is None or digest != self._written:
                super()._write(snapshots)
            self._written = digest
        elif snapshot is None:
            return
        else:
            kept = self._folder / f"{self._name}-{snapshot.document}.state"
            advance = b"%s%d\n" % (_ADVANCE, snapshot.advance) if snapshot.advance else b""
            durable.write_bytes(kept, b"%s%s\n%s%s" % (_HEADER, kept.name.encode(), advance, snapshot.content))
        # Files with greater numbers are of a store that a backup replaced, or of documents that are deleted.
        for _, path in self._files():
            if path != kept:
                path.unlink(missing_ok=True)


def _is_tenants_notice(stream: str | None) -> bool:
    return bool(prefix := prefix_in(stream)) and stream == prefix + NOTICES


def _snapshot(document: int, path: Path) -> Snapshot:
    """The state in a file. Raises `ValueError` if it was written for another store or after another document."""
    stored = path.read_bytes()
    if not stored.startswith(_HEADER):
        return Snapshot(document, stored)
    line, _, content = stored.partition(b"\n")
    if (name := line.removeprefix(_HEADER)[:200].decode(errors="replace")) != path.name:
        raise ValueError(f"the state file '{path}' is a copy of {name!r}, which covers other documents")
    if not content.startswith(_ADVANCE):
        return Snapshot(document, content)
    line, _, content = content.partition(b"\n")
    return Snapshot(document, content, int(line.removeprefix(_ADVANCE)))


def _digest(snapshot: Snapshot) -> tuple[int, int, bytes]:
    return snapshot.document, snapshot.advance, hashlib.sha256(snapshot.content).digest()
