"""PostgreSQL alone, used as people use a database: settings, locks, triggers and transactions of their own."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from hashlib import sha256
from typing import Any

import pytest
from click.testing import CliRunner
from sqlalchemy.exc import InternalError, OperationalError, ProgrammingError

from sardonyx import Broker, BrokerSettings, Document
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher, install, listen, update
from sardonyx.relational.installation import Position
from sardonyx.store import Store
from sardonyx.store.db.namespace import Lock
from sardonyx.store.subscriptions import Registration, RegistrationPolicy
from tests.relational.waiting import SOON, make, told
from tests.support.databases import ADVISORY_WAITS, empty_database, sql, store_in_encoding, unchanged
from tests.support.stored_documents import insert, letters, notified

INSERT = "INSERT INTO document (document_id, payload) VALUES (%s, %s)"


def run(store: Store, statement: str, *values: object) -> list[Any]:
    """Run a statement in a transaction of its own."""
    with store.writing() as connection:
        found = connection.exec_driver_sql(statement, values or None)
        return [tuple(row) for row in found] if found.returns_rows else []


def test_installing_again_after_changes(postgresql_store: Store) -> None:
    """The numbers of paths are given anew, and what was found out for the former ones does not count any more."""
    store = postgresql_store
    store.register_many([("a", "/a"), ("b", "/b"), ("checked", "/b[not(x)]")])
    install(store)
    insert(store, [Document("a", "<a/>"), Document("b", "<b/>"), Document("c", "<c/>")])
    store.unregister("a")
    store.register_many([("c", "/c")])
    install(store)
    insert(store, [Document("a2", "<a/>"), Document("b2", "<b/>"), Document("c2", "<c/>")])
    assert notified(store) == {"a": ["a"], "b": ["b", "checked"], "b2": ["b", "checked"], "c2": ["c"]}


def test_one_transaction_of_many_statements(postgresql_store: Store) -> None:
    """COPY, savepoints, deleted documents, and matching what waits, before anything is committed."""
    store = postgresql_store
    now, late = [("now", "/a[not(b)]"), ("or", "/b or /a[@x > 2]")], [("late", "/a[@x = 3]"), ("all", "/*")]
    store.register_many(now)
    store.register_many(late, delay=SOON)
    install(store)
    oracle = Broker(BrokerSettings(matcher="naive"))
    oracle.register_many([*now, *late])
    texts = ["<a x='3'/>", "<b/>", "<a><b/></a>", "<c x='3'/>"]
    with store.writing() as connection:
        execute = connection.exec_driver_sql
        raw: Any = connection.connection.driver_connection
        with raw.cursor() as cursor, cursor.copy("COPY document (document_id, payload) FROM STDIN") as copy:
            for place, text in enumerate(texts):
                copy.write_row((str(place), text.encode()))
        execute("SAVEPOINT here")
        execute(INSERT, ("undone", b"<new/>"))
        execute("SELECT match_waiting()")
        execute("ROLLBACK TO here")
        execute(INSERT, ("deleted", b"<a/>"))
        execute("DELETE FROM document WHERE document_id = 'deleted'")
        execute(INSERT, ("new", b"<new/>"))
        execute("SELECT match_waiting()")
    expected = oracle.match_batch([*texts, "<new/>"]).ids()
    assert notified(store) == dict(zip([*"0123", "new"], expected, strict=True))
    assert letters(store) == []
    assert make(store) == 0


def test_a_delay_that_comes_while_documents_are_matched(postgresql_store: Store) -> None:
    """One INSERT is matched in parts. A subscription that gets a delay between them is notified of all documents."""
    store = postgresql_store
    store.register_many([("x", "/a")])
    install(store)
    insert(store, [Document("0", "<a/>")])
    run(
        store,
        "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS "
        "$$ BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END $$",
    )
    run(store, "CREATE TRIGGER pause AFTER INSERT ON notification FOR EACH STATEMENT EXECUTE FUNCTION pause()")
    large = f"<a><!--{' ' * 4_000_000}--></a>".encode()
    statement = "INSERT INTO document (document_id, payload) VALUES ('1', %s), ('2', %s)"
    with ThreadPoolExecutor(1) as pool:
        with store.writing() as other:
            other.exec_driver_sql("SELECT pg_advisory_xact_lock(1)")
            inserting = pool.submit(run, store, statement, large, large)
            waits = f"{ADVISORY_WAITS} AND objid = 1"
            while not run(store, waits):
                assert not inserting.done()
            store.register_many([("x", "/a")], delay=SOON)
            update(store)
        inserting.result()
    make(store)
    assert told(store) == {("0", "x"): 1, ("1", "x"): 1, ("2", "x"): 1}


def test_a_lock_that_does_not_come(postgresql_store: Store) -> None:
    """The INSERT fails, as the session wants it; a dead letter would lose the notifications."""
    store = postgresql_store
    store.register_many([("a", "/a")])
    install(store)
    with store.writing() as other, pytest.raises(OperationalError, match="lock timeout"), store.writing() as connection:
        # As `update` does while it changes the tables.
        other.exec_driver_sql(f"SELECT pg_advisory_xact_lock({store.namespace.lock(Lock.PATHS)})")
        connection.exec_driver_sql("SET LOCAL lock_timeout = '10ms'")
        connection.exec_driver_sql(INSERT, ("1", b"<a/>"))
    insert(store, [Document("1", "<a/>")])
    assert (notified(store), letters(store)) == ({"1": ["a"]}, [])


def test_a_removed_transformation_has_no_dead_letters(postgresql_store: Store) -> None:
    """Nor is the document to blame, before the tables of matching know of it."""
    store = postgresql_store
    store.register_many([("a", "/a"), ("made", "for $a in /a return $a", "xquery")])
    install(store)
    store.unregister("made")
    insert(store, [Document("1", "<a/>")])
    assert (notified(store), letters(store)) == ({"1": ["a"]}, [])


def test_old_documents(postgresql_store: Store) -> None:
    """Those that were there before the installation satisfy subscriptions, too; whoever may not ask is told so."""
    store = postgresql_store
    store.publish([Document("1", "<a/>")], store.broker())
    store.register_many([("now", "/a"), ("checked", "/a[not(b)]"), ("other", "/b")])
    store.register_many([("late", "/a")], delay=SOON)
    install(store)
    ask = "SELECT subscription_id FROM document, notifications_of(number) ORDER BY subscription_id"
    with store.writing() as connection, pytest.raises(InternalError, match="read-only transaction"):
        connection.exec_driver_sql("SET TRANSACTION READ ONLY")
        connection.exec_driver_sql(ask)
    assert run(store, ask) == [("checked",), ("late",), ("now",)]
    with store.writing() as connection:
        connection.exec_driver_sql("SET TRANSACTION READ ONLY")
        assert len(connection.exec_driver_sql(ask).all()) == 3
    run(store, "CREATE ROLE reader")
    run(store, "GRANT USAGE ON SCHEMA sardonyx TO reader")
    run(store, "GRANT SELECT ON document TO reader")
    with store.writing() as connection, pytest.raises(ProgrammingError, match="permission denied"):
        connection.exec_driver_sql("SET LOCAL ROLE reader")
        connection.exec_driver_sql(ask)
    assert notified(store) == {}


def test_settings_of_sessions(postgresql_store: Store) -> None:
    """Old ways to read and write texts change no answer."""
    store = postgresql_store
    store.register_many([("number", "/a[@x = 5]"), ("range", "/a[@x > 3]"), ("checked", "/a[not(b)]")])
    install(store)
    payload = "\ufeff<?xml version='1.0'?><a x=' 5.0 '/>".encode()
    with store.writing() as connection:
        for setting in ("standard_conforming_strings = off", "bytea_output = escape", "search_path = ''"):
            connection.exec_driver_sql(f"SET LOCAL {setting}")
        statement = INSERT.replace("document ", "sardonyx.document ", 1)
        connection.exec_driver_sql(statement, ("1", payload))
        connection.exec_driver_sql(statement, ("2", b"<?xml version='1.0' encoding='cp1252'?><a x='5'>\xe9</a>"))
    assert notified(store) == {name: ["checked", "number", "range"] for name in "12"}


def test_a_trigger_that_removes_documents(postgresql_store: Store) -> None:
    """What is gone when the statement ends is not matched, and the others are."""
    store = postgresql_store
    store.register_many([("now", "/a")])
    store.register_many([("late", "/a")], delay=SOON)
    install(store)
    run(
        store,
        "CREATE FUNCTION drop_tests() RETURNS trigger LANGUAGE plpgsql AS "
        "$$ BEGIN DELETE FROM document WHERE number = NEW.number; RETURN NULL; END $$",
    )
    run(
        store,
        "CREATE TRIGGER drop_tests AFTER INSERT ON document FOR EACH ROW WHEN (NEW.stream = 'test') "
        "EXECUTE FUNCTION drop_tests()",
    )
    insert(store, [Document("1", "<a/>", "test"), Document("2", "<a/>")])
    assert make(store) == 1
    assert notified(store) == {"2": ["late", "now"]}


def test_a_database_from_another_server(postgresql_store: Store) -> None:
    """Its notifications seem to be from the future, until it is installed again; old positions are refused."""
    store = postgresql_store
    store.register_many([("a", "/a")])
    install(store)
    insert(store, [Document("1", "<a/>")])
    run(store, "UPDATE notification SET transaction = '1000000000000'")
    assert [news.document_id for _, news in listen(store, timeout=0)] == ["1"]
    install(store)
    insert(store, [Document("2", "<a/>")])
    assert [news.document_id for _, news in listen(store, timeout=0)] == ["1", "2"]
    with pytest.raises(SettingsError, match="from the beginning"):
        next(listen(store, Position(1_000_000_000_000, 1), timeout=0))


def test_functions_under_any_search_path(postgresql_store: Store, database: str) -> None:
    """`archive` has tables of our names, and a materialized view is filled with a restricted path."""
    postgresql_store.register_many([("late", "/a[not(b)]")], delay=SOON)
    install(postgresql_store)
    insert(postgresql_store, [Document("1", "<a/>")])
    assert sql(database, "SET search_path = archive", "SELECT sardonyx.match_waiting()") == [(1,)]
    assert sql(database, "CREATE MATERIALIZED VIEW m AS SELECT notifications_of(1)", "TABLE m") == [("late",)]


def test_roles_that_own_nothing(database: str) -> None:
    """The documented privileges suffice to change subscriptions, and SELECT to match and listen."""
    with Store(database, schema="sardonyx") as store:
        install(store)
    sql(
        database,
        "CREATE ROLE editor LOGIN; CREATE ROLE analyst LOGIN; GRANT USAGE ON SCHEMA sardonyx TO editor, analyst",
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA sardonyx TO editor",
        "GRANT USAGE ON ALL SEQUENCES IN SCHEMA sardonyx TO editor",
        "GRANT SELECT ON ALL TABLES IN SCHEMA sardonyx TO analyst",
        "SELECT nextval('sardonyx.notification_number_seq')",
    )
    with Store(database.replace("postgres@", "editor@"), schema="sardonyx") as store:
        store.register_many([("a", "/a")])
        update(store)
        insert(store, [Document("1", "<a/>")])
    with (
        Store(database.replace("postgres@", "analyst@"), schema="sardonyx") as store,
        closing(Matcher(store)) as matcher,
    ):
        assert matcher.match_batch(["<a/>"]).ids() == [["a"]]
        assert [news.document_id for _, news in listen(store, timeout=0)] == ["1"]


def test_a_role_that_cannot_ask_for_a_replay_is_told_that_its_joins_start_empty(database: str) -> None:
    join = "/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]"
    with Store(database, schema="sardonyx") as store:
        store.register_many([("edited", join, "xscl")])
    sql(
        database,
        "CREATE ROLE join_editor LOGIN; GRANT USAGE ON SCHEMA sardonyx TO join_editor",
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA sardonyx TO join_editor",
        "GRANT USAGE ON ALL SEQUENCES IN SCHEMA sardonyx TO join_editor",
        "REVOKE ALL ON sardonyx.sardonyx_join_rebuild FROM join_editor",
    )
    with Store(database.replace("postgres@", "join_editor@"), schema="sardonyx") as store:
        policy = RegistrationPolicy(lambda: Broker().index, rebuilds_joins=True, replays_new_joins=True)
        edited = Registration(store, policy, None, None).run([("edited", join.replace("1 h", "2 h"), "xscl")])
    assert "the documents published before no longer join" in str(edited.warnings)
    assert "lacks the privileges to ask for a replay" in str(edited.warnings)


def test_a_database_in_latin1(server: str) -> None:
    """`install` refuses it before writing; a process matches in a store that exists there."""
    url = empty_database(server, "ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
    with unchanged(url, may_add=False):
        done = CliRunner().invoke(main, ["relational", "install", url])
    assert done.exit_code == 2 and "LATIN1" in done.output
    with Store(store_in_encoding(server, "LATIN1")) as store, closing(Matcher(store)) as matcher:
        store.register_many([("é", "/é[. = 'é']")])
        assert matcher.match_batch(["<é>é</é>"]).ids() == [["é"]]


def test_only_new_paths_are_compared(postgresql_store: Store) -> None:
    """Comparing an old one again would bring back its rows."""
    store = postgresql_store
    store.register_many([("old", "//a")])
    install(store)
    insert(store, [Document("1", "<a><b/></a>")])
    assert run(store, "DELETE FROM path_match RETURNING 1")
    store.register_many([("new", "//b")])
    update(store)
    assert run(store, "SELECT text FROM path_match JOIN linear_path USING (path)") == [("//b",)]


def test_inserts_pass_an_update_that_waits(postgresql_store: Store) -> None:
    """It waits for an open inserter only if it has new paths, and then sees the tag paths of all who passed."""
    store = postgresql_store
    store.register_many([("a", "/a")])
    install(store)
    with ThreadPoolExecutor(2) as pool:
        with store.writing() as slow:
            slow.exec_driver_sql(INSERT, ("slow", b"<a/>"))
            store.register_many([("same path", "/a")])
            with store.writing() as editing:
                editing.exec_driver_sql(
                    "INSERT INTO subscription (subscription_id, query, version) VALUES ('b', '/b', 1)"
                )
            updating = pool.submit(update, store)
            while not run(store, ADVISORY_WAITS):
                assert not updating.done()
            pool.submit(insert, store, [Document("passing", "<b/>")]).result(timeout=60)
        updating.result()
    insert(store, [Document("later", "<b/>")])
    assert notified(store) == {"slow": ["a"], "passing": ["b"], "later": ["b"]}


def test_long_tag_paths_and_long_numbers(postgresql_store: Store) -> None:
    """A path that no B-tree has room for, and a number with more digits than a double."""
    store, number = postgresql_store, "20180326375204011678275"
    store.register_many([("deep", "//*[@k = 1]"), ("long", f"/a/b[1][. = {number}]")])
    install(store)
    deep = "".join(f"<e xmlns='urn:{sha256(bytes(n)).hexdigest()}'>" for n in range(90)) + "<e k='1'/>" + "</e>" * 90
    insert(store, [Document("1", deep), Document("2", f"<a><b>{number}</b></a>")])
    assert (notified(store), letters(store)) == ({"1": ["deep"], "2": ["long"]}, [])
