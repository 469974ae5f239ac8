"""`Driver`: the driver's connection to the service's store, and the index that it sends to new workers."""

from __future__ import annotations

import logging
import tempfile
import threading
import time
import uuid
from collections import deque
from dataclasses import replace
from typing import TYPE_CHECKING

from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.writer import open_store
from sardonyx.spark.publishing.target import Target
from sardonyx.store import SavedIndex
from sardonyx.store.db.failures import DATABASE_ERRORS

if TYPE_CHECKING:
    from pyspark import SparkContext

    from sardonyx.spark.jvm.broadcast import FileBroadcast

__all__ = ["CONNECTIONS", "HEARTBEAT_S", "Driver", "PublishingError", "reason"]

CONNECTIONS = 16
"""The default of the tasks that publish at a time, each over one connection."""
HEARTBEAT_S = 5.0
"""So often a run shows the service that it is alive."""

_RESHIP_S = 600.0
"""Workers apply the store's changes themselves, so a newer index only shortens the start of a new worker."""
_LOG = logging.getLogger("sardonyx")


class PublishingError(SardonyxError):
    """A batch is not completely published. Publishing it again repeats nothing."""


def reason(error: BaseException) -> str:
    """An error in one line, without the statement of a database or the stack of a task."""
    if isinstance(error, DATABASE_ERRORS):
        return f"the store: {' '.join(str(getattr(error, 'orig', error)).split())}"
    lines = [line for line in str(error).splitlines() if line.strip()] or [type(error).__name__]
    # Python's traceback is indented, and comes before that of the JVM.
    start = next((at for at, line in enumerate(lines) if "Traceback (most recent" in line), None)
    if start is not None:
        return next((line for line in lines[start + 1 :] if not line[0].isspace()), lines[0])
    return lines[1].removeprefix(": ") if lines[0].startswith("An error occurred while") and lines[1:] else lines[0]


class Driver:
    """Thread-safe."""

    def __init__(self, url: str | None, schema: str | None, settings: PublishingSettings) -> None:
        """Raises `SettingsError` unless `url` is a store in PostgreSQL that a service of this release has opened.

        Raises `PublishingError` if the database cannot be reached.
        """
        if not url:
            raise SettingsError(
                "executors cannot write to SQLite; set the service's `store` to the URL of a PostgreSQL database"
            )
        try:
            self.store = open_store(url, schema)
        except DATABASE_ERRORS as error:
            raise PublishingError(reason(error)) from None
        self._target = Target(uuid.uuid4().hex, url, schema, settings)
        self._folder = tempfile.TemporaryDirectory(prefix="sardonyx-index-")
        self._shipping = threading.Lock()
        self._shipped: tuple[int, float] | None = None
        """The store's version and the time when an index was last sent."""
        self._broadcasts: deque[FileBroadcast] = deque()

    def target(self, context: SparkContext | None) -> Target:
        """What the tasks of a batch get. Without a `context`, each process indexes the subscriptions itself."""
        with self._shipping:
            if context is not None and self._is_outdated():
                self._ship(context)
            return self._target

    def _is_outdated(self) -> bool:
        if self._shipped is None:
            return True
        version, shipped_at = self._shipped
        return time.monotonic() - shipped_at >= _RESHIP_S and self.store.version != version

    def _ship(self, context: SparkContext) -> None:
        from sardonyx.spark.jvm.broadcast import FileBroadcast, largest_broadcast

        version, index = self.store.version, None
        file = SavedIndex(self.store, self._folder.name, self._target.settings.broker, skips_lookups=True).save()
        if (size := file.stat().st_size) <= largest_broadcast(context):
            self._broadcasts.append(broadcast := FileBroadcast(context, file))
            index = file.name, broadcast
        else:
            _LOG.warning(
                "the index (%d MiB) is too large to broadcast, so each Python worker builds its own: set "
                "spark.driver.memory and spark.executor.memory to more than four times its size", size // 2**20,
            )  # fmt: skip
        self._target, self._shipped = replace(self._target, index=index), (version, time.monotonic())
        while len(self._broadcasts) > 2:  # a running batch of another source may have the previous one
            self._broadcasts.popleft().destroy()

    def close(self) -> None:
        """Disconnect."""
        self.store.close()
        self._folder.cleanup()
