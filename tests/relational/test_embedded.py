"""PostgreSQL alone: whoever inserts a document gets the notifications that the oracle gives."""

from __future__ import annotations

import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyarrow as pa
import pytest
from sqlalchemy.exc import OperationalError, ProgrammingError

from sardonyx import Broker, BrokerSettings, Document, Subscription, _core
from sardonyx.errors import SettingsError
from sardonyx.model import notification_id
from sardonyx.relational import install, listen, update
from sardonyx.store import Store
from tests.property.profiles import PROFILE, SEED
from tests.support.generators.documents import generate
from tests.support.generators.pick import RandomPick
from tests.support.generators.populations import NAMESPACES, form
from tests.support.stored_documents import insert, letters, notified, plain


def test_documents_are_matched_where_they_are_inserted(postgresql_store: Store) -> None:
    """Several signatures, namespaces and streams; bad documents and transformations become dead letters."""
    store = postgresql_store
    subscriptions = [
        Subscription("big", "/order[@total > 100]"),
        Subscription("books", "//book[@lang = 'en' and price < 10]/title"),
        Subscription("severe", "//c:info[c:severity='Severe']", namespaces={"c": "urn:cap:1.2"}),
        Subscription("default", "//info[severity='Severe']", namespaces={"": "urn:cap:1.2"}),
        Subscription("any", "//info[severity='Severe'][not(test)]", ignore_namespaces=True),
        Subscription("orders", "/order", stream="orders"),
        Subscription("or", "/order/x = 1 or //book"),
        Subscription("made", "for $b in //book return $b/title", language="xquery"),
    ]
    store.register_many(subscriptions)
    install(store)
    cap = "<alert xmlns='urn:cap:1.2'><info><severity>Severe</severity></info></alert>"
    insert(
        store,
        [
            Document("o1", "<order total='250'/>", "orders"),
            Document("o2", "<order total='1e3'><x>1.0</x></order>"),
            Document("b1", "<order total='5'><book lang='en'><price>9.5</price><title/></book></order>"),
            Document("c1", cap),
            Document(
                "latin", "<?xml version='1.0' encoding='ISO-8859-1'?><order total='101'>é</order>".encode("latin-1")
            ),
            Document("bad", "<order>"),
            Document("odd", "<?xml version='1.0' encoding='klingon'?><order/>"),
        ],
    )
    assert notified(store) == {
        "o1": ["big", "orders"],
        "o2": ["big", "or"],
        "b1": ["books", "or"],
        "c1": ["any", "default", "severe"],
        "latin": ["big"],
    }
    assert sorted(letters(store), key=str) == [("encoding", None), ("not_well_formed", None), ("unsupported", "made")]

    # Later changes count from the next document on.
    store.unregister("big")
    store.register_many([("small", "/order[@total < 10]")])
    update(store)
    insert(store, [Document("o3", "<order total='250'/>"), Document("o4", "<order total='2'/>")])
    assert {name: ids for name, ids in notified(store).items() if name in ("o3", "o4")} == {"o4": ["small"]}


def test_patterns_find_what_the_core_selects() -> None:
    """PostgreSQL compares paths by regular expressions."""
    names = ["a", "{urn:x/y}a", "{urn:x+}a", "{urn:z}b.c"]
    tag_paths = [f"/{one}{end}" for one in names for end in ("", "/text()", *(f"/{two}" for two in names), "/@a")]
    prefixes = {"x": "urn:x/y", "any": "*", "some": ["urn:x*", "urn:z"], "most": ["", "urn:z"], "plus": "urn:x+"}
    steps = ["a", "*", "b.c", *(f"{prefix}:{name}" for prefix in prefixes for name in ("a", "*", "b.c"))]
    queries = [
        f"{start}{step}{end}" for step in steps for start in ("/", "//") for end in ("", "//@a", "/*", "/text()")
    ]
    table = pa.table(
        {"subscription_id": queries, "query": queries, "namespaces": [json.dumps(prefixes)] * len(queries)}
    )
    paths = _core.PathSet(_core.decompose(table)["leaves"]["path"].to_pylist())
    selected = {tuple(pair.values()) for pair in paths.selecting(tag_paths).to_pylist()}
    found = {
        (tag, path)
        for path, pattern in enumerate(paths.patterns())
        for tag, text in enumerate(tag_paths)
        if re.search(pattern, text)
    }
    assert len(selected) > len(queries)
    assert found == selected


def test_paths_meet_tag_paths(postgresql_store: Store) -> None:
    """PostgreSQL pairs those that the core pairs, whichever of the two comes first."""
    store = postgresql_store
    prefixes = {"x": "urn:x/y", "any": "*", "some": ["urn:x*", "urn:z"], "most": ["", "urn:z"]}
    steps = ["a", "*", "b.c_d", *(f"{prefix}:{name}" for prefix in prefixes for name in ("a", "*"))]
    queries = [f"{start}{step}{end}" for step in steps for start in ("/", "//", "//a/", "/*//") for end in ("", "/@a")]
    queries += ["//a/text()", "//*/text()", "//a//*//@*", "//@a"]
    given = [Subscription(query, query, namespaces=prefixes) for query in queries]
    spaces = ("", "xmlns='urn:x/y'", "xmlns='urn:z'")
    texts = [
        f"<a {one} a='1'>x<{name} {two} a='1'><a/></{name}></a>"
        for one in spaces
        for two in spaces
        for name in ("a", "b.c_d")
    ]
    store.register_many(given[::2])
    install(store)
    insert(store, [Document(str(number), text) for number, text in enumerate(texts)])
    store.register_many(given[1::2])
    update(store)
    with store.reading() as connection:
        read = connection.exec_driver_sql
        tag_paths = [text for (text,) in read("SELECT text FROM tag_path")]
        paths = [text for (text,) in read("SELECT DISTINCT text FROM linear_path")]
        asked = "SELECT t.text, l.text FROM path_match AS m JOIN tag_path AS t ON t.tag_path = m.tag_path "
        found = {tuple(row) for row in read(f"{asked} JOIN linear_path AS l ON l.path = m.path")}
    pairs = [tuple(pair.values()) for pair in _core.PathSet(paths).selecting(tag_paths).to_pylist()]
    assert len(pairs) > len(tag_paths)
    assert found == {(tag_paths[tag], paths[path]) for tag, path in pairs}


def test_installing_again_loses_no_notification(postgresql_store: Store) -> None:
    """Documents that are inserted meanwhile are matched with all subscriptions."""
    store = postgresql_store
    store.register_many([("all", "/a"), *((f"s{number}", f"/q[@x{number % 50} = {number}]") for number in range(5000))])
    install(store)
    inserted = 0
    with ThreadPoolExecutor(1) as pool:
        installing = pool.submit(install, store)
        while not installing.done():
            insert(store, [Document(str(inserted), "<a/>")])
            inserted += 1
        installing.result()
    assert notified(store) == {str(number): ["all"] for number in range(inserted)}


def test_installing_again_does_not_wait_for_readers(postgresql_store: Store) -> None:
    """Nor do they wait for it."""
    store = postgresql_store
    install(store)
    with ThreadPoolExecutor(1) as pool, store.reading() as reader:
        reader.exec_driver_sql("SELECT count(*) FROM notification")
        pool.submit(install, store).result(timeout=30)


def test_a_role_needs_only_the_rights_to_insert(postgresql_store: Store) -> None:
    """Its temporary tables do not get in the way, and it cannot make notifications from tables of its own."""
    store = postgresql_store
    store.register_many([("all", "/a")])
    install(store)
    with store.writing() as connection:
        run = connection.exec_driver_sql
        run("CREATE ROLE shop")
        run("GRANT USAGE ON SCHEMA sardonyx TO shop")
        run("GRANT INSERT ON document TO shop")
        run("GRANT USAGE ON SEQUENCE document_number_seq TO shop")
        run("SET LOCAL ROLE shop")
        run("CREATE TEMPORARY TABLE condition (nothing text)")
        run("INSERT INTO document (document_id, payload) VALUES ('1', '<a/>')")
    assert (notified(store), letters(store)) == ({"1": ["all"]}, [])
    with store.writing() as connection, pytest.raises(ProgrammingError, match="permission denied for function"):
        run = connection.exec_driver_sql
        run("SET LOCAL ROLE shop")
        run("CREATE TEMPORARY TABLE forged (number bigint)")
        run("CREATE TRIGGER forge AFTER INSERT ON forged FOR EACH ROW EXECUTE FUNCTION publish_document()")


def test_listening_needs_the_installation(postgresql_store: Store, tmp_path: Path) -> None:
    """Both errors say what to do."""
    with pytest.raises(SettingsError, match="relational install"):
        next(listen(postgresql_store, timeout=0))
    with Store(tmp_path / "store.db") as store, pytest.raises(SettingsError, match=r"Store\.notifications"):
        next(listen(store, timeout=0))


def test_notifications_vanish_with_their_document(postgresql_store: Store) -> None:
    """A transaction that is rolled back notifies nobody."""
    store = postgresql_store
    store.register_many([("all", "/a")])
    install(store)
    with pytest.raises(ZeroDivisionError), store.writing() as connection:
        connection.exec_driver_sql("INSERT INTO document (document_id, payload) VALUES ('1', '<a/>')")
        assert connection.exec_driver_sql("SELECT count(*) FROM notification").scalar() == 1
        raise ZeroDivisionError
    assert notified(store) == {}


def test_sessions_do_not_wait_for_each_other(postgresql_store: Store) -> None:
    """Two insert the first documents of a kind at once, also where one sees the database as it was before."""
    store = postgresql_store
    store.register_many([("all", "/a"), ("x", "/a[@x = '1']")])
    install(store)
    statement = "INSERT INTO document (document_id, payload) VALUES (%s, %s)"
    with store.writing() as first, store.writing() as second:
        second.exec_driver_sql("SET LOCAL lock_timeout = '10s'")
        first.exec_driver_sql(statement, ("1", b"<a x='1'/>"))
        second.exec_driver_sql(statement, ("2", b"<a x='1'/>"))
    with store.engine.connect().execution_options(isolation_level="REPEATABLE READ") as early, early.begin():
        early.exec_driver_sql("SELECT count(*) FROM document")
        insert(store, [Document("3", "<a x='1'><b/></a>")])
        early.exec_driver_sql(statement, ("4", b"<a x='1'><b/></a>"))
    assert notified(store) == {number: ["all", "x"] for number in "1234"}


def test_a_former_view_of_the_paths_is_refused(postgresql_store: Store) -> None:
    """Otherwise later documents of the same kind would miss the subscriptions that came meanwhile."""
    store = postgresql_store
    install(store)
    with store.engine.connect().execution_options(isolation_level="REPEATABLE READ") as early, early.begin():
        early.exec_driver_sql("SELECT count(*) FROM document")
        store.register_many([("all", "/a")])
        update(store)
        with pytest.raises(OperationalError, match="could not serialize"):
            early.exec_driver_sql("INSERT INTO document (document_id, payload) VALUES ('1', '<a/>')")
    insert(store, [Document("2", "<a/>")])
    assert notified(store) == {"2": ["all"]}


@pytest.mark.parametrize("encoding", ["US-ASCII", "cp1252", "windows-1251", "gb2312", "Shift_JIS", "koi8-r"])
def test_encodings(postgresql_store: Store, encoding: str) -> None:
    """The names that XML has for them, and not only those of PostgreSQL."""
    store = postgresql_store
    store.register_many([("all", "/a")])
    install(store)
    insert(store, [Document("1", f"<?xml version='1.0' encoding='{encoding}'?><a/>")])
    assert (notified(store), letters(store)) == ({"1": ["all"]}, [])


def test_a_listener_misses_nothing(postgresql_store: Store) -> None:
    """It gets what was there, goes on behind a position, and waits for transactions that began earlier."""
    store = postgresql_store
    store.register_many([("all", "/a")])
    install(store)
    insert(store, [Document("1", "<a/>"), Document("2", "<a/>")])
    first, second = listen(store, timeout=0)
    assert (first[1].document_id, second[1].document_id) == ("1", "2")
    assert first[1].notification_id == notification_id("1", "all")
    assert [news.document_id for _, news in listen(store, first[0], timeout=0)] == ["2"]
    with store.writing() as slow:
        slow.exec_driver_sql("INSERT INTO document (document_id, payload) VALUES ('slow', '<a/>')")
        insert(store, [Document("fast", "<a/>")])
        assert not list(listen(store, second[0], timeout=0))
    assert [news.document_id for _, news in listen(store, second[0], timeout=0)] == ["slow", "fast"]


def test_random_filters(postgresql_store: Store) -> None:
    """Where PostgreSQL has to evaluate a query itself, the answers are those of libxml2, which the core follows."""
    store = postgresql_store
    install(store)
    oracle = Broker(BrokerSettings(matcher="naive"))
    for number in range(max(3, PROFILE.populations // 8)):
        pick = RandomPick(SEED + number)
        given = [Subscription(f"s{place}", form(pick).text(), namespaces=NAMESPACES) for place in range(100)]
        oracle.register_many(given)
        store.register_many(given)
        update(store)
        texts = [plain(generate(pick).text) for _ in range(10)]
        documents = [Document(f"{number}-{place}", text) for place, text in enumerate(texts)]
        insert(store, documents)
        found = notified(store)
        for document, expected in zip(documents, oracle.match_batch(documents).ids(), strict=True):
            got = found.get(document.document_id, [])
            for name in set(got) ^ set(expected):
                query = next(one.query for one in given if one.subscription_id == name)
                pytest.fail(f"{'wrong' if name in got else 'missing'}: {query} on {document.payload!r}")
