"""Writes the store of a service whose topic Spark publishes, and how the release continues from it.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.spark_offsets FOLDER URL`.
URL names an empty database of a new PostgreSQL server, whose `pg_dump` is on the path.

`sardonyx run --service` publishes three turns of records. The service has joined the first two, and is stopped during
the third, whose documents therefore still wait for its joins. The fixture is the backup that `pg_dump` then makes.
"""

import asyncio
import json
import lzma
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any

from sardonyx import Subscription
from sardonyx.kafka import clients
from sardonyx.service import Service, ServiceSettings
from tests.releases.archives import write_lists
from tests.releases.writers.deadlines import at
from tests.releases.writers.sql import dump
from tests.routing.kafka_sites import FAST_JAVA
from tests.service.conftest import soon
from tests.support.growing import run_topics
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka

TOPIC, SCHEMA, TOPIC_ID = "released-on-spark", "sardonyx", "FIXTURE_TOPIC_ID"
"""`TOPIC_ID` stands in the backup for the id that Kafka gave the topic."""
SUBSCRIPTIONS = [
    Subscription("orders", "/order"),
    Subscription("labels", "for $s in /ship return <label>{string($s/id)}</label>", "xquery"),
    Subscription("shipped", "/order[id->a] FOLLOWED BY{a = b, 1 d} /ship[id->b]", "xscl"),
    Subscription("average", "/order[id->a] GROUP{1 d} HAVING avg(a) >= 1 QUIET{1 d}", "xscl"),
]
RECORDS_PER_TURN = 4


def settings_of(admin: Administrator, url: str, folder: Path, runs_on: str = "spark") -> dict[str, Any]:
    """The content of the service's settings file."""
    source = {"kafka": "main", "topic": TOPIC, "group": TOPIC, "runs_on": runs_on}
    streams = {"shop": {"sources": [source], "keep_days": None}}
    place = {"data": str(folder / "data"), "store": url, "schema": SCHEMA}
    return {**place, "kafka": {"main": admin.cluster}, "streams": streams}


def create_topic(admin: Administrator) -> str:
    """Create the topic, or replace it by an empty one without committed offsets. Returns its id."""
    if TOPIC in admin.topics():
        admin.recreate(TOPIC, partitions=2)
    else:
        admin.create(TOPIC, partitions=2)
    return clients.topic_id(admin.cluster, TOPIC)


def send(admin: Administrator, turn: int, prefix: str = "") -> None:
    """Send an order, a document that nobody wants and a malformed one, and ship the order of the turn before.

    The shipment is alone in the second partition. The `prefix` gives the documents other ids.
    """
    first = {"order": f"<order><id>{turn}</id></order>", "memo": "<memo/>", "broken": "<order"}
    for partition, payloads in enumerate([first, {"ship": f"<ship><id>{turn - 1}</id></ship>"}]):
        records = [(f"{prefix}{name}-{turn}", payload) for name, payload in payloads.items()]
        admin.send(TOPIC, records, partition=partition, headers={"timestamp": at(turn).isoformat()})


def key_of(document_id: str) -> str:
    """The key of a record that is named by its position or, as up to release 0.7.0, by that key."""
    if not document_id.startswith(TOPIC):
        return document_id
    partition, offset = map(int, document_id.split("-")[-2:])
    names = ["ship"] if partition else ["order", "memo", "broken"]
    return f"{names[offset % len(names)]}-{offset // len(names)}"


@asynccontextmanager
async def serving(settings: dict[str, Any]) -> AsyncIterator[Service]:
    """A service that follows its source."""
    service = Service(ServiceSettings(**settings))
    await service.start()
    reading = asyncio.create_task(service.stages.supervisor.run())
    try:
        yield service
    finally:
        reading.cancel()
        await asyncio.wait([reading])
        await service.close()


async def _wait_for(service: Service, subscription_id: str, document_id: str) -> None:
    """Wait for a notification."""
    wanted = (subscription_id, document_id)
    found = partial(service.notifications, limit=99)
    await soon(lambda: wanted in [(one.subscription_id, key_of(one.document_id)) for one in found()])


async def fill(admin: Administrator, settings: dict[str, Any], file: Path) -> None:
    def run_on_spark() -> None:
        options = ["--service", file, "--trigger", "available_now", "--cores", "1"]
        done = subprocess.run([sys.executable, "-m", "sardonyx", "run", *options], env={**FAST_JAVA, **os.environ})
        assert done.returncode in (0, 3), "3 reports the dead letters"

    file.write_text(json.dumps(settings))
    async with serving(settings) as service:
        service.register_many(SUBSCRIPTIONS)
        await soon(lambda: service.stages.supervisor.runners[0].pipeline)
        for turn in (0, 1):
            send(admin, turn)
        await asyncio.to_thread(run_on_spark)
        await _wait_for(service, "shipped", "ship-1")
    send(admin, 2)
    run_on_spark()


@asynccontextmanager
async def _publishing(service: Service, documents: int) -> AsyncIterator[None]:
    """Run the driver of `sardonyx run --service` with its tasks in this process. It must read so many documents."""
    await soon(lambda: service.stages.supervisor.runners[0].pipeline)
    stop = threading.Event()
    running = asyncio.create_task(asyncio.to_thread(run_topics, service.settings, trigger_s=0.2, stop=stop))
    try:
        yield
    finally:
        stop.set()
        counts = await running
    assert (counts.documents, counts.duplicates) == (documents, 0)


async def resume(admin: Administrator, settings: dict[str, Any]) -> dict[str, list[Any]]:
    """Publish two more turns; returns all notifications and dead letters."""
    for turn in (3, 4):
        send(admin, turn)
    async with serving(settings) as service:
        is_on_spark = settings["streams"]["shop"]["sources"][0]["runs_on"] == "spark"
        async with _publishing(service, 2 * RECORDS_PER_TURN) if is_on_spark else nullcontext():
            await _wait_for(service, "shipped", "ship-4")
            await _wait_for(service, "average", "order-2")
            await soon(lambda: "broken-4" in [key_of(one.document_id) for one in service.dead_letters()])
        return {
            "notifications": sorted(
                [one.subscription_id, key_of(one.document_id), one.notification_id, one.result]
                for one in service.notifications(limit=99)
            ),
            "dead letters": sorted([key_of(one.document_id), one.kind] for one in service.dead_letters()),
        }


def main(target: Path, url: str) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as name, kafka.running(folder := Path(name)) as servers:
        admin = Administrator(servers)
        topic_id, settings = create_topic(admin), settings_of(admin, url, folder)
        asyncio.run(fill(admin, settings, folder / "service.yaml"))
        backup = dump(url).replace(topic_id.encode(), TOPIC_ID.encode())
        (target / "postgresql.sql.xz").write_bytes(lzma.compress(backup))
        write_lists(asyncio.run(resume(admin, settings)), target / "expected.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
