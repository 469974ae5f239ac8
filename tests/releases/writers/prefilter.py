"""Runs `sardonyx run --prefilter` on a topic, and saves its checkpoint, its store and the records that it handed over.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.prefilter FOLDER`.

Batch 0 is committed. Batch 1 is handed over but not committed, so the next run hands it over again.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from sardonyx.store import Store
from tests.releases.archives import pack, write_lists
from tests.releases.writers.kafka import records
from tests.releases.writers.spark import START_S
from tests.routing.kafka_sites import FAST_JAVA
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka

SOURCE, SINK = "released-all", "released-wanted"


def create_topics(admin: Administrator) -> None:
    admin.create(SOURCE, SINK, config={"retention.ms": "-1"})


def publish(admin: Administrator, turn: int) -> None:
    """An order without a key, an order with a key, and a document that nobody wants."""
    given = [(None, f"<order n='{turn}a'/>"), (f"key-{turn}", f"<order n='{turn}b'/>"), (None, "<memo/>")]
    admin.send(SOURCE, given, timestamp=(START_S + turn) * 1000)


def run(admin: Administrator, folder: Path) -> None:
    """Hand over the backlog."""
    from sardonyx.spark.sites.runner import CONNECTOR  # needs the extra `spark`

    options = {"kafka.bootstrap.servers": admin.cluster["bootstrap.servers"]}
    reading = {**options, "subscribe": SOURCE, "startingOffsets": "earliest"}
    pipeline = {
        "source": {"format": "kafka", "options": reading, "stream": "shop"},
        "subscriptions": "sqlite:///data/sardonyx.db",
        "sink": {"format": "kafka", "options": {**options, "topic": SINK}},
        "checkpoint": "checkpoint",
        "cores": 1,
        "spark": {**CONNECTOR, "spark.driver.memory": "600m"},
    }
    (file := folder / "pipeline.yaml").write_text(json.dumps(pipeline))
    command = [sys.executable, "-m", "sardonyx", "run", "--prefilter", "--config", file.name]
    done = subprocess.run(command, cwd=folder, env={**FAST_JAVA, **os.environ}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    file.unlink()


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as name, kafka.running(Path(name)) as servers:
        admin, folder = Administrator(servers), Path(name, "run")
        (folder / "data").mkdir(parents=True)
        with Store(folder / "data" / "sardonyx.db") as store:
            store.register_many([("orders", "/order")])
        create_topics(admin)
        for turn in range(2):
            publish(admin, turn)
            run(admin, folder)
        (folder / "checkpoint" / "commits" / "1").unlink()
        pack(folder, target / "run.tar.xz")
        write_lists({SINK: records(admin, SINK)}, target / "records.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
