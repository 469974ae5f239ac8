"""Where Spark looks for files, and the options with which it reads them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.spark.jvm.files import all_files_options
from sardonyx.spark.jvm.hadoop import HadoopPath, escaped, is_glob, without_authority
from sardonyx.spark.settings import FILE_FORMATS, PipelineSettings, SourceSettings
from sardonyx.spark.sources.files import IS_REPLACED
from sardonyx.spark.sources.hadoop_listing import (
    ANY_FILE_AGE,
    BOOKKEEPING,
    FILE_SOURCES,
    MARK,
    REPLACEMENT,
    SourceFiles,
)
from sardonyx.system.locations import is_remote, uri_scheme

__all__ = [
    "idle_options",
    "is_on",
    "listing_options",
    "lossy_warnings",
    "pipeline_files",
    "resolved",
    "source_files",
    "without_marks",
]

_WITHOUT_CHECKSUMS = {"fs.file.impl": "org.apache.hadoop.fs.RawLocalFileSystem", "fs.file.impl.disable.cache": "true"}
"""Hadoop fails on a local file with a colon in its name when it looks for that file's checksum."""
_KAFKA_STARTS = {"startingoffsets", "startingtimestamp", "startingoffsetsbytimestamp"}
_WILDCARD = re.compile(r"(?<!\\)[*?\[{]")
_FOR_LISTING = re.compile(
    r"(?i).*\..*|(base)?path|pathGlobFilter|recursiveFileLookup|modified(Before|After)|timeZone|ignore(Corrupt|Missing)Files"
)
_FOR_STREAMS = re.compile(
    r"(?i)max(Files|Bytes)PerTrigger|latestFirst|fileNameOnly|maxFileAge|cleanSource|sourceArchiveDir|maxCachedFiles"
    r"|discardCachedInputRatio"
)
_LOSSY_OPTIONS = {
    ("ignoreCorruptFiles", "true"): "the rest of a file that cannot be read",
    ("ignoreMissingFiles", "true"): "files that are deleted before they are read",
    ("fileNameOnly", "true"): "a file with the name of an earlier one in another folder",
    ("mode", "dropmalformed"): "malformed rows",
    ("failOnDataLoss", "false"): "records that were deleted before they are read",
    ("skipChangeCommits", "true"): "every commit that changes or deletes rows, with the rows that it adds",
}
_REMEDIES = {
    "rowtag": "use record",
    "mode": "a bad document is always a row with an error",
    "columnnameofcorruptrecord": "errors have their own column, which `read` names by error_column",
    "ignorenamespace": "use ignore_namespaces of the fields",
    "dateformat": "use the format of a field",
    "timestampformat": "use the format of a field",
}


def idle_options(options: Mapping[str, str], *, streaming: bool) -> dict[str, str]:
    """A warning for each option that has no effect on a listing, by the option's name."""
    remedies = {}
    for name in options:
        if not (_FOR_LISTING.fullmatch(name) or _FOR_STREAMS.fullmatch(name)):
            remedies[name] = _REMEDIES.get(name.lower(), "options only select files, and fields say how to read values")
        elif _FOR_STREAMS.fullmatch(name) and not streaming:
            remedies[name] = "it is for streams"
    return {name: f"the option {name} has no effect: {remedy}" for name, remedy in remedies.items()}


def lossy_warnings(spark: SparkSession, options: Mapping[str, str], *, of_files: bool) -> Iterator[str]:
    """A warning for each option, or setting of the session, with which Spark's reader skips documents."""
    given = {name.lower(): value.lower() for name, value in options.items()}
    for (name, value), lost in _LOSSY_OPTIONS.items():
        if given.get(name.lower()) == value:
            yield f"the source option {name} is {value}, so Spark may skip {lost}, without a dead letter"
        elif of_files and name.startswith("ignore") and is_on(spark, options, name):
            yield f"the session's spark.sql.files.{name} is true, so Spark may skip {lost}, without a dead letter"


def is_on(spark: SparkSession, options: Mapping[str, str], name: str) -> bool:
    """Whether an option such as `ignoreMissingFiles` is true, or else the session's setting of that name."""
    given = {key.lower(): value for key, value in options.items()}.get(name.lower())
    return str(given or spark.conf.get(f"spark.sql.files.{name}")).lower() == "true"


def listing_options(
    spark: SparkSession, uri: str, options: Mapping[str, str], *, roots: Mapping[str, str]
) -> dict[str, str]:
    """The options of `binaryFile` for a qualified URI.

    `roots` has the root of each pattern. Spark must be given these roots, and the listing needs `without_marks`.
    Without access to the JVM it is empty, and Spark's default rules select the files.
    """
    defaults = {"recursiveFileLookup": "true", **ANY_FILE_AGE, **({} if is_remote(uri) else _WITHOUT_CHECKSUMS)}
    given = {name.lower(): name for name in options}
    chosen = {name: value for name, value in defaults.items() if name.lower() not in given} | dict(options)
    if not roots:
        return chosen
    if glob := given.get("pathglobfilter"):
        chosen |= {"sardonyx.glob": chosen[glob], glob: f"{{{chosen[glob]},_{MARK}*}}"}
    for root in {root for pattern, root in roots.items() if _WILDCARD.search(pattern)}:
        if chosen.get(given.get("recursivefilelookup", ""), "true").lower() != "true":
            raise SettingsError("a pattern selects the folders: remove the option recursiveFileLookup")
        if HadoopPath(spark, root, options).exists("_spark_metadata"):  # Spark would read only the files in that log
            raise SettingsError(f"{root} is the sink of a stream: give that folder without a pattern")
    rules = {
        "sardonyx.mark": MARK,
        "sardonyx.patterns": "\n".join(roots),
        "sardonyx.roots": "\n".join(roots.values()),
        "sardonyx.bookkeeping": BOOKKEEPING.pattern,
    }
    return chosen | rules | all_files_options(spark, uri_scheme(uri) or "file", chosen)


def without_marks(listing: DataFrame) -> DataFrame:
    """A listing of `listing_options` with the real paths. That of a stream also gets the column `IS_REPLACED`."""
    if not listing.isStreaming:
        return listing.withColumn("path", sf.expr(f"replace(path, '{MARK}', '')"))
    path = f"replace(regexp_replace(path, '{REPLACEMENT.pattern}', ''), '{MARK}', '')"
    return listing.withColumns({"path": sf.expr(path), IS_REPLACED: sf.expr(f"path RLIKE '{REPLACEMENT.pattern}'")})


def pipeline_files(spark: SparkSession, settings: PipelineSettings) -> SourceFiles:
    """`source_files` without the pipeline's sink and checkpoint. Raises `SettingsError` if either is the source."""
    source = settings.source
    files = source_files(spark, source)
    if (root := files.option("sardonyx.roots")) is None:
        return files
    listed = HadoopPath(spark, root, source.options)
    is_selective = files.option("sardonyx.glob") or _WILDCARD.search(files.option("sardonyx.patterns") or "")
    outer = resolved(listed).rstrip("/")
    omitted = []
    sink = settings.sink.location if settings.sink.format in ("delta", *FILE_FORMATS) else None
    for folder in filter(None, [settings.checkpoint, sink]):
        try:
            inner = resolved(HadoopPath(spark, folder, source.options | settings.sink.options))
        except OSError:  # opening the sink or the checkpoint gives an error that names the setting
            continue
        if inner.startswith(f"{outer}/"):
            omitted.append(without_authority(str(listed)).rstrip("/") + inner.removeprefix(outer))
        elif inner == outer and not is_selective:
            raise SettingsError(f"the run would read its own files in {root}: move the sink or the checkpoint")
    return files._replace(options=files.options | {"sardonyx.omitted": "\n".join(omitted)}) if omitted else files


def source_files(spark: SparkSession, source: SourceSettings) -> SourceFiles:
    """The path and the options for Spark's reader, with defaults that lose no documents; raises `OSError`."""
    path = source.path if source.path is None or uri_scheme(source.path) else os.path.abspath(source.path)
    location, is_binary = path or source.options.get("path"), source.format == "binaryFile"
    uri = str(HadoopPath(spark, location, source.options)) if is_binary and location else "file:"
    is_local = is_binary and uri.startswith("file:")
    defaults = dict(ANY_FILE_AGE) if source.format.lower() in FILE_SOURCES else {}
    if source.format == "kafka":  # Spark's default includes aborted records
        defaults["kafka.isolation.level"] = "read_committed"
        if "includeheaders" not in map(str.lower, source.options):
            defaults["includeHeaders"] = "true"
        if _KAFKA_STARTS.isdisjoint(map(str.lower, source.options)):  # a checkpoint's offsets outrank it
            defaults["startingOffsets"] = "earliest"
    options, root, patterns = defaults | source.options, None, {}
    if is_binary and path is None and location:
        path = uri
    if path is not None:
        steps, literal = path.rstrip("/").split("/"), 0
        for count, step in enumerate(steps, 1) if source.format.lower() in FILE_SOURCES else ():
            if is_glob(step) and HadoopPath(spark, "/".join(steps[:count]), options).exists():
                literal = count  # an existing name such as `in [2024]` is no pattern
        if literal:
            path = "/".join([escaped("/".join(steps[:literal])), *steps[literal:]])
        fixed = next((at for at in range(literal, len(steps)) if _WILDCARD.search(steps[at])), len(steps))
        root = "/".join(steps[:fixed])
        if is_binary:
            patterns = {path: f"{root}/"}
            path = "/".join([*path.split("/")[:fixed], ""])  # Hadoop needs the slash after a bucket's name
    if is_binary:
        options = listing_options(spark, uri, source.options, roots=patterns)
        if source.path is None:  # Spark refuses a path that is given twice
            options.pop("path", None)
    return SourceFiles(path, None if source.path is None else root, options, is_local)


def resolved(path: HadoopPath) -> str:
    """A spelling of the path that can be compared with others."""
    return os.path.realpath(without_authority(str(path))) if path.is_local else str(path).rstrip("/")
