"""Choosing who lists the files of `read`, and who opens them."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import takewhile
from typing import Any

from pyspark.sql import SparkSession

from sardonyx.errors import SettingsError
from sardonyx.notification_ids import FileIds
from sardonyx.spark.jvm.hadoop import AUTHORITY, HadoopPath, default_file_system, escaped
from sardonyx.spark.portability import Py4JError, binary_files, is_connect
from sardonyx.spark.sources.access import direct_storage
from sardonyx.spark.sources.files import FileSource
from sardonyx.spark.sources.frames import expansion, run_lookups
from sardonyx.spark.sources.listed import ListedFiles
from sardonyx.spark.sources.listing import find_splits, located
from sardonyx.spark.sources.locations import FileNames, Location, locate
from sardonyx.spark.sources.options import idle_options, listing_options, lossy_warnings, without_marks
from sardonyx.spark.sources.reader import Split
from sardonyx.spark.sources.skipped.connect import report_skipped_files
from sardonyx.spark.sources.skipped.own_readers import skipped_files
from sardonyx.spark.sources.skipped.watching import watch_skipped_files
from sardonyx.spark.sources.storage import ArrowStorage, LocalStorage, Storage
from sardonyx.spark.sources.table_logs import refuse_tables
from sardonyx.system.locations import is_remote, redacted, uri_scheme

__all__ = ["GivenPaths"]

_PASSWORD = re.compile(r"[^/]*://[^/@]*:(?![0-9]*/)[^@]*@")
_SECRET_OPTION = re.compile(r"secret|password|token$|\.sas\.|\.key\b", re.IGNORECASE)
_BINARY_FILE = "path string, modificationTime timestamp, length long, content binary"
_LOG = logging.getLogger("sardonyx")


class GivenPaths:
    """The paths of one call of `read`, on the driver."""

    def __init__(
        self, spark: SparkSession, paths: Sequence[str], options: Mapping[str, str], filesystem: Any, streaming: bool
    ) -> None:
        """Raises `SettingsError` for paths that cannot be read together, and for secrets that would be shown."""
        if not (paths and all(paths)):
            raise SettingsError("path is empty; give a file, a folder or a pattern")
        if streaming and len(paths) > 1:
            raise SettingsError("a stream reads one folder or pattern; for several, take the union of their streams")
        if with_password := next(filter(_PASSWORD.match, paths), None):
            raise SettingsError(
                f"{redacted(with_password)} holds credentials, which would appear in the ids of documents; put them "
                "into the session's configuration"
            )
        if streaming and (secret := next(filter(_SECRET_OPTION.search, options), None)):
            raise SettingsError(f"Spark prints the options of a stream in its plan; set {secret} with spark.conf.set")
        self._spark, self._paths, self._options, self._streaming = spark, paths, options, streaming
        self._default = _default_file_system(spark, options)
        self._has_jvm = self._default is not None
        idle = idle_options(options, streaming=streaming)
        for warning in idle.values():
            _LOG.warning("%s", warning)
        self._is_listed_by_spark = streaming or not all(name.startswith("fs.") or name in idle for name in options)
        if filesystem is not None and self._is_listed_by_spark and not all(map(uri_scheme, paths)):
            raise SettingsError("Spark lists the files for a stream or for options, so give the path as a URI")
        self._storage = self._direct_storage() if filesystem is None else ArrowStorage(filesystem)

    def file_ids(self) -> FileIds:
        """How the ids of the files' documents begin, in contrast to the ids that a table states."""
        is_whole = is_remote(self._default) or all(os.path.isabs(path) or uri_scheme(path) for path in self._paths)
        starts = [re.split(r"[*?[{\\]", path)[0].rstrip("/") for path in self._paths]
        shared = takewhile(lambda characters: len(set(characters)) == 1, zip(*starts, strict=False))
        prefix = "".join(characters[0] for characters in shared)
        return FileIds("" if is_whole else os.path.join(os.getcwd(), ""), prefix)

    def listed(self, source: FileSource) -> ListedFiles:
        """The files, with the source as it must read them. Raises `FileNotFoundError`, `SettingsError`, `OSError`."""
        if (storage := self._storage) is None:
            locations = [locate(path, self._qualified, self._exists) for path in self._paths]
            refuse_tables((location.root for location in locations), self._exists)
            source = replace(source, transport="chunks" if self._has_jvm else "content", options=self._options)
            return self._listed_by_spark(source, locations)
        lookup = partial(_look_up, storage, self._paths, os.getcwd(), lists=not self._is_listed_by_spark)
        ((locations, splits, warnings),) = run_lookups(self._spark, [lookup])
        for warning in warnings:
            _LOG.warning("%s", warning)
        if isinstance(storage, LocalStorage):
            files = {split.path for split in splits} if len(locations) > 1 else set()
            storage = LocalStorage(tuple(location.root for location in locations if location.root not in files))
        source = replace(source, reader=replace(source.reader, storage=storage, waits=self._streaming))
        if self._is_listed_by_spark:
            return self._listed_by_spark(source, locations)
        return ListedFiles(self._spark, source, splits)

    def _listed_by_spark(self, source: FileSource, locations: Sequence[Location]) -> ListedFiles:
        patterns, options = (
            [place.glob(() if self._has_jvm else place.leading_steps) for place in locations],
            self._options,
        )
        for warning in lossy_warnings(self._spark, options, of_files=True):
            _LOG.warning("%s", warning)
        omits_files = "**" in (steps := locations[0].pattern) and steps not in (("**",), ("**", "*"))
        if omits_files and not self._has_jvm and "cleansource" in map(str.lower, options):
            _LOG.warning("in this session, cleanSource is off: it would remove files that %s omits", locations[0])
            options = {name: value for name, value in options.items() if name.lower() != "cleansource"}
        whole_patterns = {place.glob(place.pattern): place.root for place in locations if self._has_jvm}
        options = listing_options(self._spark, locations[0].root, options, roots=whole_patterns)
        reader = (self._spark.readStream if self._streaming else self._spark.read).options(**options)
        files = binary_files(reader, patterns[0] if self._streaming else patterns, _BINARY_FILE)
        if not self._has_jvm:
            report_skipped_files(self._spark, self._storage, locations, self._options, streaming=self._streaming)
        elif self._streaming:
            source = replace(source, reader=replace(source.reader, on_open=watch_skipped_files(files)))
        else:
            skipped_files(files)
        if not self._streaming:  # Spark gives the largest files first
            source = replace(source, growth=source.growth * expansion(files.select("path", "length").head(100)))
        return ListedFiles(self._spark, replace(source, rename=FileNames(locations)), without_marks(files))

    def _direct_storage(self) -> Storage | None:
        uris = [self._qualified(path) for path in self._paths]
        systems = sorted({AUTHORITY.findall(uri)[0] if is_remote(uri) else "file:" for uri in uris})
        if len(systems) > 1:
            raise SettingsError(f"the paths are in {systems[0]} and in {systems[1]}; read each, and take the union")
        if is_remote(uris[0]) and not (self._has_jvm and uris == list(self._paths)):
            return None
        return direct_storage(self._spark, uris[0], self._options)

    def _qualified(self, path: str) -> str:
        """As in Spark, a path without a scheme is in Hadoop's default file system."""
        if uri_scheme(path) or not is_remote(self._default):
            return path
        return str(HadoopPath(self._spark, path or ".", self._options))

    def _exists(self, uri: str) -> bool:
        if self._has_jvm:
            return HadoopPath(self._spark, uri, self._options).exists()
        try:
            return bool(binary_files(self._spark.read.options(**self._options), escaped(uri)).schema)
        except FileNotFoundError:
            return False


def _default_file_system(spark: SparkSession, options: Mapping[str, str]) -> str | None:
    """None if the JVM cannot be asked: on Spark Connect, and on platforms that restrict calls."""
    try:
        return None if is_connect(spark) else default_file_system(spark, options)
    except Py4JError:
        return None


def _look_up(
    storage: Storage, paths: Sequence[str], directory: str, *, lists: bool
) -> tuple[list[Location], list[Split], list[str]]:
    """The locations of paths, and if it `lists` them, their files and the warnings of the listing."""
    locations, warnings = [located(storage, path, directory) for path in paths], list[str]()
    if lists:
        return locations, find_splits(storage, locations, warnings.append), warnings
    refuse_tables((location.root for location in locations), lambda path: storage.entry(path) is not None)
    return locations, [], warnings
