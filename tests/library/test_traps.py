"""A call that is valid, but probably a mistake, gets a message that names the cause."""

import re
import time
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.errors import NotWellFormedError, SubscriptionError, SubscriptionFileError

ALARM = "/order[@id->a] NOT FOLLOWED BY{a = b, 15 min} /ack[@order->b]"
ORDER = "<order id='1'/>"
PAST = datetime(2026, 5, 4)


def alarming():
    broker = Broker()
    broker.register("unanswered", ALARM, language="xscl")
    return broker


@pytest.fixture(params=["EAST-13", "WEST+11"])
def local_zone(request, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", request.param)
        time.tzset()
        yield
    time.tzset()


def table_at(moment):
    return pa.table({"payload": [ORDER], "timestamp": pa.array([moment])})


@pytest.mark.parametrize(
    "publish",
    [
        lambda broker: broker.publish(ORDER, timestamp=datetime.now()),
        lambda broker: broker.publish_many([Document("o1", ORDER, timestamp=datetime.now())]),
        lambda broker: broker.publish_batch(table_at(datetime.now())),
        lambda broker: (broker.publish(ORDER), broker.publish_batch(table_at(PAST + timedelta(hours=9))))[1],
    ],
)
def test_a_timestamp_without_a_zone_that_meets_the_real_clock_is_refused(local_zone, caplog, publish):
    broker = alarming()
    assert [len(publish(broker).dead_letters) for _ in range(2)] == [1, 1]
    assert ["has no time zone" in each and "Broker(time_zone=" in each for each in caplog.messages] == [True]


@pytest.mark.parametrize("advance", [Broker.advance, Broker.advance_batch])
def test_an_advance_without_a_zone_that_meets_the_real_clock_raises(local_zone, advance):
    broker = alarming()
    broker.publish(ORDER)
    with pytest.raises(ValueError, match="has no time zone"):
        advance(broker, datetime.now())
    assert len(broker.advance(datetime.now() + timedelta(days=30))) == 1  # overdue in every zone


def test_a_replay_without_zones_and_times_without_joins_get_no_warning(caplog):
    broker = alarming()
    broker.publish(ORDER, timestamp=PAST)
    broker.publish_batch(table_at(PAST))
    assert len(broker.advance(PAST + timedelta(days=1))) == 2
    Broker().publish(ORDER, timestamp=datetime.now())
    assert caplog.messages == []


@pytest.mark.parametrize("is_table", [False, True])
@pytest.mark.parametrize(("zone", "is_warned"), [("", True), ("Z", False), ("+09:00", False)])
def test_a_time_without_a_zone_inside_a_document_is_refused(caplog, is_table, zone, is_warned):
    broker = Broker(BrokerSettings(joins={"timestamps": {"shop": "/*/@at"}}))
    broker.register("unanswered", ALARM, language="xscl")
    order = f"<order id='1' at='{datetime.now(UTC) - timedelta(hours=5):%FT%T}{zone}'/>"
    broker.publish_batch({"payload": [order], "stream": ["shop"]} if is_table else [Document("o1", order, "shop")])
    assert ["has no time zone" in message for message in caplog.messages] == [True] * is_warned


def fired(report):
    return [each.document_id for each in report]


@pytest.mark.parametrize("timestamp", [None, PAST.replace(tzinfo=UTC)])
def test_durations_add_up_from_the_time_of_the_documents(caplog, timestamp):
    broker = alarming()
    assert fired(broker.advance(timedelta(days=9))) == []
    broker.publish(ORDER, document_id="first", timestamp=timestamp)
    assert fired(broker.advance(timedelta(minutes=10))) == []
    broker.publish("<order id='2'/>", document_id="second", timestamp=timestamp and timestamp + timedelta(minutes=10))
    assert fired(broker.advance(timedelta(minutes=10))) == ["first"]
    assert broker.advance_batch(timedelta(minutes=10)).notifications["document_id"].to_pylist() == ["second"]
    assert (fired(broker.advance(timedelta.max)), caplog.messages) == ([], [])


def test_a_duration_counts_from_the_real_clock_for_undated_documents(monkeypatch):
    broker, later_ns = alarming(), time.time_ns() + 20 * 60 * 10**9
    broker.publish(ORDER, document_id="first")
    monkeypatch.setattr(time, "time_ns", lambda: later_ns)
    assert fired(broker.advance(timedelta(0))) == ["first"]


def test_the_clock_goes_on_after_a_duration(monkeypatch):
    broker, later_ns = alarming(), time.time_ns() + 20 * 60 * 10**9
    broker.publish("<other/>")
    broker.advance(timedelta(days=1))
    broker.publish(ORDER, document_id="first")
    monkeypatch.setattr(time, "time_ns", lambda: later_ns)
    assert fired(broker.publish("<ack order='1'/>")) == ["first"]


def test_advance_refuses_other_times():
    with pytest.raises(ValueError, match="for a time in the past, give a datetime"):
        alarming().advance(timedelta(minutes=-1))
    with pytest.raises(TypeError, match="it must be a datetime or a timedelta"):
        alarming().advance(60)


@pytest.mark.parametrize("method", ["save", "save_state"])
@pytest.mark.parametrize("name", ["rules.yaml", "rules.CSV", "rules.txt.gz", "rule.xq"])
def test_saving_spares_a_file_of_subscriptions(tmp_path, method, name):
    (file := tmp_path / name).write_text("# Agreed with the sales team.\n")
    with pytest.raises(SubscriptionFileError, match="would destroy this file of subscriptions"):
        getattr(alarming(), method)(file)
    assert file.read_text() == "# Agreed with the sales team.\n"


@pytest.mark.parametrize("method", ["save", "save_state"])
def test_saving_under_such_a_name_still_works_with_a_warning(tmp_path, caplog, method):
    broker, file = alarming(), tmp_path / "saved.json"
    file.touch()
    for _ in range(2):
        getattr(broker, method)(file)
    assert file.read_bytes().startswith(b"SDX")
    (message,) = caplog.messages
    assert "is now a binary file" in message


@pytest.mark.parametrize("is_bulk", [False, True])
@pytest.mark.parametrize(
    ("fields", "words"),
    [
        (("/order[@total > 100]", "big-orders"), "look swapped"),
        (("order[@total > 100]", "big"), "look swapped"),
        (("/alerts/big", "/order"), None),
        (("a", "/order/customer/text()"), None),
        (("a", "/order/customer/text()", "xquery"), None),
        (("a", "order"), None),
        (("a", "/route[. = 'Bern->Basel']"), None),
        (("a", "shop/a[@k->a] FOLLOWED BY{a = b, 1 h} shop/b[@k->b]", "xscl"), None),
    ],
)
def test_a_likely_mistake_in_a_valid_subscription_is_logged_once(caplog, is_bulk, fields, words):
    broker = Broker()
    for _ in range(2):
        broker.register_many([("plain", "/a"), fields]) if is_bulk else broker.register(Subscription(*fields))
    assert fields[0] in broker
    assert [words in message for message in caplog.messages] == ([] if words is None else [True])


@pytest.mark.parametrize(
    ("name", "query", "words"),
    [
        ("/order[@total > 100]", "big orders", "look swapped"),
        ("a", "for $o in /order return <paid/>", "needs the language `xquery`"),
        ("a", "<titles>{//title}</titles>", "needs the language `xquery`"),
        ("a", "let $o := /order return $o", "valid in the language 'xpath3'"),
        ("a", "/order[@a == 1 && @b == 2]", "XPath writes `=`, `and` and `or`"),
        ("a", "//{urn:a}title", "bind the prefix"),
        ("a", ALARM, "needs the language `xscl`"),
    ],
)
def test_a_refusal_names_the_likely_cause(name, query, words):
    with pytest.raises(SubscriptionError, match=words):
        Broker().register(name, query)
    assert words in Broker().register_many([(name, query)]).refused[0].message


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
@pytest.mark.parametrize(
    ("query", "words", "has_them"),
    [
        ("item", "begin the path with `//`", True),
        ("./item[@kind]", "begin the path with `//`", True),
        ("/nothing", "begin the path with `//`", False),
        ("/order[item = Tea]", "write `'Tea'`", True),
        ("/order[Tea = item]", "write `'Tea'`", True),
        ("/order[item = Coffee]", "without quotes", False),
    ],
)
def test_explain_names_the_habits_of_lxml(language, query, words, has_them):
    explanation = Broker().explain(Subscription("a", query, language), "<order><item kind='drink'>Tea</item></order>")
    assert (explanation.matched, words in str(explanation)) == (False, has_them)


@pytest.mark.parametrize("method", ["load", "open"])
def test_loading_on_an_instance_is_logged(tmp_path, caplog, method):
    alarming().save(tmp_path / "index.sdx")
    assert (list(getattr(Broker, method)(tmp_path / "index.sdx")), caplog.messages) == (["unanswered"], [])
    broker = Broker()
    assert (list(getattr(broker, method)(tmp_path / "index.sdx")), list(broker)) == (["unanswered"], [])
    (message,) = caplog.messages
    assert f"broker = Broker.{method}(...)" in message


@pytest.mark.parametrize(
    ("text", "words"),
    [("inbox/order.xml", "give a file as a pathlib.Path"), ("{}", "Broker(json=True)"), ("<a>&</a>", '"repair": True')],
)
def test_an_unreadable_text_gets_the_remedy_in_python(caplog, text, words):
    with pytest.raises(NotWellFormedError, match=re.escape(words)):
        Broker().match(text)
    Broker().publish(text)
    assert words in caplog.text


def test_a_column_that_is_ignored_because_of_its_name_is_logged(caplog):
    broker = alarming()
    broker.publish_batch({"payload": [ORDER], "document_id": ["o1"], "id": [7], "customer": ["Ada"]})
    assert caplog.messages == []
    broker.publish_batch({"payload": [ORDER], "Timestamp": [PAST]})
    (warning,) = caplog.messages
    assert "'Timestamp'" in warning


@pytest.mark.parametrize("in_bulk", [False, True])
@pytest.mark.parametrize(
    ("result", "message"),
    [
        ("<n>Dear $o/i</n>", "copies '$o/i'"),
        ("<n id='$o/@id'/>", "copies '$o/@id'"),
        ("<n>count(//i)</n>", "copies 'count(//i)'"),
        ("$o/@id", "write string(@name)"),
        ("for $i in $o/i return <n>{$i/text()}</n>", None),
        ("<n id='{$o/@id}'>$5 or ${$o/i[1]/text()}, see https://example.org</n>", None),
        ("for $i in $o/i return <n><i>{$i/text()}</i><sum>{$o/sum/text()}</sum></n>", None),
        ("<n>{$o//text()}</n>", None),
        ("(: <n>$o/i</n> :) <n unit='$usd'>{$o/i}<u>//cdn.example/x</u><m>in $m</m></n>", None),
        ("string-join($o/i/text(), ', ')", None),
    ],
)
def test_a_transformation_whose_result_is_probably_not_meant(caplog, in_bulk, result, message):
    broker, subscription = Broker(), Subscription("t", f"for $o in /order return {result}", "xquery")
    broker.register_many([Subscription("f", "/order"), subscription]) if in_bulk else broker.register(subscription)
    broker.publish("<order id='7'><i>1</i><i>2</i><sum>12.50</sum></order>")
    assert [message in logged for logged in caplog.messages] == [True] * bool(message)
