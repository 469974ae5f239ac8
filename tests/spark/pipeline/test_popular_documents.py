"""Documents with very many notifications, or large ones, are written with Spark's default heap of 1 GB."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from tests.support import manual

pytest.importorskip("pyspark")

from sardonyx.spark.sinks.writing import _PARQUET_OPTIONS

PROGRAM = """
from pathlib import Path
from sardonyx import Subscription
from sardonyx.spark import PipelineSettings, local_session, matcher, prepare, run_pipeline
from sardonyx.spark.sinks.writing import _PARQUET_OPTIONS

spark = local_session(driver_memory="1g")
copy = Subscription("copy", "<r>{/report}</r>", "xquery")
population = prepare([copy, *((f"s{number}", f"/order[@total > {number}]") for number in range(200_000))])
orders = spark.range(50, numPartitions=2).selectExpr("id", "'<order total=\\"999999\\"/>' AS payload")
matched = orders.select("id", matcher(population)("payload", document_id="id").alias("matches"))
matched.write.options(**_PARQUET_OPTIONS).parquet("matched")

Path("in").mkdir()
for number in range(50):
    Path(f"in/order{number}.xml").write_text("<order total='999999'/>")
for number in range(120):
    Path(f"in/report{number}.xml").write_text(f"<report>{number}{'x' * 4_000_000}</report>")
run_pipeline(PipelineSettings(source="in", subscriptions=population.generation.path, sink="out"), spark=spark)
print(spark.read.parquet("matched").count(), spark.read.parquet("out").where("error IS NULL").count())
"""


def test_the_manual_advises_the_options_of_pipelines():
    section = manual.read("reference/spark.md", "Memory for large documents")
    assert dict(re.findall(r"^(parquet\.\S+) +(\S+)$", section, re.MULTILINE)) == _PARQUET_OPTIONS


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_the_advised_options_and_a_pipeline_keep_the_jvm_alive(tmp_path):
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout.split() == ["50", str(50 * 200_000 + 120)], done.stderr[-3000:]
