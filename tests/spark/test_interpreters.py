"""Python workers that lack Sardonyx, or have another version."""

from __future__ import annotations

import os
import subprocess
import sys
import venv
from weakref import WeakSet

import pytest

pytest.importorskip("pyspark")
from pyspark import cloudpickle
from pyspark.errors import PythonException

from sardonyx import __version__
from sardonyx.errors import SettingsError
from sardonyx.spark import field_reader, interpreters, record_rows

JOB = """
import os, sys
from pyspark.sql import SparkSession
from sardonyx.spark import matcher, notification_rows

def run():
    spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate()
    orders = spark.sql("SELECT 1 AS id, '<a/>' AS payload")
    matched = orders.select(matcher([("all", "/a")])("payload", document_id="id").alias("matches"))
    print(notification_rows(matched).first().subscription_id)
    spark.stop()

run()
os.environ["PYSPARK_PYTHON"] = "python3"
print("now chosen", file=sys.stderr)
run()
"""


@pytest.mark.spark
def test_a_job_outside_its_environment_works_unless_another_python_was_chosen(tmp_path):
    venv.create(tmp_path / "bare", symlinks=True)
    (tmp_path / "job.py").write_text(JOB)
    variables = {name: value for name, value in os.environ.items() if "SPARK" not in name}
    variables |= {"PATH": f"{tmp_path / 'bare' / 'bin'}{os.pathsep}{os.environ['PATH']}", "SPARK_LOCAL_IP": "127.0.0.1"}
    variables["SPARK_HOME"] = os.path.dirname(sys.modules["pyspark"].__file__)
    done = subprocess.run([sys.executable, "job.py"], cwd=tmp_path, env=variables, capture_output=True, text=True)
    assert done.stdout == "all\n", done.stderr[-3000:]
    before, _, after = done.stderr.partition("now chosen")
    assert f"so Spark's local workers now run {sys.executable}" in before
    assert len(after.splitlines()) < 30, after
    error = after.splitlines()[-1]
    assert f"SettingsError: Spark's Python workers run {tmp_path}/bare/bin/python3 and cannot import Sardonyx" in error
    assert "PYSPARK_PYTHON" in error
    assert "`sardonyx archive`" in error


def test_a_worker_without_a_dependency_is_noticed(tmp_path, monkeypatch):
    (tmp_path / "pyarrow.py").write_text("raise ImportError('no PyArrow')")
    monkeypatch.chdir(tmp_path)
    assert not interpreters._has_this_version(sys.executable)
    program = "import pickle, sys; print(pickle.load(sys.stdin.buffer)())"
    check = cloudpickle.dumps(interpreters._fault_finder())
    fault = subprocess.check_output([sys.executable, "-c", program], input=check)
    assert b"cannot import Sardonyx (no PyArrow)" in fault


def test_a_worker_with_another_version_says_so(spark, monkeypatch):
    monkeypatch.setattr(interpreters, "__version__", "9.9")
    message = f"have Sardonyx {__version__}, but this program has 9.9. Before Spark starts, set PYSPARK_PYTHON"
    files = spark.sql("SELECT '<a/>' AS payload, '/missing' AS path")
    for frame in (files.select(field_reader({"a": "/a"})("payload")), record_rows(files.select("path"), "a")):
        with pytest.raises(PythonException, match=message):
            frame.collect()
    monkeypatch.setattr(interpreters, "_CHECKED", WeakSet())
    monkeypatch.setattr(interpreters, "is_local", lambda _: False)
    with pytest.raises(SettingsError, match=message):
        field_reader({"a": "/a"})("payload")
