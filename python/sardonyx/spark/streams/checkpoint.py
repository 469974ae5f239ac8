"""Where a stream's checkpoint is, and whether Spark's part of it and Sardonyx's part belong together.

Spark keeps `metadata`, `offsets/` and `commits/`. Sardonyx keeps pins, indexes and join state in `sardonyx-*`. If one
part is lost or replaced, a stream that simply continued would use stale subscriptions or miss join results.
"""

from __future__ import annotations

import hashlib
import json
import logging
import time
import uuid
from collections.abc import Mapping
from typing import Any, NamedTuple

from pyspark.sql import SparkSession

from sardonyx.errors import GenerationError, JoinStateError, SettingsError
from sardonyx.generations import pinned, pinned_batches
from sardonyx.spark.joins import JoinsOn, check_joins_on
from sardonyx.spark.joins.state_files import FOLDER, oldest_batch
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.jvm.queries import Execution
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.system.storage import Folder

__all__ = ["COLUMN_OPTIONS", "FORMAT", "PLAIN_POSITIONS", "RECORD", "Checkpoint", "CheckpointPlace"]

FORMAT = 1
"""The format of all `sardonyx-*` files of a checkpoint. Each format has its steps in `upgrade.py`."""
RECORD = "sardonyx-stream.json"
"""`format`: see `FORMAT`. `query_id`: Spark's id of the query. `joins_from`: the batch since which joins have run, null
if they are off. `joins_on`: where they run. `with_kind`, `with_uncertainty`: see `Checkpoint.keep_columns`.
`stream_id` and `has_plain_positions`: see these properties of `Checkpoint`. Before the first batch only `created_ms`,
see `Checkpoint.mark_new`."""
PLAIN_POSITIONS = "has_plain_positions"
COLUMN_OPTIONS = ("with_kind", "with_uncertainty")
"""Whether the rows of joins have `kind` and `due`, and whether they have `uncertainty`."""
_WRITTEN = "sardonyx-written.json"
"""The last batch that a pipeline wrote completely: a hash of its `offsets`, and its number of `documents`."""
_ALLOW = "set allow_state_loss (--allow-state-loss) for one run"
_LOG = logging.getLogger("sardonyx")


class CheckpointPlace(NamedTuple):
    """Where the two parts of a checkpoint are."""

    folder: Folder
    """Sardonyx's part."""
    logs: SparkLogs
    """Spark's part, if the stream keeps both together."""
    has_scheme: bool
    """False if it was given as a path, which Spark may take to be on `fs.defaultFS`."""


class Checkpoint:
    """The checkpoint of one stream. Not thread-safe."""

    def __init__(
        self, place: CheckpointPlace, *, joins: bool, allow_state_loss: bool, joins_on: JoinsOn | None = None
    ) -> None:
        """The files must have the current `FORMAT`. `joins` is whether the stream runs joins. Writes nothing."""
        self.folder, self.logs, self._has_scheme = place
        self.joins_on = self._choose(joins, joins_on)
        """Where joins run. A stream keeps what it began with."""
        self._joins = joins and self.joins_on == "driver"
        self.allow_state_loss = allow_state_loss
        self._was_new = self.logs.last_committed() < 0
        self._entered: set[str | None] = set()
        self._batch_id: int | None = None

    @property
    def stream_id(self) -> str | None:
        """The id by which a sink recognises this stream; `None` before its first start."""
        return self._recorded().get("stream_id") or self.logs.query_id()

    @property
    def has_plain_positions(self) -> bool:
        """Whether the notification ids of Kafka's records ignore their times and values."""
        return bool(self._recorded().get(PLAIN_POSITIONS))

    def renew_id(self) -> None:
        """Become a new stream for sinks."""
        self._record(self._recorded() | {"stream_id": uuid.uuid4().hex})

    def keep_columns(self, given: Mapping[str, bool | None], *, default: bool) -> dict[str, bool]:
        """Record and return the `COLUMN_OPTIONS`. One that is not given stays as it was, or else gets the default.

        A new column in a running stream would make many sinks fail.
        """
        recorded = self._recorded()
        chosen = {name: recorded.get(name, default) if value is None else value for name, value in given.items()}
        if recorded | chosen != recorded:
            self._record(recorded | chosen)
        return chosen

    @property
    def last_batch(self) -> int:
        """The last batch that may have written results; -1 if none has."""
        if pins := pinned_batches(self.folder):
            return pins[-1]
        return self.logs.last_planned() if self.logs.last_committed() >= 0 else -1

    def check_start(self) -> None:
        """Raise what `enter` would, before Spark writes anything; only if Spark's part is in `logs`."""
        if pinned_batches(self.folder) and self.logs.last_planned() < 0:
            raise self._restarted()
        uncommitted = self.logs.last_committed() + 1
        self._check(max(uncommitted, self.logs.last_planned()), self.logs.query_id())

    def mark_new(self) -> None:
        """Record when an unused checkpoint was created: it cannot have lost the pins of a query that starts later."""
        recorded = self._recorded()
        if recorded.keys() <= {"stream_id"} and not pinned_batches(self.folder):  # a `KafkaWriter` may have named it
            self._record(recorded | {"created_ms": time.time_ns() // 10**6})

    def record_written(self, batch_id: int, documents: int | None) -> None:
        """Record that the results of so many documents are in the sink; `None` before they are replaced."""
        self.folder.write_json(_WRITTEN, {"offsets": self._offsets_hash(batch_id), "documents": documents})

    def written_documents(self, batch_id: int) -> int | None:
        """What `record_written` was given for this batch, if Spark is replaying it with the same offsets."""
        written = self.folder.read_json(_WRITTEN)
        return written["documents"] if written and written["offsets"] == self._offsets_hash(batch_id) else None

    def enter(self, spark: SparkSession, batch_id: int) -> None:
        """Check that a batch continues this checkpoint, and record its query. Call it before pinning the batch.

        Raises `GenerationError` if the pins are missing or another query's, `JoinStateError` if join state is missing.
        """
        if self._batch_id != batch_id - 1:  # another driver may have run meanwhile
            self.folder.invalidate()
        self._batch_id = batch_id
        context = getattr(spark, "sparkContext", None)  # Spark Connect has none
        query_id = None if context is None else context.getLocalProperty("sql.streaming.queryId")
        if query_id in self._entered:
            return
        if batch_id > 0 and query_id is not None and self._predates(spark, query_id):
            _LOG.warning("%s is first used by batch %s: earlier ones were not matched with it", self.folder, batch_id)
            loss = None
        else:
            loss = self._check(batch_id, query_id)
        if loss is not None:
            _LOG.warning("%s; continuing, as allow_state_loss asks", loss)
        if not self._has_scheme and context is not None and not HadoopPath(spark, "/").is_local:
            _LOG.warning(
                "checkpoint %s is on the driver's file system, not on fs.defaultFS: a new driver must find it there. "
                "Write it as a file: URI to confirm that, or move it and give its new URI",
                self.folder,
            )
        joins_from = self._joins_from()
        if joins_from is None or loss is not None:
            joins_from = batch_id
        ids = {"query_id": query_id, "stream_id": self.stream_id, "joins_on": self.joins_on}
        ids |= {name: value for name, value in self._recorded().items() if name in (*COLUMN_OPTIONS, PLAIN_POSITIONS)}
        self._record({**ids, "joins_from": joins_from if self._joins else None})
        self._entered = {query_id}

    def _choose(self, joins: bool, wanted: JoinsOn | None) -> JoinsOn:
        check_joins_on(wanted or "driver")
        chosen: JoinsOn = self._recorded().get("joins_on", wanted or "driver")
        if wanted not in (None, chosen):
            _LOG.warning("%s continues to join on the %s: joins_on applies to new checkpoints", self.folder, chosen)
        if chosen == "executors" and not joins:
            raise SettingsError(f"the stream of {self.folder} joins on the executors, so it needs write_joined")
        return chosen

    def _predates(self, spark: SparkSession, query_id: str) -> bool:
        """Whether this checkpoint is unused and older than batch 0 of a running query, wherever Spark logs that."""
        created_ms = self._recorded().get("created_ms")
        if created_ms is None or pinned_batches(self.folder):
            return False
        offsets = HadoopPath(spark, Execution.with_id(spark, query_id).checkpoint()).read("offsets/0")
        return offsets is not None and bool(json.loads(offsets.splitlines()[1])["batchTimestampMs"] >= created_ms)

    def _check(self, batch_id: int, query_id: str | None) -> str | None:
        """Raise unless the stream may run this batch; returns the loss that it was allowed to accept, if any."""
        pins = pinned_batches(self.folder)
        recorded = self._recorded().get("query_id")
        if pins and (batch_id == 0 < pins[-1] or (recorded and query_id and recorded != query_id)):
            raise self._restarted()
        loss = None
        # A caller may skip the first batches of a new stream, for example empty ones.
        began_here = self._was_new and query_id is not None and query_id == self.logs.query_id()
        if batch_id > 0 and not pins and not began_here:
            loss = f"the stream is at batch {batch_id}, but {self.folder} has no pins of earlier batches"
            if not self.allow_state_loss:
                raise GenerationError(
                    f"{loss}. If you are adding Sardonyx to this stream, {_ALLOW}, to begin with the current "
                    "subscriptions and empty join state. Otherwise the checkpoint is another job's, or its sardonyx-* "
                    "files were lost: restore them"
                )
        elif self._joins and oldest_batch(self.folder) is None and self._had_joins(pins, batch_id):
            loss = f"the stream is at batch {batch_id}, but its join state {self.folder / FOLDER} is missing"
            if not self.allow_state_loss:
                raise JoinStateError(f"{loss}. Restore it, or {_ALLOW}: earlier documents then join nothing")
        return loss

    def _had_joins(self, pins: list[int], batch_id: int) -> bool:
        first = self._joins_from()
        used = (pinned(self.folder, self.folder, pin) for pin in pins if first is not None and first <= pin < batch_id)
        return any(generation is not None and generation.joins for generation in used)

    def _joins_from(self) -> int | None:
        first: int | None = self._recorded().get("joins_from")
        return first

    def _recorded(self) -> dict[str, Any]:
        return {name: value for name, value in (self.folder.read_json(RECORD) or {}).items() if name != "format"}

    def _record(self, values: Mapping[str, Any]) -> None:
        self.folder.write_json(RECORD, {"format": FORMAT, **values})

    def _offsets_hash(self, batch_id: int) -> str:
        return hashlib.sha256(self.logs.offsets(batch_id)).hexdigest()

    def _restarted(self) -> GenerationError:
        return GenerationError(
            f"{self.folder} holds the state of an earlier query, up to batch {self.last_batch}, which Spark is not "
            "resuming: its results would be overwritten or duplicated. Restore Spark's checkpoint (metadata, offsets, "
            "commits, sources), or start over with an empty checkpoint directory and a new sink"
        )
