"""Where a stream's checkpoint is, and whether Spark's part of it and Sardonyx's part belong together.

Spark keeps `metadata`, `offsets/` and `commits/`. Sardonyx keeps pins, indexes and join state in `sardonyx-*`. If one
part is lost or replaced, a stream that simply continued would use stale subscriptions or miss join results.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path

from pyspark.sql import SparkSession

from sardonyx.durable import read_json, write_json
from sardonyx.errors import GenerationError, JoinStateError, SettingsError
from sardonyx.generations import pinned, pinned_batches
from sardonyx.locations import local_path, uri_scheme
from sardonyx.spark.hadoop import HadoopPath
from sardonyx.spark.join_state import FOLDER, oldest_batch

__all__ = ["Checkpoint", "checkpoint_path"]

_STREAM = "sardonyx-stream.json"
"""`query_id`: Spark's id of the query. `joins_from`: the batch since which joins have run, null if they are off."""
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
        named = read_json(self.path / "sardonyx-run.json")
        return self._query_id() if named is None else str(named["run"])

    @property
    def last_batch(self) -> int:
        """The last batch that may have written results; -1 if none has."""
        if pins := pinned_batches(self.path):
            return pins[-1]
        return max(self._logged("offsets"), default=-1) if self._logged("commits") else -1

    def check_start(self) -> None:
        """Raise what `enter` would, before Spark writes anything; only if Spark's part is in `spark_path`."""
        if pinned_batches(self.path) and not self._logged("offsets"):
            raise self._restarted()
        self._check(max(self._logged("commits"), default=-1) + 1, self._query_id())

    def enter(self, spark: SparkSession, batch_id: int) -> None:
        """Check that a batch continues this checkpoint, and record its query. Call it before pinning the batch.

        Raises `GenerationError` if the pins are missing or another query's, `JoinStateError` if join state is missing.
        """
        context = getattr(spark, "sparkContext", None)  # Spark Connect has none
        query_id = None if context is None else context.getLocalProperty("sql.streaming.queryId")
        if query_id in self._entered:
            return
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
        write_json(self.path / _STREAM, {"query_id": query_id, "joins_from": joins_from if self._joins else None})
        self._entered = {query_id}

    def _check(self, batch_id: int, query_id: str | None) -> str | None:
        """Raise unless the stream may run this batch; returns the loss that it was allowed to accept, if any."""
        pins = pinned_batches(self.path)
        recorded = (read_json(self.path / _STREAM) or {}).get("query_id")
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
        first: int | None = (read_json(self.path / _STREAM) or {}).get("joins_from", 0)
        return first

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
