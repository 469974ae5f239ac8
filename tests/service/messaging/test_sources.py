"""What every source on a message broker promises, whatever its protocol."""

import asyncio
import gzip
import re

import pytest

from sardonyx.service.connectors.messaging import inbox
from sardonyx.service.connectors.messaging.link import Link
from sardonyx.service.connectors.messaging.source import BrokerSource
from sardonyx.service.intake.intake import Intake
from tests.service.conftest import listening, make, soon
from tests.service.messaging.conftest import (
    connected,
    documents,
    drained,
    failure,
    following,
    payloads,
    put,
    quick_with,
)
from tests.service.records import announcement, shown
from tests.support.feeds import reported, serving
from tests.support.servers.kafka import Line, free_port

A, B, C = b"<a/>", b"<b/>", b"<c/>"


def test_messages_become_documents_in_order_and_bad_ones_block_nothing(queue, tmp_path):
    utf16 = "<u>é</u>".encode("utf-16")
    many = [f"<n>{number}</n>".encode() for number in range(60)]
    zipped = gzip.compress(A)

    async def run():
        wanted = [A, utf16, A, A, *many]
        async with following(tmp_path, queue.create().source()) as service:
            await put(queue, zipped, b"<broken", b"", b"\x1f\x8b\0\xff", utf16, A, A, *many)
            assert await drained(service, queue) == wanted
            await soon(lambda: len(service.dead_letters()) == 3)
            assert "missing_payload" in {each.kind for each in service.dead_letters()}
        await put(queue, B)
        async with following(tmp_path, queue.source()) as service:
            assert await drained(service, queue) == [*wanted, B]
            assert len(service.dead_letters()) == 3

    asyncio.run(run())


def test_the_header_document_id_names_a_document_and_makes_a_repeat_a_duplicate(queue, tmp_path):
    async def run():
        async with following(tmp_path, queue.create().source()) as service:
            await put(queue, A, A, B, A, headers=[{"document-id": each} for each in ("x:1", "x:1", "x:1", "y")])
            assert await drained(service, queue) == [A, B, A]
            assert [each.document_id.partition("#")[0] for each in documents(service)[:3]] == ["x:1", "x:1", "y"]

    asyncio.run(run())


@quick_with("amqp091")
def test_nothing_is_acknowledged_before_its_commit(queue, tmp_path, monkeypatch):
    async def full(*_, **__):
        raise OSError("the disk is full")

    async def run():
        with monkeypatch.context() as patch:
            patch.setattr(Intake, "publish", full)
            async with following(tmp_path, queue.create().source()) as service:
                await put(queue, A, A, B)
                assert await failure(service) == "the disk is full"
        async with following(tmp_path, queue.source()) as service:
            assert await drained(service, queue) == [A, A, B]

    asyncio.run(run())


@quick_with("stomp")
def test_a_failing_store_causes_one_redelivery_however_long_it_fails(queue, tmp_path, monkeypatch):
    """Brokers discard a message after 10 or 20 redeliveries."""
    publish, open_link, attempts, links = Intake.publish, Link.open, [], []

    async def full_for_a_while(*given, **named):
        attempts.append(len(set(links)))
        if len(attempts) <= 4:
            raise OSError("the disk is full")
        return await publish(*given, **named)

    monkeypatch.setattr(Intake, "publish", full_for_a_while)
    monkeypatch.setattr(Link, "open", lambda link: links.append(link) or open_link(link))

    async def run():
        async with following(tmp_path, queue.create().source()) as service:
            await put(queue, A, A, B)
            assert await drained(service, queue) == [A, A, B]

    asyncio.run(run())
    assert (attempts[:5], len(set(links))) == ([1] * 5, 2)


@pytest.mark.parametrize(
    "has_ids", [False, pytest.param(True, marks=pytest.mark.soak)], ids=["without ids", "with ids"]
)
def test_what_was_stored_but_not_acknowledged_is_a_duplicate_after_a_restart(queue, tmp_path, monkeypatch, has_ids):
    async def never(*_):
        pass

    async def run():
        with monkeypatch.context() as patch:
            patch.setattr(BrokerSource, "acknowledge", never)
            patch.setattr(BrokerSource, "close", never)  # as in a crash
            async with following(tmp_path, queue.create().source()) as service:
                await put(queue, A, B, headers=[{"message-id": "1"}, {"message-id": "2"}] if has_ids else None)
                await soon(lambda: len(documents(service)) == 2)
        await put(queue, A, headers=[{"message-id": "3"}] if has_ids else None)
        async with following(tmp_path, queue.source()) as service:
            assert await drained(service, queue) == [A, B, A]
            await soon(lambda: service.stages.supervisor.runners[0].health.duplicates == 2)

    asyncio.run(run())


def test_a_source_reconnects_and_drops_the_messages_whose_acknowledgements_were_lost(queue, tmp_path, monkeypatch):
    line = Line(port := free_port(), queue.broker.ports[queue.protocol])

    async def run():
        async with following(tmp_path, queue.create().source(port=port), connects=False) as service:
            assert f"cannot connect to 127.0.0.1:{port}: Connection refused" in await failure(service)
            assert re.search(">failing<.*Connection refused", shown(service))
            with monkeypatch.context() as patch, line.open():
                await connected(service)
                patch.setattr(Link, "_flush", lambda *_: None)
                await put(queue, A, B)
                await soon(lambda: len(documents(service)) == 2)
            await failure(service)
            assert list(service.stages.supervisor.faults())
            await put(queue, C, A)
            with line.open():
                assert await drained(service, queue) == [A, B, C, A]
                await soon(lambda: service.sources()[0].error is None)
                assert "failing" not in shown(service)
                assert "source-warning assumed" in reported(service)

    asyncio.run(run())


@pytest.mark.parametrize("queue", [("rabbitmq", "mqtt")], indirect=True)
def test_equal_messages_in_the_backlog_of_a_later_connection_cause_a_notice(queue, tmp_path):
    async def run():
        source = queue.create().source()
        async with following(tmp_path, source):
            pass
        await put(queue, A, A)
        async with following(tmp_path, source) as service:
            await soon(lambda: "source-repeat uncertain" in reported(service))
            assert await drained(service, queue) == [A, A]

    asyncio.run(run())


@quick_with("mqtt")
def test_a_message_whose_link_fails_outlasts_a_restart_and_its_repeat_is_a_duplicate(queue, tmp_path):
    async def run():
        async with serving() as site:
            first, last = (announcement(f"{site.url}/{name}") for name in "ab")
            source = queue.create().source(extract="wis2", link_prefixes=[site.url])
            site.put("/a", A, 503)
            async with following(tmp_path, source) as service:
                await put(queue, first)
                assert "a download is tried again" in await failure(service)
            site.put("/a", A)
            site.put("/b", B)
            async with following(tmp_path, source) as service:
                await soon(lambda: documents(service))
                await put(queue, first, last)
                await soon(lambda: B in payloads(service))
                assert (payloads(service), service.dead_letters()) == ([A, B], [])

    asyncio.run(run())


@quick_with("amqp10")
def test_an_equal_message_that_was_only_prefetched_is_no_duplicate(queue, tmp_path, monkeypatch):
    """The broker flags it as redelivered, and the store has its bytes."""

    async def run():
        async with following(tmp_path, queue.create().source()) as service:
            await put(queue, A)
            await drained(service, queue)
            arrived = asyncio.Event()
            with monkeypatch.context() as patch:
                patch.setattr(inbox.Inbox, "put", lambda *_: arrived.set())
                await put(queue, A)
                await asyncio.wait_for(arrived.wait(), 60)
        async with following(tmp_path, queue.source()) as service:
            assert await drained(service, queue) == [A, A]

    asyncio.run(run())


@quick_with("mqtt")
def test_a_slow_store_holds_the_broker_back_and_a_backlog_is_reported(queue, tmp_path, monkeypatch):
    monkeypatch.setattr(inbox, "_BUFFER_BYTES", limit := 200_000)
    bodies = [f"<n id='{number}'>{'x' * 100_000}</n>".encode() for number in range(30)]
    publish, resize, take = Intake.publish, inbox.Inbox._resize, inbox.Inbox.take
    buffered, taken, caught_up_at = [0], [], []

    def watch_size(self, change):
        resize(self, change)
        buffered.append(self._bytes)

    async def watch_backlog(self):
        taken.extend(some := await take(self))
        if self.is_caught_up:
            caught_up_at.append(len(taken))
        return some

    async def slowly(*given, **named):
        await asyncio.sleep(0.1)
        return await publish(*given, **named)

    async def run():
        async with following(tmp_path, queue.create().source()):
            pass
        await put(queue, *bodies)
        monkeypatch.setattr(Intake, "publish", slowly)
        monkeypatch.setattr(inbox.Inbox, "_resize", watch_size)
        monkeypatch.setattr(inbox.Inbox, "take", watch_backlog)
        async with following(tmp_path, queue.source()) as service:
            await soon(lambda: caught_up_at and len(documents(service)) == len(bodies))
            assert payloads(service) == bodies

    asyncio.run(run())
    assert limit <= max(buffered) < limit + 100_000 + 2**18  # one message, and one read from the socket
    assert set(caught_up_at) == {len(bodies)}


def test_tls_with_a_client_certificate(queue, tmp_path):
    certificate = queue.broker.client_certificate
    login = {"username": None, "password": None} if queue.broker.name == "RabbitMQ" else {}

    async def run():
        async with following(tmp_path, queue.create().source(tls=True, **certificate, **login)) as service:
            await put(queue, A)
            assert await drained(service, queue) == [A]

    asyncio.run(run())


@quick_with("amqp10")
def test_tls_needs_trust_in_both_directions(queue, tmp_path):
    certificate = queue.broker.client_certificate

    async def run():
        for name, settings, remedy in (
            ("untrusted", certificate | {"ca_file": None}, "its certificate is not trusted"),
            ("anonymous", {"ca_file": certificate["ca_file"]}, "certificate"),
        ):
            async with following(tmp_path / name, queue.source(tls=True, **settings), connects=False) as service:
                assert remedy in await failure(service)

    asyncio.run(run())


@quick_with("stomp")
def test_a_wrong_password_is_reported_and_never_shown(queue, tmp_path, monkeypatch, caplog):
    monkeypatch.setenv("BROKER_PASSWORD", "wrong-s3cret")

    async def run():
        service = make(tmp_path, streams={"s": {"sources": [queue.source(password="${BROKER_PASSWORD}")]}})
        async with listening(service) as client:
            error = await failure(service)
            ready = await client.get("/readyz?strict=true")
            assert (ready.status, "a message broker" in await ready.text()) == (503, True)
            return error, await (await client.get("/metrics")).text()

    error, metrics = asyncio.run(run())
    assert any(word in error.lower() for word in ("refuse", "authenticat", "password")), error
    assert queue.name in metrics
    assert "s3cret" not in error + metrics + caplog.text
