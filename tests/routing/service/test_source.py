"""A Kafka topic as a source of the service."""

from __future__ import annotations

import asyncio
import errno
import gzip
import shutil
import sys
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.inputs.messages import MessageReader
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.kafka import clients
from sardonyx.kafka.records import Received, read_record
from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.connectors.kafka.source import TopicSource
from tests.routing.service.source_checks import frequent_checks as frequent_checks
from tests.routing.service_acls import service_acls
from tests.service.conftest import client_of, make
from tests.support.kafka_admin import Administrator, Bystander, until
from tests.support.servers.kafka import Line


@contextmanager
def reading(folder: Path, cluster: Any, events: bool = False, **source: Any) -> Iterator[tuple[Service, TestClient]]:
    """Without `events`, the keys of records are their ids."""
    streams = {"shop": {"sources": [{"kafka": "main", **source}], "events": events}, "alerts": {"profile": "cap"}}
    service = make(folder, kafka={"main": cluster}, streams=streams)
    service.register(Subscription("big", "/order[@total > 100]"))
    with client_of(service) as client:
        yield service, client


def stored(service: Service) -> list[tuple[str | None, str]]:
    return [(each.stream, each.document_id) for each in reversed(service.documents(limit=1000))]


def error_of(service: Service) -> str:
    return "".join(each.error or "" for each in service.sources())


def test_records_become_documents_or_dead_letters(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    admin, topic, cap = Administrator(cluster[0]), uuid.uuid4().hex, Profile.load("cap")
    alert = cap.sample(cap.samples()[0])
    admin.create(topic)
    admin.send(topic, [("o1", "<order total='250'/>"), ("o1", "<order total='250'/>"), (None, "<order total='5'/>")])
    admin.send(topic, [("o1", "<order total='300'/>"), ("torn", "<order"), ("empty", None), ("a\0b", "<order/>")])
    named = {"document-id": "o2", "stream": "other", "timestamp": "2026-05-01T12:00:00+02:00", "source": "unknown"}
    admin.send(topic, [("key", "<order total='400'/>")], headers=named)
    admin.send(topic, [(None, alert)], headers={"stream": "alerts"})
    admin.send(topic, [("forged", "<notice/>")], headers={"stream": "notices"})
    admin.send(topic, [("undated", "<order/>")], headers={"timestamp": "noon"})
    writer = clients.producer(admin.cluster, topic)
    writer.begin_transaction()
    writer.produce(topic, "<order total='999'/>", "aborted")
    writer.flush()
    writer.abort_transaction()
    admin.send(topic, [("last", "<order/>")])

    with reading(tmp_path, admin.cluster, topic=topic, group=topic, obey_stream_header=True) as (service, client):
        end = admin.read(topic)[-1].offset() + 1
        until(lambda: admin.offsets(topic).get((topic, 0), (0,))[0] == end, "the offsets")
        changed = "o1#" + fingerprint("<order total='300'/>")
        assert stored(service) == [
            ("shop", "o1"), ("shop", f"{topic}-0-2"), ("shop", changed), ("shop", "a\\x00b"), ("other", "o2"),
            ("alerts", cap.facts(alert).document_id), ("shop", "undated"), ("shop", "last"),
        ]  # fmt: skip
        assert [each.document_id for each in service.notifications()] == ["o1", changed, "o2"]
        assert service.documents(stream="other")[0].timestamp == datetime(2026, 5, 1, 10, tzinfo=UTC)
        assert {(each.document_id, each.kind) for each in service.dead_letters()} == {
            ("torn", "not_well_formed"), ("empty", "missing_payload"), (f"{topic}-0-9", "invalid_field"),
        }  # fmt: skip
        assert "the time of a record is ignored" in service.sources()[0].warnings[0]
        until(lambda: service.sources() and service.sources()[0].succeeded_at, "the state")
        assert f'timestamp_seconds{{source="kafka:main/{topic}"}} 1' in client.get("/metrics").text


@pytest.mark.parametrize(("obeys", "streams"), [(None, ["shop"]), (False, ["shop", "shop"])])
def test_a_header_leads_into_no_other_stream(
    tmp_path: Path, cluster: tuple[str, Line], obeys: Any, streams: Any
) -> None:
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    admin.create(topic)
    admin.send(topic, [("salary", "<salary/>")], headers={"stream": "public"})
    admin.send(topic, [("last", "<order/>")], headers={"stream": "shop"})
    with reading(tmp_path, admin.cluster, topic=topic, obey_stream_header=obeys) as (service, _):
        until(lambda: ("shop", "last") in stored(service), "the last record")
        if obeys is None:
            until(service.dead_letters, "the dead letter, which is stored after the documents of its batch")
        assert [stream for stream, _ in stored(service)] == streams
        letters = [(each.stream, "obey_stream_header" in each.message) for each in service.dead_letters()]
        assert letters == ([("shop", True)] if obeys is None else [])


def test_a_record_that_is_read_again_is_a_duplicate_but_one_that_is_sent_again_is_an_event(
    tmp_path: Path, cluster: tuple[str, Line], monkeypatch: pytest.MonkeyPatch
) -> None:
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    orders = [(f"o{n}", f"<order id='{n}' at='2025-05-01T00:00:0{n}Z'/>") for n in range(3)]
    admin.create(topic)
    admin.send(topic, orders[:2])

    def started() -> Service:
        streams = {"shop": {"sources": [{"kafka": "main", "topic": topic, "group": topic}]}}
        broker = {"joins": {"timestamps": {"shop": "/*/@at"}}}
        service = make(tmp_path, kafka={"main": admin.cluster}, streams=streams, broker=broker)
        service.register(Subscription("j", "shop/order[@id->a] FOLLOWED BY{a = b, 1 h} shop/order[@id->b]", "xscl"))
        return service

    def read_all() -> None:
        end = admin.read(topic)[-1].offset() + 1
        until(lambda: admin.offsets(topic).get((topic, 0), (0,))[0] >= end, "the offsets")

    async def never(*_given: object) -> None:
        await asyncio.sleep(0)

    with monkeypatch.context() as patched:
        patched.setattr(TopicSource, "acknowledge", never)
        with client_of(first := started()):
            until(lambda: len(stored(first)) == 2, "the documents")
    admin.send(topic, orders[2:])
    with client_of(service := started()):
        read_all()
        assert (len(stored(service)), service.dead_letters()) == (3, [])
        admin.send(topic, orders[2:])
        read_all()
        assert stored(service) == [("shop", f"{topic}-0-{offset}") for offset in range(4)]


def test_offsets_wait_for_the_store_and_a_cut_connection_is_shown_and_heals(
    tmp_path: Path, cluster: tuple[str, Line], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (servers, line), topic = cluster, uuid.uuid4().hex
    admin = Administrator(servers)
    settings = {**line.settings, "sasl.username": admin.new_user()["sasl.username"]}
    admin.grant(service_acls(settings["sasl.username"], "a source", TOPIC=topic))
    with ExitStack() as opened:
        opened.enter_context(line.open())
        with reading(tmp_path, settings, events=True, topic=topic) as (service, _):
            group = f"sardonyx-service-{service.stages.identity}-shop"
            until(lambda: f"there is no topic {topic}" in error_of(service), "the missing topic")

            async def full(*_given: object) -> None:
                await asyncio.sleep(0)
                raise OSError(errno.ENOSPC, "the disk is full")

            with monkeypatch.context() as patched:
                patched.setattr(service.stages.publishing, "accept", full)
                admin.create(topic)
                admin.send(topic, [("o1", "<order/>")])
                until(lambda: "the disk is full" in error_of(service), "the failure")
                assert admin.offsets(group)[topic, 0][0] == 0
            until(lambda: admin.offsets(group)[topic, 0][0] == 1, "the commit")

            opened.close()
            until(lambda: "Kafka does not respond" in error_of(service), "the outage")
            admin.send(topic, [("o2", "<order/>")])
            opened.enter_context(line.open())
            until(lambda: len(stored(service)) == 2 and not error_of(service), "the recovery")

            assert not any(each.loss for each in service.stages.supervisor.progress())
            admin.recreate(topic, partitions=2)
            admin.send(topic, [(f"n{number}", "<order/>") for number in range(10)])
            until(lambda: len(stored(service)) == 12, "all of the new topic")
            assert any(each.loss for each in service.stages.supervisor.progress())
    assert f"the topic {topic} was re-created" in caplog.text
    assert "s3cret" not in caplog.text


def test_a_group_with_members_is_left_alone(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    admin = Administrator(cluster[0])
    member = clients.consumer(admin.cluster, Bystander.GROUP, auto_offset_reset="earliest")
    member.subscribe([Bystander.TOPIC])
    try:
        until(lambda: member.poll(0.1) is not None, "the member")
        with reading(tmp_path, admin.cluster, topic=Bystander.TOPIC, group=Bystander.GROUP) as (service, _):
            until(lambda: "another application uses the group billing" in error_of(service), "the refusal")
            assert not service.dead_letters()
    finally:
        member.close()


@pytest.mark.parametrize(
    ("kafka", "source", "said"),
    [
        ({}, {"kafka": "main", "topic": "t"}, "no cluster 'main'"),
        ({"main": "user:s3cret"}, {"kafka": "main", "topic": "t"}, "kafka.main must be a mapping"),
        (None, {"kafka": "main"}, "needs a topic"),
        (None, {"kafka": "main", "topic": "^all.*"}, "needs a topic"),
        (
            None,
            {"kafka": "main", "topic": "t", "folder": "in"},
            "topic, group, obey_stream_header and runs_on go with kafka",
        ),
        (None, {"folder": "in", "topic": "t"}, "need kafka"),
        ({"main": {"bootstrap.servers": "${SDX_UNSET}"}}, {"kafka": "main", "topic": "t"}, "variable SDX_UNSET"),
        ({"main": {"bootstrap.servers": "", "sasl.pasword": "s3cret"}}, {"folder": "in"}, "kafka.main: .*sasl.pasword"),
    ],
)
def test_wrong_settings_are_refused_at_the_start(tmp_path: Path, kafka: Any, source: Any, said: str) -> None:
    kafka = {"main": {"bootstrap.servers": "", "sasl.password": "s3cret"}} if kafka is None else kafka
    with pytest.raises(SettingsError, match=said) as caught:
        make(tmp_path, kafka=kafka, streams={"shop": {"sources": [source]}})
    assert "s3cret" not in str(caught.value)
    assert not (tmp_path / "data").exists()


def test_the_missing_extra_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    settings = ServiceSettings(data=tmp_path, kafka={"main": {"bootstrap.servers": "", "sasl.password": "s3cret"}})
    assert "s3cret" not in repr(settings)
    with pytest.raises(MissingExtraError, match=r"kafka.main needs .*sardonyx\[kafka\]"):
        Service(settings)


def test_only_the_first_start_skips_the_history(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    latest = {**admin.cluster, "auto.offset.reset": "latest"}
    admin.create(topic)
    admin.send(topic, [("old", "<order/>")])
    with reading(tmp_path, latest, topic=topic) as (service, _):
        until(lambda: service.sources() and service.sources()[0].succeeded_at, "the offsets")
    admin.recreate(topic, partitions=1)
    admin.send(topic, [("new", "<order/>")])
    with reading(tmp_path, latest, topic=topic) as (service, _):
        until(lambda: stored(service) == [("shop", "new")], "the record of the new topic")


def test_the_store_decides_where_to_continue(
    tmp_path: Path, cluster: tuple[str, Line], caplog: pytest.LogCaptureFixture
) -> None:
    """After a restore and after the group has expired, but not after an operator has set the group's offsets."""
    admin, topic, data = Administrator(cluster[0]), uuid.uuid4().hex, tmp_path / "data"
    admin.create(topic)

    def read_up_to(key: str) -> list[str]:
        admin.send(topic, [(key, "<order/>")])
        end = admin.read(topic)[-1].offset() + 1
        with reading(tmp_path, admin.cluster, topic=topic, group=topic) as (service, _):
            until(lambda: admin.offsets(topic).get((topic, 0), (0,))[0] == end, "the offsets")
            return [name for _, name in stored(service)]

    assert read_up_to("a") == ["a"]
    shutil.copytree(data, tmp_path / "backup")
    assert read_up_to("b") == ["a", "b"]
    assert "the store lacks" not in caplog.text
    shutil.rmtree(data)
    (tmp_path / "backup").rename(data)
    assert read_up_to("c") == ["a", "b", "c"]
    assert "the store lacks the records from offset 1 on" in caplog.text

    admin.client.delete_consumer_groups([topic])[topic].result()
    assert read_up_to("d") == ["a", "b", "c", "d"]

    admin.send(topic, [("skipped", "<order/>")])
    admin.commit(topic, [clients.TopicPartition(topic, 0, 5)])
    assert read_up_to("e") == ["a", "b", "c", "d", "e"]
    assert read_up_to("a") == ["a", "b", "c", "d", "e"]


def test_a_long_id_stays_so_that_a_site_returns_no_duplicate(tmp_path: Path) -> None:
    name = "x" * 1000

    async def ids() -> list[str]:
        service = make(tmp_path)
        await service.publish(Document(name, "<a/>", "shop"))
        records = [Received(name.encode(), value, None, 0, 0) for value in (b"<a/>", b"<b/>")]
        await service.intake.publish(
            [read_record(MessageReader("shop", key_is_id=True), each, "matched").message for each in records], "shop"
        )
        found = [each for _, each in stored(service)]
        await service.close()
        return found

    assert asyncio.run(ids()) == [name, f"{fingerprint(name)}#{fingerprint('<b/>')}"]


def test_two_streams_cannot_share_offsets() -> None:
    stream = {"sources": [{"kafka": "main", "topic": "t", "group": "g"}]}
    with pytest.raises(SettingsError, match="the streams 'a' and 'b' need a group each"):
        ServiceSettings(kafka={"main": {"bootstrap.servers": ""}}, streams={"a": stream, "b": stream})


def test_several_topics_with_compressed_batches(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    admin, topics = Administrator(cluster[0]), [uuid.uuid4().hex for _ in range(2)]
    for topic in topics:
        admin.create(topic)
    admin.send(topics[0], [(None, gzip.compress(b"<all><order total='1'/><order total='2'/></all>"))])
    admin.send(topics[1], [("b", "<all><order total='3'/></all>")])
    with reading(tmp_path, admin.cluster, topic=[*topics, "missing"], record="order", skip_repeated_records=False) as (
        service,
        _,
    ):
        until(lambda: len(stored(service)) == 3 and error_of(service), "the records and the error")
        assert {name for _, name in stored(service)} == {f"{topics[0]}-0-0#0", f"{topics[0]}-0-0#1", "b#0"}
        assert [each.source_id for each in service.sources() if each.error] == ["kafka:main/missing"]


@pytest.mark.parametrize(
    ("names", "is_kept"), [((), False), (("timestamp",), True), (("timestamp", "arrival-time"), False)]
)
def test_a_header_that_equals_the_time_of_the_record_still_wins_over_the_xpath(names, is_kept):
    sent = datetime(2026, 5, 4, tzinfo=UTC)
    headers = [(name, sent.isoformat().encode()) for name in names]
    record = Received(None, b"<a/>", headers, 0, 0, int(sent.timestamp()) * 10**6)
    assert read_record(MessageReader("shop", {"shop"}), record, "orders").message.timestamp == (
        sent if is_kept else None
    )
