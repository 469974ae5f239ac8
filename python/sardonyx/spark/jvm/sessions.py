"""Sessions and contexts."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from subprocess import TimeoutExpired
from typing import TYPE_CHECKING, Any

import pyspark
from pyspark.sql import SparkSession

from sardonyx.spark.jvm.access import MissingMemberError, private
from sardonyx.spark.portability import Py4JError

if TYPE_CHECKING:
    from pyspark import SparkContext

__all__ = [
    "cloned",
    "is_stopped",
    "launched_settings",
    "ran_out_of_memory",
    "set_worker_python",
    "start_callback_server",
    "worker_python",
]


@private("a pipeline's copy of the session")
def cloned(spark: SparkSession, settings: Mapping[str, str]) -> SparkSession:
    """A copy of a classic session with other settings. It has the original's catalog, views and listeners."""
    copy = SparkSession(spark.sparkContext, spark._jsparkSession.cloneSession())
    for name, value in settings.items():
        copy.conf.set(name, value)
    return copy


def is_stopped(context: SparkContext) -> bool:
    """Whether a context is known to have stopped. Raises nothing."""
    try:
        with private("seeing whether Spark has stopped"):
            return context._jsc is None or bool(context._jsc.sc().isStopped())
    except MissingMemberError:
        return False
    except Py4JError, OSError:  # the JVM has ended
        return True


def ran_out_of_memory() -> bool:
    """After an error: whether the JVM that PySpark started has exited with the code of `ExitOnOutOfMemoryError`."""
    with suppress(MissingMemberError, TimeoutExpired), private("the JVM's exit code"):
        gateway: Any = pyspark.SparkContext._gateway
        return bool(gateway.proc.wait(1) == 3)  # its sockets close a moment before it ends
    return False


@private("`local_session`")
def launched_settings(*, has_gateway: bool) -> dict[str, str] | None:
    """The settings of a running context, or those that `spark-submit` gave its gateway; None if there is neither."""
    if (context := pyspark.SparkContext._active_spark_context) is not None:
        return dict(context.getConf().getAll())
    if not has_gateway:
        return None
    pyspark.SparkContext._ensure_initialized()
    return dict(pyspark.SparkConf().getAll())


@private("starting Py4J's callback server early")
def start_callback_server(context: SparkContext) -> None:
    """Start the server by which the JVM calls `foreachBatch` functions."""
    from pyspark.java_gateway import ensure_callback_server_started

    ensure_callback_server_started(context._gateway)  # type: ignore[no-untyped-call]


def worker_python(context: Any) -> str | None:
    """The command with which a context starts Python workers, if this Spark shows it."""
    command: str | None = getattr(context, "pythonExec", None)
    return command


def set_worker_python(context: Any, command: str) -> None:
    """Change a known `worker_python`, for the functions that are given to Spark from now on."""
    context.pythonExec = command
