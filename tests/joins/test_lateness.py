"""The default `lateness`, and watermarks that are restored under another one."""

from datetime import UTC, datetime, timedelta
from random import Random

import pytest

from sardonyx import Broker, Document, JoinSettings
from tests.support.drivers.bucket_deadlines import Both, documents

START = datetime(2026, 5, 4, 9, tzinfo=UTC)
SHIPPED = "S/order[id->a] FOLLOWED BY{a = b, 10 s} S/ship[id->b]"
UNSHIPPED = SHIPPED.replace("FOLLOWED", "NOT FOLLOWED")


def at(seconds):
    return START + timedelta(seconds=seconds)


def event(root, key, seconds):
    return Document(f"{root} {key}", f"<{root}><id>{key}</id></{root}>", "S", at(seconds))


def joining(**options):
    broker = Broker(**options)
    broker.register("shipped", SHIPPED, language="xscl")
    broker.register("unshipped", UNSHIPPED, language="xscl")
    return broker


def told(report):
    letters = [(each.kind, each.document_id) for each in report.dead_letters]
    return [(each.subscription_id, each.documents[0]) for each in report] + letters


def test_ordinary_disorder_loses_nothing():
    events = [event("order", key, key) for key in range(300)]
    events += [event("ship", key, key + 2) for key in range(300) if key % 10]
    random, broker = Random(1), joining()
    events.sort(key=lambda each: each.timestamp + timedelta(seconds=random.uniform(0, 59)))
    found = [row for each in events for row in told(broker.publish(each))] + told(broker.advance(at(999)))
    assert sorted(found) == sorted(("shipped" if key % 10 else "unshipped", f"order {key}") for key in range(300))


@pytest.mark.parametrize("restarts", [False, True])
def test_a_request_that_an_advance_has_reported_is_a_duplicate(restarts):
    broker = joining()
    broker.publish(event("order", 1, 0))
    assert told(broker.advance(at(11))) == [("unshipped", "order 1")]
    broker.publish(event("memo", 0, 59))
    if restarts:
        broker.joins.restore(broker.joins.save())
    again = broker.publish(event("order", 1, 0))
    assert (told(again), again.repetitions, told(broker.advance(at(999)))) == ([], 1, [])


@pytest.mark.parametrize(("before", "after"), [("0 s", "1 min"), ("1 min", "1 h"), ("1 min", "0 s")])
def test_a_restored_watermark_is_where_it_was(before, after):
    first, second = joining(lateness=before), joining(lateness=after)
    events = [event("order", 1, 0), event("order", 2, 100)]
    assert told(first.publish_many(events)) == [("unshipped", "order 1")]
    second.joins.restore(first.joins.save())
    assert second.joins.watermark_us == first.joins.watermark_us
    assert told(second.publish_many(events)) == [("late_document", "order 1")]
    assert told(second.advance(at(999))) == [("unshipped", "order 2")]


def test_buckets_keep_their_watermark_when_lateness_grows(tmp_path):
    both = Both(tmp_path, UNSHIPPED, settings=JoinSettings(lateness=0))
    batch = documents("order", [1], 0) + documents("order", [2], 30)
    assert len(both.publish(batch)) == 1
    both.cluster.settings |= JoinSettings().for_core()
    assert [row[2] for row in both.publish(batch)] == ["late_document"]
    assert len(both.publish(documents("memo", [0], 200))) == 1
