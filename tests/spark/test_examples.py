"""The Spark jobs in examples/ do what their READMEs say."""

from __future__ import annotations

import json
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from lxml import etree

from tests.spark.spark_support import drop

EXAMPLES = Path(__file__).parents[2] / "examples"
LAKEHOUSE = EXAMPLES / "lakehouse"


def test_lakehouse(spark, tmp_path):
    orders, results = tmp_path / "orders", tmp_path / "results"
    runpy.run_path(str(LAKEHOUSE / "make_orders.py"))["make"](orders)
    run = runpy.run_path(str(LAKEHOUSE / "job.py"))["run"]
    for day in ("2026-05-01", "2026-05-02", "2026-05-01"):  # the first one again
        run(spark, str(orders), str(results), day)
    notified = spark.read.parquet(str(results / "notifications")).collect()
    assert sorted((str(row.day), row.order_id, row.subscription_id) for row in notified) == [
        ("2026-05-01", "o1", "book-warehouse"),
        ("2026-05-01", "o1", "customs"),
        ("2026-05-01", "o1", "key-accounts"),
        ("2026-05-02", "o4", "book-warehouse"),
    ]
    (letter,) = spark.read.parquet(str(results / "dead_letters")).collect()
    assert (letter.order_id, letter.kind) == ("o3", "not_well_formed")

    make = runpy.run_path(str(LAKEHOUSE / "make_orders.py"))
    make["ORDERS"]["2026-05-01"]["o3"] = "<order/>"
    make["make"](orders)
    run(spark, str(orders), str(results), "2026-05-01")
    assert spark.read.parquet(str(results / "dead_letters")).count() == 0, "the order was repaired"


BURSTS = """
import _thread, json, runpy, shutil, threading, time
from pathlib import Path
from sardonyx.spark import local_session

job = runpy.run_path("job.py")
spark = local_session(settings=job["settings"]().spark)

def table(name):
    return spark.read.load(name, "delta")

def notified():
    return sorted([row.subscription_id, row.burst] for row in table("notifications").collect())

def interrupt_after_the_new_alerts():
    (notifying,) = [query for query in streams(2) if "DeltaSink" in query._jsq.streamingQuery().sink().toString()]
    Path("later").rename("inbox/later")
    while table("alerts").where("document_id LIKE 'later/%'").isEmpty():
        time.sleep(1)
    notifying.processAllAvailable()
    _thread.interrupt_main()

def streams(count):
    while len(spark.streams.active) < count:
        time.sleep(0.2)
    return spark.streams.active

job["backfill"](spark)
found = {"backfill": notified()}
threading.Thread(target=interrupt_after_the_new_alerts, daemon=True).start()
try:
    job["follow"](spark)
except KeyboardInterrupt:
    found["stream"] = notified()
for commits in Path("checkpoints").glob("*/commits"):  # as if the driver had died before Spark noted the last batches
    last = max(int(file.name) for file in commits.glob("[0-9]*"))
    for name in (str(last), f".{last}.crc"):
        (commits / name).unlink(missing_ok=True)
job["backfill"](spark)
found |= {"restart": notified(), "types": dict(table("alerts").dtypes)}
observed = table("alerts").where("subscription_id = 'observed'").select("document_id", "trigger_id")
found["alerts"] = sorted(map(list, observed.collect()))
Path("found.json").write_text(json.dumps(found))
"""


def lay_out_bursts(shared: Path, folder: Path) -> dict[str, object]:
    """Real alerts, of which every other one comes after the backfill; returns what `BURSTS` has to find."""
    shutil.copytree(EXAMPLES / "bursts", folder, dirs_exist_ok=True)
    queries = {each["id"]: each["query"] for each in yaml.safe_load((folder / "subscriptions.yaml").read_bytes())}
    keys: dict[str, set[tuple[str, str]]] = {"inbox": set(), "later": set()}
    alerts = []
    for number, file in enumerate(sorted((shared / "data/docs/voevent-followups").rglob("*.xml"))):
        place, alert = "later" if number % 2 else "inbox", etree.parse(file)
        drop(folder / place, file.name, file.read_bytes())
        for name in (name for name, query in queries.items() if alert.xpath(query)):
            trigger = int(alert.xpath("string(//Param[@name = 'TrigID']/@value)"))
            keys[place].add((name, f"{alert.getroot().get('ivorn').partition('#')[0]}#{trigger}"))
            alerts += [[f"{place}/{file.name}".removeprefix("inbox/"), trigger]] if name == "observed" else []
    assert keys["later"] & keys["inbox"], "the stream repeats bursts of the backfill"
    assert keys["later"] - keys["inbox"], "the stream has new bursts"
    first, both = (sorted(map(list, each)) for each in (keys["inbox"], keys["inbox"] | keys["later"]))
    return {"backfill": first, "stream": both, "restart": both, "alerts": sorted(alerts)}


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(900)
def test_bursts(shared, tmp_path):
    expected = lay_out_bursts(shared, tmp_path)
    done = subprocess.run([sys.executable, "-c", BURSTS], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    found = json.loads((tmp_path / "found.json").read_bytes())
    assert found.pop("types").items() >= {"sent": "timestamp", "significance": "decimal(8,2)"}.items()
    assert found == expected
