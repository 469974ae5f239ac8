"""Writes the store of a service that has read a keyed Kafka topic with the default settings.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.keyed_topic FOLDER`.

The service has acknowledged its first records. It has stored a further batch, and stops before it saves the offsets
of that batch, as if it were killed. Its endpoint is paused, so all its notifications wait.
"""

import asyncio
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from sardonyx import Subscription
from sardonyx.kafka import clients
from sardonyx.service import Service
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery
from tests.releases.archives import pack, write_lists
from tests.releases.stores import replace_in_store
from tests.releases.writers.deadlines import at
from tests.releases.writers.spark_offsets import serving
from tests.service.conftest import soon
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka

TOPIC = "released-with-keys"
TOPIC_ID = "FIXTURE_TOPIC_ID"
"""Stands in the store for the id that Kafka gave the topic."""
OPEN = "<door>open</door>"
ACKNOWLEDGED = [("front", OPEN), ("front", "<door>shut</door>"), (None, "<bell/>")]
UNACKNOWLEDGED = [("front", "<door>locked</door>"), ("back", OPEN), (None, "<bell/>"), (b"\0\xff", OPEN)]


def settings_of(admin: Administrator, folder: Path) -> dict[str, Any]:
    """The content of the service's settings file."""
    streams = {"doors": {"sources": [{"kafka": "main", "topic": TOPIC}]}}
    place = {"data": str(folder / "data"), "allowed_networks": ["127.0.0.0/8"]}
    return {**place, "kafka": {"main": admin.cluster}, "streams": streams}


def create_topic(admin: Administrator) -> str:
    """Returns its id."""
    admin.create(TOPIC, config={"retention.ms": "-1"})
    return clients.topic_id(admin.cluster, TOPIC)


def send(admin: Administrator, records: Sequence[tuple[Any, str]]) -> None:
    """Send records with the time that they had when the release read them."""
    admin.send(TOPIC, records, timestamp=int(at(0).timestamp() * 1000))


def notifications(service: Service) -> list[list[str]]:
    """The ids of the documents and of their notifications, in the order of the log."""
    found = sorted(service.notifications(limit=99), key=lambda each: each.number)
    return [[each.document_id, each.notification_id] for each in found]


async def fill(admin: Administrator, folder: Path) -> list[list[str]]:
    async def acknowledge(batch: Any) -> None:
        await (asyncio.Event().wait() if batch.messages else acknowledge_as_usual(batch))

    async with serving(settings_of(admin, folder)) as service:
        await endpoints.put(service, "desk", "http://127.0.0.1:9/")
        await endpoints.pause(service, "desk")
        service.register(Subscription("all", "/*", stream="doors"), Delivery(endpoint="desk"))
        send(admin, ACKNOWLEDGED)
        (runner,) = service.stages.supervisor.runners
        await soon(lambda: runner._source and (runner._source._saved or (0, {}))[1] == {0: len(ACKNOWLEDGED)})
        acknowledge_as_usual = runner._source.acknowledge
        runner._source.acknowledge = acknowledge
        send(admin, UNACKNOWLEDGED)
        await soon(lambda: len(notifications(service)) == len(ACKNOWLEDGED + UNACKNOWLEDGED))
        return notifications(service)


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as name, tempfile.TemporaryDirectory() as logs:
        folder = Path(name)
        with kafka.running(Path(logs)) as servers:
            admin = Administrator(servers)
            topic_id = create_topic(admin)
            waiting = asyncio.run(fill(admin, folder))
        replace_in_store(folder / "data" / "sardonyx.db", topic_id, TOPIC_ID)
        pack(folder, target / "service.tar.xz")
        write_lists({"notifications": waiting}, target / "expected.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
