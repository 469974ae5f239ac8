"""The deadlines of a service wait for a Kafka source, also in the streams that only headers name."""

import asyncio
import time
import uuid
from datetime import UTC, datetime

from confluent_kafka import TopicPartition

from sardonyx import Subscription
from sardonyx.kafka.completion import HEADER, Completion, group_of
from tests.routing.service.source_checks import frequent_checks as frequent_checks
from tests.service.conftest import client_of, make
from tests.support.kafka_admin import Administrator, until

QUERY = "shop/order[id->a] NOT FOLLOWED BY{a = b, 500 ms} depot/ship[order->b]"


def test_deadlines_fire_once_the_topic_is_read_and_wait_while_it_is_not(tmp_path, cluster):
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    admin.create(topic)
    dated = {"timestamp": "2025-05-01T00:00:00Z"}
    admin.send(topic, [(f"o{n}", f"<order><id>{n}</id></order>") for n in (1, 2)], headers=dated)
    shipped = {"timestamp": "2025-05-01T00:00:00.1Z", "stream": "depot"}
    admin.send(topic, [("s2", "<ship><order>2</order></ship>")], headers=shipped)
    source = {"kafka": "main", "topic": topic, "group": topic, "obey_stream_header": True}
    settings = {
        "kafka": {"main": admin.cluster},
        "streams": {"shop": {"sources": [source], "events": False}},
        "broker": {"joins": {"lateness": 0, "grace": "0 s"}},
    }
    service = make(tmp_path, **settings)
    service.register(Subscription("watch", QUERY, "xscl"))
    with client_of(service):
        until(service.notifications, "the absence")
        assert [(each.document_id, each.details.outages) for each in service.notifications()] == [("o1", ())]
    service = make(tmp_path, **settings)
    (runner,) = service.stages.supervisor.runners
    asyncio.run(runner.open())
    assert [(each.stream, each.cause) for each in service.deadlines().held] == [
        ("shop", "backlog"),
        ("depot", "backlog"),
    ]
    asyncio.run(service.close())


def service_of(folder, admin, topic, query):
    streams = {"shop": {"sources": [{"kafka": "main", "topic": topic, "group": topic}]}}
    broker = {"joins": {"lateness": 0, "grace": "0 s"}}
    service = make(folder, kafka={"main": admin.cluster}, streams=streams, broker=broker)
    service.register(Subscription("watch", query.replace("depot/", "shop/"), "xscl"))
    return service


def send(admin, topic, name, millisecond, partition=0, **headers):
    xml = f"<order><id>{name[1:]}</id></order>" if name[0] == "o" else f"<ship><order>{name[1:]}</order></ship>"
    headers["document-id"] = name
    admin.send(topic, [(name, xml)], partition=partition, timestamp=1_746_000_000_000 + millisecond, headers=headers)


def test_no_partition_makes_another_late(tmp_path, cluster, monkeypatch):
    monkeypatch.setattr("sardonyx.kafka.reader._RECORDS", 3)
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    admin.create(topic, partitions=3)
    for number in range(8):
        send(admin, topic, f"o{number}", 1000 * number)
        send(admin, topic, f"s{number}", 1000 * number + 1, partition=1)
    service = service_of(tmp_path, admin, topic, QUERY.replace("NOT FOLLOWED BY", "NEXT"))
    with client_of(service):
        until(lambda: len(service.notifications()) == 8 or service.dead_letters(), "all pairs")
        assert service.dead_letters() == []


def test_deadlines_wait_for_the_offset_of_a_report_and_until_it_is_gone(tmp_path, cluster):
    def report(offset, until):
        metadata = Completion(offset, until, 0, "test").metadata()
        admin.commit(group_of(topic), [TopicPartition(topic, 0, offset, metadata)])

    def has_taken_up(moment):
        return [each.read_up_to for each in service.stages.supervisor.progress()] == [moment]

    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    admin.create(topic)
    service = service_of(tmp_path, admin, topic, QUERY)
    with client_of(service):
        until(lambda: not has_taken_up(None), "a topic without a report to be read")
        report(0, None)
        assert (filtered := service.intake.references.streams.filtered) == set()
        for name, millisecond in (("o9", 5000), ("o1", 0), ("o2", 0)):
            send(admin, topic, name, millisecond, **{HEADER: ""})
        report(3, stopped := datetime(2026, 1, 1, tzinfo=UTC))
        until(lambda: has_taken_up(stopped) and service.deadlines().open == 3, "the first report")
        assert filtered == {"shop"}
        time.sleep(2)
        report(4, datetime.now(UTC))
        time.sleep(2)
        assert (service.notifications(), has_taken_up(stopped)) == ([], True)
        send(admin, topic, "s2", 100, **{HEADER: ""})
        until(lambda: len(service.notifications()) == 2, "the absences")
        assert ([each.document_id for each in service.notifications()], service.dead_letters()) == (["o1", "o9"], [])
        send(admin, topic, "o3", 60_000, **{HEADER: ""})
        until(lambda: service.deadlines().open, "the next deadline")
        admin.client.delete_consumer_groups([group_of(topic)])[group_of(topic)].result()
        until(lambda: len(service.notifications()) == 3, "the absence without a report")
        assert service.notifications()[-1].details.outages[0].cause == "lost"
