"""Runs three sites and saves their records, their committed offsets and the checkpoint of the one on Spark.

From the repository's root, with the Python of the release: `python -m tests.releases.writers.kafka FOLDER`.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from sardonyx import Document, Subscription
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.topics import create_topics
from tests.releases.writers.modules import first_of
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka

clients = first_of("kafka.clients", "routing.kafka.clients")
registrations = first_of("routing.kafka.control.registrations", "routing.kafka.registrations")

PREFIX = "fixture-"
LINKS = [("paris", "london"), ("london", "oslo")]
SUBSCRIPTIONS = {
    "paris": [Subscription("orders", "/order", stream="shop")],
    "london": [
        Subscription("all", "/order | /ship"),
        Subscription("shipped", "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]", "xscl"),
    ],
    "oslo": [Subscription("ships", "/ship"), Subscription("states", "for $a in /alert return $a/state", "xquery")],
}


def documents(turn: int) -> list[Document]:
    """An order, the shipment of the order of the turn before, an alert that travels in part, and a malformed one."""
    payloads = {
        "order": f"<order><sku>{turn}</sku></order>",
        "ship": f"<ship><sku>{turn - 1}</sku></ship>",
        "alert": f"<alert><state>état {turn}</state><text>{'storm ' * 40}</text></alert>",
        "broken": "<order",
    }
    moment = datetime(2026, 5, 1, 12, tzinfo=UTC) + timedelta(minutes=turn)
    return [Document(f"{name}-{turn}", text.encode(), "shop", moment) for name, text in payloads.items()]


def register(sites: dict[str, SiteSettings]) -> None:
    """Write every kind of record of `registrations`."""
    for name, settings in sites.items():
        registrations.register(settings, SUBSCRIPTIONS[name])
    paris = sites["paris"]
    registrations.register(paris, [Subscription("gone", "/*")])
    registrations.unregister(paris, ["gone"])
    registrations.register_source(paris, registrations.Source(source_id="till", stream="shop"))
    writer = clients.producer(paris.cluster(), f"{paris.group}-hosts")
    registrations.write_hosts(paris, writer, {"ships": sites["oslo"].site})


def publish(admin: Administrator, site: SiteSettings, turn: int) -> None:
    given = documents(turn)
    headers = {"source": "till", "timestamp": str(given[0].timestamp)}
    admin.send(site.topic("documents"), [(one.document_id, one.payload) for one in given], headers=headers)


def records(admin: Administrator, topic: str) -> list[dict[str, Any]]:
    return [
        {
            "offset": one.offset(),
            "key": one.key().decode(),
            "value": None if one.value() is None else one.value().decode(),
            "headers": {name: text.decode() for name, text in one.headers() or ()},
        }
        for one in admin.read(topic)
    ]


def dump(admin: Administrator, topics: list[str], groups: list[str]) -> dict[str, Any]:
    """The records of topics and the offsets of groups, as JSON values."""
    return {
        "topics": {
            topic: {
                "id": clients.topic_id(admin.cluster, topic),
                "cleanup.policy": admin.config(topic)["cleanup.policy"],
                "records": records(admin, topic),
            }
            for topic in topics
        },
        "groups": {
            group: [[*place, *committed] for place, committed in admin.offsets(group).items()] for group in groups
        },
    }


def _run(admin: Administrator, sites: dict[str, SiteSettings], folder: Path) -> None:
    """Turn 0 is routed everywhere, turn 1 waits in the link to london, and turn 2 in `documents`."""
    from sardonyx.routing.kafka import status  # where the release has it

    paris, processes = sites["paris"], {}

    def stop(name: str) -> None:
        process = processes.pop(name)
        os.killpg(process.pid, signal.SIGTERM)
        process.wait()

    try:
        for name, settings in sites.items():
            (folder / name).write_text(settings.model_dump_json(exclude_defaults=True))
            command = [sys.executable, "-m", "sardonyx", "route", "run", name]
            spark = ["--spark", "checkpoint"] if name == "london" else []
            processes[name] = subprocess.Popen([*command, *spark], cwd=folder, start_new_session=True)
        until(lambda: all(len(status.interests(one).by_site) == 3 for one in sites.values()), "all interests", 600)
        publish(admin, paris, 0)
        until(lambda: len(admin.read(sites["oslo"].topic("notifications"))) == 2, "turn 0", 600)
        stop("london")
        stop("oslo")
        publish(admin, paris, 1)
        until(lambda: len(admin.read(paris.topic("dead-letters"))) == 2, "turn 1")
    finally:
        for name in list(processes):
            stop(name)
    publish(admin, paris, 2)


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as folder, kafka.running(Path(folder)) as servers:
        admin = Administrator(servers)
        common = {
            "links": [(PREFIX + one, PREFIX + other) for one, other in LINKS],
            "clusters": {PREFIX + name: admin.cluster for name in SUBSCRIPTIONS},
            "topics": "{site}.{topic}",
        }
        sites = {name: SiteSettings(site=PREFIX + name, **common) for name in SUBSCRIPTIONS}
        names = [topic for settings in sites.values() for topic in create_topics(settings)]
        admin.wait_for(names)
        register(sites)
        _run(admin, sites, Path(folder))
        groups = [group for settings in sites.values() for group in (settings.group, settings.link_group())]
        saved = dump(admin, names, groups)
        # Without checksums, locks, and the list of absolute paths that use a generation.
        shutil.copytree(
            Path(folder, "checkpoint"), target / "checkpoint", ignore=shutil.ignore_patterns(".*", "*users*")
        )
        (target / "cluster.json").write_text(json.dumps(saved, indent=1) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
