"""Real alerts, backfilled in files whose dates say nothing about their order, give the notifications of `Broker`."""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from click.testing import CliRunner
from lxml import etree

import sardonyx
from sardonyx import BrokerSettings, Document
from sardonyx.broker import open_broker
from sardonyx.cli import codes, main
from tests.spark.spark_support import in_folder

SUBSCRIPTIONS = Path(sardonyx.__file__).parent / "demo" / "subscriptions.yaml"
TIMESTAMPS = {"alerts": "/*/Who/Date"}
COLUMNS = ("document_id", "subscription_id", "notification_id", "result")
NEW_YEAR_S = int(datetime(2014, 1, 1, tzinfo=UTC).timestamp())
DAY_S = 86_400


def backfill(alerts_folder: Path, folder: Path, run, **settings) -> None:
    """Stream half of the alerts with arbitrary dates, restart, and stream the others with one earlier date."""
    alerts = {file.name: file.read_bytes() for file in sorted(alerts_folder.rglob("*.xml"))}
    chance = random.Random(2014)
    names = chance.sample(sorted(alerts), len(alerts))
    pipeline = {
        "source": {"path": f"{folder}/in", "stream": "alerts", "options": {"maxFilesPerTrigger": 50}},
        "subscriptions": str(SUBSCRIPTIONS),
        "sink": f"{folder}/out",
        "checkpoint": f"{folder}/state",
        "joins": {"timestamps": TIMESTAMPS, "lateness": "30 d"},
    }
    (folder / "pipeline.yaml").write_text(json.dumps(pipeline | settings))
    (folder / "in").mkdir()
    for days in ({name: chance.randrange(100, 365) for name in names[::2]}, dict.fromkeys(names[1::2], 0)):
        for name, day in days.items():
            (folder / "in" / name).write_bytes(alerts[name])
            os.utime(folder / "in" / name, (NEW_YEAR_S + day * DAY_S,) * 2)
        code, output = run(["run", "--config", f"{folder}/pipeline.yaml"])
        assert code == codes.REFUSED, output  # one of the subscriptions is

    broker, _ = open_broker(SUBSCRIPTIONS, BrokerSettings(joins={"timestamps": TIMESTAMPS}))
    in_order = sorted(alerts, key=lambda name: etree.fromstring(alerts[name]).findtext("Who/Date"))
    report = broker.publish_many(in_folder(folder / "in", Document(name, alerts[name], "alerts")) for name in in_order)
    rows = pq.read_table(folder / "out").to_pylist()
    assert not report.dead_letters
    assert Counter(tuple(row[name] for name in COLUMNS) for row in rows) == Counter(
        tuple(getattr(each, name) for name in COLUMNS) for each in report
    )
    assert len({row["batch_id"] for row in rows}) == 4
    assert {"observations", "sky-report", "located"} <= {row["subscription_id"] for row in rows}


@pytest.mark.usefixtures("spark")
def test_in_a_local_session(shared, tmp_path):
    def run(arguments):
        done = CliRunner().invoke(main, arguments)
        return done.exit_code, done.output

    backfill(shared / "data/docs/voevent-followups", tmp_path, run)


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_on_a_cluster(shared, tmp_path, joins_on):
    def run(arguments):
        done = subprocess.run([sys.executable, "-m", "sardonyx", *arguments], capture_output=True, text=True)
        return done.returncode, done.stderr[-3000:]

    cluster = {"spark.master": "local-cluster[2,1,1024]", "spark.sql.shuffle.partitions": 2, "spark.ui.enabled": False}
    backfill(shared / "data/docs/voevent-followups", tmp_path, run, spark=cluster, joins_on=joins_on)
