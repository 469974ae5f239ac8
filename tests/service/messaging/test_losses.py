"""What Mosquitto has lost is shown, and known to absences."""

import asyncio
import re
import time
from types import SimpleNamespace

import pytest

from sardonyx.service.connectors.messaging import link, mqtt
from sardonyx.service.connectors.messaging.gaps import Gaps
from tests.service.conftest import soon
from tests.service.messaging.conftest import caught_up, documents, drained, following, has_lost, put, warnings
from tests.support.queues import Queue, mqtt_client
from tests.support.servers.message_brokers import USER, Mosquitto


def numbered(count, size=0):
    return [b"<n id='%d'>%s</n>" % (number, b"x" * size) for number in range(count)]


def read(folder, queue, **settings):
    """The number of documents, whether a loss is known, and the warnings, when a new run has caught up."""

    async def run():
        async with following(folder, queue.source(**settings)) as service:
            await caught_up(service)
            return len(documents(service)), has_lost(service), warnings(service)

    return asyncio.run(run())


def test_a_session_that_a_restart_has_deleted_is_a_loss(tmp_path):
    with Mosquitto(tmp_path / "broker") as broker:
        queue = Queue(broker, "mqtt")
        assert read(tmp_path, queue) == read(tmp_path, queue) == (0, False, "")
        broker.stop()
        broker.start()
        _, is_lost, told = read(tmp_path, queue)
    assert (is_lost, "has not kept the session" in told) == (True, True)


def test_a_crash_is_reported_although_an_older_session_is_there(tmp_path, monkeypatch):
    with Mosquitto(tmp_path / "broker", "persistence true") as broker:
        queue = Queue(broker, "mqtt")
        with monkeypatch.context() as patch:
            patch.setattr(mqtt, "time", SimpleNamespace(time=lambda: time.time() - 3600, monotonic=time.monotonic))
            assert read(tmp_path, queue) == (0, False, "")
        broker.stop()
        broker.start()
        queue.put(numbered(20))
        broker.kill()
        broker.start()
        count, is_lost, told = read(tmp_path, queue)
    assert (count, is_lost, "autosave_interval" in told) == (0, True, True)


def test_a_broker_that_grants_only_qos_0_is_not_durable(tmp_path):
    with Mosquitto(tmp_path / "broker", "max_qos 0") as broker:
        queue = Queue(broker, "mqtt")
        runs = [read(tmp_path, queue) for _ in range(2)]
    assert [(is_lost, "grants only QoS 0" in told) for _, is_lost, told in runs] == [(False, True), (True, True)]


def test_a_publisher_with_qos_0_is_reported_and_makes_the_next_stop_a_loss(mosquitto, tmp_path):
    queue = Queue(mosquitto, "mqtt")

    async def run():
        async with following(tmp_path, queue.source()) as service:
            with mqtt_client(mosquitto) as client:
                client.publish(queue.name, b"<a/>", qos=0)
                await soon(lambda: "publish with QoS 1" in warnings(service))
                assert not has_lost(service)

    asyncio.run(run())
    runs = [read(tmp_path, queue) for _ in range(2)]
    assert [(is_lost, "publish with QoS 1" in told) for _, is_lost, told in runs] == [(True, True), (False, True)]


@pytest.mark.parametrize("sent", [120, 200])
def test_drops_at_the_end_of_a_backlog_are_counted(tmp_path, sent):
    with Mosquitto(tmp_path / "broker", "max_queued_messages 150") as broker:
        read(tmp_path, queue := Queue(broker, "mqtt"))
        queue.put(numbered(sent))
        count, is_lost, told = read(tmp_path, queue)
    assert (count, is_lost) == (min(sent, 150), sent > 150)
    assert re.findall(r"skipped (\d+) packet ids", told) == ["50"] * is_lost


def test_without_the_right_to_read_the_version_the_next_message_shows_the_drops(tmp_path):
    (rights := tmp_path / "rights").write_text(f"user {USER}\ntopic readwrite #\n")

    async def run(queue):
        async with following(tmp_path, queue.source()) as service:
            await caught_up(service)
            assert not has_lost(service)
            await put(queue, b"<a/>")
            await soon(lambda: "skipped 7 packet ids" in warnings(service))

    with Mosquitto(tmp_path / "broker", "max_queued_messages 150", f"acl_file {rights}") as broker:
        read(tmp_path, queue := Queue(broker, "mqtt"))
        queue.put(numbered(157))
        asyncio.run(run(queue))


def test_packets_that_come_on_the_next_connection_are_no_loss(tmp_path, monkeypatch, caplog):
    """While the service does not read, Mosquitto drops the packets that fit neither the socket nor its queue."""
    monkeypatch.setattr(link, "_TICK_SECONDS", 0.2)
    bodies = numbered(600, 40_000)

    async def run(queue):
        async with following(tmp_path, queue.source()) as service:
            await caught_up(service)
            queue.put(bodies)  # it blocks the service
            await soon(lambda: any(each.number >= len(bodies) for each in service.documents(limit=1)))
            assert sorted(await drained(service, queue)) == sorted(bodies)
            await soon(lambda: not warnings(service))
            assert not has_lost(service)

    with Mosquitto(tmp_path / "broker", "max_queued_messages 120") as broker:
        asyncio.run(run(Queue(broker, "mqtt")))
        assert "Outgoing messages are being dropped" in broker.log.read_text()
    assert "retrying" not in caplog.text


@pytest.mark.parametrize(
    ("connections", "is_mosquitto", "lost"),
    [
        ([[65_534, 65_535, 1]], True, 0),
        ([[65_534, 2]], True, 2),
        ([[1, 50_000]], True, 49_998),
        ([[1, 3, 65_535, 1, 2, 3]], True, 65_532),
        ([[*range(32_000, 32_768), 1, 2]], False, 0),
        ([[*range(1, 121), 1, 2, 121, 7, 9000]], False, 0),
        ([[1, 4, 5, 8], [-2, -6], [-3, -7, -8, -9, 10]], True, 0),
        ([[1, 4, 5, 8], [-2, -3, 9]], True, 2),
        ([[1, 2], [5]], True, 2),
        ([[-2, -6, 9]], True, 0),
        ([[500], [20]], True, 0),
        ([[*range(1, 106), 107, 108, 106, 109]], False, 0),  # as a busy Artemis sends them
        ([[*range(1, 106), 200, *range(106, 200), 201]], False, 0),
    ],
)
def test_only_ids_that_stay_missing_are_lost(connections, is_mosquitto, lost):
    """A negative id has the flag DUP."""
    gaps = Gaps()
    gaps.is_mosquitto = is_mosquitto
    for ids in (*connections, []):
        gaps.connect()
        for each in ids:
            gaps.note(abs(each), is_repeat=each < 0)
        assert Gaps(gaps.to_save()).missing == gaps.missing
        gaps.settle()
    assert (gaps.lost, gaps.missing) == (lost, set())


def test_a_broker_that_does_not_answer_as_mosquitto_is_asked_for_its_version_once():
    gaps, asked = Gaps(), []
    for _ in range(2):
        gaps.connect()
        for each in range(1, 121):
            gaps.note(each)
        asked.append(gaps.end_backlog())
    assert asked == [True, False]
