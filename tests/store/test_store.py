"""The store, on SQLite and on PostgreSQL."""

from __future__ import annotations

import shutil
import sqlite3
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import sqlalchemy as sa

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription, read_documents
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher, population
from sardonyx.store import Delivery, SavedIndex, Store
from sardonyx.store.db.namespace import Lock


def test_registering_reports_as_a_broker_does(store: Store, tmp_path: Path) -> None:
    """What is refused, given twice or never matches is told with its place; the rest is stored."""
    file = tmp_path / "rules.csv"
    file.write_text("id,query,stream\na,/a,\nb,/b[,\na,/a[1],s\nc,/c['\x01'],\nd,/d[text()/e],\n")
    broker = Broker()
    expected, report = broker.register_many(file), store.register_many(file)
    assert report.refused == expected.refused
    assert (report.registered, report.warnings) == (expected.registered, expected.warnings)
    assert len(store) == len(broker)
    again = store.broker()
    assert sorted(again) == sorted(broker)
    assert again.match(Document("1", "<a/>", "s")) == broker.match(Document("1", "<a/>", "s")) == ["a"]


def test_results_that_are_large_together(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A database takes no text of more than a gigabyte, here of 50,000 bytes; all results together may have more."""
    monkeypatch.setattr("sardonyx.store.notifications._TEXT_CHARACTERS", 10_000)
    with Store(tmp_path / "store.db") as store:
        store.engine.dispose()

        @sa.event.listens_for(store.engine, "connect")
        def limit(connection: sqlite3.Connection, _record: object) -> None:
            connection.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, 50_000)

        store.register_many([(f"{number:02}", "<copy>{/a}</copy>", "xquery") for number in range(20)])
        report = store.publish([Document("1", f"<a>{'x' * 9000}</a>")], store.broker())
        assert [each for _, each in store.notifications()] == list(report.notifications)
        assert len(report) == 20


def test_what_a_database_cannot_hold_is_refused(store: Store) -> None:
    """Characters and lengths that PostgreSQL has no place for, the same on SQLite."""
    report = store.register_many([("a\0b", "/a"), ("c" * 1001, "/a"), ("d", "/a"), ("é" * 500, "/a")])
    assert [letter.kind for letter in report.refused] == ["invalid_field"] * 2
    assert len(store) == 2


def test_changes_lead_from_version_to_version(store: Store, tmp_path: Path) -> None:
    """An index that was saved at any time becomes current again."""
    store.register_many([(str(number), f"/a[@k = {number}]") for number in range(10)])
    index = SavedIndex(store, tmp_path / "indexes")
    index.save()
    store.unregister(["1", "2"])
    store.register_many([("2", "/a[@k = 1]"), ("3", "/a[@k = 2]"), ("new", "/a")])
    store.unregister(["new"])
    text = "<x>" + "".join(f"<a k='{number}'/>" for number in range(4)) + "</x>"
    for current in (SavedIndex(store, tmp_path / "indexes"), index):
        assert current.refresh() == store.version == 4
        assert sorted(current.broker) == sorted(store.broker()) == ["0", "2", "3", "4", "5", "6", "7", "8", "9"]
        assert current.broker.match("<a k='1'/>") == ["2"]
        assert current.broker.match("<a k='2'/>") == ["3"]
        assert current.broker.match(text) == []
    index.save()
    assert len(list((tmp_path / "indexes").iterdir())) == 1


def test_publishing_writes_all_or_nothing_once(store: Store) -> None:
    """A document that comes again changes nothing; another one of its id is a dead letter."""
    store.register_many(
        [
            ("a", "/a"),
            (
                "t",
                "for $b in /a/b return $b",
            ),
        ]
    )
    broker = store.broker()
    documents = [Document("1", "<a/>"), Document("1", "<a/>", "s"), Document("2", "<a>"), Document("1", "<a/>")]
    report = store.publish(documents, broker)
    assert (len(report), report.repetitions) == (2, 1)
    assert [letter.kind for letter in report.dead_letters] == ["not_well_formed"]
    report = store.publish([Document("1", "<a/>")], broker)
    assert (len(report), report.repetitions) == (0, 1)
    first, second = store.notifications()
    assert first[1].notification_id != second[1].notification_id
    assert store.notifications(after=first[0]) == [second]


def test_other_content_under_an_id_is_a_revision(store: Store) -> None:
    store.register_many([("all", "/*")])
    first, second, third = (Document("1", f"<a n='{number}'/>") for number in range(3))
    reports = [store.publish(batch, store.broker()) for batch in ([first, second, second], [third, second, first])]
    assert [(len(each), each.repetitions, each.dead_letters) for each in reports] == [(2, 1, ()), (1, 2, ())]
    logged = [each for _, each in store.notifications()]
    assert [each.document_id.partition("#")[:2] for each in logged] == [("1", ""), ("1", "#"), ("1", "#")]
    assert len({each.notification_id for each in logged}) == 3


@pytest.mark.parametrize("is_one_call", [False, True])
def test_equal_records_of_two_files_with_one_name_are_two_documents(store, tmp_path, is_one_call):
    store.register_many([("all", "/*")])
    files = [tmp_path / day / "sales.xml" for day in ("mon", "tue")]
    for file in files:
        file.parent.mkdir()
        file.write_text("<sales>" + "<sale/>" * 8 + "</sales>")
    calls = [list(read_documents(file, record="sale")) for file in files]
    calls = [calls[0] + calls[1]] if is_one_call else calls
    for new, repeated in ((16, 0), (0, 16)):
        reports = [store.publish(each, store.broker()) for each in calls]
        assert (sum(map(len, reports)), sum(each.repetitions for each in reports)) == (new, repeated)
    assert len({each.notification_id for _, each in store.notifications()}) == 16


def test_a_file_repeats_a_document_with_a_stated_id_or_name(store, tmp_path):
    store.register_many([("all", "/*")])
    files = [tmp_path / "a.xml", tmp_path / "b.xml"]
    for file in files:
        file.write_text("<sale/>")
    assert len(store.publish([Document("a.xml", "<sale/>")], store.broker())) == 1
    assert store.publish(read_documents(files[0]), store.broker()).repetitions == 1
    assert [len(store.publish(read_documents(file, name="sale"), store.broker())) for file in files] == [1, 0]


def test_a_join_over_files_needs_their_time(store, tmp_path):
    store.register_many([("twice", "/sale[@n->a] JOIN{a = b, 1 h} /sale[@n->b]", "xscl")])
    (tmp_path / "sale.xml").write_text("<sale n='1'/>")
    with pytest.raises(SettingsError, match="comes from a file"):
        store.publish(read_documents(tmp_path / "sale.xml"), store.broker())


def test_documents_without_an_id(store: Store) -> None:
    """Bytes and text are published as by a broker; other things are refused."""
    store.register_many([("a", "/a")])
    first, second = store.publish([b"<a/>", "<a/>"], store.broker())
    assert first.document_id != second.document_id
    with pytest.raises(TypeError, match="a document must be"):
        store.publish([1], store.broker())  # type: ignore[list-item]


def test_urls(tmp_path: Path) -> None:
    """Files and URLs; other databases are refused."""
    Store(f"sqlite:///{tmp_path}/a.db").close()
    assert (tmp_path / "a.db").exists()
    for url in ("mysql://localhost/a", "sqlite://", "what://"):
        with pytest.raises(SettingsError):
            Store(url)


def test_matching_goes_on_while_subscriptions_change(store: Store) -> None:
    """Every answer is that of some moment: a subscription that stays is always found."""
    store.register_many([("stays", "/a[@k = 'x']"), ("also", "/a[not(b)]")])
    matcher = Matcher(store)
    faults: list[object] = []
    done = threading.Event()

    def match() -> None:
        while not done.is_set():
            found = matcher.match_batch(["<a k='x'/>"]).ids()[0]
            if not {"stays", "also"} <= set(found):
                faults.append(found)

    threads = [threading.Thread(target=match) for _ in range(2)]
    for thread in threads:
        thread.start()
    for number in range(5):
        new = [(f"{number}-{place}", f"/a[@k = '{place}' or @k = 'x']") for place in range(50)]
        store.register_many(new)
        matcher.update()
        assert len(matcher.match_batch(["<a k='x'/>"]).ids()[0]) == 52
        store.unregister(name for name, _ in new)
    done.set()
    for thread in threads:
        thread.join()
    assert matcher.match_batch(["<a k='x'/>"]).ids() == [["also", "stays"]]
    matcher.close()
    assert faults == []


def test_unused_conditions_are_removed(store: Store) -> None:
    """Otherwise a store whose subscriptions come and go would grow for ever."""
    matcher = Matcher(store)
    for number in range(4):
        store.register_many([(str(place), f"/a[@k{number} = '{place}-{number}']/b{place % 7}") for place in range(800)])
        matcher.update()
        store.unregister(str(place) for place in range(1, 800))
        matcher.update()
    with store.reading() as connection:
        left = [
            connection.exec_driver_sql(f"SELECT count(*) FROM {name}").scalar() for name in ("condition", "linear_path")
        ]
    assert left[0] < 1700
    assert matcher.match_batch(["<a k3='0-3'><b0/></a>"]).ids() == [["0"]]
    matcher.close()


def test_what_sql_does_not_match_is_told(store: Store) -> None:
    """Joins, and filters that every document has to be tried on."""
    store.register_many(
        [("join", "//a->x JOIN{x = y, 1 h} //b->y", "xscl"), ("not", "not(/a)"), ("a", "/a"), ("made", "//a", "xquery")]
    )
    for _ in range(2):
        matcher = Matcher(store)
        matcher.update()
        assert [(letter.subscription_id, letter.kind) for letter in matcher.refused] == [("join", "unsupported")]
        assert matcher.population.always_candidates() == 1
        assert matcher.match_batch(["<a/>", "<b/>"]).ids() == [["a", "made"], ["not"]]
        matcher.close()


def test_a_copy_follows_one_store(tmp_path: Path) -> None:
    """A file of DuckDB is kept for the next time, and filled anew for another store."""
    copy = tmp_path / "rules.duckdb"
    for name, query in (("one", "/a"), ("one", "/a"), ("two", "/b")):
        with Store(tmp_path / f"{name}.db") as store:
            store.register_many([(name, query)])
            matcher = Matcher(store, copy)
            assert matcher.match_batch(["<a/>", "<b/>"]).ids() == [[name] * (query == "/a"), [name] * (query == "/b")]
            matcher.close()


def test_documents_do_not_wait_for_other_processes(store: Store) -> None:
    """While somebody else changes the tables for long, the subscriptions before are matched."""
    store.register_many([("before", "/a")])
    matcher = Matcher(store)
    matcher.update()
    store.register_many([("after", "/a")])
    with store.writing() as other:
        if other.dialect.name == "postgresql":
            other.exec_driver_sql(f"SELECT pg_advisory_xact_lock({store.namespace.lock(Lock.MATCHING_TABLES)})")
        assert matcher.match_batch(["<a/>"]).ids() == [["before"]]
    assert matcher.match_batch(["<a/>"]).ids() == [["after", "before"]]
    matcher.close()


def test_an_error_does_not_keep_removed_subscriptions(store: Store) -> None:
    """After an error in the middle of matching, later changes of the store still count."""
    store.register_many([("gone", "//a[not(b)]")])
    matcher = Matcher(store)
    assert matcher.match_batch(["<a/>"]).ids() == [["gone"]]
    with pytest.raises((OverflowError, ValueError)):
        matcher.match_batch(["<a/>"], threads=-1)
    store.unregister("gone")
    store.register_many([("new", "//a[not(c)]")])
    assert matcher.match_batch(["<a/>"]).ids() == [["new"]]
    matcher.close()


@contextmanager
def somebody_writing(store: Store, seconds: float) -> Iterator[None]:
    """Another thread that keeps all others from changing the store, and the tables of matching, for a while."""
    started = threading.Event()

    def write() -> None:
        with store.writing() as other:
            if other.dialect.name == "postgresql":
                other.exec_driver_sql(f"SELECT pg_advisory_xact_lock({store.namespace.lock(Lock.MATCHING_TABLES)})")
            started.set()
            time.sleep(seconds)

    thread = threading.Thread(target=write)
    thread.start()
    started.wait()
    yield
    thread.join()


def test_notifications_are_those_of_the_latest_subscriptions(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Publishing waits for whoever changes the tables, and so does a matcher that has no subscriptions yet."""
    monkeypatch.setattr(population, "_PATIENCE", 0.01)
    store.register_many([("old", "/a"), ("replaced", "/a")])
    matcher = Matcher(store)
    with somebody_writing(store, 0.5):
        assert matcher.match_batch(["<a/>"]).ids() == [["old", "replaced"]]
    store.register_many([("new", "/a"), ("replaced", "/b")])
    store.unregister("old")
    with somebody_writing(store, 0.5):
        report = store.publish([Document("1", "<a/>")], matcher)
    assert [found.subscription_id for found in report] == ["new"]
    matcher.close()


def test_a_store_from_a_backup(tmp_path: Path) -> None:
    """Copies that were made after the backup are made anew."""
    with Store(tmp_path / "store.db") as store:
        store.register_many([("1", "/a")])
        with (
            closing(sqlite3.connect(tmp_path / "store.db")) as source,
            closing(sqlite3.connect(tmp_path / "backup.db")) as backup,
        ):
            source.backup(backup)
        store.register_many([("2", "/a")])
        store.unregister("1")
        SavedIndex(store, tmp_path).save()
        matcher = Matcher(store, tmp_path / "copy.duckdb")
        assert matcher.match_batch(["<a/>"]).ids() == [["2"]]
        matcher.close()
    with Store(tmp_path / "backup.db") as store:
        assert SavedIndex(store, tmp_path).broker.match("<a/>") == ["1"]
        matcher = Matcher(store, tmp_path / "copy.duckdb")
        assert matcher.match_batch(["<a/>"]).ids() == [["1"]]
        matcher.close()


def test_odd_ids_do_not_stop_other_documents(store: Store) -> None:
    """What a database cannot hold is a dead letter; everything beside it is stored."""
    store.register_many([("a", "/a")])
    odd = [Document(name, "<a/>") for name in ("\ud800", "a\0b", "x" * 6000)]
    report = store.publish([*odd, Document("s", "<a/>", stream="\0"), Document("1", "<a/>")], store.broker())
    assert [found.document_id for found in report] == [found.document_id for _, found in store.notifications()] == ["1"]
    assert [letter.kind for letter in report.dead_letters] == ["invalid_field"] * 4
    with store.reading() as connection:
        assert connection.exec_driver_sql("SELECT count(*) FROM dead_letter").scalar() == 4
    assert store.unregister(["\ud800", "a\0b", "a"]) == ["\ud800", "a\0b"]


def test_a_refused_change_leaves_no_former_query(store: Store, tmp_path: Path) -> None:
    """A broker with stricter limits than the store's does not match what was replaced."""
    store.register_many([("1", "/a"), ("2", "/a")])
    index = SavedIndex(store, tmp_path, BrokerSettings(limits=Limits(query_bytes=20)))
    store.register_many([("1", "/b[c = 'longer than twenty bytes']")])
    index.refresh()
    assert [letter.subscription_id for letter in index.refused] == ["1"]
    assert index.broker.match("<a/>") == ["2"]


def test_a_slow_source_keeps_nobody_from_writing(store: Store) -> None:
    """Documents are published while subscriptions are still being read."""
    store.register_many([("a", "/a")])
    broker = store.broker()

    def source() -> Iterator[tuple[str, str]]:
        yield "b", "/b"
        assert len(store.publish([Document("1", "<a/>")], broker)) == 1
        yield "c", "/c"

    assert store.register_many(source()).registered == 2
    assert len(store) == 3


def test_joins_meet_each_document_once(store: Store) -> None:
    """A repetition finds no pair again, and keeps no other document from finding one."""
    store.register_many([("join", "S//order->o[.//sku->a] JOIN{a = b, 1 d} S//ship->s[.//sku->b]", "xscl")])
    broker = store.broker()
    order, ship, later = (
        Document(name, f"<{kind}><sku>1</sku></{kind}>", "S")
        for name, kind in (("1", "order"), ("2", "ship"), ("3", "ship"))
    )
    found = [store.publish(documents, broker) for documents in ([order, order], [order], [order, ship], [ship, later])]
    assert [[pair.documents for pair in report] for report in found] == [[], [], [("1", "2")], [("1", "3")]]
    assert [report.repetitions for report in found] == [1, 1, 1, 1]
    assert len(store.notifications()) == 2


def test_tables_of_others_stay(store: Store) -> None:
    """Also one that has the name through which subscriptions come."""
    with store.writing() as connection:
        connection.exec_driver_sql("CREATE TABLE sardonyx_incoming AS SELECT 7 AS number")
    for _ in range(2):
        store.register_many([("1", "/a")])
        assert store.unregister(["1", "2"]) == ["2"]
    with store.reading() as connection:
        assert connection.exec_driver_sql("SELECT number FROM sardonyx_incoming").scalar() == 7


def test_the_log_of_sqlite_is_moved_into_the_database(tmp_path: Path) -> None:
    """After that the database file alone has everything."""
    with Store(tmp_path / "store.db") as store:
        store.register_many([("a", "/a")])
        store.checkpoint()
        shutil.copy(tmp_path / "store.db", tmp_path / "copy.db")
    with Store(tmp_path / "copy.db") as copy:
        assert len(copy) == 1


@pytest.mark.parametrize(
    ("name", "lacking", "cleared"),
    [
        ("rules.csv", "id,query\ns,//p:a\n", "id,query,stream\ns,/p:a,\n"),
        ("rules.jsonl", '{"id": "s", "query": "//p:a"}', '{"id": "s", "query": "/p:a", "stream": null}'),
    ],
)
def test_a_file_keeps_the_stored_fields_that_it_lacks(tmp_path, name, lacking, cleared):
    def stored():
        with store.reading() as connection:
            return tuple(connection.exec_driver_sql("SELECT query, stream, endpoint, once_per FROM subscription").one())

    file = tmp_path / name
    with Store() as store:
        first = Subscription("s", "/p:a", namespaces={"p": "urn:p"}, stream="public")
        store.register_many([first], delivery=Delivery(endpoint="partner", once_per="/*/@k"))
        file.write_text(lacking)
        assert (store.register_many(file).refused, stored()) == ((), ("//p:a", "public", "partner", "/*/@k"))
        file.write_text(cleared)
        assert (store.register_many(file, delivery=Delivery()).refused, stored()) == ((), ("/p:a", None, None, None))
