"""Pipelines on a cluster of two executors, with faults. Its arguments: a folder, Spark's settings, and the roots."""

import json
import os
import signal
import sys
import time
import uuid
from pathlib import Path

from pyspark import TaskContext

from sardonyx.spark import PipelineSettings, local_session, run_pipeline
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.pipeline import jobs, tables
from sardonyx.spark.sinks.parquet import ParquetOutput
from tests.spark.pipeline.invoices import FIELDS

FOLDER, DRIVER = Path(sys.argv[1]), os.getpid()
spark = local_session(settings=json.loads(sys.argv[2]))


def kill_executor():
    os.kill(int(os.environ["EXECUTOR_PID"]), signal.SIGKILL)
    os._exit(1)


def straggle():
    """Only a speculative copy of the task can end the job in time."""
    time.sleep(3600)


def press_ctrl_c():
    os.kill(DRIVER, signal.SIGINT)
    straggle()


def disturb(fault):
    """Let the first attempt of one task suffer a fault when its files are complete."""
    reached = FOLDER / uuid.uuid4().hex

    class Disturbed(ParquetOutput):
        def write(self, parts):
            files, task = ParquetOutput.write(self, parts), TaskContext.get()
            if task is not None and (task.partitionId(), task.attemptNumber()) == (0, 0):
                with open(FOLDER / "faults", "a") as faults:
                    print(fault.__name__, file=faults)
                reached.touch()
                fault()
            while task is not None and task.partitionId() == 0 and (fault is press_ctrl_c or not reached.exists()):
                time.sleep(0.1)  # a speculative copy must not end the job before the fault
            return files

    tables.ParquetOutput = jobs.ParquetOutput = Disturbed


def run(root, sink, **more):
    source = {"path": f"{root}/in", "record": "invoice", "record_ids": "offset"}
    rows = {} if "subscriptions" in more else {"fields": FIELDS, "linked": True}
    sink = {"path": f"{root}/{sink}", "overwrite": "checkpoint" not in more}
    run_pipeline(PipelineSettings(source=source, sink=sink, **rows, **more), spark=spark)


for root in sys.argv[3:]:
    disturb(kill_executor)
    run(root, "tables")
    disturb(straggle)
    run(root, "results", subscriptions=str(FOLDER / "s.txt"))
    disturb(press_ctrl_c)
    try:
        run(root, "tables", subscriptions=str(FOLDER / "s.txt"))
    except KeyboardInterrupt:
        print("interrupted")
    run(root, "stream", checkpoint=f"{root}/state")
    HadoopPath(spark, root).delete("state/commits/0")
    HadoopPath(spark, root).delete("stream/tag/batch_id=0")  # as if the driver had died between two tables
    run(root, "stream", checkpoint=f"{root}/state")
