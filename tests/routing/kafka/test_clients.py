"""Behaviour of Kafka and librdkafka that readers and writers have to allow for."""

from __future__ import annotations

import asyncio
import json
import socket
import struct
import threading
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from sardonyx import Broker
from sardonyx.inputs.messages import MessageReader
from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, TopicPartition
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.connection import Connection
from sardonyx.kafka.reader import Reader
from sardonyx.kafka.records import read_record
from sardonyx.routing import Router, Sites
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin import status
from sardonyx.routing.kafka.control.following import Follower
from sardonyx.routing.kafka.control.plane import Control
from sardonyx.routing.kafka.data import links
from sardonyx.routing.kafka.data.outbox import route
from tests.service.conftest import make
from tests.support.kafka_admin import Administrator, until
from tests.support.kafka_transactions import Transactions
from tests.support.servers.kafka import Line


@pytest.fixture
def admin(cluster: tuple[str, Line]) -> Administrator:
    return Administrator(cluster[0])


@pytest.fixture
def topic(admin: Administrator) -> str:
    admin.create(name := uuid.uuid4().hex)
    return name


def send_with_header_name(admin: Administrator, topic: str, name: bytes) -> None:
    """A Produce request by hand, since the Python client takes only text as a name."""

    def sized(data: bytes) -> bytes:
        return bytes([2 * len(data)]) + data

    record = sized(b"\0\0\0" + sized(b"odd") + sized(b"<a/>") + b"\2" + sized(name) + sized(b"1"))
    body, crc = struct.pack(">hiqqqhii", 0, 0, -1, -1, -1, -1, -1, 1) + record, 0xFFFFFFFF
    for byte in body:  # CRC-32C
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    batch = struct.pack(">qiibI", 0, len(body) + 9, 0, 2, crc ^ 0xFFFFFFFF) + body
    request = struct.pack(">hhihhhiih", 0, 3, 1, -1, -1, 1, 30_000, 1, len(topic)) + topic.encode()
    request += struct.pack(">iii", 1, 0, len(batch)) + batch
    host, port = admin.cluster["bootstrap.servers"].split(":")
    with socket.create_connection((host, int(port))) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        assert connection.recv(1)


def test_a_header_name_that_is_not_utf8_stops_nothing(admin: Administrator, topic: str, tmp_path: Path) -> None:
    admin.send(topic, [("fine", "<a/>")])
    send_with_header_name(admin, topic, b"\xff")
    fine, odd = admin.read(topic)
    *_, warm = (clients.received(fine) for _ in range(1000))  # the interpreter specialises frequent calls
    received = [warm, clients.received(odd)]
    router = Router("a", Sites([("a", "b")]), Broker())
    forwarded, letter = route(router, received, {}, key_is_id=True)
    assert (forwarded.topic, forwarded.key, letter.topic, letter.key) == ("link.b", b"fine", "dead-letters", b"odd")
    assert "not UTF-8" in json.loads(letter.value)["error"]["message"]
    reader = MessageReader("shop", key_is_id=True)
    service, messages = make(tmp_path), [read_record(reader, each, topic).message for each in received]
    with asyncio.Runner() as runner:
        runner.run(service.intake.publish(messages, "shop"))
        (document,), (refusal,) = service.documents(), service.dead_letters()
        *_, kept = service.dead_letter_payload(refusal.number)
        runner.run(service.close())
    assert (document.document_id, kept, refusal.kind) == ("fine", b"<a/>", "invalid_field")


@contextmanager
def busy(admin: Administrator, topic: str, key: str, value: str) -> Iterator[None]:
    """Write to a topic without a pause, so that no fetch stays empty."""
    writer, stop = clients.Producer({**admin.cluster, "linger.ms": 0}), threading.Event()

    def write() -> None:
        while not stop.wait(0.001):
            writer.produce(topic, value, key)

    writer.produce(topic, value, key)
    assert writer.flush(60) == 0
    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def test_a_topic_that_never_pauses_has_an_end(admin: Administrator, monkeypatch: pytest.MonkeyPatch) -> None:
    site = SiteSettings(site="busy", clusters={"busy": admin.cluster}, topics="{site}.{topic}")
    admin.create(topic := site.topic("registrations"))
    consumer = clients.consumer
    # However slow the machine is, no EOF comes.
    monkeypatch.setattr(
        clients, "consumer", lambda *given, **own: consumer(*given, **own | {"enable_partition_eof": False})
    )
    router = Router(site.site, site.sites, Broker())
    with busy(admin, topic, "subscription/s", '{"query": "/a"}'):
        with closing(Control(site, router, routes=False)) as control:
            threading.Thread(target=control.start, daemon=True).start()
            until(control._ready.is_set, "the start")
            assert list(router.broker) == ["s"]
        with closing(Follower(site, None, "registrations")) as follower:
            until(lambda: bool(list(follower.poll(0.02))) and follower.is_current, "the end")
        with closing(clients.reader(admin.cluster, topic)) as reader:
            _, end = reader.get_watermark_offsets(TopicPartition(topic, 0), clients.WAIT_S)
            assert status._behind(reader, topic, 0, end - 1) >= 1


def test_an_offset_in_an_open_transaction_is_no_new_topic(admin: Administrator, topic: str, caplog) -> None:
    """`kafka-consumer-groups.sh --reset-offsets --to-latest` commits the high watermark."""
    admin.send(topic, [("read", "<a/>")])
    writer = clients.producer(admin.cluster, topic)
    with clients.transaction(writer), closing(clients.reader(admin.cluster, topic)) as reader:
        writer.produce(topic, "<a/>")
        assert writer.flush(60) == 0
        assert clients.resume(reader, topic, {0: 2}, cluster=admin.cluster)[0].offset == 2
        assert "anew" not in caplog.text
        assert clients.resume(reader, topic, {0: 3}, cluster=admin.cluster)[0].offset == 0


def test_a_source_commits_past_markers_and_reports_one_lost_record(admin: Administrator, topic: str, caplog) -> None:
    with clients.transaction(writer := clients.producer(admin.cluster, topic)):
        writer.produce(topic, "<a/>")
    admin.commit(topic, [TopicPartition(topic, 0, 0)])
    with closing(Reader(Connection(Cluster("main", admin.cluster)), topic, topic)) as reader:

        def committed() -> int:
            reader.take()
            reader.commit()
            return admin.offsets(topic)[topic, 0][0]

        reader.open()
        until(lambda: committed() == 2, "no lag")
        admin.send(topic, [("lost", "<a/>")])
        admin.expire(topic)
        reader.open()
    assert "up to 1 records were deleted" in caplog.text


def test_a_source_is_complete_up_to_the_high_watermarks_it_has_reached(admin, topic, monkeypatch) -> None:
    """Some transaction is open until the last step. The first one is aborted."""

    def progress_at(minute: int, offset: int) -> list[int]:
        nonlocal now
        now, moments = now.replace(minute=minute), []

        def has_reached() -> bool:
            reader.take()
            moments.append(reader.completed_until)
            return reader.position[1] == {0: offset}

        until(has_reached, f"the offset {offset}")
        return [moment.minute for moment in moments if moment is not None][-1:]

    monkeypatch.setattr("sardonyx.kafka.reader.CHECK_SECONDS", 0)
    monkeypatch.setattr("sardonyx.kafka.reader._LEADER_SECONDS", 60)
    now, other = datetime(2026, 5, 4, tzinfo=UTC), Transactions(admin, topic)
    with closing(Reader(Connection(Cluster("main", admin.cluster)), topic, topic, lambda: now)) as reader:
        reader.open()
        assert (progress_at(0, 0), reader.caught_up_partitions) == ([0], [0])
        other.begin()
        admin.send(topic, [("reply", "<a/>")])
        assert (progress_at(1, 0), reader.caught_up_partitions, reader.has_long_transaction) == ([], [], False)
        until(lambda: progress_at(7, 0) == [] and reader.has_long_transaction, "the warning")
        other.begin()
        other.end(commits=False)
        assert (progress_at(8, 2), reader.has_long_transaction) == ([7], False)
        other.end()
        assert progress_at(9, 5) == [9]


def test_copied_client_settings_neither_skip_records_nor_stop_writers(admin: Administrator, topic: str) -> None:
    copied = {**admin.cluster, "auto.offset.reset": "latest", "socket.timeout.ms": 60_000}
    with clients.transaction(writer := clients.producer({**copied, "delivery.timeout.ms": "120000"}, topic)):
        for key in ("deleted", "left"):
            writer.produce(topic, "<a/>", key)
    admin.expire(topic, before=1)
    with closing(clients.reader(copied, topic)) as reader:
        reader.assign([TopicPartition(topic, 0, 0)])
        assert reader.poll(60).error().code() == KafkaError._AUTO_OFFSET_RESET


def test_a_transaction_timeout_beyond_the_brokers_limit_names_both_settings(admin: Administrator, topic: str) -> None:
    with pytest.raises(clients.KafkaException, match=r"timeout\.ms is 3600000, .* transaction\.max\.timeout\.ms"):
        clients.producer({**admin.cluster, "transaction.timeout.ms": 3_600_000}, topic)


def test_consumers_do_not_rely_on_unfit_defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clients, "Consumer", lambda settings, **_: settings)
    settings: Any = clients.consumer({}, "group")
    assert settings["group.protocol"] == "classic"
    assert settings["fetch.queue.backoff.ms"] <= 50


def test_closing_a_link_does_not_wait_for_an_unreachable_neighbour(monkeypatch, caplog) -> None:
    """A worker closes its links whenever it rejoins its group, and routes nothing meanwhile."""
    is_reachable, closed = threading.Event(), threading.Event()
    reader = Mock(**{"close.side_effect": lambda: is_reachable.wait(60) and closed.set()})
    monkeypatch.setattr(clients, "consumer", lambda *_, **__: reader)
    monkeypatch.setattr(clients, "CLOSE_S", 0.01)
    site = SiteSettings(site="a", links=(("a", "b"),), clusters={"a": {}, "b": {"bootstrap.servers": "b"}})
    links.Link(site, "b", Mock()).close()
    assert "b does not respond" in caplog.text
    assert not closed.is_set()
    is_reachable.set()
    assert closed.wait(60)


def test_routing_leaves_a_consumer_alone_that_waits_for_the_neighbour(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its calls are serialized, so any of them would wait too."""
    asked, answer = threading.Event(), threading.Semaphore(0)
    reader, catalog = Mock(**{"consume.return_value": []}), Mock(**{"describe.return_value": ("id", 1)})

    def watermarks(*_: object) -> tuple[int, int]:
        asked.set()
        assert answer.acquire(timeout=60)
        return 0, 10

    reader.get_watermark_offsets.side_effect = watermarks
    monkeypatch.setattr(clients, "consumer", lambda *_, **__: reader)
    monkeypatch.setattr(links, "LOOK_S", 0)
    monkeypatch.setattr(links, "TELL_S", 0)
    site = SiteSettings(site="a", links=(("a", "b"),), clusters={"a": {}, "b": {"bootstrap.servers": "b"}})
    with closing(links.Link(site, "b", catalog)) as link:
        link.start(lambda _: True, {"b id": {0: 5}})
        for count in (1, 2):  # the second time, a partition was added
            catalog.describe.return_value = ("id", count)
            asked.clear()
            until(lambda: link.take(1, {0: 5}) or asked.is_set(), "the lookup")
            reader.reset_mock()
            link.take(1, {0: 5})
            link.tell({0: 5})
            link.start(lambda _: True, {"b id": {0: 5}})
            calls = list(reader.method_calls)
            answer.release(2 * count)
            assert calls == []
            until(lambda: link.take(1, {0: 5}) or reader.assign.called, "the assignment")
        assert [(each.partition, each.offset) for each in reader.assign.call_args.args[0]] == [(0, 5), (1, 0)]
