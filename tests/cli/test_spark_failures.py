"""A command that Spark fails ends with the cause."""

from __future__ import annotations

import click
import pytest

from sardonyx.cli.run import spark_failures

errors = pytest.importorskip("pyspark.errors")

FRAMES = 'Traceback (most recent call last):\n  File "a.py", line 1, in f\n    g()\n    ^^^\n'
WORKER = f"\n  An exception was thrown from the Python worker. Please see the stack trace below.\n{FRAMES}"
PLAN = " SQLSTATE: 39000 SQLSTATE: XXKST\n=== Streaming Query ===\nLogical Plan:\n~Project [path#0]"
OUTAGE = "OSError: NETWORK_CONNECTION\nevery executor must be able to open s3a://lake/a.xml"


@pytest.mark.parametrize(
    ("message", "cause"),
    [
        (f"{WORKER}{OUTAGE}\n", OUTAGE),
        (f"[STREAM_FAILED] Return Message: {FRAMES}PythonException: {WORKER}{OUTAGE}\n\n{PLAN}", OUTAGE),
        (f"[STREAM_FAILED] cannot list{PLAN}", "[STREAM_FAILED] cannot list"),
        ("aborted\n\tat a.B(B.java:1)\nCaused by: disk full\n\t... 3 more", "aborted\nCaused by: disk full"),
        ("no such column\n\nJVM stacktrace:\nAnalysisException", "no such column"),
    ],
    ids=["batch", "stream", "listing", "writer", "analysis"],
)
def test_plans_and_stack_frames_are_left_out(message, cause):
    with pytest.raises(click.ClickException) as raised, spark_failures():
        raise errors.PySparkException(message)
    assert raised.value.message == cause
