"""The Spark jobs that remove the repeats from a batch, and that store and merge keys."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.spark.column.functions import as_column, as_text
from sardonyx.spark.column.once_keys import CLAIMS
from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.job_descriptions import described
from sardonyx.spark.jvm.hadoop import escaped
from sardonyx.spark.streams.once.ledger import Ledger, Run, runs_to_merge
from sardonyx.spark.streams.once.verdicts import KEYS, VERDICTS, Judge, windows_of
from sardonyx.spark.subscriptions.once_rules import OnceRules
from sardonyx.system.storage import Folder

__all__ = ["Suppression", "order_column"]

BROADCAST_CLAIMS = 500_000
"""The digests of so many claims are broadcast, so that the stored keys are scanned but not shuffled."""
BROADCAST_SIZE = 10_000_000
"""Repeats of this `Run.size` are broadcast, so that the documents of their batch are not shuffled."""
TASK_SIZE = 4_000_000
"""The `Run.size` that one task decides or merges."""

_ROW_SIZE = 10
"""A row counts as so many tags in `Run.size`."""
_LAST = 2**63 - 1
_PARTITION_SHIFT = 33
"""`monotonically_increasing_id` has the number of the partition above so many bits."""
_ORDER = "__sardonyx_order"
_ROW = "__sardonyx_row"
_ROW_HASH = "__sardonyx_row_hash"
_DECIDED_HASH = "__sardonyx_decided_hash"
_REPEATS = "__sardonyx_repeats"
_CLAIMS = f"matches.{CLAIMS.name}"
_PADDED_ID = f"regexp_replace(regexp_replace({_ORDER}.id, '[0-9]+', '{'0' * 19}$0'), '0*([0-9]{{20,}})', '$1')"
"""An id whose numbers sort by their values, so that the tenth record of a file follows the ninth."""
_REORDERED = (
    "Spark has lost a cached batch, and has read its rows again in another order. Start the stream again to repeat it"
)
_POSITIONS = "sequence(0, size(matches.notifications) - 1)"
_NEW_NOTIFICATIONS = f"""CASE
    WHEN {_REPEATS} IS NULL THEN matches.notifications
    WHEN {_DECIDED_HASH} != {_ROW_HASH} THEN raise_error('{_REORDERED}')
    ELSE transform(array_except({_POSITIONS}, {_REPEATS}), i -> matches.notifications[i])
END"""


def order_column(document_id: str | Column | None, timestamp: str | Column | None = None) -> Column:
    """The column that `Suppression.applied` needs. Of the documents of a batch with one key, the first notifies."""
    time = sf.lit(0) if timestamp is None else _sortable_time(as_column(timestamp))
    return sf.struct(time.alias("time"), as_text(document_id).alias("id")).alias(_ORDER)


def _sortable_time(time: Column) -> Column:
    """A whole number sorts by its value, whatever its unit. A missing or unreadable time sorts last."""
    text = time.cast("string")
    number = sf.when(text.rlike("^-?[0-9]+$"), text.try_cast("bigint"))  # a failed cast costs an exception
    return sf.coalesce(number, sf.unix_micros(time.try_cast("timestamp")), sf.lit(_LAST))


class _Totals(NamedTuple):
    """The sums over the rows of a run."""

    rows: int
    tags: int
    repeats: int

    @property
    def size(self) -> int:
        return self.tags + _ROW_SIZE * self.rows

    @property
    def tasks(self) -> int:
        return _tasks(self.size)


class Suppression:
    """Applies `once_per` to the batches of one stream. For each batch, call `begin` and `applied`. Not thread-safe."""

    def __init__(self, checkpoint: Folder, generations: Folder, *, allow_state_loss: bool) -> None:
        self._checkpoint = checkpoint
        self._ledger = Ledger(checkpoint, generations, allow_state_loss=allow_state_loss)
        self._is_open = False
        self._is_unused = False

    def begin(self, batch_id: int, rules: OnceRules | None) -> None:
        """Call it once a batch is pinned. Raises `GenerationError` if the keys of earlier batches are lost."""
        if rules is not None:
            if not self._is_open:
                self._ledger.open(batch_id)
            self._is_open = True
            self._is_unused = False
        elif not self._is_unused:
            self._is_unused = self._ledger.is_unused()
            if not self._is_unused:  # the last subscription with `once_per` is gone
                self._ledger.leave(batch_id, [])
                self._ledger.clean(batch_id)

    @contextmanager
    def applied(
        self, matched: DataFrame, batch_id: int, rules: OnceRules | None, arrival_us: int
    ) -> Iterator[tuple[DataFrame, int]]:
        """The batch without its repeats, and their number. With `rules`, it must have `CLAIMS` and `order_column`.

        The keys are stored before the block runs. The batch stays cached inside the block.
        """
        if rules is None:
            yield matched, 0
            return
        spark = matched.sparkSession
        judge = Judge(windows_of(rules), arrival_us // 1000)
        earliest_ms = judge.now_ms - int(judge.windows.windows_ms.max())
        runs = [run for run in self._ledger.before(batch_id) if run.latest_ms > earliest_ms]
        numbering = (f"monotonically_increasing_id() AS {_ROW}", f"xxhash64({_ORDER}, {_CLAIMS}) AS {_ROW_HASH}")
        cached = matched.selectExpr("*", *numbering).persist()
        try:
            run, totals = self._decide(cached, batch_id, judge, runs)
            runs += [run] if totals.tags else []
            self._ledger.leave(batch_id, runs)
            rows = self._without_repeats(cached, run, totals) if totals.repeats else cached
            yield _without_internals(rows), totals.repeats
        finally:
            cached.unpersist()
        if count := runs_to_merge(runs):
            self._ledger.leave(batch_id, [*runs[:-count], *self._merged(spark, batch_id, judge, runs[-count:])])
        self._ledger.clean(batch_id)

    def _decide(self, cached: DataFrame, batch_id: int, judge: Judge, stored: Sequence[Run]) -> tuple[Run, _Totals]:
        """Write the verdicts on the claims of a batch as a run, unless it has no claims."""
        spark = cached.sparkSession
        name = self._ledger.new_run(batch_id)
        claims = cached.selectExpr(_ORDER, f"{_ROW} AS `row`", f"{_ROW_HASH} AS row_hash", f"inline({_CLAIMS})")
        with described("matching documents and reading the keys of once_per", spark):
            claimed = _totals(claims, "0")
        if not claimed.rows:
            return Run(name, 0, judge.now_ms), claimed
        order = (f"{_ORDER}.time", f"{_PADDED_ID} AS id")
        rows = claims.selectExpr(*claims.columns[1:], f"bigint({judge.now_ms}) AS notified_ms", *order)
        if stored:
            digests = claims.select("digest")
            digests = digests.hint("broadcast") if claimed.rows <= BROADCAST_CLAIMS else digests
            earlier = self._read(spark, stored).select(*KEYS.names).join(digests, "digest", "left_semi")
            rows = rows.unionByName(earlier, allowMissingColumns=True)
        ordered = rows.repartition(claimed.tasks, "digest").sortWithinPartitions("digest", "time", "id", "row")
        verdicts = ordered.drop("time", "id").mapInArrow(for_workers(judge.decide), VERDICTS)
        with described("finding the repeats of once_per", spark):
            totals = self._write(verdicts, name)
        if totals.rows != claimed.rows:
            raise SettingsError(
                f"once_per: the executors have written {claimed.rows:,} keys into {self._checkpoint}, and have found "
                f"{totals.rows:,} there. Put the checkpoint on a file system that the driver and all executors share"
            )
        return self._ledger.written(name, totals.size, judge.now_ms), totals

    def _without_repeats(self, cached: DataFrame, run: Run, totals: _Totals) -> DataFrame:
        """A batch without its repeated notifications. The documents of each partition keep their order."""
        repeats = self._repeats(cached.sparkSession, run, totals)
        if totals.repeats + _ROW_SIZE * min(totals.rows, totals.repeats) <= BROADCAST_SIZE:
            rows = cached.join(repeats.hint("broadcast"), _ROW, "left")
        else:
            partition = sf.shiftright(_ROW, _PARTITION_SHIFT)
            rows = cached.join(repeats, _ROW, "left").repartition(partition).sortWithinPartitions(_ROW)
        return rows.withColumn("matches", sf.col("matches").withField("notifications", sf.expr(_NEW_NOTIFICATIONS)))

    def _repeats(self, spark: SparkSession, run: Run, totals: _Totals) -> DataFrame:
        """A row for each document of a batch that has repeats."""
        verdicts = self._read(spark, [run]).where("size(repeats) > 0").select("row", "row_hash", "repeats")
        tasks = _tasks(totals.size + totals.repeats)
        gathered = verdicts.coalesce(1) if tasks == 1 else verdicts.repartition(tasks, "row")
        grouped = gathered.groupBy(sf.col("row").alias(_ROW), sf.col("row_hash").alias(_DECIDED_HASH))
        return grouped.agg(sf.expr(f"flatten(collect_list(repeats)) AS {_REPEATS}"))

    def _merged(self, spark: SparkSession, batch_id: int, judge: Judge, runs: Sequence[Run]) -> list[Run]:
        """One run with the live keys of several, or none."""
        name = self._ledger.new_run(batch_id)
        keys = self._read(spark, runs).select(*KEYS.names).coalesce(_tasks(sum(run.size for run in runs)))
        with described("merging the keys of once_per", spark):
            totals = self._write(keys.mapInArrow(for_workers(judge.live), KEYS), name)
        return [self._ledger.written(name, totals.size, max(run.latest_ms for run in runs))] if totals.rows else []

    def _write(self, rows: DataFrame, name: str) -> _Totals:
        rows.write.parquet(self._ledger.uri(name))
        return _totals(self._read(rows.sparkSession, [Run(name, 0, 0)]), "array_size(repeats)")

    def _read(self, spark: SparkSession, runs: Sequence[Run]) -> DataFrame:
        """The `VERDICTS` of some runs. A merged run has only the `KEYS`."""
        reader = spark.read.schema(VERDICTS).options(ignoreCorruptFiles="false", ignoreMissingFiles="false")
        return reader.parquet(*(escaped(self._ledger.uri(run.name)) for run in runs))


def _tasks(size: int) -> int:
    return 1 + size // TASK_SIZE


def _totals(rows: DataFrame, repeats: str) -> _Totals:
    sums = rows.selectExpr("count(1)", "sum(size(tags))", f"sum({repeats})").collect()[0]
    return _Totals(*(value or 0 for value in sums))


def _without_internals(rows: DataFrame) -> DataFrame:
    """A batch without the columns that served to find its repeats."""
    rows = rows.withColumn("matches", sf.col("matches").dropFields(CLAIMS.name))
    return rows.drop(_ORDER, _ROW, _ROW_HASH, _DECIDED_HASH, _REPEATS)
