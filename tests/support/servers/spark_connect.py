"""A Spark Connect server on loopback, and `pyspark-client`, the client without a JVM."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pyspark

from tests.support.loopback import LOG_VARIABLE
from tests.support.maven import CACHE
from tests.support.servers.kafka import free_port

CLIENT = f"pyspark-client=={pyspark.__version__}"


def thin_client() -> Path:
    """A folder for `PYTHONPATH` in which `pyspark` is the real `pyspark-client`, and `py4j` is missing."""
    folder = CACHE / CLIENT.replace("==", "-")
    if not folder.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as work:
            half = Path(work, "packages")
            command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", half, CLIENT]
            subprocess.run(command, check=True, env={k: v for k, v in os.environ.items() if k != LOG_VARIABLE})
            (half / "py4j.py").write_text("raise ModuleNotFoundError(\"No module named 'py4j'\", name='py4j')\n")
            with contextlib.suppress(OSError):  # somebody else was faster
                half.rename(folder)
    return folder


@contextlib.contextmanager
def running(folder: Path, patience_s: float = 200) -> Iterator[str]:
    """The address of a server whose workers use this Python."""
    port, log = free_port(), folder / "connect.log"
    settings = {
        "connect.grpc.binding.address": "127.0.0.1",
        "connect.grpc.binding.port": port,
        "sql.shuffle.partitions": 2,
        "ui.enabled": "false",
    }
    command = [Path(pyspark.__file__).parent / "bin" / "spark-submit", "--master", "local[2]"]
    command += [f"--conf=spark.{name}={value}" for name, value in settings.items()]
    command += ["--class", "org.apache.spark.sql.connect.service.SparkConnectServer", "spark-internal"]
    variables = {"SPARK_HOME": str(Path(pyspark.__file__).parent), "SPARK_LOCAL_IP": "127.0.0.1"}
    variables["PYSPARK_PYTHON"] = sys.executable
    with log.open("w") as output:
        server = subprocess.Popen(command, cwd=folder, env=os.environ | variables, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + patience_s
        while not _listens(port):
            assert server.poll() is None, log.read_text()[-3000:]
            assert time.monotonic() < deadline, log.read_text()[-3000:]
            time.sleep(0.1)
        yield f"sc://127.0.0.1:{port}"
    finally:
        server.kill()
        server.wait()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
