"""What an MQTT broker has lost is logged, and known to absences. The broker here is a script."""

import asyncio
from contextlib import asynccontextmanager, closing, suppress

import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from sardonyx.service.connectors.messaging import link
from sardonyx.service.connectors.messaging.gaps import Gaps
from tests.service.conftest import soon
from tests.service.messaging.conftest import documents, following
from tests.support.servers.closing import stream_server

BACKLOG = range(1, 121)


def packet(kind, body=b""):
    return bytes([kind, len(body)]) + body


def message(packet_id, topic=b"t", payload=None):
    return packet(0x32, len(topic).to_bytes(2) + topic + packet_id.to_bytes(2) + b"\0" + (payload or b"<a/>"))


class Script:
    """Sends one backlog on each connection. `version` is the packet id of that message, or how it is denied."""

    def __init__(self, *backlogs, version="refuse", has_session=True, qos=1, drops_first_pings=False):
        self.backlogs, self.version, self.has_session, self.qos = list(backlogs), version, has_session, qos
        self.drops_first_pings, self.windows, self.asked = drops_first_pings, [], 0

    async def serve(self, reader, writer):
        with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                kind, size = await reader.readexactly(2)
                writer.write(self.answer(kind >> 4, await reader.readexactly(size)))

    def answer(self, kind, body):
        if kind == PacketTypes.CONNECT:
            self.windows.append(Properties(kind).unpack(body[10:])[0].ReceiveMaximum)
            return packet(0x20, bytes([self.has_session, 0, 0]))
        if kind == PacketTypes.PINGREQ and not (self.drops_first_pings and len(self.windows) == 1):
            return packet(0xD0)
        if kind != PacketTypes.SUBSCRIBE:
            return b""
        granted = packet(0x90, body[:2] + bytes([0, self.qos]))
        if b"$SYS" not in body:
            return granted + b"".join(map(message, self.backlogs.pop(0) if self.backlogs else ()))
        self.asked += 1
        if self.version == "disconnect":
            raise ConnectionError
        if self.version == "refuse":
            return packet(0x90, body[:2] + b"\0\x87")
        return granted + message(self.version, b"$SYS/broker/version", b"mosquitto version 2.0.11")

    @asynccontextmanager
    async def source(self):
        async with stream_server(await asyncio.start_server(self.serve, "127.0.0.1", 0)) as port:
            yield {"mqtt": f"mqtt://127.0.0.1:{port}", "topic": "t"}


def read(folder, script, runs=1):
    """For each run of a service, the number of documents and whether it knows of a loss, when it has caught up."""

    async def once(source):
        async with following(folder, source, connects=False) as service:
            progress = service.stages.supervisor.progress
            await soon(lambda: progress()[0].read_up_to)
            return len(documents(service)), progress()[0].loss is not None

    async def run():
        async with script.source() as source:
            return [await once(source) for _ in range(runs)]

    return asyncio.run(run())


@pytest.mark.parametrize(("options", "is_lost"), [({}, False), ({"has_session": False}, True), ({"qos": 0}, True)])
def test_the_time_without_a_session_is_a_loss(tmp_path, options, is_lost):
    assert read(tmp_path, script := Script(**options), runs=2) == [(0, False), (0, is_lost)]
    assert (script.windows, script.asked) == ([10_000, 10_000], 0)


def test_drops_at_the_end_of_a_backlog_are_found_and_asked_for_again(tmp_path, caplog):
    assert read(tmp_path, Script(BACKLOG, [121, 122], version=621)) == [(122, True)]
    assert "skipped 500 packet ids" in caplog.text


def test_a_gap_is_found_without_the_version(tmp_path, caplog):
    assert read(tmp_path, Script([*BACKLOG, 128])) == [(121, True)]
    assert "skipped 7 packet ids" in caplog.text


@pytest.mark.parametrize(("version", "connections"), [(121, 1), ("refuse", 1), ("disconnect", 2)])
def test_asking_for_the_version_does_no_harm(tmp_path, version, connections):
    assert read(tmp_path, script := Script(BACKLOG, BACKLOG, version=version)) == [(120 * connections, False)]
    assert (script.asked, len(script.windows)) == (1, connections)


def test_a_dropped_ping_does_not_stall_the_source(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(link, "_TICK_SECONDS", 0.01)
    read(tmp_path, Script(BACKLOG, drops_first_pings=True))
    assert "has not answered a ping" in caplog.text


@pytest.mark.parametrize(
    ("ids", "is_mosquitto", "skipped"),
    [
        ([65_534, 65_535, 1], True, 0),
        ([65_534, 2], True, 2),
        ([*range(32_000, 32_768), 1, 2], False, 0),
        ([*BACKLOG, 1, 2, 121, 7, 9000], False, 0),
    ],
)
def test_ids_that_wrap_or_are_reused_are_no_gap(ids, is_mosquitto, skipped):
    gaps = Gaps()
    gaps.is_mosquitto = is_mosquitto
    for each in ids:
        gaps.note(each)
    assert gaps.skipped == skipped
