"""Bringing a saved index to Spark's workers by Spark's own means, classic or Connect: no folder has to be shared."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from weakref import WeakSet

from pyspark.sql import SparkSession

from sardonyx.generations import Generation
from sardonyx.settings import Limits
from sardonyx.spark.column.population import temporary_directory
from sardonyx.spark.worker import IndexReference

__all__ = ["ShippedIndex"]


class ShippedIndex:
    """A saved index as a file of each session that asks for it."""

    def __init__(self, generation: Generation, limits: Limits) -> None:
        self.generation = generation
        # Spark knows a file by its name, so each index has its own. A link lasts if the index is replaced meanwhile.
        self._file = Path(temporary_directory(), f"sardonyx-{generation.content_hash}.sdx")
        try:
            os.link(generation.path, self._file)
        except OSError:
            shutil.copyfile(generation.path, self._file)
        self._reference = IndexReference(self._file.name, generation.content_hash, limits.for_core(), limits.cost_limit)
        self._sessions: WeakSet[SparkSession] = WeakSet()

    def reference(self) -> IndexReference:
        """What a task needs to find the index; the active session gets the file first, if it does not have it."""
        session = SparkSession.active()
        if session not in self._sessions:
            session.addArtifacts(str(self._file), file=True)
            self._sessions.add(session)
        return self._reference
