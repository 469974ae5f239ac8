"""Saves the states of joins that differ in their thresholds: `python thresholds.py SCENARIO FOLDER`.

Releases up to 0.2.0 keep a tuple for each threshold, under a name that holds it, and release 0.3.0 does so for
totals. `SCENARIO` is a JSON file with `queries` and `documents`; each fixture has its own as `scenario.json`. Run this
from the root of the release's checkout, whose stand-ins for Spark it uses. The state of a broker, that of the buckets,
and the checkpoint of joins on the driver go into `run.tar.xz`.
"""

import json
import pickle
import shutil
import sys
import tarfile
import tempfile
from datetime import datetime, timedelta
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Subscription

SETTINGS = JoinSettings(lateness=timedelta(seconds=3))
BUCKETS = 5
BEFORE = 8
"""So many documents are published before the states are saved."""
BATCH = 2
"""The documents of a batch on the driver, whose checkpoint gets a state before every other batch."""


def scenario(path: Path) -> tuple[list[Subscription], list[Document]]:
    """The joins and the documents of a scenario."""
    given = json.loads(path.read_text(encoding="utf-8"))
    documents = [Document(name, text, timestamp=datetime.fromisoformat(at)) for name, text, at in given["documents"]]
    return [Subscription(f"s{at}", query, "xscl") for at, query in enumerate(given["queries"])], documents


def record_batch(documents: list[Document]) -> pa.RecordBatch:
    """Documents as a micro-batch has them."""
    columns = {
        "document_id": pa.array([document.document_id for document in documents]),
        "payload": pa.array([document.payload for document in documents]),
        "stream": pa.nulls(len(documents), pa.string()),
        "timestamp": pa.array([document.timestamp for document in documents], pa.timestamp("us", tz="UTC")),
    }
    return pa.record_batch(columns)


def main(path: Path, target: Path) -> None:
    """Write the fixture into a new folder."""
    sys.path.insert(0, ".")
    from tests.spark.joins.join_support import Driver
    from tests.support.drivers.join_buckets import Cluster

    subscriptions, documents = scenario(path)
    folder = Path(tempfile.mkdtemp())
    shutil.copy(path, folder / "scenario.json")
    broker = Broker(BrokerSettings(joins=SETTINGS))
    assert not broker.register_many(subscriptions).refused
    broker.publish_many(documents[:BEFORE], together=True)
    broker.save_state(folder / "joins.state")
    if hasattr(broker, "advance"):
        broker.advance(documents[BEFORE - 1].timestamp + timedelta(seconds=1))
        broker.save_state(folder / "advanced.state")
    cluster = Cluster(folder / "buckets", SETTINGS, BUCKETS)
    cluster.change(subscriptions)
    cluster.publish(documents[:BEFORE])
    stores = {label: dict(store) for label, store in cluster.stores.items()}
    (folder / "stores.pickle").write_bytes(pickle.dumps((cluster.saved, stores)))
    driver = Driver(folder / "driver", SETTINGS, pytest.MonkeyPatch(), snapshot_batches=2)
    driver.publish(broker)
    for number in range(BEFORE // BATCH):
        driver.batch(number, record_batch(documents[number * BATCH :][:BATCH]))
    # It names the checkpoint by its path, and is written again.
    shutil.rmtree(driver.store / "users")
    target.mkdir(parents=True)
    with tarfile.open(target / "run.tar.xz", "w:xz") as archive:
        archive.add(folder, ".")


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
