"""The topics of one Kafka channel do not wait for each other."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Sequence

import pytest

from sardonyx.kafka.records import Record
from sardonyx.service.connectors.apprise.settings import ChannelSettings
from sardonyx.service.connectors.kafka import pool
from sardonyx.service.connectors.kafka.channel import TopicChannel
from sardonyx.service.connectors.kafka.cluster import Cluster
from sardonyx.service.connectors.kafka.transport import TopicWriters
from sardonyx.service.connectors.kafka.writer import Writer


def test_a_stalled_topic_holds_one_writer_and_keeps_its_order(monkeypatch: pytest.MonkeyPatch) -> None:
    begun, healed, written, ids = threading.Event(), threading.Event(), [], set()

    def write(writer: Writer, records: Sequence[Record]) -> None:
        ids.add(writer._id)
        if records[0].value == b"first":
            begun.set()
            assert healed.wait(60)
        written.append((records[0].topic, records[0].value))

    monkeypatch.setattr(Writer, "write", write)
    monkeypatch.setattr(pool, "_WRITERS", 2)
    channel = TopicChannel("bus", ChannelSettings(kafka="main", topic="{tenant}"))
    others = [f"t{number}" for number in range(5)]

    async def deliver() -> None:
        writers = TopicWriters({"main": Cluster("main", {"bootstrap.servers": ""})}, "id")

        def send(tenant: str, value: bytes) -> asyncio.Task[tuple[int | None, str]]:
            return asyncio.create_task(writers.write(channel, f"@{tenant}:out", "notification", [value]))

        first = send("stalled", b"first")
        assert await asyncio.to_thread(begun.wait, 60)
        first.cancel()  # as by its timeout
        waiting = [send("stalled", b"second"), send("stalled", b"third")]
        assert {status for status, _ in await asyncio.gather(*(send(each, b"") for each in others))} == {200}
        healed.set()
        await asyncio.gather(*waiting)
        await writers.close()

    asyncio.run(deliver())
    assert written == [(each, b"") for each in others] + [("stalled", each) for each in (b"first", b"second", b"third")]
    assert ids == {"sardonyx-service-id-bus", "sardonyx-service-id-bus/1"}
