"""Each set of streams has its own watermark, inputs hold that watermark, and the output names keys and doubts."""

from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from sardonyx.joins.engine import Pause
from sardonyx.joins.progress import InputProgress
from sardonyx.model import to_microseconds

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
UNSHIPPED = "shop/order[id->a] NOT FOLLOWED BY{a = b, 10 s} depot/ship[id->b]"
SHIPPED = UNSHIPPED.replace("NOT ", "")
STREAMS = {"order": "shop", "ship": "depot", "news": "feed"}


def at(second):
    return NOON + timedelta(seconds=second)


def event(name, key, second, more=""):
    return Document(f"{name}{key}", f"<{name}><id>{key}</id>{more}</{name}>", STREAMS[name], at(second))


def broker_of(*queries, **settings):
    broker = Broker(BrokerSettings(joins=JoinSettings(**{"lateness": 0} | settings)))
    for query in queries:
        broker.register(query, query, language="xscl")
    return broker


def behind(stream, second, holds=True):
    return InputProgress(stream, None if second is None else to_microseconds(at(second)), holds)


def told(report):
    assert report.dead_letters == ()
    return [(each.kind, *each.documents) for each in report]


def test_a_stream_that_no_join_reads_is_never_late_and_makes_nothing_late():
    broker = broker_of(SHIPPED)
    assert told(broker.publish_many([event("news", 1, 500), event("order", 1, 0), event("news", 2, -500)])) == []
    assert told(broker.publish(event("ship", 1, 5))) == [("match", "order1", "ship1")]


def test_a_document_is_late_only_for_the_joins_that_have_passed_it():
    with_news = "depot/ship[id->a] JOIN{a = b, 1 h} feed/news[id->b]"
    broker = broker_of(SHIPPED, with_news)
    broker.publish_many([event("order", 1, 0), event("news", 1, 500)])
    report = broker.publish(event("ship", 1, 5))
    assert [each.subscription_id for each in report] == [SHIPPED]
    (letter,) = report.dead_letters
    assert letter.kind == "late_document" and "also read a stream which is further ahead" in letter.message


@pytest.mark.parametrize("stream", ["depot", None])
@pytest.mark.parametrize("read_up_to", [None, 1])
def test_an_input_that_is_behind_holds_the_watermark_also_after_a_restart(stream, read_up_to):
    first = broker_of(UNSHIPPED)
    first.publish_many([event("order", 1, 0), event("order", 2, 0)])
    first.joins.report_progress([behind(stream, read_up_to)])
    assert told(first.publish(event("order", 3, 100))) == told(first.advance(at(200))) == []
    broker = broker_of(UNSHIPPED)
    broker.joins.restore(first.joins.save())
    assert told(broker.publish(event("ship", 1, 5))) == []
    broker.joins.report_progress([])
    (absence,) = broker.publish(event("ship", 3, 101))
    assert (absence.documents, absence.uncertainty) == (("order2",), None)


def test_an_input_holds_no_join_of_other_streams():
    broker = broker_of(UNSHIPPED)
    broker.joins.report_progress([behind("feed", None)])
    assert told(broker.publish_many([event("order", 1, 0), event("order", 2, 11)])) == [("absence", "order1")]


def test_what_fires_past_an_input_that_no_longer_holds_is_uncertain():
    broker = broker_of(UNSHIPPED)
    broker.joins.report_progress([behind("depot", 15, holds=False)])
    report = broker.publish_many([event("order", 1, 0), event("order", 2, 10), event("order", 3, 100)])
    assert [(each.document_id, each.uncertainty) for each in report] == [("order1", None), ("order2", "unread_input")]


def test_a_hold_ends_before_the_state_is_full():
    broker = broker_of(UNSHIPPED, state_bytes=50_000)
    broker.joins.report_progress([behind("depot", None)])
    report = broker.publish_many([event("order", key, key) for key in range(1000)], together=False)
    assert told(report) == [("absence", f"order{key}") for key in range(989)]
    assert {each.uncertainty for each in report} == {"unread_input"}


def test_a_reply_that_an_ended_hold_has_made_late_ends_its_open_absence():
    broker = broker_of(UNSHIPPED, state_bytes=50_000)
    broker.joins.report_progress([behind("depot", None)])
    broker.publish_many([event("order", key, key) for key in range(1000)], together=False)
    saved, broker = broker.joins.save(), broker_of(UNSHIPPED, state_bytes=50_000)
    broker.joins.restore(saved)
    broker.joins.report_progress([])
    assert [letter.kind for letter in broker.publish(event("ship", 995, 996)).dead_letters] == ["late_document"]
    marks = {absence.document_id: absence.uncertainty for absence in broker.advance(at(2000))}
    assert marks == {f"order{key}": None for key in range(989, 1000) if key != 995}


def test_absences_and_totals_name_their_keys():
    total = "shop/order[id->k][n->v] GROUP{k, 1 h} HAVING sum(v) > 1"
    primed = "shop/order[id->a'][n->v] NOT FOLLOWED BY{a' = b AND w = v, 10 s} depot/ship[id->b][n->w]"
    broker, long = broker_of(total, primed), "x" * 65
    broker.publish_many([event("order", 7, 0, "<n>2</n>"), event("order", long, 0, "<n>3</n>")])
    keys = {(each.kind, each.key) for each in broker.advance(at(60))}
    assert keys == {("total", ("7",)), ("total", (long,)), ("absence", ("7", "2")), ("absence", (None, "3"))}


def test_a_restored_state_fires_what_the_running_state_fires_behind_a_derived_stream():
    def new():
        return broker_of(f"{UNSHIPPED} PUBLISH late", "feed/news[id->a] NOT FOLLOWED BY{a = b, 10 s} late//x[id->b]")

    running, restored, noon_us = new(), new(), to_microseconds(NOON)
    running.joins.pause(noon_us, Pause([(noon_us - 2, noon_us - 1)], [], list(STREAMS.values()), [], True))
    ticks = [Document("tick", "<a/>", stream, at(100)) for stream in ("shop", "feed", "other")]
    running.publish_many([ticks[0], event("order", 1, 50), event("news", 1, 70), ticks[1]], together=False)
    restored.joins.restore(running.joins.save())
    results = []
    for broker in (running, restored):
        upstream = [each.stream_set_id for each in broker.joins.stream_sets() if not each.reads("feed")]
        assert broker.joins.advance(to_microseconds(at(65)), 0, stream_sets=upstream).notifications.num_rows == 1
        results.append((told(broker.publish(ticks[2])), broker.joins.open_deadlines))
    assert results[0] == results[1]
