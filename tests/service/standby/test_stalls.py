"""Delivery that is stuck on the store ends by itself, or shows in the probe and the metrics and frees the lock."""

import asyncio
import sys
from contextlib import suppress

import psycopg
import pytest

from sardonyx import Document
from sardonyx.service.delivery.stalls import Stalls
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.service.delivery import endpoints, log_end
from sardonyx.system.backoff import Backoff
from tests.service.conftest import listening, make, soon
from tests.service.event_streams import publish
from tests.service.receiver import receiving
from tests.service.standby.node import holders
from tests.service.webhooks import subscribed
from tests.support.servers.relay import relaying


async def probe(client, path="/readyz"):
    async with client.get(path) as response:
        return response.status, await response.text()


def fail(*_):
    raise OSError("no answer")


def test_failures_add_up_until_a_success_or_the_last_retry():
    now = 0
    stalls = Stalls(lambda: now)

    async def run():
        nonlocal now
        for ending in ("success", "no retry"):
            for _ in range(4):
                assert stalls.reason() is None
                now += 10
                with pytest.raises(OSError, match="no answer"):
                    await stalls.run("reading", fail)
                assert await stalls.run("another step", int, "7") == 7
            assert stalls.reason() == "delivery is stuck on the store: reading has been failing for 30 s"
            if ending == "success":
                await stalls.run("reading", int)
            else:
                now += 16
            assert stalls.reason() is None

    asyncio.run(run())


@pytest.mark.skipif(sys.platform != "linux", reason="needs the packet filter of Linux")
def test_delivery_resumes_after_the_database_host_vanished(tmp_path, database):
    async def run(relay):
        service = make(tmp_path, store=relay.url)
        async with receiving() as receiver, listening(service) as client:
            await subscribed(service, "e", receiver)
            await publish(service, "before")
            await soon(lambda: service.endpoints()[0].cursor == 1)
            relay.vanish()
            async with asyncio.timeout(90):
                while "after" not in receiver.documents():
                    with suppress(*DATABASE_ERRORS):
                        await service.publish(Document("after", "<a/>", "s"))
                    await asyncio.sleep(0.2)
            assert receiver.documents() == ["before", "after"]
            assert await probe(client) == (200, "ready\n")

    with relaying(database) as relay:
        asyncio.run(run(relay))


def test_a_blocked_log_reader_is_not_ready_and_leaves_the_lock_until_it_goes_on(tmp_path, database, caplog):
    service = make(tmp_path, store=database)

    async def run():
        async with receiving() as receiver, listening(service) as client:
            await subscribed(service, "e", receiver)
            assert len(holders(database)) == 1
            with psycopg.connect(database) as maintenance:
                maintenance.execute("LOCK notification")
                service.log.stalls.limit_seconds = 1
                await soon(lambda: not holders(database) and "not ready: delivery is stuck" in caplog.text)
                status, said = await probe(client)
                assert status == 503
                assert said.startswith(
                    "not ready: delivery is stuck on the store: finding the end of the log has waited"
                )
                assert (await probe(client, "/healthz"))[0] == 200
                metrics = (await probe(client, "/metrics"))[1].splitlines()
                assert {"sardonyx_delivery_stuck 1.0", "sardonyx_store_up 0.0"} <= set(metrics)
                await service.keep_claim()
                assert not holders(database)
                service.log.stalls.limit_seconds = 30
            await publish(service, "later")
            await soon(lambda: holders(database) and receiver.documents() == ["later"])
            assert await probe(client) == (200, "ready\n")
            metrics = (await probe(client, "/metrics"))[1].splitlines()
            assert {"sardonyx_delivery_stuck 0.0", "sardonyx_store_up 1.0"} <= set(metrics)

    asyncio.run(run())
    assert "giving up the store's lock" in caplog.text


def test_a_standby_takes_over_from_a_process_that_cannot_read_the_log(tmp_path, database, monkeypatch, caplog):
    stuck, standby = make(tmp_path / "1", store=database), make(tmp_path / "2", store=database)

    async def run():
        async with receiving() as receiver:
            await stuck.start()
            await subscribed(stuck, "e", receiver)
            with monkeypatch.context() as patch:
                patch.setattr(log_end.LogEnd, "_advance", fail)
                await soon(lambda: "log cannot be read" in caplog.text)
                await publish(stuck, "waiting")
                stuck.log.stalls.limit_seconds = 1
                await asyncio.to_thread(standby.claim)
                await stuck.stood_down.wait()
            assert not receiver.documents()
            await standby.start()
            await soon(lambda: receiver.documents() == ["waiting"])
            await stuck.close()
            await standby.close()

    asyncio.run(run())


def test_unsaved_cursors_are_reported_while_delivery_goes_on(service, monkeypatch):
    monkeypatch.setattr(endpoints, "save", fail)
    monkeypatch.setattr("sardonyx.service.delivery.journal._REPAIR", Backoff(0.1))

    async def run():
        async with receiving() as receiver, listening(service) as client:
            await subscribed(service, "e", receiver)
            await publish(service, "d")
            service.log.stalls.limit_seconds = 2
            await soon(lambda: "saving the cursors" in str(service.log.stalls.stuck()))
            status, said = await probe(client)
            assert (status, receiver.documents()) == (200, ["d"])
            assert said.startswith("ready, but saving the cursors has been failing for")
            assert (await probe(client, "/readyz?strict=true"))[0] == 503
            monkeypatch.undo()

    asyncio.run(run())
