"""Sites continue from what release f61aa92 left in Kafka, and write what its sites can read."""

from __future__ import annotations

import json
import os
import shutil
import signal
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Broker
from sardonyx.routing.kafka import clients, hosts, status
from tests.releases.writers import kafka as scenario
from tests.routing.kafka_sites import Sites, until
from tests.support.servers import kafka

FIXTURE = Path(__file__).parents[1] / "releases" / "fixtures" / "f61aa92" / "kafka"


def saved(sites: Sites) -> dict[str, Any]:
    return json.loads((FIXTURE / "cluster.json").read_text().replace(scenario.PREFIX, sites.prefix))


def saved_offsets(sites: Sites) -> dict[str, list[Any]]:
    """The offsets of the fixture's groups, with the topic ids of this Kafka."""
    old = saved(sites)
    text = json.dumps(old["groups"])
    for name, topic in old["topics"].items():
        if topic["id"] in text:
            text = text.replace(topic["id"], clients.topic_id(sites.admin.cluster, name))
    return json.loads(text)


@pytest.fixture
def restored(cluster: tuple[str, kafka.Line], tmp_path: Path) -> Sites:
    sites = Sites(tmp_path, cluster[0], scenario.LINKS, make="")
    writer = clients.producer(sites.admin.cluster, sites.prefix)
    for name, topic in saved(sites)["topics"].items():
        sites.admin.create(name, config={"cleanup.policy": topic["cleanup.policy"]})
        if not topic["records"]:
            continue
        writer.list_topics(name, 60)
        # Each gap between offsets was the marker of a transaction.
        for _, run in groupby(enumerate(topic["records"]), lambda one: one[1]["offset"] - one[0]):
            with clients.transaction(writer):
                for _, record in run:
                    writer.produce(name, record["value"], record["key"], headers=record["headers"])
        until(lambda name=name, topic=topic: scenario.records(sites.admin, name) == topic["records"], name)
    for group, places in saved_offsets(sites).items():
        if places:
            sites.admin.commit(group, [clients.TopicPartition(*place) for place in places])
    return sites


def assert_as_one_broker(sites: Sites, turns: int, joins: bool) -> None:
    for site, subscriptions in scenario.SUBSCRIPTIONS.items():
        broker = Broker()
        broker.register_many(one for one in subscriptions if joins or one.language != "xscl")
        report = broker.publish_many([one for turn in range(turns) for one in scenario.documents(turn)])
        until(lambda site=site, report=report: len(sites.read(site)) >= len(report), f"the notifications of {site}")
        found = sorted((one["notification_id"], one["result"]) for one in sites.read(site))
        assert found == sorted((one.notification_id, one.result) for one in report)


def test_workers_continue(restored: Sites) -> None:
    """After workers at two sites and Spark at the third, with documents waiting in `documents` and in a link."""
    paris, london, oslo = (restored.settings[name] for name in ("paris", "london", "oslo"))
    assert hosts.known_hosts(paris) == {"orders": paris.site, "ships": oslo.site}
    before = status.status(paris)
    assert (before.published, before.waiting, before.dead_letters) == (8, 4, 2)
    with restored.running():
        assert_as_one_broker(restored, 3, joins=False)
    assert {link.site: link.received for link in status.status(london).links} == {paris.site: 9, oslo.site: 0}
    assert [one["document_id"] for one in restored.read("paris", "dead-letters")] == [f"broken-{n}" for n in range(3)]


@pytest.mark.spark
@pytest.mark.timeout(900)
def test_spark_continues_with_its_open_joins(restored: Sites) -> None:
    """It also keeps them when a link is re-created under it, and filled beyond the old offset."""
    home = shutil.copytree(FIXTURE / "checkpoint", restored.folder / "checkpoint")
    for file in (home / "offsets").iterdir():
        file.write_text(file.read_text().replace(scenario.PREFIX, restored.prefix))
    paris, london = restored.settings["paris"], restored.settings["london"]
    process = restored.start("london", "--spark", str(home))
    with restored.running("paris", "oslo"):
        assert_as_one_broker(restored, 3, joins=True)
        os.killpg(process.pid, signal.SIGSTOP)
        link = paris.topic(f"link.{london.site}")
        restored.admin.recreate(link)
        for turn in range(3, 9):
            scenario.publish(restored.admin, paris, turn)
        until(lambda: len(restored.admin.read(link)) == 18, "records in the new link")
        os.killpg(process.pid, signal.SIGCONT)
        assert_as_one_broker(restored, 9, joins=True)
    assert process.poll() is None, restored.errors()


def test_the_release_can_read_what_is_written(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """On the release's topics, the same input leads to its records and offset metadata, with two headers more."""
    sites = Sites(tmp_path, cluster[0], scenario.LINKS, make="")
    for name, topic in saved(sites)["topics"].items():
        sites.admin.create(name, config={"cleanup.policy": topic["cleanup.policy"]})
    paris, oslo = sites.settings["paris"], sites.settings["oslo"]
    scenario.register(sites.settings)
    with sites.running():
        scenario.publish(sites.admin, paris, 0)
        assert_as_one_broker(sites, 1, joins=False)
        until(lambda: bool(sites.read("paris", "dead-letters")), "the last document")
    for name, topic in saved(sites)["topics"].items():
        old = [one for one in topic["records"] if not any(f'-{n}"' in f'{one["key"]}"{one["value"]}' for n in (1, 2))]
        new = scenario.records(sites.admin, name)
        for record in (*old, *new):
            del record["offset"]
            if name.endswith(".interests") and "/" not in record["key"]:
                record["value"] = json.loads(record["value"])
                assert record["value"].pop("generation") > 0
        for record in new:
            assert record["headers"].pop("origin-site", paris.site) == paris.site
            record["headers"].pop("arrival-time", None)
        if name.endswith(".matched"):
            old = [one | {"headers": one["headers"] | {"root-site": paris.site}} for one in old]
        assert {one["key"]: one for one in new} == {one["key"]: one for one in old}, name
    ((*place, offset, metadata),) = saved_offsets(sites)[oslo.group]
    new_offset, new_metadata = sites.admin.offsets(oslo.group)[tuple(place)]
    before, now = json.loads(metadata), json.loads(new_metadata)
    assert (new_offset, now["counts"]) == (offset, before["counts"])
    (link,) = before["positions"]
    last = sites.records("london", f"link.{oslo.site}")[-1].offset()
    assert now["positions"] in ({link: {"0": last + 1}}, {link: {"0": last + 2}}), "before or after the commit marker"
