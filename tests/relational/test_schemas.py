"""The `schema` option, and connection poolers."""

from __future__ import annotations

import json
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from click.testing import CliRunner
from sqlalchemy.exc import ProgrammingError

from sardonyx import Document
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher, install, listen
from sardonyx.service import ServiceSettings
from sardonyx.service.operations.backup import backup
from sardonyx.store import Store
from sardonyx.store.db.namespace import Lock
from sardonyx.store.following import StoreReader
from tests.relational.commands import command, exercise
from tests.support.databases import snapshot, sql, unchanged, use_default_search_path
from tests.support.servers.pgbouncer import POOL_SIZE, in_all_sessions, pooled
from tests.support.stored_documents import insert, notified


def run_all_commands(url: str, schema: str | None, folder: Path) -> None:
    place = (url,) if schema is None else (url, "--schema", schema)
    (folder / "now.csv").write_text("id,query\nnow,/a\ngone,/a\n")
    (folder / "late.csv").write_text("id,query\nlate,/a\n")
    (folder / "a.xml").write_text("<a/>")
    command("register", *place, "-s", folder / "now.csv")
    command("install", *place)
    command("register", *place, "-s", folder / "late.csv", "--delay", "0.000001")
    command("unregister", *place, "gone")
    assert "\ndecided: 1 row\n" in command("explain", *place, folder / "a.xml")
    with Store(url, schema=schema) as store:
        with store.writing() as connection:
            connection.exec_driver_sql("SELECT nextval('notification_number_seq')")
        insert(store, [Document("1", "<a/>")])
    assert command("match-waiting", *place) == "1 notification for 1 document\n"
    first, second = map(json.loads, command("listen", *place, "--timeout", 0).splitlines())
    assert (first["subscription_id"], second["subscription_id"]) == ("now", "late")
    assert json.loads(command("listen", *place, "--timeout", 0, "--after", first["position"])) == second


@pytest.mark.parametrize("schema", [None, "alerts"])
def test_everything_is_in_the_schema(database: str, schema: str | None, tmp_path: Path) -> None:
    """A command that forgets or mistypes it says where the store is."""
    use_default_search_path(database)
    name, before = schema or "sardonyx", snapshot(database)
    run_all_commands(database, schema, tmp_path)
    sql(database, command("install", "--print", *(("--schema", schema) if schema else ())))
    assert {place for _, place, _ in snapshot(database).keys() - before.keys()} == {name}
    for wrong in (("--schema", "sardonix"), *([()] if schema else [])):
        with unchanged(database, may_add=False), pytest.raises(SettingsError, match=f"one of: {name}"):
            command("match-waiting", database, *wrong)
    if schema is not None:
        assert "sardonyx gets a new store, beside: alerts" in command("install", database)


def test_a_new_store_keeps_out_of_the_applications_schema(database: str) -> None:
    """It neither takes the names there, nor the default privileges."""
    use_default_search_path(database)
    role = f"reporting_{uuid.uuid4().hex}"
    sql(
        database,
        f"CREATE ROLE {role}",
        f"ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO {role}",
        "CREATE TABLE document (title text)",
        "CREATE TABLE subscription (plan text)",
    )
    with unchanged(database), Store(database) as store:
        exercise(store)
    readable = f"SELECT relname FROM pg_class WHERE oid >= 16384 AND has_table_privilege('{role}', oid, 'SELECT')"
    assert sorted(sql(database, readable)) == [("document",), ("subscription",)]


@pytest.mark.parametrize("schema", ["public", "sardonyx"])
def test_an_existing_store_is_found_under_any_search_path(database: str, schema: str) -> None:
    with Store(database, schema=schema) as store:
        expected = (store.identity, store.namespace.channel)
    for path in ("%22$user%22,public", "archive", "archive,sardonyx", "nowhere"):
        url = f"{database}&options=-csearch_path%3D{path}"
        with Store(url) as store, StoreReader(url).opened() as followed:  # Spark reads in the second way
            assert (store.identity, store.namespace.channel) == expected, path
            assert followed.identity == store.identity
            followed.close()
    use_default_search_path(database)
    Store(database, schema="public" if schema == "sardonyx" else "sardonyx").close()
    with Store(database) as store:
        assert store.namespace.schema == "public"
    with pytest.raises(SettingsError, match="sardonyx and public both hold a store"):
        Store(f"{database}&options=-csearch_path%3Darchive")


def test_a_role_that_may_not_create_the_schema(database: str) -> None:
    role = f"limited_{uuid.uuid4().hex}"
    sql(database, f"CREATE ROLE {role} LOGIN")
    url = database.replace("//postgres@", f"//{role}@")
    with pytest.raises(SettingsError, match="may not create the schema sardonyx"):
        Store(url)
    sql(database, f"CREATE SCHEMA sardonyx AUTHORIZATION {role}")
    with Store(url) as store:
        assert store.namespace.schema == "sardonyx"


def test_the_name_of_a_schema_is_text(database: str, tmp_path: Path) -> None:
    run_all_commands(database, "Ä \"b\".'c' $$ %s :d \\ {e},;", tmp_path)


def test_invalid_schemas(postgresql_store: Store, database: str) -> None:
    for name in ("", "a\0", "x" * 51, "pg_temp", "$user"):
        with pytest.raises(SettingsError, match="schema is"):
            Store(database, schema=name)
    with pytest.raises(SettingsError, match="SQLite has no schemas"):
        Store(schema="sardonyx")
    with pytest.raises(SettingsError, match="pass `schema` to `Store`"):
        Matcher(postgresql_store, schema="other")


def test_serve_takes_the_schema(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started: list[ServiceSettings] = []
    monkeypatch.setattr("sardonyx.service.operations.server.run", lambda settings, *_: started.append(settings))
    (tmp_path / "service.yaml").write_text("store: postgresql:///shop\nschema: one\n")
    for flag in ((), ("--schema", "two")):
        assert CliRunner().invoke(main, ["serve", "--config", str(tmp_path / "service.yaml"), *flag]).exit_code == 0
    assert [settings.schema_name for settings in started] == ["one", "two"]
    with pytest.raises(SettingsError, match=" schema, "):
        ServiceSettings(scheme="one")


def test_two_installations_are_independent(postgresql_store: Store, database: str) -> None:
    """In their locks, channels and transactions; and the tables of one never stand in for those of the other."""
    one = postgresql_store
    one.register_many([("one", "/a")])
    install(one)
    with psycopg.connect(database, autocommit=True) as listener:
        listener.execute('LISTEN "sardonyx.notification"; LISTEN "two.notification"')
        with one.writing() as busy:
            for lock in Lock:
                busy.exec_driver_sql(f"SELECT pg_advisory_xact_lock({one.namespace.lock(lock)})")
            busy.exec_driver_sql("INSERT INTO document (document_id, payload) VALUES ('1', '<a/>')")
            with Store(database, schema="two") as two:
                two.register_many([("two", "/a")])
                install(two)
                sql(database, "SELECT nextval('two.notification_number_seq')")
                insert(two, [Document("2", "<a/>")])
                assert [news.subscription_id for _, news in listen(two, timeout=0)] == ["two"]
        channels = [each.channel for each in listener.notifies(timeout=60, stop_after=2)]
    assert channels == ["two.notification", "sardonyx.notification"]
    sql(
        database,
        "CREATE FUNCTION forward() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "
        "INSERT INTO two.document (document_id, payload) VALUES (NEW.document_id, NEW.payload); RETURN NULL; END $$",
        "CREATE TRIGGER forward AFTER INSERT ON document FOR EACH ROW EXECUTE FUNCTION forward()",
    )
    one.publish([Document("3", "<a/>")], one.broker())
    with Store(database, schema="two") as two:
        assert (notified(one), notified(two)) == ({"1": ["one"], "3": ["one"]}, {"2": ["two"], "3": ["two"]})
        sql(database, "DROP SCHEMA two CASCADE")
        with unchanged(database), pytest.raises(ProgrammingError):
            two.unregister("one")


def test_stores_are_created_concurrently(database: str) -> None:
    """Whatever the default isolation level is."""

    def identity(schema: str) -> str:
        with Store(f"{database}&options=-cdefault_transaction_isolation%3Dserializable", schema=schema) as store:
            install(store)
            return store.identity

    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(identity, "abab"))) == 2


@pytest.mark.parametrize("schema", [None, "public"])
def test_through_pgbouncer(database: str, schema: str | None, tmp_path: Path) -> None:
    """Sardonyx leaves no session state, and is not misled by that of other clients."""
    with pooled(database) as url:
        in_all_sessions(url, "CREATE TEMPORARY TABLE signature AS SELECT 7 AS number")
        run_all_commands(url, schema, tmp_path)
        with Store(url, schema=schema) as store:
            store.unregister(["now", "late"])
            exercise(store)
            listener = listen(store, timeout=60)
            assert [next(listener)[1].document_id for _ in range(2)] == ["1", "1"]
            with ThreadPoolExecutor(1) as pool:
                waiting = pool.submit(next, listener)
                insert(store, [Document("2", "<a/>")])
                assert waiting.result()[1].document_id == "2"
        assert in_all_sessions(url, "TABLE pg_temp.signature") == [(7,)] * POOL_SIZE
        in_all_sessions(url, "DROP TABLE pg_temp.signature")


@pytest.mark.parametrize("name", ["serve", "backup", "restore"])
def test_a_schema_without_postgresql(name: str, tmp_path: Path) -> None:
    """All commands refuse it alike, and leave no empty store that would be in the way of `restore`."""
    Store(tmp_path / "copy.db").close()
    (tmp_path / "service.yaml").write_text(f"data: {tmp_path / 'data'}\nschema: sardonyx\n")
    file = [] if name == "serve" else [str(tmp_path / "copy.db")]
    done = CliRunner().invoke(main, [name, *file, "--config", str(tmp_path / "service.yaml")])
    assert not (tmp_path / "data").exists()
    assert done.exit_code == 2 and "needs a PostgreSQL `store`" in done.output


def test_backup_names_the_right_tool(database: str, tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match="pg_dump --schema='\"Shop\"' and pg_restore"):
        backup(ServiceSettings.read(store=database, schema="Shop"), tmp_path / "copy.db")
    with pytest.raises(SettingsError, match="sqlite3"):
        backup(ServiceSettings(store=str(tmp_path / "shop.db")), tmp_path / "copy.db")
