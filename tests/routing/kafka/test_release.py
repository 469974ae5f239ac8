"""Sites continue from what releases left in Kafka."""

from __future__ import annotations

import asyncio
import json
import lzma
import os
import shutil
import signal
from itertools import groupby
from pathlib import Path
from typing import Any

import httpx2
import pytest

from sardonyx import Broker, BrokerSettings
from sardonyx.kafka import clients
from sardonyx.routing.kafka.admin import hosts, shard_status, status
from sardonyx.routing.kafka.control.announcements import Announcements
from sardonyx.routing.kafka.data.shard_worker import ShardWorker
from sardonyx.routing.progress_reports import MATCHED, LinkReports, ProgressReport
from sardonyx.routing.records import arrivals
from tests.releases.archives import extract
from tests.releases.stores import replace_in_store
from tests.releases.writers import kafka as scenario
from tests.releases.writers import prefilter, shards, site_deadlines
from tests.routing.kafka_sites import Sites, until
from tests.routing.sharded_sites import running, set_shards
from tests.service.conftest import soon
from tests.service.process import serving
from tests.support.databases import sql
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka

FIXTURES = Path(__file__).parents[2] / "releases" / "fixtures"
FIXTURE = FIXTURES / "f61aa92" / "kafka"
FORMER_IDS = {"key_is_id": True, "notification_ids": "without_stream"}
"""With these settings, a site gives the ids that the releases gave by default."""


def saved(sites: Sites) -> dict[str, Any]:
    return json.loads((FIXTURE / "cluster.json").read_text().replace(scenario.PREFIX, sites.prefix))


def with_new_topic_ids(sites: Sites, old: dict[str, Any], text: str) -> str:
    for name, topic in old["topics"].items():
        if topic["id"] in text:
            text = text.replace(topic["id"], clients.topic_id(sites.admin.cluster, name))
    return text


def saved_offsets(sites: Sites, old: dict[str, Any]) -> dict[str, list[Any]]:
    """The offsets of a fixture's groups, with the topic ids of this Kafka."""
    return json.loads(with_new_topic_ids(sites, old, json.dumps(old["groups"])))


def end_of(sites: Sites, topic: str) -> int:
    return clients.high_watermarks(sites.admin.client, topic, [0])[0]


def write_before_gap(sites: Sites, writer: clients.Producer, topic: str, records: list[Any], gap: int) -> None:
    """Write records, and use up `gap` offsets: one by a commit marker, or more by an aborted transaction."""
    if gap == 1:
        with clients.transaction(writer):
            for record in records:
                writer.produce(topic, record["value"], record["key"], headers=record["headers"])
        return
    for record in records:
        sites.admin.send(topic, [(record["key"], record["value"])], headers=record["headers"])
    writer.begin_transaction()
    for _ in range(gap - 1):
        writer.produce(topic, "aborted", "aborted")  # a compacted topic needs a key
    writer.flush()
    writer.abort_transaction()


def compacted(records: list[Any]) -> list[Any]:
    """Without superseded heartbeats, each of which would need a transaction. The first record stays."""
    last = {one["key"]: one for one in records}
    return [one for one in records if one is records[0] or one is last[one["key"]] or not one["key"].startswith("!")]


def restore(sites: Sites, old: dict[str, Any]) -> None:
    """Create a fixture's topics, with each record at its former offset, and commit the offsets of its groups."""
    writer = clients.producer(sites.admin.cluster, sites.prefix)
    for name, topic in old["topics"].items():
        sites.admin.create(name, config={"cleanup.policy": topic["cleanup.policy"]})
        if not topic["records"]:
            continue
        topic["records"] = compacted(topic["records"])
        writer.list_topics(name, 60)
        by_gaps = groupby(enumerate(topic["records"]), lambda one: one[1]["offset"] - one[0])
        runs = [[record for _, record in run] for _, run in by_gaps]
        for run, following in zip(runs, [*runs[1:], None], strict=True):
            gap = 1 if following is None else following[0]["offset"] - run[-1]["offset"] - 1
            write_before_gap(sites, writer, name, run, gap)
            if following is not None:  # a marker is written after its transaction has ended
                until(lambda name=name, end=following[0]["offset"]: end_of(sites, name) == end, name)
        until(lambda name=name, topic=topic: scenario.records(sites.admin, name) == topic["records"], name)
    for group, places in saved_offsets(sites, old).items():
        if places:
            sites.admin.commit(group, [clients.TopicPartition(*place) for place in places])


@pytest.fixture
def restored(cluster: tuple[str, kafka.Line], tmp_path: Path) -> Sites:
    sites = Sites(tmp_path, cluster[0], scenario.LINKS, make="", more=FORMER_IDS)
    restore(sites, saved(sites))
    return sites


def assert_as_one_broker(sites: Sites, turns: int, joins: bool) -> None:
    for site, subscriptions in scenario.SUBSCRIPTIONS.items():
        broker = Broker(BrokerSettings(notification_ids="without_stream"))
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


@pytest.mark.parametrize(
    ("release", "version"),
    [
        ("9a070ee", "0.2.0"),
        pytest.param("65502f1", "0.3.0", marks=pytest.mark.soak),
        ("be2618e", "0.4.0"),
        ("30c70b4", "0.7.0"),
    ],
)
def test_aggregating_sites_and_shards_continue(
    cluster: tuple[str, kafka.Line], tmp_path: Path, release: str, version: str
) -> None:
    """Documents wait in `documents`, in a link, and in one of two shards; from 0.3.0 on, with their source routes.

    From 0.4.0 on, the topics `interests` also hold reports of progress. In 0.7.0, paris has doubtful subscriptions.
    The sites have the default settings, so only the documents that still wait in `documents` are named by position.
    """
    sites = Sites(tmp_path, cluster[0], scenario.LINKS, make="", prefix=shards.PREFIXES[version], more={})
    restore(sites, json.loads(lzma.decompress((FIXTURES / release / "shards" / "cluster.json.xz").read_bytes())))
    paris, london = sites.settings["paris"], set_shards(sites, "london", 2)
    before, queues = status.status(paris), shard_status.status(london)
    (link,) = before.links
    assert (before.published, before.waiting, link.forwarded, link.waiting_there) == (30, 10, 27, 9)
    assert link.queries == 31, "thirty products, and /alert, which covers the other queries"
    assert queues is not None
    assert (queues.paths, [bool(queue.waiting) for queue in queues.queues[:2]]) == (("/order/sku",), [False, True])

    documents = [one for turn in range(shards.TURNS - 1) for one in shards.documents(turn)]
    waiting = map(clients.received, sites.records("paris", "documents")[len(documents) :])
    topic_id = clients.topic_id(sites.admin.cluster, paris.topic("documents"))
    documents += (one.document for one in arrivals(waiting, paris.site, {}, topic_id=topic_id)[0])
    assert len({one.document_id for one in documents}) == 10 * shards.TURNS
    reports = {}
    for site, subscriptions in shards.SUBSCRIPTIONS.items():
        broker = Broker()
        doubtful = shards.DOUBTFUL_IN_PARIS if (site, version) == ("paris", "0.7.0") else []
        assert not broker.register_many(one for one in subscriptions + doubtful if one.language != "xscl").refused
        reports[site] = broker.publish_many(documents)
    matched = {site: sorted({one.document_id for one in each if one.result is None}) for site, each in reports.items()}
    with sites.running(), running(ShardWorker(london, [0, 1])):
        for site, report in reports.items():
            until(lambda site=site, report=report: len(sites.read(site)) >= len(report), f"notifications of {site}")
            until(lambda site=site: len(sites.matched(site)) >= len(matched[site]), f"documents of {site}")
    for site, report in reports.items():
        found = sorted((one["notification_id"], one["result"]) for one in sites.read(site))
        assert found == sorted((one.notification_id, one.result) for one in report)
        assert (sites.matched(site), sites.read(site, "dead-letters")) == (matched[site], [])


def test_the_reports_of_progress_of_the_release_are_understood() -> None:
    """The report for a neighbour counts for a reader at the end of the link. The one for services is read whole."""
    prefix = shards.PREFIXES["0.4.0"]
    paris, london = f"{prefix}paris", f"{prefix}london"
    old = json.loads(lzma.decompress((FIXTURES / "be2618e" / "shards" / "cluster.json.xz").read_bytes()))
    announcements, reports = Announcements(), LinkReports(london)
    for record in old["topics"][f"{paris}.interests"]["records"]:
        announcements.take(record["key"].encode(), record["value"] and record["value"].encode())
    reports.see(announcements.state, is_news=True)
    written = (json.loads(value) for name, value in announcements.state.items() if name.startswith("progress"))
    last = max(written, key=lambda report: report["time"])
    topic_id, offsets = last["links"][london]
    assert topic_id == old["topics"][f"{paris}.link.{london}"]["id"]
    assert reports.end == (topic_id, {0: offsets["0"]})
    assert reports.covered([paris], reports.end) == ({paris: last["completed"][paris]}, 0)
    for_services = announcements.state[MATCHED]
    assert json.loads(ProgressReport.from_bytes(for_services, MATCHED).to_bytes()) == json.loads(for_services)


@pytest.mark.parametrize("runs_on", ["spark", "service"])
@pytest.mark.parametrize(
    ("release", "migration"), [("be2618e", "0023"), ("49b9b82", "0028"), ("cc5db0b", "0029"), ("30c70b4", "0031")]
)
@pytest.mark.usefixtures("ids_of_released_services")
def test_publishing_continues_from_the_offsets_that_spark_left_in_the_store(
    cluster: tuple[str, kafka.Line], database: str, tmp_path: Path, release: str, migration: str, runs_on: str
) -> None:
    """Kafka has no committed offsets. The records before the store's offsets have new ids, so a repeat would notify."""
    pytest.importorskip("pyspark")
    from tests.releases.writers import spark_offsets

    fixture, admin = FIXTURES / release / "offsets", Administrator(cluster[0])
    backup = lzma.decompress((fixture / "postgresql.sql.xz").read_bytes()).decode()
    sql(database, backup.replace(spark_offsets.TOPIC_ID, spark_offsets.create_topic(admin)))
    assert sql(database, f"SELECT * FROM {spark_offsets.SCHEMA}.sardonyx_version") == [(migration,)]
    for turn in range(3):
        spark_offsets.send(admin, turn, prefix="repeated-")
    found = asyncio.run(spark_offsets.resume(admin, spark_offsets.settings_of(admin, database, tmp_path, runs_on)))
    expected = json.loads((fixture / "expected.json").read_text())
    for row in (*found["notifications"], *expected["notifications"]):
        if row[1].endswith(("-3", "-4")):
            del row[2]  # a new record is named by its position, and the id of its notification follows that name
    assert found == expected


@pytest.mark.parametrize("has_offsets", [True, False])
def test_a_keyed_topic_notifies_only_its_new_records(
    cluster: tuple[str, kafka.Line], tmp_path: Path, has_offsets: bool
) -> None:
    """The last stored batch is read again; without any offsets, the whole topic is. The settings are the defaults."""
    from tests.releases.writers import keyed_topic

    async def resume() -> list[list[str]]:
        async with keyed_topic.serving(keyed_topic.settings_of(admin, tmp_path)) as service:
            await soon(lambda: keyed_topic.notifications(service)[-1][0] == new_ids[-1])
            return keyed_topic.notifications(service)

    fixture = FIXTURES / "30c70b4" / "keyed_topic"
    admin = Administrator(cluster[0])
    extract(fixture / "service.tar.xz", tmp_path)
    store = tmp_path / "data" / "sardonyx.db"
    admin.delete(*admin.topics() & {keyed_topic.TOPIC})
    replace_in_store(store, keyed_topic.TOPIC_ID, keyed_topic.create_topic(admin))
    assert sql(store, "SELECT mark FROM source_item WHERE source_id = 'kafka:offsets'") == [("[[0, 3]]",)]
    if not has_offsets:
        sql(store, "DELETE FROM source_item WHERE source_id = 'kafka:offsets'")
    keyed_topic.send(admin, keyed_topic.ACKNOWLEDGED + keyed_topic.UNACKNOWLEDGED)
    admin.send(keyed_topic.TOPIC, [("back", keyed_topic.OPEN)] * 2)
    new_ids = [f"{keyed_topic.TOPIC}-0-{offset}" for offset in (7, 8)]
    *old, first, second = asyncio.run(resume())
    assert old == json.loads((fixture / "expected.json").read_text())["notifications"]
    assert [first[0], second[0]] == new_ids
    assert len({notification_id for _, notification_id in (*old, first, second)}) == len(old) + 2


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


@pytest.mark.soak
@pytest.mark.spark
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("release", "version"), [("65502f1", "0.3.0"), ("30c70b4", "0.7.0")])
def test_a_site_on_spark_fires_its_deadlines_and_totals_as_the_release(
    cluster: tuple[str, kafka.Line], tmp_path: Path, release: str, version: str
) -> None:
    fixture = FIXTURES / release / "site"
    extract(fixture / "run.tar.xz", tmp_path / "run")
    sites = Sites(tmp_path, cluster[0], site_deadlines.LINKS, make="", prefix=site_deadlines.PREFIXES[version])
    old = json.loads((tmp_path / "run" / "cluster.json").read_text())
    restore(sites, old)
    state = tmp_path / "run" / "checkpoint" / "sardonyx-site.json"
    state.write_text(with_new_topic_ids(sites, old, state.read_text()))
    assert site_deadlines.resume(sites) == json.loads((fixture / "expected.json").read_text())["notifications"]


@pytest.mark.soak
@pytest.mark.spark
@pytest.mark.timeout(900)
def test_a_prefilter_continues_and_its_replayed_batch_notifies_once(
    cluster: tuple[str, kafka.Line], tmp_path: Path
) -> None:
    fixture, admin = FIXTURES / "65502f1" / "prefilter", Administrator(cluster[0])
    extract(fixture / "run.tar.xz", tmp_path)
    prefilter.create_topics(admin)
    for record in json.loads((fixture / "records.json").read_text())[prefilter.SINK]:
        admin.send(prefilter.SINK, [(record["key"], record["value"])], headers=record["headers"])
    for turn in range(3):
        prefilter.publish(admin, turn)
    prefilter.run(admin, tmp_path)
    orders = [f"<order n='{turn}{name}'/>" for turn in range(3) for name in "ab"]
    assert [one.value().decode() for one in admin.read(prefilter.SINK)] == orders[:4] + orders[2:]

    streams = {"shop": {"sources": [{"kafka": "main", "topic": prefilter.SINK}]}}
    with serving(tmp_path, kafka={"main": admin.cluster}, streams=streams) as service:

        def notified() -> list[str]:
            response = httpx2.get(f"{service.url}/v1/notifications", headers=service.headers, timeout=60)
            return sorted(one["payload"] for one in response.json())

        until(lambda: orders[-1] in notified(), "the last order")
        assert notified() == orders
