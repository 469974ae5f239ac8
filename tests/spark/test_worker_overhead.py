"""What a Python worker does not spend around tasks and batches. Each test needs a new process, but no Spark."""

import pickle
import platform
import subprocess
import sys
import weakref

import pyarrow as pa
import pytest

pytest.importorskip("pyspark")

from sardonyx import Broker, Fields, Limits
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.worker import IndexReference

WORKER = """
import gc, pickle, resource, sys
import pyspark
from sardonyx.spark.task_overhead import reduce_task_overhead, reusing_batch_memory
pyspark.TaskContext._getOrCreate()
pyspark.SparkFiles.get = str
"""


def in_worker(code: str, given: object = None) -> str:
    command = [sys.executable, "-c", WORKER + code]
    return (
        subprocess.run(command, input=pickle.dumps(given), stdout=subprocess.PIPE, check=True).stdout.decode().strip()
    )


def test_a_task_imports_no_pandas_and_later_imports_are_not_collected_again(tmp_path):
    broker = Broker()
    broker.register("all", "/a")
    index = IndexReference(Limits(), str(tmp_path / "i.sdx"), broker.save(tmp_path / "i.sdx"))
    columns = pa.array([b"<a>1</a>"]), pa.array(["d"]), pa.nulls(1, pa.string()), pa.array([0])
    code = """
task, columns = pickle.load(sys.stdin.buffer)
(values,) = task([columns])
print(len(values), "pandas" in sys.modules)
import pandas
reduce_task_overhead()
print(len(gc.get_objects()) < 100)
"""
    assert in_worker(code, (MatchTask(index, fields=Fields({"n": ("/a", "int")})), columns)) == "1 False\nTrue"


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc's allocator is tuned")
def test_the_memory_of_a_batch_serves_the_next_one_and_later_functions_return_theirs():
    code = """
with reusing_batch_memory():
    for _ in range(3):
        before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
        b"x" * (len(sys.argv) * 2**26)
    print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
resident = lambda: int(open("/proc/self/statm").read().split()[1]) * resource.getpagesize() // 2**20
before = resident()
array, kept = b"x" * (len(sys.argv) * 2**27), b"x" * (len(sys.argv) * 2**20)
del array
print(resident() - before)
"""
    faults, kept_mib = map(int, in_worker(code).split())
    assert faults < 20
    assert kept_mib < 20


def test_garbage_of_an_earlier_task_does_not_stay_frozen():
    code = """
import types, weakref
model = type("Model", (), {})()
model.itself, seen = model, weakref.ref(model)
reduce_task_overhead()
del model
sys.modules["later"] = types.ModuleType("later")
reduce_task_overhead()
print(seen())
"""
    assert in_worker(code) == "None"


def test_a_cached_index_does_not_keep_its_decrypted_broadcast(tmp_path):
    broker = Broker()
    broker.register("decrypted", "/a")
    content_hash = broker.save(tmp_path / "i.sdx")

    class Decrypted:
        value = (tmp_path / "i.sdx").read_bytes()

    reference = IndexReference(Limits(), "i.sdx", content_hash, Decrypted())
    index, broadcast = reference.index(), weakref.ref(reference.broadcast)
    del reference
    assert broadcast() is None
    assert IndexReference(Limits(), "i.sdx", content_hash).index() is index
