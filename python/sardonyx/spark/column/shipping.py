"""Bringing a saved index to Spark's workers by Spark's own means, classic or Connect: no folder has to be shared.

A fixed index travels as a session artifact, which also works on Spark Connect. Artifacts cannot be deleted, so a
stream's indexes are broadcasts. Workers that looked up the current generation could disagree within one batch.
"""

from __future__ import annotations

import logging
import os
import shutil
import threading
from collections import deque
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary, finalize

from pyspark.sql import SparkSession

from sardonyx.generations import Generation
from sardonyx.settings import Limits
from sardonyx.spark.jvm.access import MissingMemberError
from sardonyx.spark.jvm.sessions import is_stopped
from sardonyx.spark.portability import is_connect
from sardonyx.spark.worker import IndexReference
from sardonyx.system.storage.copies import TemporaryPath

if TYPE_CHECKING:
    from pyspark import SparkContext

    from sardonyx.spark.jvm.broadcast import FileBroadcast

__all__ = ["ShippedIndex"]

RETIRED_INDEXES = 10
RETIRED_BYTES = 64 * 1024 * 1024
"""So many unused broadcasts, of this size together, are kept: a program may still evaluate an earlier micro-batch."""

_RETIRED: deque[FileBroadcast] = deque()
"""Oldest first. Finalizers only append: they may interrupt a call to the JVM, and so must not make one."""
_SERVED: dict[str, TemporaryPath] = {}
"""By name, the files that the driver serves to new executors. A cluster refuses a second path for one name."""
_SENT: WeakKeyDictionary[SparkSession, set[str]] = WeakKeyDictionary()
"""The names of the files that each session has. Spark would read and compare a file that is added again."""
_LOCK = threading.Lock()
_LOG = logging.getLogger("sardonyx")


class ShippedIndex:
    """A saved index for the tasks of each session that asks for it. Thread-safe.

    By default it is a file of the session, which every executor fetches and keeps. A `transient` index, one of the many
    of a stream, is a broadcast, which is destroyed after this object has been dropped. Spark Connect has only files.
    """

    def __init__(self, generation: Generation, limits: Limits, *, transient: bool = False) -> None:
        self.generation = generation
        self._transient = transient
        # Spark knows a file by its name, so each index has its own.
        self._file = TemporaryPath.named(name := f"sardonyx-{generation.content_hash}.sdx")
        if transient:  # a stream never writes into its generations, but a user may copy over an index
            with suppress(OSError):
                os.link(generation.path, self._file)
        if not os.path.exists(self._file):
            shutil.copyfile(generation.path, self._file)
        self._reference = IndexReference(limits, name, generation.content_hash)
        self._broadcast: FileBroadcast | None = None

    def reference(self, spark: SparkSession | None = None) -> IndexReference:
        """What a task needs to find the index. It is sent first, if `spark` (default: the active session) lacks it."""
        session = spark or SparkSession.active()
        is_classic = not is_connect(session)
        with _LOCK:
            if self._transient and is_classic and (broadcast := self._broadcast_in(session.sparkContext)):
                return replace(self._reference, broadcast=broadcast)
            name, sent = self._reference.file, _SENT.setdefault(session, set())
            if name not in sent:
                session.addArtifacts(str(_SERVED.setdefault(name, self._file) if is_classic else self._file), file=True)
                sent.add(name)
        return self._reference

    def _broadcast_in(self, context: SparkContext) -> FileBroadcast | None:
        from sardonyx.spark.jvm.broadcast import FileBroadcast, largest_broadcast  # `pyspark-client` has none

        _destroy_retired()
        if self._broadcast is None or self._broadcast.context is not context:
            try:
                if (size := os.path.getsize(self._file)) <= largest_broadcast(context):
                    self._broadcast = FileBroadcast(context, Path(self._file))
                    finalize(self, _RETIRED.append, self._broadcast)
                    return self._broadcast
                _LOG.warning(
                    "the index (%d MiB) is too large to broadcast, so Spark keeps it on disk until the session ends: "
                    "set spark.driver.memory and spark.executor.memory to more than four times its size",
                    size // 2**20,
                )
            except MissingMemberError as error:
                _LOG.warning("Spark keeps each index on disk until the session ends, because %s", error)
            self._broadcast, self._transient = None, False
        return self._broadcast


def _destroy_retired() -> None:
    while len(_RETIRED) > RETIRED_INDEXES or sum(each.size for each in _RETIRED.copy()) > RETIRED_BYTES:
        oldest = _RETIRED.popleft()
        if not is_stopped(oldest.context):  # a stopped context has deleted it
            oldest.destroy()
