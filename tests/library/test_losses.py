"""A broker logs each kind of loss once, through whichever method it happens, and the runners do not repeat it."""

import ast
import logging
import threading
import warnings
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pyarrow as pa
import pytest

import sardonyx
from sardonyx import Broker, BrokerSettings, Document, Subscription, read_documents
from sardonyx.broker import QuietBroker
from sardonyx.errors import CostLimitError, NotWellFormedError, QuerySyntaxError

START = datetime(2026, 5, 4, tzinfo=UTC)
JOIN = "/order[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ack[@order->b]"
COSTLY = "//a[count(//a[count(//a) > 1]) > count(//b) + @n]"
LARGE = "<r>" + "<a n='1'/>" * 200 + "</r>"


@pytest.fixture
def said(caplog):
    """A function that gives all messages so far: those of the log, and Python's warnings."""
    with warnings.catch_warnings(record=True) as warned, caplog.at_level(logging.WARNING, "sardonyx"):
        warnings.simplefilter("always")
        yield lambda: [*caplog.messages, *(str(each.message) for each in warned)]


def table_of(documents):
    names = ("document_id", "payload", "stream", "timestamp")
    return pa.table({name: [getattr(each, name) for each in documents] for name in names})


PUBLISHING = {
    "publish": (lambda broker, documents: [broker.publish(each) for each in documents], "PublishReport.dead_letters"),
    "publish_many": (lambda broker, documents: broker.publish_many(documents), "PublishReport.dead_letters"),
    "publish_batch": (lambda broker, documents: broker.publish_batch(documents), "PublishTables.dead_letters"),
    "publish_batch, table": (lambda broker, some: broker.publish_batch(table_of(some)), "PublishTables.dead_letters"),
}
MATCHING = {
    "match_batch": (lambda broker, documents: broker.match_batch(documents), "MatchReport.errors"),
    "match_batch, table": (lambda broker, documents: broker.match_batch(table_of(documents)), "MatchReport.errors"),
}
METHODS = PUBLISHING | MATCHING


@pytest.mark.parametrize("method", METHODS)
@pytest.mark.parametrize(
    ("query", "payload", "words"),
    [
        ("/order", "<order>Tea & milk</order>", "documents that could not be read"),
        ("/order", None, "documents that could not be read"),
        (COSTLY, LARGE, "is undecided"),
    ],
    ids=["malformed", "missing", "undecided"],
)
def test_a_lost_document_is_logged_once(said, method, query, payload, words):
    broker = Broker(BrokerSettings(limits={"cost_limit": 1000}))
    broker.register("one", query)
    before, (call, place) = said(), METHODS[method]
    for _ in range(2):
        call(broker, [Document("good", "<order/>"), Document("bad", payload), Document("worse", payload)])
    (message,) = (each for each in said() if each not in before)
    assert words in message and "document 'bad'" in message and place in message


@pytest.mark.parametrize("method", PUBLISHING)
@pytest.mark.parametrize(
    ("joins", "lost", "words"),
    [
        ({}, Document("bad", "<ack order='1'/>", timestamp=START - timedelta(seconds=61)), "too late"),
        ({}, Document("bad", "<ack order='1'/>", timestamp=START.replace(year=3000)), "too far ahead"),
        ({"timestamps": {"shop": "/*/@at"}}, Document("bad", "<ack order='1'/>", "shop"), "without a valid timestamp"),
        ({"state_bytes": 20_000}, Document("bad", f"<order id='2'>{'x' * 50_000}</order>", None, START), "no room"),
        ({}, Document("bad", "<ack order='1'>", timestamp=START), "could not be read"),
    ],
    ids=["late", "ahead", "undatable", "full", "malformed"],
)
def test_a_document_that_joins_refuse_is_logged_once(said, method, joins, lost, words):
    broker, (call, place) = Broker(BrokerSettings(joins=joins)), PUBLISHING[method]
    broker.register("unanswered", JOIN, language="xscl")
    call(broker, [Document("o1", "<order id='1'/>", timestamp=START), lost])
    call(broker, [lost])
    (message,) = said()
    assert words in message and "document 'bad'" in message and place in message


@pytest.mark.parametrize("method", ["advance", "advance_batch"])
def test_a_result_that_fails_at_its_deadline_is_logged_once(said, method):
    broker = Broker()
    query = "SELECT <r>{xs:integer($o/@n)}</r> FROM /order->o[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ack[@order->b]"
    broker.register("failing", query, language="xscl")
    for day in (0, 1):
        broker.publish(f"<order id='{day}' n='x'/>", document_id=f"o{day}", timestamp=START + timedelta(days=day))
        assert len(getattr(broker, method)(timedelta(hours=2)).dead_letters) == 1
    (message,) = said()
    assert "is undecided" in message and "'failing'" in message


@pytest.mark.parametrize("method", ["publish_many", "publish_batch", "match_batch"])
def test_a_missing_file_is_logged_once(said, tmp_path, method):
    broker = Broker()
    for documents in (
        read_documents(tmp_path / "typo.xml"),
        [tmp_path / "typo.xml"],
        read_documents(tmp_path / "*.xm"),
    ):
        report = getattr(broker, method)(documents)
        assert len(report.errors if method == "match_batch" else report.dead_letters) == report.documents == 1
    (message,) = said()
    assert "typo.xml" in message and "No such file" in message


def test_a_value_that_a_field_cannot_read_is_logged_once(said):
    broker = Broker()
    for _ in range(2):
        broker.match_batch(
            [Document("good", "<a n='1'/>"), Document("bad", "<a n='x'/>")], fields={"n": ("/a/@n", "int")}
        )
    (message,) = said()
    assert "document 'bad'" in message and "MatchReport.field_errors" in message


@pytest.mark.parametrize("method", ["match", "transform", "results", "groups", "match_batch"])
@pytest.mark.parametrize("way", ["register", "register_many", "open", "load"])
def test_joins_that_a_call_does_not_run_are_logged_once(said, tmp_path, method, way):
    broker, both = Broker(), [Subscription("unanswered", JOIN, "xscl"), Subscription("orders", "/order")]
    if way == "register":
        broker.register(both[0])
    elif way == "open":
        broker = Broker.open(both)
    else:
        broker.register_many(both)
    if way == "load":
        broker.save(tmp_path / "index.sdx")
        broker = Broker.load(tmp_path / "index.sdx")
    broker.publish(b"<order id='1'/>")
    broker.explain("unanswered", b"<order id='1'/>")
    assert said() == []
    for _ in range(2):
        getattr(broker, method)([b"<order id='1'/>"] if method == "match_batch" else b"<order id='1'/>")
        broker.register("another", JOIN, language="xscl", keep_state=True)
    (message,) = said()
    assert f"Broker.{method} does not run joins" in message and "'unanswered'" in message


def test_a_join_that_was_removed_is_no_loss(said):
    broker = Broker()
    broker.register("unanswered", JOIN, language="xscl")
    broker.unregister("unanswered")
    assert (broker.match(b"<order/>"), said()) == ([], [])


REGISTERING = {
    "tuples": lambda broker, rows: broker.register_many(list(rows.items())),
    "dict": lambda broker, rows: broker.register_many(rows),
    "table": lambda broker, rows: broker.register_many(pa.table({"id": list(rows), "query": list(rows.values())})),
}


@pytest.mark.parametrize("way", REGISTERING)
@pytest.mark.parametrize(
    ("query", "words", "place"),
    [
        ("//area[name = 'Miller's Bay']", "subscriptions that were refused: 2", "RegisterReport.refused"),
        ("//entry[@date > '2026-01-01']", "subscriptions that were refused: 2", "RegisterReport.refused"),
        ("//entry[false()]", "can never match: 2", "RegisterReport.warnings"),
        ("//item[//price > 5]", "may mislead", "RegisterReport.warnings"),
    ],
)
def test_a_lost_subscription_is_logged_once(said, way, query, words, place):
    broker = Broker()
    for _ in range(2):
        REGISTERING[way](broker, {"good": "/a", "bad": query, "worse": query})
    (message,) = said()
    assert words in message and "subscription 'bad'" in message and place in message


@pytest.mark.parametrize("query", ["/a[", "//entry[@date > '2026-01-01']"])
def test_open_warns_and_does_not_log_as_well(said, query):
    broker = Broker.open({"bad": query})
    assert len(said()) == 1
    broker.register_many({"worse": query})
    assert len(said()) == 2


def test_left_out_files_and_a_dropped_state_are_losses_of_their_own(said, tmp_path):
    (tmp_path / "queries.txt").write_text("/a\n")
    (tmp_path / "queries.doc").write_text("/b\n")
    broker = Broker()
    broker.register("unanswered", JOIN, language="xscl")
    broker.publish("<order id='1'/>")
    for window in ("2 h", "3 h"):
        broker.register_many(tmp_path)
        broker.register_many([("unanswered", JOIN.replace("1 h", window), "xscl")])
    left_out, restarted = said()
    assert "queries.doc" in left_out and "starts with an empty state" in restarted


def test_a_call_that_raises_or_warns_does_not_log_as_well(said):
    broker = Broker(BrokerSettings(limits={"cost_limit": 1000}))
    broker.register("costly", COSTLY)
    before = said()
    for call, error in [
        (lambda: broker.register("bad", "/a["), QuerySyntaxError),
        (lambda: broker.match("<a>"), NotWellFormedError),
        (lambda: broker.match(LARGE), CostLimitError),
    ]:
        with pytest.raises(error):
            call()
    broker.register("never", "//entry[false()]")
    assert len(said()) == len(before) + 1


def test_each_kind_and_each_broker_has_its_own_message(said):
    for _ in range(2):
        broker = Broker()
        broker.register("unanswered", JOIN, language="xscl")
        late = Document("late", "<ack order='1'/>", timestamp=START - timedelta(days=1))
        broker.publish_many([Document("o1", "<order id='1'/>", timestamp=START), late, "<a>"], together=False)
    assert [message.partition(":")[0] for message in said()] == 2 * [
        "documents that could not be read",
        "documents that came too late for joins",
    ]


def test_threads_log_one_message_together(said):
    broker, barrier = Broker(), threading.Barrier(8)
    threads = [threading.Thread(target=lambda: (barrier.wait(), broker.publish("<a>"))) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(said()) == 1


def test_a_dead_letter_of_match_batch_has_the_id_or_else_the_row():
    report = Broker().match_batch(["<a/>", Document("orders/7.xml", "<a>"), "<b>"])
    assert [each.document_id for each in report.dead_letters(["a", "b", "c"])] == ["b", "c"]
    assert [each.document_id for each in report.dead_letters()] == ["orders/7.xml", "2"]


def test_a_store_and_its_matchers_log_each_loss_once(said, tmp_path):
    from sardonyx.relational import Matcher
    from sardonyx.store import SavedIndex, Store

    with Store() as store:
        store.register_many({"good": "/a", "bad": "/a["})
        matcher = Matcher(store)
        for number, publisher in enumerate((store.broker(), SavedIndex(store, tmp_path).broker, matcher)):
            store.publish([Document(f"d{number}", "<a>")], publisher)
        for _ in range(2):
            store.publish([Document("\0", "<a/>")], matcher)
        matcher.close()
    assert [message.partition(":")[0] for message in said()] == [
        "subscriptions that were refused",
        *3 * ["documents that could not be read"],
        "documents or notifications that the store has refused",
    ]


def test_the_broker_of_runners_logs_nothing(said):
    broker = QuietBroker()
    broker.register_many([("bad", "/a["), ("/swapped", "a"), ("unanswered", JOIN, "xscl")])
    broker.publish_many(["<a>", Document("o1", "<order id='1'/>", timestamp=datetime.now())])
    broker.match_batch(["<a>"])
    assert said() == []


def test_runners_make_only_quiet_brokers():
    """The exceptions hand the broker to the user's program, which gets nothing but reports."""
    package, found = Path(sardonyx.__file__).parent, set()
    for file in package.rglob("*.py"):
        if "Broker" in (source := file.read_text(encoding="utf-8")) and "sardonyx.broker" in source:
            calls = (ast.unparse(node.func) for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call))
            if not {"Broker", "Broker.load", "Broker.open"}.isdisjoint(calls):
                found.add(file.relative_to(package).as_posix())
    assert found == {"routing/network.py", "routing/router.py", "store/store.py"}
