"""Joins never guess a time: local times, dates beside times, and replies that are refused for their time."""

from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from sardonyx.inputs.given_times import parse_given_time

UNANSWERED = "/sent[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ack[@id->b]"
ANSWERED = UNANSWERED.replace("NOT ", "")
PAST = datetime(2026, 5, 4, 9)


def joining(query=UNANSWERED, **options):
    broker = Broker(**{"timestamp": "/*/@at", **options})
    broker.register("join", query, language="xscl")
    return broker


def event(name, time, key=1):
    return Document(f"{name} {key} at {time}", f"<{name} id='{key}' at='{time}'/>")


def from_now(**duration):
    return datetime.now(UTC) + timedelta(**duration)


def local(hours, form="%FT%T"):
    return f"{from_now(hours=hours):{form}}"


def publish_each(broker, documents):
    reports = [broker.publish(each) for each in documents]
    return [found for each in reports for found in each], [letter for each in reports for letter in each.dead_letters]


def publish_all(broker, documents):
    report = broker.publish_many(documents, together=True)
    return list(report), list(report.dead_letters)


def marks(broker, found=()):
    return {each.key[0]: each.uncertainty for each in (*found, *broker.advance(timedelta(days=99)))}


@pytest.mark.parametrize(
    ("times", "time_zone", "refused"),
    [
        (["20260504090000", "20260504090001-0500"], None, [1]),
        (["2026-05-04T09:00:00Z", "2026-05-04T09:00:01"], None, [1]),
        ([local(-5), local(-5)], None, [0, 1]),
        ([local(9)], None, [0]),
        ([local(-5)], "UTC", []),
        (["20260504090000", "2026-05-04T09:00:01"], None, []),
        (["2026-05-04T09:00:00", "2026-06-04T09:00:00Z", "2026-06-04T09:00:01"], None, [2]),
        ([local(0, "%F")], None, []),
        (["2026-05-03", "2026-05-04T09:00:01Z"], None, []),
    ],
)
def test_a_local_time_is_refused_where_its_zone_matters(times, time_zone, refused):
    documents = [event("sent", time, key) for key, time in enumerate(times)]
    _, letters = publish_each(joining(time_zone=time_zone), documents)
    assert [(each.document_id, each.kind, "Set time_zone" in each.message) for each in letters] == [
        (documents[position].document_id, "timestamp", True) for position in refused
    ]


def test_in_one_batch_the_local_time_is_refused():
    documents = [event("sent", "2026-05-04T09:00:00"), event("sent", "2026-05-04T14:00:00Z", 2)]
    _, letters = publish_all(joining(), documents)
    assert [each.document_id for each in letters] == [documents[0].document_id]


def test_streams_that_no_join_compares_may_differ():
    broker = joining(UNANSWERED.replace("/", "lab/"))
    broker.register("other", UNANSWERED.replace("/", "shop/"), language="xscl")
    assert not broker.publish(event("sent", "2026-05-04T09:00:00"), stream="lab").dead_letters
    assert not broker.publish(event("sent", "2026-05-04T09:00:00Z"), stream="shop").dead_letters
    assert len(broker.advance(timedelta(days=1))) == 2


def test_a_local_time_that_no_join_reads_fires_nothing():
    documents = [event("sent", "2026-05-04T09:00:00Z"), event("news", "2026-05-04T18:00:00")]
    assert publish_each(joining(), [*documents, event("ack", "2026-05-04T09:10:00Z")]) == ([], [])


def give_objects(broker, moment):
    return [each.message for each in broker.publish("<sent id='1'/>", timestamp=moment).dead_letters]


def give_table(broker, moment):
    table = pa.table({"payload": ["<sent id='1'/>"], "timestamp": [moment]})
    return broker.publish_batch(table).dead_letters["message"].to_pylist()


def give_text(broker, moment):
    report = broker.publish("<sent id='1'/>", timestamp=parse_given_time(str(moment)))
    return [each.message for each in report.dead_letters]


@pytest.mark.parametrize("give", [give_objects, give_table, give_text])
def test_a_given_local_time_needs_the_zone_and_gets_it(give):
    now_in_chicago = from_now(hours=-5).replace(tzinfo=None)
    (message,) = give(joining(timestamp=None), now_in_chicago)
    assert "Set time_zone" in message
    broker = joining(timestamp=None, time_zone="-05:00")
    assert give(broker, now_in_chicago) == []
    assert len(broker.advance(now_in_chicago + timedelta(minutes=59))) == 0
    assert len(broker.advance(from_now(minutes=61))) == 1


def test_a_zone_may_name_a_stream_without_an_xpath():
    broker = joining(timestamp=None, settings=BrokerSettings(joins=JoinSettings(time_zone={"lab": "Asia/Tokyo"})))
    broker.publish("<sent id='1'/>", timestamp=PAST, stream="lab")
    assert [each.due for each in broker.advance(PAST + timedelta(hours=2))] == [datetime(2026, 5, 4, 1, tzinfo=UTC)]


@pytest.mark.parametrize(("zone", "target"), [("", PAST.replace(hour=11, tzinfo=UTC)), ("Z", PAST.replace(hour=11))])
def test_an_advance_of_the_other_kind_raises(zone, target):
    broker = joining()
    broker.publish(event("sent", f"2026-05-04T09:00:00{zone}"))
    with pytest.raises(ValueError, match="time_zone"):
        broker.advance(target)
    assert len(broker.advance(target.replace(tzinfo=UTC if zone else None))) == 1


@pytest.mark.parametrize(("zone", "target"), [("", from_now()), ("", None), ("Z", datetime(2026, 5, 5))])
def test_a_date_or_a_distant_time_needs_no_zone_to_advance(zone, target):
    broker = joining()
    broker.publish(event("sent", f"2026-05-04T09:00:00{zone}"))
    assert len(broker.advance(target)) == 1


@pytest.mark.parametrize("time_zone", [None, "UTC"])
def test_a_saved_state_refuses_until_the_zone_is_set(tmp_path, time_zone):
    before = joining()
    before.publish(event("sent", "2026-05-04T09:00:00"))
    before.save_state(tmp_path / "state")
    after = joining(time_zone=time_zone)
    after.restore_state(tmp_path / "state")
    report = after.publish(event("ack", "2026-05-04T09:10:00Z"))
    assert (len(report.dead_letters), marks(after)) == ((0, {}) if time_zone else (1, {"1": "unread_input"}))


@pytest.mark.parametrize(
    ("zone", "day", "first_moment"),
    [
        ("America/Santiago", "2025-09-07", "2025-09-07T04:00Z"),
        ("Africa/Cairo", "2025-04-25", "2025-04-24T22:00Z"),
        ("America/Havana", "2025-11-02", "2025-11-02T04:00Z"),
    ],
)
def test_a_date_is_the_first_moment_of_its_day(zone, day, first_moment):
    broker = joining(time_zone=zone)
    assert not broker.publish(event("sent", day)).dead_letters
    (absence,) = broker.advance(timedelta(days=1))
    assert absence.due == datetime.fromisoformat(first_moment) + timedelta(hours=1)


@pytest.mark.parametrize("publish", [publish_each, publish_all])
@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.parametrize(
    ("time", "kind"),
    [("soon", "timestamp"), ("", "timestamp"), ("260504", "timestamp"), ("2126-05-04T09:10:00Z", "future_timestamp")],
)
def test_a_reply_that_is_refused_for_its_time_marks_the_absence(publish, is_first, time, kind):
    broker = joining()
    requests = [event("sent", "2026-05-04T09:00:00Z", key) for key in (1, 2)]
    found, letters = publish(broker, [event("ack", time), *requests] if is_first else [*requests, event("ack", time)])
    assert [each.kind for each in letters] == [kind]
    assert marks(broker, found) == {"1": "unread_input", "2": None}


def test_a_refused_reply_marks_no_join_that_would_not_accept_it():
    broker = joining(UNANSWERED.replace("/ack", "/ack[@total > 5]"))
    replies = [f"<ack id='{key}' total='{total}' at='soon'/>" for key, total in ((1, 9), (2, 3))]
    publish_each(broker, [*(event("sent", "2026-05-04T09:00:00Z", key) for key in (1, 2)), *replies])
    assert marks(broker) == {"1": "unread_input", "2": None}


SAME_DAY = [event("sent", "2026-05-04T14:00:00Z", 2), event("sent", "2026-05-04T14:00:00Z"), event("ack", "2026-05-04")]


@pytest.mark.parametrize("publish", [publish_each, publish_all])
@pytest.mark.parametrize("documents", [SAME_DAY, SAME_DAY[::-1]])
@pytest.mark.parametrize("lateness", [None, "2 d"])
def test_a_reply_with_only_the_date_of_its_request_is_never_lost_silently(publish, documents, lateness):
    broker = joining(lateness=lateness)
    assert marks(broker, publish(broker, documents)[0]) == {"1": "unread_input", "2": None}
    pairs, (letter,) = publish(joining(ANSWERED, lateness=lateness), documents)
    assert not pairs
    assert letter.kind == "late_document" or (letter.kind, letter.subscription_id) == ("timestamp", "join")


@pytest.mark.parametrize("publish", [publish_each, publish_all])
@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("operator", ["FOLLOWED", "PRECEDED"])
@pytest.mark.parametrize(
    ("zone", "reply_time", "mark"),
    [
        ("Z", "2026-05-04", "unread_input"),
        ("Z", "2026-05-04T00:00:00", "unread_input"),
        ("", "2026-05-04T00:00:00", None),
    ],
)
def test_a_midnight_is_a_date_only_beside_times_with_a_zone(publish, step, operator, zone, reply_time, mark):
    broker = joining(UNANSWERED.replace("FOLLOWED", operator))
    broker.publish(event("sent", f"2026-05-03T09:00:00{zone}", 2))
    documents = [event("sent", f"2026-05-04T14:00:00{zone}"), event("ack", reply_time)]
    assert marks(broker, publish(broker, documents[::step])[0])["1"] == mark


def test_a_given_midnight_in_a_zone_is_a_time_like_the_others():
    broker = joining(ANSWERED, timestamp=None, time_zone="Europe/Berlin")
    documents = [
        Document("a", "<sent id='1'/>", None, PAST.replace(hour=0)),
        Document("b", "<ack id='1'/>", None, PAST),
    ]
    assert publish_each(broker, documents) == ([], [])


def test_a_saved_state_remembers_the_dates_of_the_day(tmp_path):
    before = joining(ANSWERED)
    publish_each(before, [SAME_DAY[2], SAME_DAY[0]])
    before.save_state(tmp_path / "state")
    after = joining(ANSWERED)
    after.restore_state(tmp_path / "state")
    assert ["only the date" in each.message for each in after.publish(SAME_DAY[1]).dead_letters] == [True]


@pytest.mark.parametrize("publish", [publish_each, publish_all])
@pytest.mark.parametrize(
    ("query", "times"),
    [
        (ANSWERED.replace("1 h", "30 d"), ["2026-05-04T14:00:00Z", "2026-05-07"]),
        (ANSWERED.replace("1 h", "30 d"), ["2026-05-04", "2026-05-04T14:00:00Z"]),
        (ANSWERED.replace("1 h", "0 s TO 30 d"), ["2026-05-04", "2026-05-04"]),
        (ANSWERED.replace("1 h", "2 d").replace("FOLLOWED BY", "JOIN"), ["2026-05-04", "2026-05-04T14:00:00Z"]),
    ],
)
def test_a_date_beside_a_time_pairs_where_the_window_decides(publish, query, times):
    pairs, letters = publish(joining(query), [event("sent", times[0]), event("ack", times[1])])
    assert (len(pairs), letters) == (1, [])


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("query", "request_time", "later", "mark"),
    [
        (UNANSWERED, "2026-05-04", event("ack", "2026-05-04T09:00:00Z", 2), "unread_input"),
        (UNANSWERED, "2026-05-04", event("stock", "2026-05-04T09:00:00Z"), "unread_input"),
        (UNANSWERED, "2026-05-04", event("stock", "2026-05-04T09:00:00"), "unread_input"),
        (UNANSWERED, "2026-05-04T00:00:00", event("ack", "2026-05-04T09:00:00Z", 2), "unread_input"),
        (UNANSWERED + " QUIET{a, 1 min}", "2026-05-04", event("ack", "2026-05-04T09:00:00Z", 2), "unread_input"),
        (
            UNANSWERED.replace("FOLLOWED", "PRECEDED"),
            "2026-05-04",
            event("ack", "2026-05-04T09:00Z", 2),
            "unread_input",
        ),
        (UNANSWERED, "2026-05-04", event("ack", "2026-05-05", 2), None),
        (UNANSWERED, "2026-05-04T00:00:00", event("ack", "2026-05-04T09:00:00", 2), None),
        (UNANSWERED, "2026-05-04T00:00:00Z", event("ack", "2026-05-04T09:00:00Z", 2), None),
        (UNANSWERED.replace("1 h", "1 d"), "2026-05-04", event("ack", "2026-05-05T09:00:00Z", 2), None),
    ],
)
def test_the_absence_of_a_date_is_marked_if_a_time_of_that_day_may_answer_it(
    query, request_time, later, mark, restarts
):
    broker = joining(query)
    broker.register("longer", query.replace("1 h", "2 d").replace("1 d", "2 d"), language="xscl")
    broker.publish(event("sent", request_time))
    if restarts:
        broker.joins.restore(broker.joins.save())
    assert [each.uncertainty for each in broker.publish(later) if each.subscription_id == "join"] == [mark]
    assert all(each.uncertainty is None for each in broker.advance(timedelta(days=9)))


def test_the_real_clock_waits_for_replies_that_are_out_of_order():
    broker = joining()
    broker.publish(event("sent", from_now(hours=-1, seconds=-20).isoformat()))
    assert len(broker.advance()) == 0
    assert not broker.publish(event("ack", from_now(seconds=-30).isoformat())).dead_letters
    assert marks(broker) == {}


@pytest.mark.parametrize(("grace", "count"), [("10 min", 0), (0, 1)])
def test_the_real_clock_waits_only_for_grace_if_documents_are_undated(grace, count):
    settings = BrokerSettings(joins=JoinSettings(grace=grace))
    broker = joining(UNANSWERED.replace("1 h", "1 us"), timestamp=None, settings=settings)
    broker.publish("<sent id='1'/>")
    assert len(broker.advance()) == count


def test_the_real_clock_fires_what_is_overdue():
    broker = joining()
    broker.publish(event("sent", from_now(hours=-1, minutes=-2).isoformat()))
    assert broker.advance_batch().notifications["kind"].to_pylist() == ["absence"]


@pytest.mark.parametrize(("days", "count"), [(3, 0), (5, 1)])
def test_the_real_clock_waits_until_a_date_has_ended(days, count):
    broker = joining(UNANSWERED.replace("1 h", "3 d"))
    broker.publish(event("sent", f"{from_now(days=-days, minutes=5):%F}"))
    assert len(broker.advance()) == count
