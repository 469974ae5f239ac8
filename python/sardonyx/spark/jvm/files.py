"""Reading and listing the files of a source with Spark's own means."""

from __future__ import annotations

import zipfile
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from threading import Lock
from typing import Any

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.spark.jvm.access import compiled, compiler_of, java_class, private
from sardonyx.spark.jvm.hadoop import HadoopFileSystem, configuration
from sardonyx.system.storage.copies import TemporaryPath

__all__ = ["all_files_options", "announce_to_stream", "duration_ms", "read_chunks", "write_listing"]

_COMPILING = Lock()


@private("reading remote files on the executors")
def read_chunks(files: DataFrame, schema: StructType, options: Mapping[str, str]) -> DataFrame:
    """The rows that `FileChunks.java` makes of `files`; `options` are Hadoop settings. Thread-safe."""
    spark = files.sparkSession
    with _COMPILING:
        function = _shipped(spark.sparkContext, "FileChunks")[0].newInstance()
    settings = java_class(spark, "org.apache.spark.util.SerializableConfiguration")(configuration(spark, options))
    function.configure(spark.sparkContext._jsc.broadcast(settings))
    encoder = java_class(spark, "org.apache.spark.sql.Encoders").row(spark._jsparkSession.parseDataType(schema.json()))
    return DataFrame(files._jdf.mapPartitions(function, encoder), spark)


@private("listing all files of a source")
def all_files_options(spark: SparkSession, scheme: str, options: Mapping[str, str]) -> dict[str, str]:
    """The options with which a reader lists a file system through `AllFiles.java`. Thread-safe."""
    with _COMPILING:
        shared = spark.sparkContext._jsc.hadoopConfiguration()
        if shared.getClassByNameOrNull("sardonyx.AllFiles") is None:  # Hadoop on the driver does not see added jars
            _shipped(spark.sparkContext, "AllFiles")
            classes = compiler_of(spark.sparkContext._jvm, "AllFiles").getBytecodes()
            loader = java_class(spark, "org.codehaus.commons.compiler.util.reflect.ByteArrayClassLoader")
            shared.setClassLoader(loader(classes, shared.getClassLoader()))
    view = {f"fs.{scheme}.impl": "sardonyx.AllFiles", f"fs.{scheme}.impl.disable.cache": "true"}
    original = configuration(spark, options)
    return view | {f"sardonyx.{name}": value for name in view if (value := original.get(name))}


@private("reporting replaced files")
def announce_to_stream(
    spark: SparkSession, key: str, replacements: Iterable[str], unmarked: Iterable[str], refusal: str | None
) -> None:
    """Tell `AllFiles.java` how to change the listings of one source of one query. Thread-safe.

    It adds the `replacements`, omits the `unmarked` paths, and fails with a `refusal`.
    """
    system = java_class(spark, "java.lang.System")
    values = {"replaced": "\0".join(replacements), "unmarked": "\0".join(unmarked), "refusal": refusal}
    for name, value in values.items():
        if value:
            system.setProperty(f"sardonyx.{name} {key}", value)
        else:
            system.clearProperty(f"sardonyx.{name} {key}")


@cache
def _shipped(context: Any, source: str) -> tuple[Any, TemporaryPath]:
    """The class of a Java file here, and the jar from which the executors of a `SparkContext` load it."""
    compiler, jar = compiler_of(context._jvm, source), TemporaryPath.named(f"sardonyx-{source}.jar")
    with zipfile.ZipFile(jar, "w") as archive:
        for name, code in compiler.getBytecodes().items():
            archive.writestr(zipfile.ZipInfo(f"{name.replace('.', '/')}.class"), bytes(code))
    context._jsc.addJar(Path(jar).as_uri())
    return compiler.getClassLoader().loadClass(f"sardonyx.{source}"), jar


@private("listing the files of a source")
def write_listing(spark: SparkSession, files: HadoopFileSystem, path: str, target: str, *, is_glob: bool) -> None:
    """Let `FileListing.java` write the entries of a folder, or the matches of a pattern, into a local file."""
    compiled(spark.sparkContext, "FileListing").write(files.java, path, is_glob, target)


@private("reading maxFileAge")
def duration_ms(spark: SparkSession, text: str) -> int:
    """A duration of Spark's options, such as `7d`."""
    return int(java_class(spark, "org.apache.spark.network.util.JavaUtils").timeStringAsMs(text))
