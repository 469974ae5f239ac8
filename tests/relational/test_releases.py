"""Databases that release f61aa92 wrote (tests/releases/writers/sql.py) open whole, and work goes on in them."""

from __future__ import annotations

import asyncio
import json
import lzma
import shutil
import sqlite3
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import psycopg
import pytest
from click.testing import CliRunner

from sardonyx import Document
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.profiles import Profile
from sardonyx.relational import Matcher, install, listen, update
from sardonyx.relational.installation import Position
from sardonyx.store import SavedIndex, Store, match_waiting
from sardonyx.store.db import engines, schema
from sardonyx.store.db.database import may_read_extras
from sardonyx.store.db.schema import _known_revisions
from sardonyx.store.following import StoreReader, open_served
from sardonyx.store.interests import read_active
from tests.releases.writers.sql import ORDER, insert
from tests.service.conftest import make, soon
from tests.service.receiver import receiving
from tests.support.databases import ADVISORY_WAITS, APPLICATION, Database, empty_database, snapshot, sql, unchanged
from tests.support.stored_documents import notified

FIXTURES = Path(__file__).parents[1] / "releases" / "fixtures" / "f61aa92" / "sql"
EXPECTED = json.loads((FIXTURES / "expected.json").read_text())
MATCHES = ["big", "open", "shop", "swiss"]


def unpack(name: str, folder: Path) -> Path:
    (folder / name).write_bytes(lzma.decompress((FIXTURES / f"{name}.xz").read_bytes()))
    return folder / name


@pytest.fixture
def installed(server: str, tmp_path: Path) -> str:
    """The release's installation, on a server that has reached its transaction ids."""
    url = empty_database(server)
    sql(url, unpack("postgresql.sql", tmp_path).read_text())
    ((behind,),) = sql(url, "SELECT max(transaction::text::bigint) - txid_current() FROM notification")
    sql(url, *["SELECT txid_current()"] * max(1, behind))
    return url


def reinstall(url: str) -> None:
    with Store(url) as store:
        install(store)


@pytest.fixture(params=["sqlite", "postgresql"])
def old(request: pytest.FixtureRequest, tmp_path: Path) -> Database:
    return unpack("store.db", tmp_path) if request.param == "sqlite" else request.getfixturevalue("installed")


NEW_COLUMNS = {
    "api_key": 2,
    "dead_letter": 4,
    "document": 3,
    "endpoint": 12,
    "former_subscription": 4,
    "notification": 2,
    "source": 3,
    "store": 2,
    "subscription": 9,
    "unregistered": 1,
}
NEW_DEFAULTS = {"endpoint": [False, False], "store": [ANY]}
"""The values of the new columns that follow the empty columns: a released endpoint gets neither reader links nor
documents, and the store notes its last notification."""


@contextmanager
def upgraded(old: Database, moved: tuple[str, ...] = ()) -> Iterator[None]:
    """As `unchanged`, except that some tables gain columns, and that the time of the upgrade is stored."""
    before: dict[Any, Any] = {key: value for key, value in snapshot(old).items() if not key[2].startswith(moved)}
    for key, (_, rows) in before.items():
        if key[2] in NEW_COLUMNS:
            before[key] = ANY, [(*row, *NEW_COLUMNS[key[2]] * [None], *NEW_DEFAULTS.get(key[2], [])) for row in rows]
        elif key[2] == "source_item":
            before[key] = ANY, [*rows, ("upgrade:ids", "", "", ANY)]
    yield
    assert snapshot(old, before) == before


def test_opening_keeps_the_data_and_moves_the_version(old: Database) -> None:
    """After that the application can start to use Alembic."""
    with upgraded(old, ("alembic_version",)), Store(old) as store, closing(Matcher(store)) as matcher:
        assert set(matcher.match_batch([Document("x", ORDER, "shop")]).ids()[0]) - {"hooked"} == set(MATCHES)
    assert sql(old, "SELECT * FROM sardonyx_version") == [(_known_revisions()[-1],)]
    sql(old, *APPLICATION)
    with unchanged(old, may_add=False):
        Store(old).close()


def test_a_direct_write_is_followed_after_the_upgrade(old: Database, tmp_path: Path) -> None:
    with Store(old) as store:
        index = SavedIndex(store, tmp_path)
        sql(old, "UPDATE subscription SET query = '/edited' WHERE subscription_id = 'big'")
        index.refresh()
        assert index.broker.match("<edited/>") == ["big"]


@pytest.mark.parametrize(
    "change", ["INSERT INTO alembic_version VALUES ('ae10')", "UPDATE alembic_version SET version_num = '0003'"]
)
def test_a_version_table_that_the_application_took_over(old: Database, change: str) -> None:
    sql(old, change)
    with upgraded(old), Store(old) as store:
        assert "big" in store.broker()


def test_sqlite_and_duckdb_go_on(tmp_path: Path) -> None:
    copy = unpack("copy.duckdb", tmp_path)
    with Store(unpack("store.db", tmp_path)) as store:
        assert [each.notification_id for _, each in store.notifications()] == EXPECTED["sqlite"]
        assert [each.document_id for each in match_waiting(store)] == ["o1", "o2"]
        with unchanged(copy, may_add=False), closing(Matcher(store, copy)) as matcher:
            assert matcher.match_batch([Document("x", ORDER, "shop")]).ids() == [MATCHES]
        store.register_many([("total", "//@total")])
        for name, database in (("o3", None), ("o4", copy)):
            with closing(Matcher(store, database)) as matcher:
                report = store.publish([Document(each, ORDER, "shop") for each in ("o1", name)], matcher)
            assert (report.repetitions, notified(store)[name]) == (1, [*MATCHES, "total"])


@pytest.mark.parametrize("reinstalls", [False, True])
@pytest.mark.private_server  # the order of transactions waits for those of all databases
def test_postgresql_goes_on_from_every_position(installed: str, reinstalls: bool) -> None:
    """Also from those where the order of transactions differs from that of numbers."""
    positions, ids = zip(*EXPECTED["listen"], strict=True)
    assert sorted(positions) != sorted(positions, key=lambda position: position[1])
    with Store(installed) as store, psycopg.connect(installed) as unrelated:
        if reinstalls:
            install(store)
            assert sql(installed, "SELECT count(*) FROM pg_indexes WHERE indexdef ~ 'tag_path USING hash'") == [(2,)]
        unrelated.execute("CREATE TABLE report AS SELECT 1")
        store.register_many([("total", "//@total")])
        update(store)
        assert sql(installed, insert("o4"), "SELECT match_waiting()") == [(4,)]
        assert notified(store)["o4"] == sorted([*MATCHES, "hooked", "late", "total"])
        new = [each.notification_id for _, each in store.notifications(after=len(ids))]
        for read, position in enumerate(positions, 1):
            heard = [each.notification_id for _, each in listen(store, Position(*position), timeout=0)]
            assert sorted(heard) == sorted([*ids[read:], *new])


@pytest.mark.parametrize("statement", [insert("open"), "TABLE store"], ids=["writer", "reader"])
def test_a_waiting_upgrade_lets_the_application_write(installed: str, statement: str) -> None:
    waiting = "SELECT 1 FROM pg_locks WHERE pg_backend_pid() = ANY(pg_blocking_pids(pid))"
    with ThreadPoolExecutor(1) as pool, psycopg.connect(installed) as slow:
        slow.execute(statement)
        opening = pool.submit(Store, installed)
        while not slow.execute(waiting).fetchall():
            assert not opening.done()
        sql(installed, "SET lock_timeout = '10s'", insert("meanwhile"))
    with opening.result() as store:
        assert may_read_extras(store.engine)
        assert "big" in notified(store)["meanwhile"]


@pytest.mark.parametrize("table", ["store", "alembic_version"])
def test_an_upgrade_is_refused_while_tables_stay_locked(
    installed: str, table: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(schema, "_ATTEMPTS", 1)
    with unchanged(installed, may_add=False), psycopg.connect(installed) as slow:
        slow.execute(f"TABLE {table}")
        with pytest.raises(SettingsError, match=r"its tables stay locked.*pg_stat_activity"):
            Store(installed)
    with Store(installed) as store:
        assert "big" in store.broker()


def test_an_upgrade_is_refused_while_the_file_stays_locked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engines, "_BUSY_SECONDS", 0)
    file = unpack("store.db", tmp_path)
    with unchanged(file, may_add=False), closing(sqlite3.connect(file)) as slow:
        slow.execute("BEGIN IMMEDIATE")
        with pytest.raises(SettingsError, match=r"another process locks its file.*stop that process"):
            Store(file)


def test_an_upgrade_is_refused_on_a_read_only_connection(installed: str) -> None:
    with pytest.raises(SettingsError, match=r"the connection is read-only.*on the primary"):
        Store(f"{installed}&options=-c%20default_transaction_read_only%3Don")


def test_a_reader_that_may_not_migrate(installed: str) -> None:
    """It is refused until the owner has opened the store, and keeps its privileges after that."""
    sql(installed, "CREATE ROLE auditor LOGIN", "GRANT SELECT ON ALL TABLES IN SCHEMA public TO auditor")
    url = installed.replace("postgres@", "auditor:s3cret@")
    with pytest.raises(SettingsError, match=r"lacks a privilege.*as the owner of its tables") as refused:
        Store(url)
    assert "s3cret" not in str(refused.value)
    Store(installed).close()
    with Store(url) as store:
        assert len(list(listen(store, timeout=0))) == len(EXPECTED["listen"])


def test_a_writer_that_may_not_migrate(installed: str) -> None:
    """It publishes after the owner's upgrade, which gives it the new tables."""
    grants = (f"GRANT ALL ON ALL {kind} IN SCHEMA public TO clerk" for kind in ("TABLES", "SEQUENCES"))
    sql(installed, "CREATE ROLE clerk LOGIN", *grants)
    url = installed.replace("postgres@", "clerk@")
    with unchanged(installed, may_add=False):
        result = CliRunner().invoke(main, ["relational", "match-waiting", url])
        assert (result.exit_code != 0, "as the owner of its tables" in result.output) == (True, True)
    reinstall(installed)
    with Store(url) as store:
        store.register_many([("at once", "/memo")])
        store.register_many([("later", "/memo")], delay=timedelta(microseconds=1))
        found = [*store.publish([Document("memo", "<memo/>")], store.broker()), *match_waiting(store)]
        assert [each.subscription_id for each in found if each.document_id == "memo"] == ["at once", "later"]
        assert may_read_extras(store.engine)
        assert store.unregister(["at once", "later"]) == []


def test_a_prefilter_that_may_read_only_the_subscriptions_keeps_working(installed: str) -> None:
    readable = "alembic_version, store, subscription, unregistered"
    sql(installed, "CREATE ROLE prefilter LOGIN", f"GRANT SELECT ON {readable} TO prefilter")
    Store(installed).close()
    with (
        StoreReader(installed.replace("postgres@", "prefilter@")).opened() as store,
        closing(store),
        store.reading() as connection,
        read_active(connection, 0) as changes,
    ):
        assert "big" in [name for part in changes.registered for name in part["subscription_id"].to_pylist()]


def test_the_service_refuses_a_wrong_profile_before_it_migrates(old: Database, tmp_path: Path) -> None:
    folder = shutil.copytree(Profile.load("ubl").folder, tmp_path / "own")
    with (folder / "profile.yaml").open("a") as file:
        file.write("\nkeep_uploads: true\n")
    store = old if isinstance(old, str) else f"sqlite:///{old}"
    with unchanged(old, may_add=False), pytest.raises(SettingsError, match="keep_uploads"):
        make(tmp_path / "data", store=store, streams={"invoices": {"profile": str(folder)}})


def test_followers_require_a_current_store(old: Database) -> None:
    url = old if isinstance(old, str) else f"sqlite:///{old}"
    reader, remedy = StoreReader(url), r"is of an earlier release.*start this release's service"
    with unchanged(old, may_add=False):
        with pytest.raises(SettingsError, match=remedy):
            reader.count_matched_apart()
        if url == old:
            with pytest.raises(SettingsError, match=remedy):
                open_served(url)
    Store(old).close()
    assert reader.count_matched_apart() == 1


def test_documents_wait_until_the_functions_are_installed_again(installed: str, tmp_path: Path) -> None:
    """The release's `match_waiting()` would never log the notifications that are held."""
    remedy = "run `sardonyx relational install URL`"
    with pytest.raises(SettingsError, match=remedy):
        make(tmp_path, store=installed)
    with Store(installed) as store:
        for name, delay in (("quick", timedelta(microseconds=1)), ("slow", timedelta(days=1))):
            store.register_many([(name, "/memo")], delay=delay)
        store.publish([Document("memo", "<memo/>")], store.broker())
        with unchanged(installed, may_add=False), pytest.raises(SettingsError, match=remedy):
            match_waiting(store)
        install(store)
        found = [(each.document_id, each.subscription_id) for each in match_waiting(store)]
    assert sorted(found) == [("memo", "quick"), ("o1", "late"), ("o2", "late"), ("o3", "late")]
    assert sql(installed, "SELECT document_id, subscription_id FROM sardonyx_held_notification") == [("memo", "slow")]


def test_an_installation_outside_of_public_keeps_its_lock(installed: str) -> None:
    """Until it is installed again, its functions take the key of `public`; `update` has to wait for them."""
    sql(installed, "ALTER SCHEMA public RENAME TO own", "ALTER FUNCTION own.publish_document SET search_path = own")
    with Store(installed, schema="own") as store, ThreadPoolExecutor(1) as pool:
        sql(installed, "INSERT INTO own.subscription (subscription_id, query, version) VALUES ('new', '/new', 1)")
        with psycopg.connect(installed) as slow:
            slow.execute("INSERT INTO own.document (document_id, payload) VALUES ('slow', '<new/>')")
            updating = pool.submit(update, store)
            while not slow.execute(ADVISORY_WAITS).fetchall():
                assert not updating.done()
        updating.result()
        sql(installed, "INSERT INTO own.document (document_id, payload) VALUES ('later', '<new/>')")
        assert notified(store)["later"] == ["new"]


def test_the_service_delivers_from_its_cursor(installed: str, tmp_path: Path) -> None:
    reinstall(installed)

    async def run() -> None:
        async with receiving() as receiver:
            sql(installed, f"UPDATE endpoint SET url = '{receiver.url}'")
            service = make(tmp_path, store=installed)
            await service.start()
            try:
                await service.publish(Document("o4", ORDER))
                await soon(lambda: "o4" in receiver.documents())
            finally:
                await service.close()
            assert receiver.documents() == ["o1", "o2", "o3", "o4"]

    asyncio.run(run())


def test_a_read_only_sqlite_store(tmp_path: Path) -> None:
    with Store(f"sqlite:///file:{unpack('store.db', tmp_path)}?mode=ro&uri=true") as store:
        assert [each.notification_id for _, each in store.notifications()] == EXPECTED["sqlite"]


def test_the_service_opens_a_backup_as_its_store(tmp_path: Path) -> None:
    """A backup is not in WAL mode."""
    path = unpack("store.db", tmp_path)
    for _ in range(2):
        sql(path, "PRAGMA journal_mode = delete")
        asyncio.run(make(tmp_path, store=str(path)).close())
        assert sql(path, "PRAGMA journal_mode") == [("wal",)]


def test_a_foreign_table_with_the_name_of_the_search_index(installed: str, tmp_path: Path) -> None:
    """The service searches without an index."""
    sql(installed, "CREATE EXTENSION IF NOT EXISTS pg_trgm", "DROP INDEX IF EXISTS subscription_search")
    sql(installed, "CREATE TABLE subscription_search AS SELECT 7")
    reinstall(installed)
    service = make(tmp_path, store=installed)
    found = service.subscriptions("swiss")
    asyncio.run(service.close())
    assert [each.subscription.subscription_id for each in found] == ["swiss"]
    assert sql(installed, "TABLE subscription_search") == [(7,)]


def test_an_installation_in_latin1(server: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Only a new one is refused."""
    url = empty_database(server, "ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
    sql(url, unpack("postgresql.sql", tmp_path).read_text())
    with Store(url) as store:
        install(store)
        sql(url, insert("o4"))
        assert "big" in notified(store)["o4"]
    assert caplog.text.count("LATIN1") == 1


def test_an_installation_whose_functions_were_dropped(installed: str) -> None:
    sql(installed, "DROP FUNCTION publish_document, tag_path_numbers CASCADE")
    with Store(installed) as store, closing(Matcher(store)) as matcher:
        store.register_many([("new", "/new")])
        assert matcher.match_batch(["<new/>"]).ids() == [["new"]]


def test_the_upgrade_removes_feed_passwords(old: Database) -> None:
    url = "http://me:{}@a.example/feed".format
    for document_id, password in (("o1", "first%25"), ("o2", "second")):
        sql(
            old,
            f"INSERT INTO source (source_id, stream) VALUES ('{url(password)}', 'shop')",
            f"INSERT INTO source_item VALUES ('{url(password)}', 'shop', '{url(password)}', 'mark')",
            f"UPDATE document SET document_id = '{url(password)}' WHERE document_id = '{document_id}'",
            f"UPDATE notification SET document_id = '{url(password)}' WHERE document_id = '{document_id}'",
        )
    Store(old).close()
    assert sql(old, "SELECT source_id, item FROM source_item WHERE item <> ''") == [("http://a.example/feed",) * 2]
    for table in ("document", "notification"):
        ids = sql(old, f"SELECT DISTINCT document_id FROM {table} WHERE substr(document_id, 1, 4) = 'http'")
        assert sorted(ids) == [(url("first%25"),), (url("second"),)]  # notification ids are computed from them


@pytest.mark.parametrize("role", ["SUPERUSER", "IN ROLE {owner}"])
def test_another_role_upgrades_for_the_owner(installed: str, role: str) -> None:
    owner, admin = (f"{name}_{role[:2].lower()}" for name in ("owner", "admin"))
    names = sql(installed, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    sql(installed, f"CREATE ROLE {owner} LOGIN", *(f'ALTER TABLE "{name}" OWNER TO {owner}' for (name,) in names))
    sql(installed, f"CREATE ROLE {admin} LOGIN {role.format(owner=owner)}", f"GRANT CREATE ON SCHEMA public TO {admin}")
    for name in (admin, owner):
        with Store(installed.replace("postgres@", f"{name}@")) as store:
            assert may_read_extras(store.engine)


def test_the_upgrade_opens_no_way_around_row_level_security(installed: str) -> None:
    sql(installed, "CREATE ROLE tenant", "GRANT SELECT ON ALL TABLES IN SCHEMA public TO tenant")
    sql(installed, "ALTER TABLE notification ENABLE ROW LEVEL SECURITY")
    Store(installed).close()
    assert sql(installed, "SELECT has_table_privilege('tenant', 'sardonyx_held_notification', 'SELECT')") == [(False,)]
