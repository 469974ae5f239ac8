"""Where a stream's checkpoint is, and whether Spark's part of it and Sardonyx's part belong together.

Spark keeps `metadata`, `offsets/` and `commits/`. Sardonyx keeps pins, indexes and join state in `sardonyx-*`. If one
part is lost or replaced, a stream that simply continued would use stale subscriptions or miss join results.
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
import time
import uuid
from pathlib import Path
from typing import Any

from pyspark.sql import SparkSession

from sardonyx.errors import GenerationError, JoinStateError, SettingsError
from sardonyx.generations import pinned, pinned_batches
from sardonyx.spark.hadoop import HadoopPath
from sardonyx.spark.joins.state import FOLDER, oldest_batch
from sardonyx.system.durable import read_json, write_json
from sardonyx.system.locations import local_path, uri_scheme

__all__ = ["Checkpoint", "checkpoint_path"]

_STREAM = "sardonyx-stream.json"
"""`query_id`: Spark's id of the query. `joins_from`: the batch since which joins have run, null if they are off.
`stream_id`: see `Checkpoint.stream_id`. Before the first batch only `created_ms`, see `Checkpoint.mark_new`."""
_WRITTEN = "sardonyx-written.json"
"""The last batch that a pipeline wrote completely: a hash of its `offsets`, and its number of `documents`."""
_ALLOW = "set allow_state_loss (--allow-state-loss) for one run"
_LOG = logging.getLogger("sardonyx")


def checkpoint_path(given: str | os.PathLike[str]) -> Path:
    """The absolute directory of a checkpoint; raises `SettingsError` for a URI of another file system."""
    literal = Path(given).absolute()
    if uri_scheme(given) is None or not pinned_batches(literal):
        return local_path(given, "checkpoint").absolute()
    found = f"an earlier release took the checkpoint URI for a relative path, and kept the stream's state in {literal}"
    if uri_scheme(given) != "file":
        raise SettingsError(f"checkpoint must be a local path; {found}: give that path to resume the stream")
    _LOG.warning("%s; it stays there", found)
    return literal


class Checkpoint:
    """The checkpoint of one stream. Not thread-safe."""

    def __init__(self, given: str | os.PathLike[str], *, joins: bool, allow_state_loss: bool) -> None:
        """`joins` is whether the stream runs joins. Writes nothing; raises what `checkpoint_path` raises."""
        self.path = checkpoint_path(given)
        # Release 3cc8c1a gave Spark a percent-encoded path, which Spark takes literally.
        encoded = Path(self.path.as_uri().removeprefix("file://"))
        is_split = os.path.isdir(encoded / "offsets") and not (self.path / "offsets").is_dir()
        self.spark_path = encoded if is_split else self.path
        """Spark's `checkpointLocation`, if the stream keeps both parts together."""
        self._ambiguous = uri_scheme(given) is None
        self._joins = joins
        self._allow_state_loss = allow_state_loss
        self._was_new = not self._logged("commits")
        self._entered: set[str | None] = set()

    @property
    def stream_id(self) -> str | None:
        """The id by which a sink recognises this stream; `None` before its first start."""
        if recorded := self._recorded().get("stream_id"):
            return str(recorded)
        named = read_json(self.path / "sardonyx-run.json")
        return self._query_id() if named is None else str(named["run"])

    def renew_id(self) -> None:
        """Become a new stream for sinks."""
        write_json(self.path / _STREAM, self._recorded() | {"stream_id": uuid.uuid4().hex})

    @property
    def last_planned(self) -> int:
        """The last batch whose offsets Spark has logged, and so would replay unchanged; -1 if there is none."""
        return max(self._logged("offsets"), default=-1)

    @property
    def last_batch(self) -> int:
        """The last batch that may have written results; -1 if none has."""
        if pins := pinned_batches(self.path):
            return pins[-1]
        return self.last_planned if self._logged("commits") else -1

    def check_start(self) -> None:
        """Raise what `enter` would, before Spark writes anything; only if Spark's part is in `spark_path`."""
        if pinned_batches(self.path) and not self._logged("offsets"):
            raise self._restarted()
        uncommitted = max(self._logged("commits"), default=-1) + 1
        self._check(max(uncommitted, self.last_planned), self._query_id())

    def mark_new(self) -> None:
        """Record when an unused checkpoint was created: it cannot have lost the pins of a query that starts later."""
        if not self._recorded() and not pinned_batches(self.path):
            write_json(self.path / _STREAM, {"created_ms": time.time_ns() // 10**6})

    def record_written(self, batch_id: int, documents: int | None) -> None:
        """Record that the results of so many documents are in the sink; `None` before they are replaced."""
        write_json(self.path / _WRITTEN, {"offsets": self._offsets_hash(batch_id), "documents": documents})

    def written_documents(self, batch_id: int) -> int | None:
        """What `record_written` was given for this batch, if Spark is replaying it with the same offsets."""
        written = read_json(self.path / _WRITTEN)
        return written["documents"] if written and written["offsets"] == self._offsets_hash(batch_id) else None

    def enter(self, spark: SparkSession, batch_id: int) -> None:
        """Check that a batch continues this checkpoint, and record its query. Call it before pinning the batch.

        Raises `GenerationError` if the pins are missing or another query's, `JoinStateError` if join state is missing.
        """
        context = getattr(spark, "sparkContext", None)  # Spark Connect has none
        query_id = None if context is None else context.getLocalProperty("sql.streaming.queryId")
        if query_id in self._entered:
            return
        if batch_id > 0 and query_id is not None and self._predates(spark, query_id):
            _LOG.warning("%s is first used by batch %s: earlier batches were not matched with it", self.path, batch_id)
            loss = None
        else:
            loss = self._check(batch_id, query_id)
        if loss is not None:
            _LOG.warning("%s; continuing, as allow_state_loss asks", loss)
        if self._ambiguous and context is not None and not HadoopPath(spark, "/").is_local:
            _LOG.warning(
                "checkpoint %s is on the driver's file system, not on fs.defaultFS: a new driver must find it there. "
                "Write it as a file: URI to confirm that",
                self.path,
            )
        joins_from = self._joins_from()
        if joins_from is None or loss is not None:
            joins_from = batch_id
        ids = {"query_id": query_id, "stream_id": self.stream_id}
        write_json(self.path / _STREAM, {**ids, "joins_from": joins_from if self._joins else None})
        self._entered = {query_id}

    def _predates(self, spark: SparkSession, query_id: str) -> bool:
        """Whether this checkpoint is unused and older than batch 0 of a running query, wherever Spark logs that."""
        created_ms = self._recorded().get("created_ms")
        if created_ms is None or pinned_batches(self.path):
            return False
        key = getattr(spark._jvm, "java.util.UUID").fromString(query_id)
        query = spark._jsparkSession.sharedState().activeStreamingQueries()[key]
        offsets = HadoopPath(spark, query.resolvedCheckpointRoot()).read("offsets/0")
        return offsets is not None and bool(json.loads(offsets.splitlines()[1])["batchTimestampMs"] >= created_ms)

    def _check(self, batch_id: int, query_id: str | None) -> str | None:
        """Raise unless the stream may run this batch; returns the loss that it was allowed to accept, if any."""
        pins = pinned_batches(self.path)
        recorded = self._recorded().get("query_id")
        if pins and (batch_id == 0 < pins[-1] or (recorded and query_id and recorded != query_id)):
            raise self._restarted()
        loss = None
        # A caller may skip the first batches of a new stream, for example empty ones.
        began_here = self._was_new and query_id is not None and query_id == self._query_id()
        if batch_id > 0 and not pins and not began_here:
            loss = f"the stream is at batch {batch_id}, but {self.path} has no pins of earlier batches"
            if not self._allow_state_loss:
                raise GenerationError(
                    f"{loss}: they were lost, or the checkpoint is another job's. Restore the sardonyx-* files there, "
                    f"or {_ALLOW} to continue with the current subscriptions and empty join state"
                )
        elif self._joins and oldest_batch(self.path) is None and self._had_joins(pins, batch_id):
            loss = f"the stream is at batch {batch_id}, but its join state {self.path / FOLDER} is missing"
            if not self._allow_state_loss:
                raise JoinStateError(f"{loss}. Restore it, or {_ALLOW}: earlier documents then join nothing")
        return loss

    def _had_joins(self, pins: list[int], batch_id: int) -> bool:
        first = self._joins_from()
        used = (pinned(self.path, self.path, pin) for pin in pins if first is not None and first <= pin < batch_id)
        return any(generation is not None and generation.joins for generation in used)

    def _joins_from(self) -> int | None:
        first: int | None = self._recorded().get("joins_from", 0)
        return first

    def _recorded(self) -> dict[str, Any]:
        return read_json(self.path / _STREAM) or {}

    def _offsets_hash(self, batch_id: int) -> str:
        return hashlib.sha256((self.spark_path / "offsets" / str(batch_id)).read_bytes()).hexdigest()

    def _restarted(self) -> GenerationError:
        return GenerationError(
            f"{self.path} holds the state of an earlier query, up to batch {self.last_batch}, which Spark is not "
            "resuming: its results would be overwritten or duplicated. Restore Spark's checkpoint (metadata, offsets, "
            "commits, sources), or start over with an empty checkpoint directory and a new sink"
        )

    def _query_id(self) -> str | None:
        try:
            return (read_json(self.spark_path / "metadata") or {}).get("id")
        except (ValueError, AttributeError, IsADirectoryError):
            return None  # not Spark's file

    def _logged(self, log: str) -> list[int]:
        return [int(file.name) for file in (self.spark_path / log).glob("*") if file.name.isdecimal()]
