"""Timestamps ahead of the clock, of impossible years, and a clock that is wrong itself: what joins make of them."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, Document
from sardonyx.errors import SettingsError
from sardonyx.joins import reception
from sardonyx.joins.declared_times import new_state
from sardonyx.model import to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings

SECOND = 1_000_000
MINUTE = 60 * SECOND
HOUR = 3600 * SECOND
DAY = 24 * HOUR
LONGEST = timedelta(days=100_000_000)
PAIRS = "//x->p JOIN{p = q, 1 d} //y->q"


class Clock:
    """What the broker takes for the time."""

    def __init__(self) -> None:
        self.now = datetime(2026, 5, 1, 12, tzinfo=UTC)

    def time_ns(self) -> int:
        return to_microseconds(self.now) * 1000

    def later(self, us: int) -> datetime:
        return self.now + timedelta(microseconds=us)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(reception, "time", clock)
    return clock


def joining(query: str = PAIRS, **settings: object) -> Broker:
    broker = Broker(BrokerSettings(joins=JoinSettings(**settings)))  # type: ignore[arg-type]
    broker.register("pairs", query, language="xscl")
    return broker


def told(broker: Broker, *documents: Document, together: bool = False) -> tuple[list[tuple[str, ...]], list[str]]:
    """The documents joined, and the kinds of dead letters."""
    report = broker.publish_many(documents, together=together)
    return [one.documents for one in report if one.documents], [letter.kind for letter in report.dead_letters]


def x(name: str, at: datetime | None = None, stream: str | None = None) -> Document:
    return Document(name, "<x>1</x>", stream, at)


def y(name: str, at: datetime | None = None, stream: str | None = None) -> Document:
    return Document(name, "<y>1</y>", stream, at)


@pytest.mark.parametrize("together", [False, True])
def test_a_timestamp_of_the_far_future_stops_nobody_else(together: bool) -> None:
    broker = joining(timestamps={"S": "/*/@t"})
    broker.register("all", "/*")
    broker.register("copy", "<copy>{/x}</copy>", language="xquery")
    future = Document("future", "<x t='2999-01-01T00:00:00Z'>1</x>", "S")
    report = broker.publish_many([future, x("1"), y("2")], together=together)
    assert [one.documents for one in report if one.documents] == [("1", "2")]
    assert [one.subscription_id for one in report if one.document_id == "future"] == ["all", "copy"]
    (letter,) = report.dead_letters
    assert (letter.kind, letter.document_id) == ("future_timestamp", "future")
    assert "2999-01-01T00:00:00Z" in letter.message and "is more than 1 h ahead" in letter.message
    assert "JoinSettings.ahead" in letter.message and "ahead_by_stream" in letter.message
    assert told(broker, x("3"), y("4"))[1] == []


def test_the_limit_is_exact_and_a_stream_can_have_its_own(clock: Clock) -> None:
    broker = joining(ahead="5 s", ahead_by_stream={"forecasts": "2 d", "strict": 0})
    for stream, limit in ((None, 5 * SECOND), ("other", 5 * SECOND), ("forecasts", 2 * DAY), ("strict", 0)):
        assert told(broker, x("in", clock.later(limit), stream))[1] == [], stream
        assert told(broker, x("out", clock.later(limit + 1), stream))[1] == ["future_timestamp"], stream
    (letter,) = broker.publish(x("out", clock.later(DAY))).dead_letters
    assert "2026-05-02T12:00:00Z" in letter.message and "2026-05-01T12:00:00Z" in letter.message


def test_what_lies_ahead_within_the_limit_makes_nothing_late(clock: Clock) -> None:
    broker = joining(ahead_by_stream={"forecasts": timedelta(days=30)})
    assert told(broker, x("soon", clock.later(HOUR)), x("forecast", clock.later(20 * DAY), "forecasts")) == ([], [])
    assert told(broker, y("dated", clock.now), y("undated")) == ([("soon", "dated"), ("soon", "undated")], [])
    assert told(broker, y("20 days", clock.later(20 * DAY), "forecasts"))[0] == [("forecast", "20 days")]
    # It has come by then, and with it the watermark.
    clock.now += timedelta(hours=2)
    late = y("late", clock.later(-MINUTE - 1))
    assert told(broker, y("now", clock.now), late) == (
        [("soon", "now")],
        ["late_document"],
    )


@pytest.mark.parametrize(
    "removed",
    [
        "/s[id->k] GROUP{k, 1 s} HAVING count() >= 2",
        "/s->whole",
        "/s[line->a] JOIN{a = b, 1 s} /s[line->b]",
    ],
)
def test_a_removed_join_makes_no_document_late(clock: Clock, removed: str) -> None:
    """Its pattern nodes stay as the parents of those of another join, which has no witness in the old document."""
    broker = joining("/s[line[x->p][z->u]] JOIN{p = q and u = v, 1 s} /s[line[y->q][z->v]]")
    broker.register("removed", removed, language="xscl")
    old = Document("old", "<s><id>1</id><line/></s>", timestamp=clock.later(-HOUR))
    assert told(broker, Document("new", "<s><line><x>1</x><z/></line></s>", timestamp=clock.now))[1] == []
    assert told(broker, old)[1] == ["late_document"]
    broker.unregister("removed")
    assert told(broker, old) == ([], [])
    reply = Document("reply", "<s><line><y>1</y><z/></line></s>", timestamp=clock.now)
    assert told(broker, reply)[0] == [("new", "reply")]


def test_a_document_that_was_too_early_is_not_remembered(clock: Clock) -> None:
    broker = joining()
    tomorrow = x("x", clock.later(DAY))
    assert [told(broker, tomorrow)[1] for _ in range(2)] == [["future_timestamp"]] * 2
    assert broker.stats()["join_state_documents"] == broker.stats()["join_documents"] == 0
    clock.now += timedelta(days=1)
    assert told(broker, tomorrow, y("y")) == ([("x", "y")], [])


def test_results_of_an_early_stream_are_heard_on_every_stream(clock: Clock) -> None:
    """The stream that they are published on has the usual limit; their time is that of a document that was heard."""
    broker = joining(
        "forecasts//x->p JOIN{p = q, 1 d} forecasts//y->q PUBLISH both",
        ahead_by_stream={"forecasts": "1 d"},
    )
    broker.register("heard", "both//x->p", language="xscl")
    documents = x("x", clock.later(HOUR), "forecasts"), y("y", clock.later(DAY), "forecasts")
    report = broker.publish_many(documents)
    assert [one.subscription_id for one in report] == ["pairs", "heard"] and not report.dead_letters


def test_documents_without_a_timestamp_come_one_after_the_other(clock: Clock) -> None:
    """Also where the clock stands still, or goes back a little."""
    broker = joining("//x->p FOLLOWED BY{p = q, 1 d} //y->q")
    assert told(broker, x("1"), y("2"))[0] == [("1", "2")]
    clock.now -= timedelta(seconds=1)
    assert told(broker, y("3"))[0] == [("1", "3")]


def test_a_clock_that_was_wrong_for_a_while_is_forgotten(clock: Clock, tmp_path: Path) -> None:
    right = clock.now
    clock.now = datetime(2099, 1, 1, tzinfo=UTC)
    broker = joining()
    told(broker, x("then"))
    broker.save_state(tmp_path / "state")
    clock.now = right
    restored = joining()
    restored.restore_state(tmp_path / "state")
    for each in (broker, restored):
        assert told(each, x("1"), y("2", clock.later(10))) == ([("1", "2")], [])
        assert told(each, y("late", clock.later(-MINUTE - 1)))[1] == ["late_document"]


def test_the_first_and_last_years_are_times_like_others() -> None:
    """Extreme timestamps join exactly what is in their window, and nothing overflows."""
    broker = joining(lateness=datetime.max - datetime.min, ahead=datetime.max - datetime.min)
    first, last = datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)
    documents = [
        x("first", first),
        x("last", last),
        y("y1", first + timedelta(days=1)),
        y("y2", last - timedelta(days=1)),
    ]
    assert told(broker, *documents) == ([("first", "y1"), ("last", "y2")], [])


def test_timestamps_that_are_no_moments_are_dead_letters() -> None:
    """Arrow's timestamps can be of any number, and so can seconds in a document."""
    broker = joining()
    state = new_state(JoinSettings(lateness=LONGEST, ahead=LONGEST).for_core() | {"cost_limit": 10**6})
    times = [-(2**63), to_microseconds(datetime.min) - 1, to_microseconds(datetime.max) + 1, 2**63 - 1, 0]
    payloads = pa.array([b"<x>1</x>"] * len(times))
    ids = pa.array([str(time) for time in times])
    for together in (False, True):
        said = state.publish(broker.index, payloads, ids, pa.array(times, pa.int64()), together=together)
        assert sorted(said["errors"]["document"].to_pylist()) == [0, 1, 2, 3]
        assert set(said["errors"]["kind"].to_pylist()) == {"timestamp"}
    assert state.stats()["join_documents"] == 1

    declared = joining(timestamps={"S": "/*/@t"}, ahead=LONGEST)
    for text in ("-9223372036854", "253402300800000000.0", "25340230080000", "99999999999999999999"):
        assert told(declared, Document(text, f"<x t='{text}'>1</x>", "S"))[1] == ["timestamp"], text


def test_limits_are_times_by_stream() -> None:
    for wrong in ({"S": -1}, {"S": "5 weeks"}, {"S": True}, {1: 1}, {"S": 10**13}, [("S", 1)]):
        with pytest.raises(SettingsError, match="ahead_by_stream"):
            JoinSettings(ahead_by_stream=wrong)  # type: ignore[arg-type]
    with pytest.raises(SettingsError, match="ahead is -1"):
        JoinSettings(ahead=-1)  # type: ignore[arg-type]
