"""Sardonyx never adopts, changes or hides a database object that it did not create."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import duckdb
import pytest

from sardonyx import Document
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher, install, update
from sardonyx.relational.tables import TABLES, TEMPORARY_TABLES
from sardonyx.service import Service, ServiceSettings
from sardonyx.store import Store, match_waiting
from tests.relational.commands import command, exercise
from tests.relational.waiting import SOON
from tests.support.databases import APPLICATION, Database, empty_database, snapshot, sql, sqlite_in_use, unchanged
from tests.support.stored_documents import insert, notified

KINDS = {
    "TABLE": "AS SELECT 7 AS number",
    "VIEW": "AS SELECT 7 AS number",
    "INDEX": "ON invoice (total)",
    "SEQUENCE": "",
    "TYPE": "AS ENUM ('a')",
    "MATERIALIZED VIEW": "AS SELECT 7",
}
FUNCTION = "() RETURNS integer LANGUAGE sql AS 'SELECT 7'"
TRIGGER = "AFTER INSERT ON invoice BEGIN SELECT 7; END"


def created(database: Database, work: Callable[[Database], object]) -> list[tuple[str, str]]:
    """Kind and name of what some work adds to the catalog."""
    before = snapshot(database)
    work(database)
    return sorted((kind, name) for kind, _, name in snapshot(database).keys() - before.keys())


def assert_refused(database: Database, work: Callable[[Database], object], kind: str, name: str, rest: str) -> None:
    """With this object in the database, the work is refused before its first write."""
    sql(database, f"CREATE {kind} {name} {rest}")
    with unchanged(database, may_add=False), pytest.raises(SettingsError, match=rf"\.{name.lower()}\b.*`schema`"):
        work(database)
    sql(database, f"DROP {kind} {name}")


@pytest.fixture
def serve(tmp_path: Path) -> Callable[[Database], None]:
    """Opens and closes a service on a database."""
    return lambda store: asyncio.run(Service(ServiceSettings(data=tmp_path / "data", store=str(store))).close())


@pytest.mark.timeout(600)
@pytest.mark.parametrize("every", [11, pytest.param(1, marks=pytest.mark.soak)])
def test_each_name_in_postgresql(server: str, database: str, serve: Callable[[Database], None], every: int) -> None:
    """Each alone is refused in the store's schema; all of them at once in `public` are no obstacle."""
    model, kinds, theirs = empty_database(server), itertools.cycle(KINDS.items()), []
    sql(model, "CREATE EXTENSION pg_trgm")
    sql(database, "CREATE SCHEMA sardonyx", "CREATE TABLE sardonyx.invoice (total integer)")
    in_schema = f"{database}&options=-csearch_path%3Dsardonyx"
    for work in (lambda url: command("install", url), serve):
        for own_kind, name in created(model, work):
            if own_kind not in ("trigger", "schema"):
                kind, rest = ("FUNCTION", FUNCTION) if own_kind == "function" else next(kinds)
                if len(theirs) % every == 0:
                    assert_refused(in_schema, work, kind, name, rest)
                theirs.append(
                    f"CREATE FUNCTION {name} {rest}" if kind == "FUNCTION" else f"CREATE TABLE {name} AS SELECT 7"
                )
    assert len(theirs) > 90
    sql(database, *theirs)
    with unchanged(database), Store(database) as store:
        install(store)
        exercise(store)
        insert(store, [Document("1", "<a/>")])
        assert notified(store) == {"1": ["checked"]}


@pytest.mark.timeout(600)
def test_each_name_in_sqlite(tmp_path: Path, serve: Callable[[Database], None]) -> None:
    """Whatever its case."""
    (tmp_path / "rules.txt").write_text("/a\n")
    kinds = itertools.cycle(list(KINDS.items())[:3])
    with sqlite_in_use(tmp_path / "shop.db") as database:
        for work in (lambda path: command("register", path, "-s", tmp_path / "rules.txt"), serve):
            names = created(tmp_path / "model.db", work)
            assert len(names) > 8
            for own_kind, name in names:
                kind, rest = ("TRIGGER", TRIGGER) if own_kind == "trigger" else next(kinds)
                assert_refused(database, work, kind, name.title(), rest)


def test_each_name_in_duckdb(tmp_path: Path) -> None:
    """Whatever its case; and the schema may be named as the file is."""
    database = tmp_path / "sardonyx.duckdb"
    sql(database, *APPLICATION, "CREATE TABLE incoming AS SELECT 7")
    with Store() as store:
        names = [name for _, name in created(tmp_path / "model.duckdb", lambda path: exercise(store, path))]
        assert "subscription" in names
        for name, kind in zip(names, itertools.cycle(["TABLE", "VIEW"])):
            assert_refused(database, lambda path: Matcher(store, path), kind, name.title(), KINDS[kind])
        sql(database, *(f"CREATE TABLE {name} AS SELECT 7 AS number" for name in names))
        with unchanged(database):
            for schema in ("sardonyx", "SARDONYX", 'it\'s "odd"'):
                exercise(store, database, schema=schema)


@pytest.mark.parametrize("kind", ["sqlite", "duckdb", "postgresql"])
def test_names_of_temporary_tables_stay_free(kind: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    database = request.getfixturevalue("database") if kind == "postgresql" else tmp_path / f"shop.{kind}"
    names = [*TEMPORARY_TABLES, "incoming", "sardonyx_incoming"]
    sql(database, *(f"CREATE TABLE IF NOT EXISTS {name} AS SELECT 7 AS number" for name in names))
    with unchanged(database), Store(None if kind == "duckdb" else database) as store:
        exercise(store, database if kind == "duckdb" else None)


@pytest.mark.timeout(900)
def test_views_settings_and_cache_of_a_spark_session(spark: Any) -> None:
    own = spark.newSession()
    names = sorted(["subscription", *TABLES, *TEMPORARY_TABLES])
    for name in names:
        own.range(1).createTempView(name)
    settings = own.conf.getAll
    cache = own._jsparkSession.sharedState().cacheManager()
    own.catalog.clearCache()
    active, java_active = spark.active(), spark._jsparkSession.getActiveSession()
    with Store() as store, closing(Matcher(store, own)) as matcher:
        store.register_many([("a", "/a")])
        assert matcher.match_batch(["<a/>"]).ids() == [["a"]]
        assert not cache.isEmpty()
    assert [own.table(name).columns for name in names] == [["id"]] * len(names)
    assert own.conf.getAll == settings
    assert spark.active() is active
    assert spark._jsparkSession.getActiveSession().equals(java_active)
    assert cache.isEmpty()


def test_a_table_that_looks_like_ours(store: Store) -> None:
    """Even with our columns, one table alone is the user's."""
    with store.writing() as connection:
        connection.exec_driver_sql("CREATE TABLE linear_path AS SELECT 1 AS path, 'a' AS text, 'b' AS use")
    with pytest.raises(SettingsError, match="linear_path"):
        update(store)


def test_a_foreign_table_among_ours(store: Store) -> None:
    """It is refused although the others are ours; once the name is free, the tables are rebuilt."""
    exercise(store)
    with store.writing() as connection:
        connection.exec_driver_sql("DROP TABLE signature")
        connection.exec_driver_sql("CREATE TABLE signature AS SELECT 7 AS number")
    with pytest.raises(SettingsError, match=r"uses: table \w+\.signature\."):
        Matcher(store)
    with store.writing() as connection:
        connection.exec_driver_sql("ALTER TABLE signature RENAME TO autograph")
    exercise(store)


def test_temporary_tables_of_the_user(store: Store) -> None:
    """They are in a session that the store lent out."""
    for name in ("signature", "incoming"):
        with store.writing() as connection:
            connection.exec_driver_sql(f"CREATE TEMPORARY TABLE {name} AS SELECT 7 AS number")
    exercise(store)
    temporary = "temp" if store.engine.dialect.name == "sqlite" else "pg_temp"
    with store.reading() as connection:
        assert connection.exec_driver_sql(f"SELECT * FROM {temporary}.signature, incoming").all() == [(7, 7)]


@pytest.mark.parametrize(
    "theirs",
    [
        "CREATE TABLE sardonyx.verification AS SELECT 7 AS number",
        "ALTER TABLE notification ADD COLUMN transaction text",
        (
            "CREATE TRIGGER publish_document BEFORE UPDATE ON document "
            "FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()"
        ),
    ],
    ids=["table", "column", "trigger"],
)
def test_what_only_install_needs(postgresql_store: Store, database: str, theirs: str) -> None:
    sql(database, theirs)
    with unchanged(database, may_add=False), pytest.raises(SettingsError, match="`schema`"):
        install(postgresql_store)
    exercise(postgresql_store)


def test_search_path(database: str) -> None:
    """Our tables hide none further down the path, and one further up is not taken for ours."""
    with unchanged(database, may_add=False), pytest.raises(SettingsError, match=r"archive\.document"):
        Store(f"{database}&options=-csearch_path%3Dpublic,archive", schema="public")
    Store(database, schema="public").close()
    with Store(f"{database}&options=-csearch_path%3Darchive,public") as store:
        exercise(store)
        install(store)
        assert len(store.publish(["<a/>"], store.broker())) == 1
    assert sql(database, "SELECT count(*) FROM public.document") == [(1,)]


def test_a_sqlite_file_keeps_its_journal_mode(tmp_path: Path, serve: Callable[[Database], None]) -> None:
    """Also through a transaction larger than SQLite's cache. Only a file that Sardonyx created gets WAL."""
    with sqlite_in_use(tmp_path / "shop.db", "delete") as path:
        with unchanged(path, may_add=False), pytest.raises(SettingsError, match="journal_mode = WAL"):
            serve(path)
        with Store(path) as store:
            store.register_many((str(n), f"/x[@k = '{n:0150}']") for n in range(10_000))
            store.register_many([("late", "/a")], delay=SOON)
            exercise(store)
            assert len(store.publish(["<a/>"], store.broker())) == len(match_waiting(store)) == 1
            store.checkpoint()
    for _ in range(2):
        Store(tmp_path / "own.db").close()
        assert sql(tmp_path / "own.db", "PRAGMA journal_mode") == [("wal",)]
        sql(tmp_path / "own.db", "PRAGMA journal_mode = delete")


def test_a_duckdb_file_that_the_application_has_open(tmp_path: Path) -> None:
    path = str(tmp_path / "shop.duckdb")
    with duckdb.connect(path) as application, Store() as store:
        state = "SELECT *, current_setting('temp_directory') FROM subscription"
        before = application.execute(f"CREATE TABLE subscription AS SELECT 7; {state}").fetchall()
        exercise(store, path, schema="sardonyx")
        assert application.execute(state).fetchall() == before
