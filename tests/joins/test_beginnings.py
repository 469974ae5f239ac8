"""What a join makes of the time before its first document, and of late replies."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from sardonyx.joins.declared_times import new_state

START = datetime(2026, 5, 1, tzinfo=UTC)
NO_ORDER = "S/invoice[@id->a] NOT PRECEDED BY{a = b, 30 s} S/order[@id->b]"
UNBILLED = "S/order[@id->a] NOT FOLLOWED BY{a = b, 30 s} S/invoice[@id->b]"
BILLED = UNBILLED.replace("NOT ", "")


def event(name, key, second, stream="S"):
    return Document(f"{name}{key}", f"<{name} id='{key}' on='soon'/>", stream, START + timedelta(seconds=second))


def joining(lateness="0 s", **queries):
    broker = Broker(lateness=lateness)
    assert not broker.register_many((name, query, "xscl") for name, query in queries.items()).refused
    return broker


def marks(broker, *documents):
    found = [*broker.publish_many(documents, together=False), *broker.advance(START + timedelta(days=1))]
    return sorted((each.subscription_id, each.document_id, each.uncertainty) for each in found)


@pytest.mark.parametrize("quiet", ["", " QUIET{a, 1 h}"])
@pytest.mark.parametrize("query", [NO_ORDER, NO_ORDER.replace("PRECEDED BY{a = b,", "FOLLOWED BY{a = b, -30 s TO")])
def test_only_the_new_join_is_uncertain_and_only_for_one_look_back(query, quiet):
    broker = joining(old=query + quiet)
    broker.publish(event("order", 0, 0))
    broker.register("new", query + quiet, language="xscl")
    broker.publish_many([event("order", 8, 50, "elsewhere"), event("order", 9, 100)])
    broker.joins.restore(broker.joins.save())
    assert marks(broker, event("invoice", 1, 129.999999), event("invoice", 2, 130)) == [
        ("new", "invoice1", "before_start"),
        ("new", "invoice2", None),
        ("old", "invoice1", None),
        ("old", "invoice2", None),
    ]


@pytest.mark.parametrize(("stream", "mark"), [("weather", "before_start"), (None, "before_start"), ("S", None)])
def test_a_join_without_a_stream_begins_with_the_streams_in_which_its_paths_occur(stream, mark):
    broker = joining(j=NO_ORDER.replace("S/", "/"))
    broker.publish(event("tick", 0, 0, stream))
    for number in range(300):  # so many that the beginnings are pruned
        broker.publish(event("rain", 0, 0, f"station {number}"))
    broker.joins.restore(broker.joins.save())
    assert marks(broker, event("invoice", 1, 100)) == [("j", "invoice1", mark)]


def test_replayed_documents_count_as_received():
    broker, orders = joining("1 h", old=BILLED), [event("order", 0, 0), event("order", 1, 40)]
    broker.publish_many(orders)
    broker.register("new", NO_ORDER, language="xscl")
    found = marks(broker, event("invoice", 1, 50), event("invoice", 2, 50), *orders)
    assert found == [("new", "invoice2", None), ("old", "invoice1", None)]


def test_a_late_document_does_not_move_the_beginning_behind_the_watermark():
    found = marks(joining(j=NO_ORDER), event("order", 0, 100), event("order", 1, 0), event("invoice", 2, 110))
    assert found == [("j", "invoice2", "before_start")]


def test_the_beginning_outlasts_many_edits_of_other_joins_which_leave_little_behind():
    broker, sizes = joining(j=NO_ORDER.replace("30 s", "1000 s")), []
    for second in range(900):
        broker.register("other", BILLED, language="xscl")
        broker.publish(event("tick", 0, second))
        broker.unregister("other")
        sizes.append(len(broker.joins.save()))
    assert max(sizes[600:]) < 1.1 * max(sizes[:300])
    found = marks(broker, event("invoice", 1, 999), event("invoice", 2, 1000))
    assert found == [("j", "invoice1", "before_start"), ("j", "invoice2", None)]


def test_a_reader_inherits_the_mark():
    found = marks(joining(j=f"{NO_ORDER} PUBLISH odd", reader="odd/result"), event("invoice", 1, 0))
    assert [mark for *_, mark in found] == ["before_start"] * 2


def test_an_unreadable_value_from_before_a_join_is_no_doubt_for_it():
    query = NO_ORDER.replace("S/order", "S/order[xs:date(@on) > xs:date('2026-01-01')]")
    broker = joining("1 h", old=query)
    broker.publish(event("order", 1, 40))
    broker.register("new", query, language="xscl")
    found = marks(broker, event("tick", 0, 0), event("invoice", 1, 50))
    assert found == [("new", "invoice1", None), ("old", "invoice1", "unreadable_value")]


@pytest.mark.parametrize(("second", "expected"), [(24, []), (1, [("j", "order1", None)])])
def test_a_late_reply_in_the_window_ends_the_deadline_but_makes_no_pair(second, expected):
    broker = joining(j=UNBILLED, pair=BILLED, first=BILLED.replace("FOLLOWED BY", "NEXT"))
    documents = [event("order", 1, 20), event("tick", 0, 25), event("invoice", 1, second)]
    report = broker.publish_many(documents, together=False)
    assert (list(report), [letter.kind for letter in report.dead_letters]) == ([], ["late_document"])
    assert marks(broker) == expected


def test_a_late_predecessor_counts_for_a_request_that_arrives_after_it():
    assert marks(joining(j=NO_ORDER), event("tick", 0, 25), event("order", 1, 24), event("invoice", 1, 54)) == []


def test_a_late_predecessor_that_the_state_has_no_room_for_marks_the_absence():
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=10_000, lateness=0)))
    broker.register("j", NO_ORDER, language="xscl")
    large = replace(event("order", 1, 49), document_id="o" * 20_000)
    found = marks(broker, event("tick", 0, 0), event("tick", 1, 50), large, event("invoice", 1, 54))
    assert found == [("j", "invoice1", "unread_input")]


def test_late_replies_that_nothing_needs_are_not_stored():
    broker = joining(j=UNBILLED)
    broker.publish_many([event("tick", 0, 1000), *(event("invoice", key, key) for key in range(50))], together=False)
    assert broker.stats()["join_state_units"] == 0


@pytest.mark.parametrize("orders", [1, 300])
def test_a_replay_is_counted_only_for_the_new_join(orders):
    broker = joining(old=BILLED)
    state = new_state(JoinSettings(lateness="1 h").for_core() | {"cost_limit": BrokerSettings().limits.cost_limit})

    def count(name, copies, time_us):
        ids = pa.array(f"{name}{number}" for number in range(copies))
        payloads, times, streams = (
            pa.array([value] * copies) for value in (f"<{name} id='1'/>".encode(), time_us, "S")
        )
        return state.count(broker._index, payloads, ids, times, streams)["notifications"]

    assert [count("order", orders, 0), count("invoice", 1, 1)] == [0, orders]
    broker.register("new", BILLED.replace("30 s", "40 s"), language="xscl")
    assert [count("order", orders, 0), count("invoice", 1, 1), count("invoice", 1, 2)] == [0, orders, 2 * orders]
