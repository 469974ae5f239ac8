"""Reading and listing the files of a source with Spark's own means."""

from __future__ import annotations

import zipfile
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.spark.jvm.access import compiled, compiler_of, java_class, private
from sardonyx.spark.jvm.hadoop import HadoopFileSystem, configuration
from sardonyx.system.storage.copies import TemporaryPath

__all__ = ["duration_ms", "glob_filter", "read_chunks", "write_listing"]

_COMPILING = Lock()


@private("reading remote files on the executors")
def read_chunks(files: DataFrame, schema: StructType, options: Mapping[str, str]) -> DataFrame:
    """The rows that `FileChunks.java` makes of `files`; `options` are Hadoop settings. Thread-safe."""
    spark = files.sparkSession
    with _COMPILING:
        function = _file_chunks(spark.sparkContext)[0].newInstance()
    settings = java_class(spark, "org.apache.spark.util.SerializableConfiguration")(configuration(spark, options))
    function.configure(spark.sparkContext._jsc.broadcast(settings))
    encoder = java_class(spark, "org.apache.spark.sql.Encoders").row(spark._jsparkSession.parseDataType(schema.json()))
    return DataFrame(files._jdf.mapPartitions(function, encoder), spark)


@cache
def _file_chunks(context: Any) -> tuple[Any, TemporaryPath]:
    """The JVM's class `FileChunks`, and the jar from which the executors of a `SparkContext` load it."""
    compiler, jar = compiler_of(context, "FileChunks"), TemporaryPath.named("sardonyx-file-chunks.jar")
    with zipfile.ZipFile(jar, "w") as archive:
        for name, code in compiler.getBytecodes().items():
            archive.writestr(zipfile.ZipInfo(f"{name.replace('.', '/')}.class"), bytes(code))
    context._jsc.addJar(Path(jar).as_uri())
    return compiler.getClassLoader().loadClass("sardonyx.FileChunks"), jar


@private("listing the files of a source")
def write_listing(spark: SparkSession, source: str, options: Mapping[str, str], target: str, *, is_glob: bool) -> None:
    """Let `FileListing.java` write the entries of a source into a local file."""
    files = HadoopFileSystem(spark, source, options)
    compiled(spark.sparkContext, "FileListing").write(
        files.java, files.java.makeQualified(files.path(source)), is_glob, target
    )


@private("applying pathGlobFilter")
def glob_filter(spark: SparkSession, pattern: str) -> Callable[[str], bool]:
    """Whether a name matches a glob pattern of Hadoop."""
    matches: Callable[[str], bool] = java_class(spark, "org.apache.hadoop.fs.GlobPattern")(pattern).matches
    return matches


@private("reading maxFileAge")
def duration_ms(spark: SparkSession, text: str) -> int:
    """A duration of Spark's options, such as `7d`."""
    return int(java_class(spark, "org.apache.spark.network.util.JavaUtils").timeStringAsMs(text))
