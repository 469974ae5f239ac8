"""The files of one call of `read`, once Python or Spark has listed them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

import pyarrow as pa
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.inputs.documents import FileReader
from sardonyx.spark.portability import from_arrow, is_connect
from sardonyx.spark.sources.files import FileSource, Work
from sardonyx.spark.sources.frames import over_splits
from sardonyx.spark.sources.reader import Split
from sardonyx.spark.sources.storage import LocalStorage

__all__ = ["ListedFiles"]

_PATHS = StructType().add("path", "string")


@dataclass(frozen=True, slots=True)
class ListedFiles:
    """A listing, and the source that reads its files. Use it on the driver."""

    spark: SparkSession
    source: FileSource
    listing: list[Split] | DataFrame

    @property
    def are_local(self) -> bool:
        """Whether this process can open the files by their paths."""
        is_direct = self.source.transport == "direct" and isinstance(self.source.reader.storage, LocalStorage)
        return is_direct and not is_connect(self.spark)

    def map(self, work: Work, schema: StructType) -> DataFrame:
        """The rows that `work` makes of the documents of each task."""
        source = self.source
        if isinstance(self.listing, DataFrame):
            return source.map(self.listing, work, schema)
        return over_splits(self.spark, self.listing, source.reader, partial(source.run, work), schema, source.growth)

    def splits(self) -> list[Split]:
        """The whole files, without their contents. Not for a stream."""
        if not isinstance(self.listing, DataFrame):
            return self.listing
        batches = self.listing.select("path", "length").toArrow().to_batches()
        return list(replace(self.source, transport="direct").splits(batches))

    def only(self, splits: Sequence[Split]) -> ListedFiles:
        """Some of the `splits`."""
        if isinstance(self.listing, DataFrame):
            paths = from_arrow(self.spark, pa.table({"path": [split.path for split in splits]}), _PATHS)
            return replace(self, listing=self.listing.join(paths.hint("broadcast"), "path", "semi"))
        return replace(self, listing=list(splits))

    def read_by(self, reader: FileReader) -> ListedFiles:
        """The same files with another reader."""
        return replace(self, source=replace(self.source, reader=replace(self.source.reader, reader=reader)))
