"""The operator is told when a stream stops, but not of weekends, holidays or the service's own downtime."""

import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.notices import quiet_streams
from sardonyx.service.notices.quiet_streams import Gap, History
from sardonyx.store.service import stream_gaps
from tests.service.deadlines.conftest import on_both

HOUR, ZONE = timedelta(hours=1), ZoneInfo("Pacific/Auckland")
MONDAY = datetime(2026, 3, 2, tzinfo=ZONE).astimezone(UTC)
SENDERS = {
    "office": lambda time: time.weekday() < 5 and 9 <= time.hour <= 17,
    "office with a holiday": lambda time: SENDERS["office"](time) and time.day != 16,
    "Sunday to Thursday": lambda time: time.weekday() not in (4, 5) and 9 <= time.hour <= 17,
    "weekdays in UTC": lambda time: time.astimezone(UTC).weekday() < 5,
    "nightly": lambda time: time.hour == 4,
    "weekly": lambda time: (time.weekday(), time.hour) == (2, 4),
    "always": lambda time: True,
}


def hours_until_notice(sends, first_day, last_day, days):
    """The length of the first gap that causes a notice, or None."""
    history, count = None, 0
    for hour in range(24 * first_day, 24 * days):
        now = MONDAY + hour * HOUR
        count += hour < 24 * (last_day + 1) and sends(now.astimezone(ZONE))
        if count:
            history = history or History(count, now, now, now)
            history.update(count, now, Gap.between(now - HOUR, now, ZONE), ZONE)
            if history.has_stopped:
                return (now - history.last_at) / HOUR
    return None


@pytest.mark.parametrize("sender", SENDERS)
def test_usual_gaps_cause_no_notice_whichever_day_a_stream_begins(sender):
    assert [hours_until_notice(SENDERS[sender], first_day, 50, 50) for first_day in range(7)] == [None] * 7


@pytest.mark.parametrize(
    ("sender", "last_day", "hours"),
    [("office", 0, None), ("office", 7, 49), ("office", 4, 97), ("always", 7, 37), ("always", 18, 4)],
)
def test_a_stream_that_stops_is_noticed(sender, last_day, hours):
    assert hours_until_notice(SENDERS[sender], 0, last_day, 30) == hours


def test_an_outage_is_forgotten():
    history = History(0, MONDAY, MONDAY, MONDAY)
    for day in range(10, 71):
        history.update(day, MONDAY + timedelta(days=day), Gap(), ZONE)
        assert history.usual.hours == (240 if day < 70 else 24)


@on_both
def test_the_operator_is_told_once_and_downtime_does_not_count(rig, monkeypatch):
    monkeypatch.setattr(quiet_streams, "_LONGEST_STEP", 25 * HOUR)

    def days(count, *streams):
        for _ in range(count):
            rig.clock.move(24 * HOUR)
            for stream in streams:
                rig.publish(Document(str(rig.clock.now()), "<a/>", stream))
            rig.run(rig.service.watch())
        return [notice.get("title") for notice in rig.notices_after(minutes=11)]

    rig.start()
    assert days(15, "shop", "depot") == []
    rig.stop()
    rig.clock.move(timedelta(days=5))
    rig.start()
    assert days(1) == []
    rig.clock.move(timedelta(days=5))  # the machine is suspended
    assert days(3, "depot") == []
    assert days(2, "depot") == ["The stream shop has stopped"]
    rig.restart()
    assert days(2, "depot") == []
    assert days(1, "shop") == ["The stream shop gets documents again"]


@on_both
def test_streams_beyond_the_limit_are_reported_and_displace_no_watched_stream(rig, monkeypatch):
    monkeypatch.setattr(quiet_streams, "_MAX_STREAMS", 2)
    rig.start()
    for streams, notices in (("ab", []), ("axyz", ["streams-unwatched"])):
        rig.publish(*(Document(streams, "<a/>", stream) for stream in streams))
        rig.clock.move(HOUR)
        rig.run(rig.service.watch())
        assert rig.wait(minutes=2) == notices
    histories = stream_gaps.load(rig.service.store)
    assert {stream: json.loads(text)["arrivals"] for stream, text in histories.items()} == {"a": 2, "b": 1}


def test_a_subscription_is_not_told_of_silence_by_default(rig):
    rig.start()
    rig.service.register(Subscription("all", "/a"))
    rig.publish(*(Document(str(number), "<a/>", "shop") for number in range(10)))
    rig.run(rig.service.log.catch_up())
    rig.clock.move(timedelta(days=3))
    rig.run(rig.service.tidy())
    assert rig.service.subscription("all").match_count == 10
    assert rig.wait(minutes=1) == []
