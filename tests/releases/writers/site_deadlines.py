"""Runs a site on Spark behind a link, and saves its checkpoint with open deadlines and totals, and the Kafka records.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.site_deadlines FOLDER`.

Two batches of documents are joined at london, and the third waits in the link. `expected.json` has the notifications
after the release has gone on with the fourth.
"""

import json
import os
import signal
import sys
import tempfile
from pathlib import Path
from typing import Any

from sardonyx import Broker, __version__
from tests.releases.archives import pack, write_lists
from tests.releases.writers.deadlines import BATCHES, QUERIES, joins
from tests.releases.writers.kafka import dump
from tests.routing.kafka_sites import Sites, knows_all, until
from tests.support.servers import kafka

PREFIXES = {"0.3.0": "timed-", "0.7.0": "plain-"}
"""By version."""
LINKS = [("paris", "london")]
FIELDS = ("subscription_id", "kind", "notification_id", "documents", "due", "result")


def _publish(sites: Sites, batch: int) -> None:
    for document in BATCHES[batch]:
        sites.publish("paris", [document], timestamp=document.timestamp.isoformat())


def _run_london(sites: Sites, new_batches: list[int]) -> None:
    """Run both sites until london has the notifications of these batches and of all earlier batches."""
    broker = Broker()
    broker.register_many(joins(QUERIES))
    count = sum(len(broker.publish_many(batch)) for batch in BATCHES[: new_batches[-1] + 1])
    process = sites.start("london", "--spark", str(sites.folder / "run" / "checkpoint"))
    try:
        with sites.running("paris") as workers:
            until(lambda: knows_all(workers["paris"].router), "the table of london", 600)
            for batch in new_batches:
                _publish(sites, batch)
            until(lambda: len(sites.read("london")) >= count or process.poll() is not None, "notifications", 600)
        assert process.poll() is None, sites.errors()
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def resume(sites: Sites) -> list[list[Any]]:
    """Go on with the last batch; returns all notifications."""
    _run_london(sites, [3])
    return sorted(([one.get(name) for name in FIELDS] for one in sites.read("london")), key=str)


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as name, kafka.running(folder := Path(name)) as servers:
        sites = Sites(folder, servers, LINKS, prefix=PREFIXES[__version__])
        sites.register("london", *joins(QUERIES))
        _run_london(sites, [0, 1])
        with sites.running("paris"):
            _publish(sites, 2)
            until(
                lambda: len(sites.records("paris", f"link.{sites.prefix}london")) == sum(map(len, BATCHES[:3])),
                "the link",
            )
        every = sites.settings.values()
        groups = [group for settings in every for group in (settings.group, settings.link_group())]
        saved = dump(sites.admin, [topic for settings in every for topic in settings.own_topics()], groups)
        (folder / "run" / "cluster.json").write_text(json.dumps(saved, indent=1))
        pack(folder / "run", target / "run.tar.xz")
        write_lists({"notifications": resume(sites)}, target / "expected.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
