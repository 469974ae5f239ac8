"""The files of a run without a checkpoint, which become visible only when all of them are complete.

Writers put them below `_sardonyx-staging/RUN`, which readers skip. The driver then moves only the files that it is
given, so the files of failed and speculative attempts stay hidden. `_SARDONYX_FILES` lists the files before they are
moved, so that a rerun can replace them even after a crash, and deletes no others. While the files are moved,
`_SARDONYX_INCOMPLETE` takes the place of `_SUCCESS`.
"""

from __future__ import annotations

import logging
import posixpath
import re
import uuid
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from pyspark.errors import AnalysisException

from sardonyx.errors import SettingsError
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.sinks.results import INCOMPLETE, SCHEMA_FOLDER, incomplete_message

__all__ = ["STAGING", "RunFiles", "exists_error", "in_parallel", "refuse_foreign"]

STAGING = "_sardonyx-staging"
_LIST, _SUCCESS = "_SARDONYX_FILES", "_SUCCESS"
_FOREIGN = re.compile(r"[^._].*|_.*=.*|_delta_log|_spark_metadata|_SARDONYX|_sardonyx\.json")
"""Entries that a reader takes for data, or that mark another kind of table."""
_THREADS = 16
_LOG = logging.getLogger("sardonyx")


def in_parallel(request: Callable[[str], Any], names: Iterable[str]) -> list[Any]:
    """The results of a request for each name. An object store takes long for each, but answers many at once."""
    with ThreadPoolExecutor(_THREADS, "sardonyx-commit") as threads:
        return list(threads.map(request, names))


def refuse_foreign(directory: HadoopPath, names: Iterable[str]) -> None:
    """Raise `SettingsError` if some entries, which no run has recorded, are data."""
    if foreign := [name for name in names if _FOREIGN.fullmatch(posixpath.basename(name))]:
        raise SettingsError(
            f"the sink {directory} holds {min(foreign)}, which no single run has recorded as its own in this format, "
            "and sink.overwrite does not delete such files: move them away, or use another sink"
        )


def exists_error(directory: HadoopPath) -> AnalysisException:
    """Spark's own error for this case advises a mode, which is no setting of a pipeline."""
    if directory.exists(INCOMPLETE):
        return AnalysisException(f"[PATH_ALREADY_EXISTS] {incomplete_message(str(directory))}")
    return AnalysisException(
        f"[PATH_ALREADY_EXISTS] the sink {directory} already exists: set sink.overwrite (--overwrite) to replace the "
        "results of an earlier run, or use another sink"
    )


class RunFiles:
    """One run's use of a sink. The name of a file may begin with the folder of its table. Not thread-safe."""

    def __init__(self, directory: HadoopPath, overwrite: bool) -> None:
        """Writes nothing. Raises `AnalysisException` or `SettingsError` if the run may not replace what is there."""
        self._directory, self._overwrite = directory, overwrite
        self._staging = f"{STAGING}/{uuid.uuid4().hex}"
        self._claim = f"{self._staging}.claim"
        self._earlier_files()

    def _earlier_files(self) -> list[str]:
        directory = self._directory
        names = [name for name in directory.names() if name != STAGING] if directory.exists() else []
        if not names:
            return []
        if not self._overwrite:
            raise exists_error(directory)
        recorded = self._recorded()
        for table in _tables(recorded).intersection(names):
            names.remove(table)
            names += [f"{table}/{name}" for name in directory.names(table)]
        refuse_foreign(directory, (name for name in names if name not in recorded))
        return [name for name in names if name in recorded]

    def stage(self) -> str:
        """The URI to write below. An unfinished run loses its files, and fails if it is still running."""
        if self._directory.exists(STAGING):
            _LOG.warning("deleting the unfinished files of another run in %s", self._directory)
            self._directory.delete(STAGING)
        self._directory.touch(self._claim)
        return f"{self._directory}/{self._staging}"

    def staged(self, table: str = "") -> list[str]:
        """The data files in the staging folder, or in the folder of a table there."""
        names = self._directory.names(f"{self._staging}/{table}".rstrip("/"))
        return [posixpath.join(table, name) for name in _data_files(names)]

    def commit(self, names: Sequence[str], store_schemas: Callable[[], None]) -> None:
        """Put some staged files in the place of the earlier files. Raises the constructor's errors, and `OSError`.

        `store_schemas` is called before the files are moved.
        """
        directory = self._directory
        if not directory.exists(self._claim):
            raise SettingsError(f"another run has taken over the sink {directory}: give each pipeline its own sink")
        staged = in_parallel(self.staged, {posixpath.dirname(name) for name in names})
        if missing := min(set(names).difference(*staged), default=None):
            raise OSError(f"the driver cannot find a task's file {missing}: all hosts must share the sink {directory}")
        earlier = self._earlier_files()
        dropped_tables = _tables(self._recorded()).intersection(directory.names()) - _tables(names)
        self._record([*earlier, *names])
        directory.delete(_SUCCESS)
        directory.touch(INCOMPLETE)
        markers = [f"{table}/{INCOMPLETE}" for table in (*dropped_tables, *_tables(names))]
        in_parallel(directory.touch, markers)
        in_parallel(directory.delete, earlier)
        for table in dropped_tables:
            is_own = set(directory.names(table)) <= {SCHEMA_FOLDER, INCOMPLETE}
            directory.delete(table if is_own else f"{table}/{SCHEMA_FOLDER}")
        store_schemas()
        in_parallel(lambda name: directory.move(f"{self._staging}/{name}", name), names)
        in_parallel(directory.delete, markers)
        directory.delete(INCOMPLETE)
        directory.touch(_SUCCESS)

    def adopt(self) -> None:
        """Record the files that Spark's writer has committed itself, in a directory that it created."""
        self._record(_data_files(self._directory.names()))

    def discard(self) -> None:
        """Delete the staged files that are left, whether the run has succeeded or not."""
        try:
            self._directory.delete(STAGING if self._directory.exists(self._claim) else self._staging)
        except OSError as error:  # a cancelled attempt may still be writing
            _LOG.warning("unfinished files stay hidden in the sink until the next run: %s", error)

    def _recorded(self) -> set[str]:
        return set((self._directory.read(_LIST) or b"").decode(errors="replace").splitlines())

    def _record(self, names: Iterable[str]) -> None:
        self._directory.write(_LIST, "".join(f"{name}\n" for name in names))


def _tables(files: Iterable[str]) -> set[str]:
    return {posixpath.dirname(file) for file in files} - {""}


def _data_files(names: Iterable[str]) -> list[str]:
    return [name for name in names if not name.startswith(("_", "."))]  # a session may rename `part-`
