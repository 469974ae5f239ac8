"""`JoinMemory`: what joins keep of earlier documents outlives the process, also one that is killed."""

from __future__ import annotations

import logging
from pathlib import Path

import sqlalchemy as sa

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.model import Document
from sardonyx.store import SavedIndex, Store, tables
from sardonyx.system.folders import numbered

__all__ = ["JoinMemory"]

_AT_A_TIME = 500
_document = tables.document.c
_log = logging.getLogger("sardonyx")


class JoinMemory:
    """The state of joins as a file from time to time, and the documents since then in the store.

    Its methods must run where documents are published, so that none is published meanwhile.
    """

    def __init__(self, store: Store, index: SavedIndex, folder: Path) -> None:
        self._store = store
        self._index = index
        self._folder = folder
        self._name = store.identity
        self._is_wrong = False
        self._saved_version = index.joins_version

    @property
    def is_outdated(self) -> bool:
        """Whether joins changed since the last `save`; after a restart, new ones would meet earlier documents."""
        return self.is_used and self._saved_version != self._index.joins_version

    @property
    def is_used(self) -> bool:
        """Whether there are joins."""
        return self._broker.index.view().joins > 0

    @property
    def _broker(self) -> Broker:
        return self._index.broker

    def _files(self) -> list[tuple[int, Path]]:
        """The files of this store with the number of their last document, newest first."""
        return numbered(self._folder, self._name, ".state")

    def save(self) -> None:
        """Write the state, if there are joins."""
        version = self._index.joins_version
        self.repair()
        self._save()
        self._saved_version = version

    def _save(self) -> None:
        if not self.is_used:
            return
        last = self._last()
        self._broker.save_state(self._folder / f"{self._name}-{last}.state")
        for number, path in self._files():
            # Greater numbers are of a store that a backup replaced, or of documents that are deleted.
            if number != last:
                path.unlink(missing_ok=True)

    def restore(self) -> None:
        """Bring the state to what it was after the last document of the store."""
        self._is_wrong = True
        self._restore()
        self._is_wrong = False

    def repair(self) -> None:
        """Restore the state if that failed the last time, as it does while the database is away."""
        if self._is_wrong:
            self.restore()

    def _restore(self) -> None:
        if not self.is_used:
            return
        last = self._last()
        for number, path in self._files():
            if number > last:
                # The store was restored from a backup.
                path.unlink(missing_ok=True)
                continue
            try:
                self._broker.restore_state(path)
            except (SardonyxError, OSError) as error:
                _log.error("joins read the stored documents again: %s", error)
                break
            self._replay(number)
            return
        # A store from a backup has no such file.
        self._replay(self._last_before_joins())
        self._save()

    def _last(self) -> int:
        with self._store.reading() as connection:
            return int(connection.scalar(sa.select(sa.func.max(_document.number))) or 0)

    def _last_before_joins(self) -> int:
        """The last document that came before there were joins."""
        subscription = tables.subscription.c
        first = sa.select(sa.func.min(subscription.changed_at)).where(subscription.language == "xscl")
        before = _document.received_at < first.scalar_subquery()
        with self._store.reading() as connection:
            return int(connection.scalar(sa.select(sa.func.max(_document.number)).where(before)) or 0)

    def _replay(self, after: int) -> None:
        """Let joins meet the documents behind a number again; what they found then is in the store."""
        while True:
            asked = tables.document.select().where(_document.number > after).order_by("number").limit(_AT_A_TIME)
            with self._store.reading() as connection:
                rows = connection.execute(asked).all()
            if not rows:
                return
            self._broker.publish_many(
                Document(row.document_id, row.payload, row.stream or None, row.timestamp, arrival=row.received_at)
                for row in rows
            )
            after = rows[-1].number
