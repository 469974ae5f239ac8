"""The daemon that forks the Python workers of a local session."""

import subprocess
import sys

import pytest

PROGRAM = """
import os
from sardonyx.spark.jvm import daemon

daemon._preload()
if os.fork() == 0:
    os._exit(0)
print(len(os.listdir("/proc/self/task")))
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only sessions on Linux use the daemon")
def test_it_has_no_other_thread_when_it_forks() -> None:
    """Python warns of deadlocks otherwise."""
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "1\n"
