"""The Spark session of this process: an existing one, that of `spark-submit`, or a new local one."""

from __future__ import annotations

import atexit
import logging
import os
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib.resources import as_file, files
from itertools import pairwise
from weakref import WeakSet

from pyspark.errors import PySparkException, PySparkRuntimeError
from pyspark.sql import SparkSession

from sardonyx.errors import SettingsError
from sardonyx.spark.jvm.sessions import launched_settings
from sardonyx.spark.portability import is_connect, is_local, require_java, uses_connect
from sardonyx.system.platforms import require_posix

__all__ = ["BATCH_SIZES", "SETTINGS", "local_session"]

_ROWS_PER_VECTOR = ("32", "by default a vector on the heap holds thousands of documents, whatever their size")

BATCH_SIZES: dict[str, tuple[str, str]] = {
    "spark.sql.parquet.columnarReaderBatchSize": _ROWS_PER_VECTOR,
    "spark.sql.orc.columnarReaderBatchSize": _ROWS_PER_VECTOR,
    "spark.sql.orc.columnarWriterBatchSize": _ROWS_PER_VECTOR,
    "spark.sql.execution.arrow.maxBytesPerBatch": (
        "4m",
        "the JVM copies each batch several times; large ones cost page faults and cache misses",
    ),
    "spark.sql.execution.arrow.pythonUDF.columnarInput.enabled": (
        "false",
        "Spark would call Python for each small vector, and collect 10,000 result rows in one, whatever their size",
    ),
}
"""The limits on the documents that a task holds at once, with the reason. They apply to clusters too."""

SETTINGS: Mapping[str, tuple[str, str]] = {
    "spark.ui.enabled": ("false", "no web server for a local run"),
    "spark.ui.showConsoleProgress": ("false", "progress comes from the pipeline, not from bars drawn by the JVM"),
    "spark.sql.session.timeZone": ("UTC", "all times are UTC, whatever the machine's zone"),
    "spark.sql.adaptive.enabled": ("false", "matching has no shuffle to adapt, and planning is on the latency path"),
    "spark.sql.maxConcurrentOutputFileWriters": (
        "8",
        "results are written by outcome; with a writer open for each outcome no sort is needed",
    ),
    "spark.sql.streaming.minBatchesToRetain": (
        "10",
        "every batch retained keeps the index file that it was pinned to; only the last batch is ever replayed",
    ),
    **BATCH_SIZES,
    "spark.sql.execution.arrow.pyspark.validateSchema.enabled": (
        "true",
        "a mistake in a column's type is named instead of read as other data",
    ),
}
"""Every setting that differs from Spark's default in a local session, with the reason."""

_SMALL_RESERVE = {"spark.executorEnv.MIMALLOC_ARENA_RESERVE": "64MiB"}
"""PyArrow's allocator would reserve 1 GiB of address space, which `spark.executor.pyspark.memory` counts as used."""
_DAEMON = "sardonyx.spark.jvm.daemon"
_SOCKET_FOLDER = "/tmp"  # noqa: S108
"""The path of a Unix socket has at most about 100 bytes, and the JVM's temporary folder can be too long for that."""

TASK_ATTEMPTS = 4
"""A local master gives up at the first lost worker by default; a cluster tries four times, and so do we."""

_LATE_COMPILING = (
    "-XX:Tier4InvocationThreshold=200000 -XX:Tier4MinInvocationThreshold=24000 -XX:Tier4CompileThreshold=600000 "
    "-XX:Tier4BackEdgeThreshold=1600000"
)
"""Forty times the JVM's defaults, with which its optimising compiler takes a third of the CPU time of a short run, for
code that only starts Spark. Code that runs for each row still gets there at once."""

_EXIT_WITHOUT_MEMORY = "-XX:+ExitOnOutOfMemoryError -XX:+DisplayVMOutputToStderr"
"""Spark waits forever for a result whose thread has run out of memory. These options go into `SPARK_SUBMIT_OPTS`, so
that the user's `spark.driver.extraJavaOptions` do not replace them, but can override them."""

_FLAGS = {
    "--master": "spark.master",
    "--name": "spark.app.name",
    "--driver-memory": "spark.driver.memory",
    "--driver-java-options": "spark.driver.extraJavaOptions",
}
_OWN: WeakSet[SparkSession] = WeakSet()
"""The sessions that were started and configured here, and so may be changed."""
_LOG = logging.getLogger("sardonyx")


def local_session(
    cores: int = 2,
    *,
    app_name: str = "sardonyx",
    driver_memory: str = "2g",
    log_level: str = "ERROR",
    settings: Mapping[str, str] | None = None,
) -> SparkSession:
    """The Spark session of this process. If there is none, it starts one, which takes some ten seconds.

    A session that other code started is returned unchanged. Under `spark-submit`, its master and configuration apply,
    and `settings` (Spark's own) only add to them. The logger `sardonyx` names `settings` that were not applied.
    With `SPARK_REMOTE`, it connects to that Spark Connect server; `pyspark-client` raises `SettingsError` without it.

    Otherwise the session is local: `cores` is the number of parallel tasks, `driver_memory` the memory of the
    whole JVM, and `settings` override `SETTINGS`. The workers use this Python interpreter, and the loopback address.
    Every session that it starts reads Parquet and ORC in small batches, unless you have set their sizes.
    It also uses Unix sockets to its Python workers: on a cluster, and in a local session that it launches on
    Linux. `settings` and `spark-submit` can turn them off.
    A JVM that it starts exits if it runs out of memory. Without Java 25 or later, it raises `MissingExtraError`.
    Not thread-safe: environment variables are set while the JVM starts.
    """
    settings = dict(settings or {})
    try:
        session = SparkSession.active()
    except PySparkRuntimeError:
        if uses_connect():
            session = _connect(settings)
        elif (launched := launched_settings(has_gateway="PYSPARK_GATEWAY_PORT" in os.environ)) is not None:
            session = _start(settings | launched)
        else:
            session = _launch(cores, {"spark.app.name": app_name, "spark.driver.memory": driver_memory}, settings)
            if not is_connect(session):  # as `spark.api.mode` and the package pyspark-connect make it
                session.sparkContext.setLogLevel(log_level)
                _OWN.add(session)
                if not is_local(session.sparkContext):
                    atexit.register(session.sparkContext.stop)  # otherwise the cluster takes the exit for a failure
        _limit_batches(session)
    else:
        if session in _OWN:
            SparkSession.builder.config(map=dict(settings)).getOrCreate()
            session.sparkContext.setLogLevel(log_level)
    if ignored := [name for name, value in settings.items() if session.conf.get(name, None) != value]:
        _LOG.warning("Spark was configured elsewhere, so these settings are not applied: %s", ", ".join(ignored))
    return session


def _limit_batches(session: SparkSession) -> None:
    """Apply `BATCH_SIZES` where the user has set nothing. Only a running session shows `spark-defaults.conf`."""
    for name, (value, _) in BATCH_SIZES.items():
        with suppress(PySparkException):  # a managed Spark Connect server may reserve a setting for itself
            if session.conf.get(name, None) is None:
                session.conf.set(name, value)


def _connect(settings: dict[str, str]) -> SparkSession:
    """A session on the Spark Connect server that `SPARK_REMOTE` names."""
    if "SPARK_REMOTE" not in os.environ:
        raise SettingsError(
            "pyspark-client cannot start Spark. Set SPARK_REMOTE to a Spark Connect server, such as "
            "sc://localhost:15002, or install the package pyspark instead"
        )
    return SparkSession.builder.config(map=dict(settings)).getOrCreate()


def _launch(cores: int, defaults: dict[str, str], settings: dict[str, str]) -> SparkSession:
    """Start the JVM and a session. What is tuned for one machine applies to a local master only."""
    require_posix("Sardonyx on Spark")
    require_java()
    given = {"spark.master": f"local[{cores},{TASK_ATTEMPTS}]"} | settings | _submit_arguments()
    with as_file(files("sardonyx.spark") / "log4j2.properties") as log4j:
        defaults = defaults | {"spark.driver.extraJavaOptions": f"-Dlog4j2.configurationFile={log4j.as_uri()}"}
        if given["spark.master"].partition("[")[0] == "local":
            defaults |= {name: value for name, (value, _) in SETTINGS.items() if name not in BATCH_SIZES}
            defaults["spark.sql.shuffle.partitions"] = str(cores)
            defaults["spark.driver.extraJavaOptions"] += f" {_LATE_COMPILING}"
            interpreter = given.get("spark.pyspark.python") or os.environ.get("PYSPARK_PYTHON") or sys.executable
            if sys.platform == "linux" and interpreter == sys.executable:  # macOS's libraries do not survive a fork
                defaults["spark.python.daemon.module"] = _DAEMON
        java_options = f"{_EXIT_WITHOUT_MEMORY} {os.environ.get('SPARK_SUBMIT_OPTS', '')}"
        with _environment({"PYSPARK_PYTHON": sys.executable}, SPARK_SUBMIT_OPTS=java_options):
            return _start(defaults | given)


def _submit_arguments() -> dict[str, str]:
    """The settings in `PYSPARK_SUBMIT_ARGS`, which PySpark passes to `spark-submit` when it starts the JVM."""
    words = shlex.split(os.environ.get("PYSPARK_SUBMIT_ARGS", ""))
    words = [part for word in words for part in (word.split("=", 1) if word.startswith("--") else [word])]
    pairs = [value.partition("=") for flag, value in pairwise(words) if flag in ("--conf", "-c")]
    flags = {_FLAGS[flag]: value for flag, value in pairwise(words) if flag in _FLAGS}
    return {name: value for name, _, value in pairs} | flags


def _unix_sockets(configuration: Mapping[str, str]) -> dict[str, str]:
    """The settings for Unix sockets to Python workers. A TCP connection can stall if both ends send much at once.

    A local session needs Sardonyx's daemon for them, since PySpark's own would print tracebacks on the user's terminal.
    """
    is_local_master = configuration.get("spark.master", "local").partition("[")[0] == "local"
    if is_local_master and configuration.get("spark.python.daemon.module") != _DAEMON:
        return {}
    if not os.access(_SOCKET_FOLDER, os.W_OK):
        return {}
    folder = _SOCKET_FOLDER
    if is_local_master:  # Spark protects Unix sockets only by their permissions
        folder = tempfile.mkdtemp(prefix="sardonyx-", dir=_SOCKET_FOLDER)
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return {"spark.python.unix.domain.socket.enabled": "true", "spark.python.unix.domain.socket.dir": folder}


def _start(configuration: Mapping[str, str]) -> SparkSession:
    variables = {}
    if configuration.get("spark.master", "local").startswith("local"):
        variables = {"PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}
    if not any(os.environ.get(name) for name in ("LC_ALL", "LC_CTYPE", "LANG")):
        # In the POSIX locale the JVM cannot open files whose names are not ASCII, and reports them as missing.
        variables["LC_ALL"] = "C.UTF-8"
    with _environment(variables):
        defaults = _SMALL_RESERVE | _unix_sockets(configuration)
        return SparkSession.builder.config(map={**defaults, **configuration}).getOrCreate()


@contextmanager
def _environment(defaults: Mapping[str, str], **overrides: str) -> Iterator[None]:
    """Set the `overrides`, and the `defaults` of variables that have no value. Restore them afterwards."""
    changes = {name: value for name, value in defaults.items() if not os.environ.get(name)} | overrides
    before = {name: os.environ.get(name) for name in changes}
    os.environ.update(changes)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value
