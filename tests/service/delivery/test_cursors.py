"""No cursor skips a notification: across reconnections, restores, open transactions and lost commits."""

from __future__ import annotations

import asyncio

import psycopg
import pytest

from sardonyx import Subscription
from sardonyx.service import ServiceSettings
from sardonyx.service.operations.backup import backup, restore
from sardonyx.store import Store
from sardonyx.store.service.delivery.log_end import LogEnd
from sardonyx.store.service.maintenance.counting import count_matches
from tests.service.conftest import listening, make, soon
from tests.service.event_streams import events, publish
from tests.service.receiver import receiving
from tests.service.webhooks import subscribed
from tests.support.databases import sql

INSERT = "INSERT INTO notification (document_id, subscription_id, endpoint) VALUES ('{}', 'e', 'e')"
LOSE = "DELETE FROM notification WHERE number > 1; SELECT setval('notification_number_seq', 1)"
HELD_BACK = "sardonyx_log_held_back_seconds"


def test_a_browser_reconnects_before_its_first_notification(service):
    async def run() -> None:
        service.register(Subscription("a", "/a"))
        async with listening(service) as client:
            for number, name in enumerate(("first", "second")):
                async with client.get("/v1/events") as stream:
                    assert await stream.content.readuntil(b"\n\n") == b"retry: 1000\nid: %d\n\n" % number
                await publish(service, name)
                async with client.get("/v1/events", headers={"Last-Event-ID": str(number)}) as stream:
                    assert await events(stream, 1) == [(str(number + 1), name)]

    asyncio.run(run())


def test_a_restore_never_reissues_numbers(tmp_path, caplog):
    """Even if the same backup is restored twice."""

    async def run() -> None:
        cursor = 0
        for folder in (tmp_path / name for name in "abc"):
            if cursor:
                restore(ServiceSettings(data=folder / "data"), tmp_path / "copy.db")
            service = make(folder)
            if not cursor:
                service.register(Subscription("a", "/a"))
                backup(service.settings, tmp_path / "copy.db")
            await publish(service, "1", "2")
            found = service.notifications(after=cursor)
            assert [each.document_id for each in found] == ["1", "2"]
            cursor = found[-1].number
            assert cursor < 2**53
            assert [count_matches(service.store, cursor) for _ in range(2)] == [True, False]
            assert [each.match_count for each in service.subscriptions()] == [2]
            await service.close()

    asyncio.run(run())
    assert "API keys revoked" in caplog.text


def test_a_start_amid_an_open_gap(tmp_path, database):
    """A new event stream gets no old notifications, and a metric shows that the log is held back."""
    service = make(tmp_path, store=database)
    service.register(Subscription("a", "/a"))

    async def run() -> None:
        await publish(service, "old")
        with psycopg.connect(database) as slow:
            slow.execute(INSERT.format("slow"))
            await publish(service, "overtaking")
            async with listening(service) as client, client.get("/v1/events") as stream:
                assert service.metrics.registry.get_sample_value(HELD_BACK)
                slow.commit()
                await publish(service, "new")
                assert await events(stream, 1) == [("4", "new")]
                assert service.metrics.registry.get_sample_value(HELD_BACK) == 0

    asyncio.run(run())


@pytest.mark.parametrize("reissued", [0, 1, 3, 5])
def test_lost_commits(tmp_path, database, reissued, caplog):
    """Three notifications are lost, and some numbers are drawn again before the service can notice."""
    service = make(tmp_path, store=database)

    async def run() -> None:
        async with receiving() as receiver, listening(service) as client, client.get("/v1/events") as stream:
            await subscribed(service, "e", receiver)
            await publish(service, *"abcd")
            await events(stream, 4)
            await soon(lambda: service.endpoints()[0].cursor == 4)
            new = [f"new{number}" for number in range(reissued)]
            with psycopg.connect(database) as connection:
                connection.execute("; ".join(["LOCK notification", LOSE, *map(INSERT.format, new)]))
            await service.log.catch_up()
            await publish(service, "last")
            await soon(lambda: "last" in receiver.documents())
            assert receiver.documents() == [*"abcd", *new, "last"]
            assert receiver.taken[-1]["number"] > 4
            assert [name for _, name in await events(stream, reissued + 1)] == [*new, "last"]

    asyncio.run(run())
    assert caplog.text.count("lost the notifications after number 1,") == 1


def test_deleted_rows_are_not_lost_commits_but_reissued_numbers_are(database):
    with Store(database) as store, psycopg.connect(database) as slow:
        end = LogEnd(store)
        sql(database, *map(INSERT.format, "abc"))
        assert end.advance() == 3
        sql(database, "DELETE FROM notification WHERE number = 3")
        assert (end.advance(), end.rewound_to) == (3, None)
        sql(database, *LOSE.split("; "))
        slow.execute("; ".join(map(INSERT.format, "de")))
        sql(database, INSERT.format("overtaking"))
        assert end.advance() == 3
        slow.commit()
        assert (end.advance(), end.rewound_to) == (1, 1)
