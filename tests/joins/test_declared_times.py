"""Event times that documents state: one XPath for all, time zones, and times that cannot be read."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Subscription
from sardonyx.errors import IndexFormatError, SettingsError

UNANSWERED = "//sent[@id->a] NOT FOLLOWED BY{a = b, 0 s TO 90 min} //ack[@id->b]"


def alarming(settings=None, **options):
    broker = Broker(None if settings is None else BrokerSettings(joins=JoinSettings(**settings)), **options)
    broker.register("unanswered", UNANSWERED, language="xscl")
    return broker


def event(name, time, key=1):
    return f"<{name} id='{key}' at='{time}'/>"


def in_stream(stream, *payloads):
    return [Document(f"{stream}-{payload}", payload, stream) for payload in payloads]


def alarms(broker, *reports):
    return [each.key[0] for report in (*reports, broker.advance(timedelta(days=9))) for each in report]


LATE_REPLY = [event("sent", "2026-05-04T09:00:00Z"), event("ack", "2026-05-07T09:00:00Z")]


@pytest.mark.parametrize("stream", [None, "shop"])
def test_one_xpath_gives_the_time_of_all_documents(caplog, tmp_path, stream):
    broker = alarming(timestamp="/*/@at")
    broker.save(tmp_path / "index.sdx")
    assert alarms(broker, broker.publish_many(in_stream(stream, *LATE_REPLY))) == ["1"]
    loaded = Broker.load(tmp_path / "index.sdx", timestamp="/*/@at")
    tables = loaded.publish_batch({"payload": LATE_REPLY, "stream": [stream] * 2})
    assert tables.notifications["due"].to_pylist() == [datetime(2026, 5, 4, 10, 30, tzinfo=UTC)]
    assert caplog.messages == []


def test_a_given_timestamp_and_the_xpath_of_a_stream_prevail():
    broker = alarming({"timestamps": {"lab": "/*/@seen"}}, timestamp="/*/@at")
    broker.publish("<sent id='1' at='2020-01-01'/>", timestamp=datetime(2026, 5, 1, tzinfo=UTC))
    broker.publish("<sent id='2' at='2020-01-01' seen='2026-05-01T00:10:00Z'/>", stream="lab")
    assert [f"{each.due:%F %R}" for each in broker.advance(timedelta(days=1))] == [
        "2026-05-01 01:30",
        "2026-05-01 01:40",
    ]


@pytest.mark.parametrize(
    ("xpath", "options"), [("/*/s:at", {"namespaces": {"s": "urn:s"}}), ("/*/at", {"ignore_namespaces": True})]
)
def test_the_xpath_has_the_namespaces_of_the_broker(xpath, options):
    broker = alarming(timestamp=xpath, **options)
    broker.publish("<sent id='1'><at xmlns='urn:s'>2026-05-01T00:00:00Z</at></sent>")
    assert [each.due for each in broker.advance(timedelta(days=1))] == [datetime(2026, 5, 1, 1, 30, tzinfo=UTC)]


@pytest.mark.parametrize("subscription", ["unanswered", Subscription("trial", UNANSWERED, "xscl")])
def test_explain_reads_the_declared_time(subscription):
    assert alarming(timestamp="/*/@at").explain(subscription, *LATE_REPLY).matched
    assert not alarming().explain(subscription, *LATE_REPLY).matched


@pytest.mark.parametrize(
    ("settings", "options", "words"),
    [
        (None, {"timestamp": "/*/@"}, "the timestamp: "),
        (None, {"timestamp": datetime.now(UTC)}, "must be the XPath"),
        (None, {"timestamp": "/*/@at", "time_zone": "Berlin"}, "a name such as Europe/Berlin"),
        (None, {"time_zone": "Berlin"}, "a name such as Europe/Berlin"),
    ],
)
def test_a_wrong_declaration_is_refused(settings, options, words):
    with pytest.raises(SettingsError, match=words):
        alarming(settings, **options)


@pytest.mark.parametrize("is_table", [False, True])
@pytest.mark.parametrize(
    ("declared", "stream", "is_refused"),
    [("shop", None, True), ("*", None, True), ("*", "shop", True), ("shops", "Shop", True), ("shop", "mail", False)],
)
def test_a_document_that_the_declared_timestamps_miss_is_refused(is_table, declared, stream, is_refused):
    broker = alarming({"timestamps": {declared: "/*/@at"}})
    payloads = [*LATE_REPLY, "<news/>"]
    table = {"payload": payloads, "stream": [stream] * 3}
    letters = broker.publish_batch(table if is_table else in_stream(stream, *payloads)).dead_letters.to_pylist()
    assert [(each["kind"], "Broker(timestamp=XPATH)" in each["message"]) for each in letters] == [
        ("timestamp", True)
    ] * (2 * is_refused)


def test_an_undated_document_joins_once_the_declared_stream_has_had_a_document():
    broker = alarming({"timestamps": {"shop": "/*/@at"}})
    broker.publish(event("sent", datetime.now(UTC).isoformat()), stream="shop")
    report = broker.publish("<ack id='1'/>")
    assert (report.dead_letters, alarms(broker, report)) == ((), [])


@pytest.mark.parametrize(
    ("settings", "options"),
    [
        (None, {"timestamp": "/*/@at", "time_zone": "America/Chicago"}),
        ({"timestamps": {"lab": "/*/@at"}}, {"time_zone": "-05:00"}),
        ({"timestamps": {"lab": "/*/@at"}, "time_zone": "America/Chicago"}, {}),
        ({"timestamps": {"lab": "/*/@at", "shop": "/*/@at"}, "time_zone": {"lab": "-05:00", "shop": "+09:00"}}, {}),
        ({"timestamps": {"shop": "/*/@at"}, "time_zone": "-05:00"}, {"timestamp": "/*/@at"}),
        ({"timestamps": {"lab": "/*/@at"}, "time_zone": "+09:00"}, {"time_zone": "-05:00"}),
        ({"timestamps": {"lab": "/*/@at", "shop": "/*/@at"}, "time_zone": {"shop": "+09:00"}}, {"time_zone": "-05:00"}),
    ],
)
def test_a_time_zone_applies_to_the_times_that_state_none(caplog, settings, options):
    broker = alarming(settings, **options)
    payloads = [
        event("sent", "20260504090000", 1),
        event("ack", "20260504090001-0500", 1),
        event("sent", "2026-05-04 09:00:02", 2),
        event("ack", int(datetime(2026, 5, 4, 14, 0, 3, tzinfo=UTC).timestamp()), 2),
        event("sent", "20260504090004000", 3),
    ]
    report = broker.publish_many(in_stream("lab", *payloads))
    (alarm,) = broker.advance(timedelta(days=1))
    assert (len(report), alarm.due, caplog.messages) == (0, datetime(2026, 5, 4, 15, 30, 4, tzinfo=UTC), [])


@pytest.mark.parametrize(
    ("sent", "ack", "expected", "reason"),
    [
        ("2026-03-29T01:30:00", "2026-03-29T03:45:00", [], None),  # 75 minutes
        ("2026-03-29T01:30:00", "2026-03-29T04:01:00", ["1"], None),
        ("2026-03-29T01:30:00", "2026-03-29T02:30:00", ["1"], "does not occur in the time_zone"),
        ("2026-10-25T01:45:00", "2026-10-25T03:00:00", ["1"], None),  # 135 minutes
        ("2026-10-25T01:45:00", "2026-10-25T02:10:00+01:00", [], None),
        ("2026-10-25T01:45:00", "2026-10-25T02:10:00", ["1"], "occurs twice in the time_zone"),
    ],
)
def test_an_absence_across_daylight_saving(sent, ack, expected, reason):
    broker = alarming(timestamp="/*/@at", time_zone="Europe/Berlin")
    report = broker.publish_many([event("sent", sent), event("ack", ack)])
    absences = [*report, *broker.advance(timedelta(days=9))]
    assert [(each.key[0], each.uncertainty) for each in absences] == [
        (key, reason and "unread_input") for key in expected
    ]
    assert [(letter.kind, reason in letter.message) for letter in report.dead_letters] == [("timestamp", True)] * bool(
        reason
    )


def test_the_time_of_a_document_that_no_join_reads_gets_no_warning(caplog):
    broker = alarming(timestamp="//@at")
    broker.publish(event("sent", "2026-05-04T09:00:00Z"))
    broker.publish("<news at='2026-05-04T09:00:01'><item at='2026-05-04T09:00:02'/></news>")
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("xpath", "second_time", "is_refused"),
    [
        ("//@at", "2026-05-04T09:04:00Z", True),
        ("(//@at)[1]", "2026-05-04T09:04:00Z", False),
        ("//@at", "2026-05-04T09:00:00Z", False),
        ("//@at", "2026-05-04T11:00:00+02:00", False),
        ("//@at", "", False),
    ],
)
def test_different_times_in_one_document_are_refused(xpath, second_time, is_refused):
    broker = alarming(timestamp=xpath)
    report = broker.publish(f"<batch>{event('sent', '2026-05-04T09:00:00Z', 1)}{event('sent', second_time, 2)}</batch>")
    letters = [(each.kind, second_time in each.message and "`record`" in each.message) for each in report.dead_letters]
    assert letters == [("timestamp", True)] * is_refused
    assert alarms(broker, report) == ([] if is_refused else ["1", "2"])


@pytest.mark.parametrize(
    ("before", "after", "is_warned"),
    [
        (None, "Europe/Berlin", True),
        ("Europe/Berlin", None, True),
        ("Europe/Berlin", {"lab": "America/Chicago"}, True),
        ("Europe/Berlin", "Europe/Berlin", False),
        (None, "UTC", False),
        (None, "Etc/UTC", False),
        (None, {"shop": "Europe/Berlin"}, False),
    ],
)
def test_a_zone_that_has_changed_for_a_running_join_is_logged(caplog, tmp_path, before, after, is_warned):
    brokers = [
        Broker(BrokerSettings(joins={"timestamps": {"lab": "/*/@at", "shop": "/*/@at"}, "time_zone": time_zone}))
        for time_zone in (before, after, after)
    ]
    for broker in brokers:
        broker.register("unanswered", UNANSWERED, language="xscl", stream="lab")
    brokers[0].publish(event("sent", "2026-05-04T09:00:00"), stream="lab")
    for earlier, later in pairwise(brokers):
        earlier.save_state(tmp_path / "joins.state")
        later.restore_state(tmp_path / "joins.state")
    assert ["time_zone of the stream 'lab' has changed" in message for message in caplog.messages] == [True] * is_warned
    assert alarms(brokers[-1]) == ["1"]


def test_a_state_with_damaged_zones_is_refused(tmp_path):
    broker, file = alarming(timestamp="/*/@at", time_zone="Europe/Berlin"), tmp_path / "joins.state"
    broker.save_state(file)
    file.write_bytes(file.read_bytes()[:20])
    with pytest.raises(IndexFormatError, match="damaged"):
        broker.restore_state(file)


@pytest.mark.parametrize("stream", ["desk", ""])
def test_only_a_document_that_a_join_reads_needs_a_time(stream, caplog):
    broker = Broker(timestamp="/*/@at")
    broker.register("j", f"{stream}/ask[@id->a] FOLLOWED BY{{a = b, 1 h}} {stream}/reply[@id->b]", language="xscl")
    assert (broker.publish("<weather/>", stream="weather").dead_letters, caplog.messages) == ((), [])
    (letter,) = broker.publish("<ask id='1'/>", stream="desk").dead_letters
    assert (letter.kind, "/*/@at selects nothing" in letter.message) == ("timestamp", True)
