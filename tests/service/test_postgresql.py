"""A PostgreSQL that matches by itself beside the service: each document is matched once, and all are delivered."""

from __future__ import annotations

import asyncio
import json
import re
import uuid
from datetime import UTC, datetime, timedelta
from pathlib import Path

import psycopg
import pytest
import sqlalchemy as sa
from fastapi.routing import APIRoute

from sardonyx import Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.relational import install
from sardonyx.service.accounts import endpoints
from sardonyx.service.api import notifications
from sardonyx.store import Delivery, Store, tables
from sardonyx.store.reading import search
from sardonyx.store.service.delivery.claim import Claim
from sardonyx.store.service.maintenance import counting, retention
from tests.service.conftest import Open, make, soon
from tests.service.receiver import receiving
from tests.support import manual
from tests.support.databases import empty_database, sql
from tests.support.servers.pgbouncer import pooled


def test_documents_that_others_insert(
    opened: Open, database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A document is matched by whoever writes it; subscriptions of the service count in the database too."""
    monkeypatch.setattr("sardonyx.store.service.delivery.lock._PATIENCE_SECONDS", 0.1)

    async def run() -> None:
        async with opened(store=database) as service, receiving() as receiver:
            await asyncio.to_thread(install, service.store)
            await endpoints.put(service, "e", receiver.url)
            await asyncio.to_thread(service.register, Subscription("a", "/a"), Delivery(endpoint="e"))
            assert (await service.publish(Document("ours", "<a/>"))).subscriptions == ("a",)
            await soon(lambda: receiver.documents() == ["ours"])
            async with asyncio.timeout(60):
                number = 0
                while len(receiver.taken) < 2:
                    number += 1
                    with psycopg.connect(database, autocommit=True) as other:
                        given = (f"theirs-{number}", b"<a/>")
                        other.execute("INSERT INTO document (document_id, payload) VALUES (%s, %s)", given)
                    await asyncio.sleep(0.3)
            await service.log.catch_up()
            told = service.notifications()
            assert [each.document_id for each in told].count("ours") == 1
            assert all(each.endpoint == "e" for each in told)
            assert [each.subscription.subscription_id for each in service.subscriptions("/A")] == ["a"]

            # Whoever asks for what is new must not skip a smaller number that is committed later.
            (poll,) = [
                route.endpoint
                for route in notifications.router(service).routes
                if isinstance(route, APIRoute) and route.path == "/v1/notifications"
            ]
            with psycopg.connect(database) as slow:
                slow.execute("INSERT INTO notification (document_id, subscription_id) VALUES ('slow', 'a')")
                await service.publish(Document("quick", "<a/>"))
                found = json.loads((await poll(service, None, limit=1000, follow=False)).body)
                slow.commit()
            rest = json.loads((await poll(service, None, after=found[-1]["number"], limit=1000, follow=False)).body)
            assert [each["document_id"] for each in rest] == ["slow", "quick"]

            # A restart of the database closes all connections.
            with psycopg.connect(database, autocommit=True) as other:
                ended = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()"
                assert other.execute(f"{ended} AND datname = current_database()").rowcount > 1
            assert (await service.publish(Document("after", "<a/>"))).subscriptions == ("a",)
            await soon(lambda: "after" in receiver.documents())
            # The database forgot who serves it.
            await service.keep_claim()
            with pytest.raises(SettingsError, match="another process serves"):
                await asyncio.to_thread(Claim, service.store, tmp_path)
            assert "after" in [each.document_id for each in service.notifications()]

    asyncio.run(run())


def test_an_acknowledged_change_applies_to_the_next_insert(database: str, tmp_path: Path) -> None:
    service = make(tmp_path, store=database)  # not started, so nothing updates the database in the background
    install(service.store)
    inserting = "INSERT INTO document (document_id, payload) VALUES (%s, %s)"

    def notified(name: str) -> list[str]:
        with psycopg.connect(database) as other:
            other.execute(inserting, (name, b"<a><b/></a>"))
            rows = other.execute("SELECT subscription_id FROM notification WHERE document_id = %s", (name,))
            return sorted(row[0] for row in rows)

    service.register(Subscription("one", "/a"))
    assert notified("1") == ["one"]
    service.register_many([("many", "//a")])
    assert notified("2") == ["many", "one"]
    service.unregister("one")
    assert notified("3") == ["many"]
    with psycopg.connect(database) as blocking:
        blocking.execute(inserting, ("new names", b"<c/>"))
        (warning,) = service.register(Subscription("late", "/a/b")).warnings
        assert "not matched with this change yet" in warning
    service.stages.publishing.population.follow()
    assert notified("4") == ["late", "many"]
    asyncio.run(service.close())


def test_upkeep(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Matches are counted in parts, silence is found, and old documents go once they are delivered."""
    monkeypatch.setattr("sardonyx.store.service.maintenance.counting._WRITTEN_AT_A_TIME", 1)
    with Store(database) as store:
        with store.writing() as writing:
            writing.execute(sa.insert(tables.endpoint).values(endpoint_id="e", url="", secret="", cursor=1))
        store.register_many([("a", "/a"), ("b", "/a")], delivery=Delivery(endpoint="e"))
        notice = Document("notice", "<a/>", "notices")
        store.publish([notice, *(Document(str(number), "<a/>", "s") for number in range(5))], store.broker())
        last = store.notifications()[-1][0]
        later = datetime.now(UTC) + timedelta(days=2)
        assert counting.silent(store, later, learnt=True) == []
        assert counting.count_matches(store, last)
        assert not counting.count_matches(store, last)
        with store.reading() as reading:
            assert reading.scalars(sa.select(tables.subscription.c.match_count)).all() == [5, 5]
        assert {each.subscription_id for each in counting.silent(store, later, learnt=True)} == {"a", "b"}
        retention.delete_old(store, {"s": 1}, later, {})
        assert store.notifications()[-1][0] == last
        sql(database, f"UPDATE endpoint SET cursor = {last}")
        retention.delete_old(store, {"s": 1}, later, {})
        assert {each.document_id for _, each in store.notifications()} == {"notice"}


def test_a_user_who_may_add_no_extension(database: str) -> None:
    """The service finds subscriptions without one."""
    name = f"test_{uuid.uuid4().hex}"
    sql(database, f"CREATE ROLE {name}", f"CREATE SCHEMA own AUTHORIZATION {name}")
    with Store(f"{database}&options=-crole%3D{name}", schema="own") as store:
        search.prepare(store)
        store.register_many([("a", "/a")])
        with store.reading() as reading:
            assert len(search.find(reading, "/A", None, 0, 10)) == 1


def test_search_uses_the_extension_of_the_user(database: str) -> None:
    """It is never created, and is found in any schema."""
    index = "SELECT schemaname FROM pg_indexes WHERE indexname = 'subscription_search'"
    with Store(database, schema="sardonyx") as store:
        search.prepare(store)
        assert sql(database, "SELECT 1 FROM pg_extension WHERE extname = 'pg_trgm'") == sql(database, index) == []
        sql(database, "CREATE EXTENSION pg_trgm SCHEMA archive")
        for _ in range(2):
            search.prepare(store)
            assert sql(database, index) == [("sardonyx",)]


def test_unrelated_transactions_do_not_hold_back_delivery(opened: Open, server: str, database: str) -> None:
    """Not even after a gap in the numbers; and what such a transaction publishes later is delivered too."""
    insert = "INSERT INTO notification (document_id, subscription_id, endpoint) VALUES ('late', 'a', 'e')"

    async def run() -> None:
        async with opened(store=database) as service, receiving() as receiver:
            await endpoints.put(service, "e", receiver.url)
            await asyncio.to_thread(service.register, Subscription("a", "/a"), Delivery(endpoint="e"))
            with psycopg.connect(empty_database(server)) as elsewhere, psycopg.connect(database) as here:
                for connection in (elsewhere, here):
                    connection.execute("CREATE TABLE report AS SELECT 1")
                sql(database, "BEGIN", insert, "ROLLBACK")
                await service.publish(Document("first", "<a/>"))
                await soon(lambda: receiver.documents() == ["first"])
                here.execute(insert)
            await soon(lambda: receiver.documents() == ["first", "late"])

    asyncio.run(run())


def test_two_services_in_two_schemas_behind_pgbouncer(
    opened: Open, database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each has its store to itself, and leaves nothing in the pool's sessions."""
    monkeypatch.setattr("sardonyx.store.service.delivery.lock._PATIENCE_SECONDS", 0.3)

    async def run(url: str) -> None:
        other = make(tmp_path / "other", store=url, schema="two")
        await other.start()
        async with opened(store=url, schema="one") as service, receiving() as receiver:
            await endpoints.put(service, "e", receiver.url)
            await asyncio.to_thread(service.register, Subscription("a", "/a"), Delivery(endpoint="e"))
            for name in "abcdefgh":
                await service.publish(Document(name, "<a/>"))
            assert (await other.publish(Document("other", "<a/>"))).subscriptions == ()
            await soon(lambda: receiver.documents() == list("abcdefgh"))
            await service.keep_claim()
            for route in (url, database):
                with Store(route, schema="one") as store, pytest.raises(SettingsError, match="another process serves"):
                    await asyncio.to_thread(Claim, store, tmp_path)
            claims = "SELECT backend_xid, backend_xmin FROM pg_stat_activity JOIN pg_locks USING (pid)"
            here = "WHERE locktype = 'advisory' AND datname = current_database() AND state <> 'active'"
            await soon(lambda: sql(database, f"{claims} {here}") == [(None, None)] * 2)
        await other.close()

    with pooled(database) as url:
        asyncio.run(run(url))


def test_a_sequence_with_a_cache_is_refused(database: str, tmp_path: Path) -> None:
    """Delivery would skip the numbers that a session has cached."""
    Store(database, schema="own").close()
    sql(database, "ALTER SEQUENCE own.notification_number_seq CACHE 20")
    with pytest.raises(SettingsError, match=r"ALTER SEQUENCE own\.notification_number_seq CACHE 1"):
        make(tmp_path, store=database, schema="own")


def test_a_changed_schema_is_reported(database: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    for schema in (None, "own", "own"):
        asyncio.run(make(tmp_path, store=database, schema=schema).close())
    assert [each for each in caplog.messages if "new store" in each] == [
        "the schema own gets a new store, beside: sardonyx"
    ]


def test_a_new_event_stream_has_no_gap(opened: Open, database: str) -> None:
    """Although retention emptied the log before the service started."""
    Store(database).close()
    sql(database, "SELECT setval('notification_number_seq', 9)", "UPDATE store SET deleted_up_to = 9")

    async def run() -> None:
        async with opened(store=database) as service:
            after, gap, deleted = await notifications._start(
                service, notifications.filter_of(service.scope, None), None
            )
            follower = service.log.follow(after=after, deleted=deleted)
            assert (await follower.take(waits=False), gap, follower.gap) == ([], None, None)

    asyncio.run(run())


def test_the_pooled_claim_outlives_transaction_timeout(database: str, tmp_path: Path) -> None:
    name = psycopg.conninfo.conninfo_to_dict(database)["dbname"]
    sql(database, f"ALTER DATABASE {name} SET transaction_timeout = '10min'")
    with pooled(database) as url, Store(url) as store:
        claim = Claim(store, tmp_path)
        timeout = claim._lock._connection.execute("SHOW transaction_timeout").fetchall()
        claim.release()
    assert timeout == [("0",)]


def test_the_guides_statement_makes_numbers_jump_after_a_restore(opened: Open, database: str) -> None:
    page = manual.read("guides/service-operations.md", "Back up and restore the service")
    (statement,) = re.findall(r"`(SELECT setval.*?)`", page)

    async def publish(name: str, after: int) -> int:
        async with opened(store=database, schema="sardonyx") as service:
            service.register(Subscription("all", "/*"))
            follower = service.log.follow(after=after)
            await service.publish(Document(name, "<a/>"))
            (entry,) = await follower.take()
            await service.watch()
            assert service.subscription("all").match_count == int(name)
            return entry.number

    assert asyncio.run(publish("1", 0)) == 1
    sql(database, statement)
    assert 10**15 < asyncio.run(publish("2", 5)) < 2**53


def load_dump(database: str) -> None:
    """Write the rows of the fence anew, as `pg_restore` does."""
    ((token,),) = sql(database, "DELETE FROM sardonyx_fence RETURNING token")
    sql(database, f"INSERT INTO sardonyx_fence VALUES ('{token}')")


def test_numbers_jump_after_a_restore_and_at_no_other_start(database: str, tmp_path: Path) -> None:
    def first_number() -> int:
        with Store(database) as store:
            Claim(store, tmp_path).release()
        return sql(database, "SELECT nextval('notification_number_seq')")[0][0]

    assert first_number() == 1
    for maintenance in ("VACUUM FREEZE", "VACUUM FULL FREEZE"):
        sql(database, f"{maintenance} sardonyx_fence")
    assert first_number() == 2
    sql(database, "UPDATE sardonyx_fence SET token = 'written by release 0.7.0'")
    assert first_number() == 3
    load_dump(database)
    assert 10**15 < (number := first_number()) < 2**53
    assert first_number() == number + 1


def test_a_role_that_may_not_advance_restored_numbers_names_the_statement(
    database: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with Store(database) as store:
        Claim(store, tmp_path).release()
    load_dump(database)
    role = f"role_{uuid.uuid4().hex}"
    sql(database, f"CREATE ROLE {role} LOGIN", f"GRANT USAGE ON SCHEMA sardonyx TO {role}")
    sql(database, f"GRANT ALL ON ALL TABLES IN SCHEMA sardonyx TO {role}")
    with Store(database.replace("postgres@", f"{role}@")) as store:
        Claim(store, tmp_path).release()
    (statement,) = re.findall("SELECT setval.*", caplog.text)
    assert sql(database, statement)[0][0] > 10**15
