"""What a pipeline asks of the Delta table that is its sink."""

from __future__ import annotations

import logging

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.spark.jvm import delta
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.portability import Py4JError
from sardonyx.spark.settings import SinkSettings
from sardonyx.spark.streams.checkpoint import Checkpoint

__all__ = ["SINGLE_RUN", "DeltaTable"]

SINGLE_RUN = "sardonyx: a single run"
"""The `userMetadata` of a commit that has written all rows of a table."""

_UPKEEP = (
    *("OPTIMIZE", "VACUUM START", "VACUUM END", "SET TBLPROPERTIES", "UNSET TBLPROPERTIES", "UPGRADE PROTOCOL"),
    *("CHANGE COLUMN", "ADD CONSTRAINT", "DROP CONSTRAINT", "CLUSTER BY"),
)
"""Operations in a table's history that change no row."""
_LOG = logging.getLogger("sardonyx")


class DeltaTable:
    """The table at a sink's location, which need not exist. Not thread-safe."""

    def __init__(self, spark: SparkSession, sink: SinkSettings, directory: HadoopPath) -> None:
        self._spark, self._directory = spark, directory
        self._access = {name: value for name, value in sink.options.items() if name.startswith(("fs.", "dfs."))}

    def exists(self) -> bool:
        """Whether the table has a commit."""
        return self._directory.has("_delta_log/*.json")

    def has_rows(self) -> bool:
        """Whether the table exists and is not empty."""
        return self.exists() and not self.rows().isEmpty()

    def check_replaceable(self) -> None:
        """Raise `SettingsError` unless the last change of rows was a single run, which wrote all of them."""
        history = delta.history(self._spark, str(self._directory), self._access)
        last = history.where(~sf.col("operation").isin(*_UPKEEP)).orderBy(sf.desc("version")).first()
        if (last is None or last.userMetadata != SINGLE_RUN) and self.has_rows():
            change = "" if last is None else f" ({last.operation} in version {last.version})"
            raise SettingsError(
                f"the sink {self._directory} holds rows that no single run of a pipeline has written{change}, and "
                "sink.overwrite does not delete those: use another table, or delete its rows yourself"
            )

    def check_version(self, checkpoint: Checkpoint, allow_state_loss: bool) -> None:
        """Refuse a checkpoint that is behind its table: Delta ignores every write up to the last `txnVersion`."""
        directory = self._directory
        if checkpoint.stream_id is None or not self.exists():
            return
        try:
            version = delta.transaction_version(self._spark, str(directory), self._access, checkpoint.stream_id)
        except Py4JError as error:
            _LOG.warning("cannot check that the checkpoint is as recent as the Delta table %s: %s", directory, error)
            return
        if version <= checkpoint.logs.last_planned():
            return
        found = f"the sink {directory} holds results up to batch {version}, which {checkpoint.folder} has not reached"
        if not allow_state_loss:
            raise SettingsError(
                f"{found}, so Delta would skip new results. Restore the latest checkpoint, or set allow_state_loss "
                "(--allow-state-loss) for one run to append anyway, possibly duplicates"
            )
        _LOG.warning("%s; appending under a new txnAppId, as allow_state_loss asks", found)
        checkpoint.renew_id()

    def rows(self) -> DataFrame:
        """The table, which must exist."""
        return self._spark.read.options(**self._access).load(str(self._directory), "delta")
