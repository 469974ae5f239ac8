"""Joins in hash buckets give the rows of a `Broker` when subscriptions change and documents come again."""

from collections import Counter
from dataclasses import replace
from datetime import timedelta

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document, JoinSettings, Subscription
from tests.property.profiles import PAIRS, SEED, few_or
from tests.support.drivers.join_buckets import Cluster, Oracle
from tests.support.generators.mixed_joins import START, replayed_stream

SETTINGS = JoinSettings(lateness=timedelta(seconds=12))
PUBLISHER = "SELECT <order>{$x/k}</order> FROM T/draft->x PUBLISH S"


def on(key):
    return f"S/order[{key}->a] JOIN{{a = b, 1 h}} S/ship[{key}->b]"


def documents(name, second, stream="S", shift=0):
    time = None if second is None else START + timedelta(seconds=second)
    return [Document(f"{name}{n}", f"<{name}><k>{n + shift}</k><c>c{n}</c></{name}>", stream, time) for n in range(30)]


def joins(*queries):
    return [Subscription(query, query, "xscl") for query in queries]


def compared(folder, *steps, buckets=7):
    """The number of rows of each batch, which are those of a broker. A tuple of queries is a change."""
    oracle, cluster, totals = Oracle(SETTINGS), Cluster(folder, SETTINGS, buckets), []
    for step in steps:
        if isinstance(step, tuple):
            oracle.change(joins(*step))
            cluster.change(joins(*step))
        else:
            found, accepted = cluster.publish_accepted(step)
            assert found == oracle.publish(accepted)
            totals.append(found.total())
    return totals


def test_random_changes_and_replays(tmp_path):
    met = Counter()
    for seed in range(SEED, SEED + few_or(2, max(8, PAIRS // 4000))):
        oracle, cluster = Oracle(SETTINGS), Cluster(tmp_path / str(seed), SETTINGS, (2, 3, 7, 16)[seed % 4])
        for number, (subscriptions, batch) in enumerate(replayed_stream(seed, 10, (10, 16, 24)[seed % 3])):
            oracle.change(subscriptions)
            cluster.change(subscriptions)
            first = cluster.attempt(batch) if number % 3 == 0 else None
            found, accepted = cluster.publish_accepted(batch)
            wanted = oracle.publish(accepted)
            assert (found - wanted, wanted - found) == ({}, {}), (seed, number)
            assert cluster.counts["repetitions"] == oracle.report.repetitions
            assert first in (None, cluster.stores), "a retry writes the same state"
            met.update(moved=len(cluster.plan.moved), void="void" in cluster.due, rows=found.total())
    assert min(met.values()) > few_or(5, 20), met


def test_only_a_new_join_gets_a_replay(tmp_path):
    both = documents("order", 0) + documents("ship", 1)
    later = [replace(one, document_id=f"new {one.document_id}") for one in documents("ship", 2)]
    assert compared(tmp_path, (on("k"),), both, (on("k"), on("c")), both, later) == [30, 30, 60]


def revised(originals):
    """Other content with the same keys."""
    return [replace(one, payload=one.payload.replace("</c>", "</c><note/>")) for one in originals]


def test_a_new_join_gets_a_replay_after_a_revision(tmp_path):
    orders = documents("order", 0)
    steps = [(on("k"),), orders, revised(orders), (on("k"), on("c")), orders, documents("ship", 1)]
    assert compared(tmp_path, *steps) == [0, 0, 0, 90]


@pytest.mark.parametrize("batches", [1, 2])
def test_a_revision_joins_once_under_an_id_of_its_own(tmp_path, batches):
    orders = documents("order", 0)
    sent = [orders + revised(orders)] if batches == 1 else [orders, revised(orders)]
    totals = compared(tmp_path, (on("k"),), *sent, revised(orders) + orders, documents("ship", 1))
    assert totals == [0] * batches + [0, 60]


def test_a_replay_and_its_original_give_one_result_after_a_move(tmp_path):
    orders, both = documents("order", 0), (on("k"), on("c"))
    steps = [(on("k"),), orders, both, orders, (*both, PUBLISHER), documents("ship", 1)]
    assert compared(tmp_path, *steps) == [0, 0, 60]


def test_a_join_that_has_moved_to_the_serial_bucket_gets_no_replay(tmp_path):
    orders = documents("order", 0)
    assert compared(tmp_path, ("S/order",), orders, ("S/order", "S/order[k]", PUBLISHER), orders) == [30, 30]


@pytest.mark.parametrize("batches", [1, 2])
def test_in_a_stream_a_revision_with_other_keys_joins_or_is_a_dead_letter(tmp_path, batches):
    cluster = Cluster(tmp_path, SETTINGS, 7)
    cluster.change(joins(on("k")))
    sent = [documents("order", 0), documents("order", 0, shift=100)]
    letters = sum((cluster.publish(batch) for batch in ([sent[0] + sent[1]] if batches == 1 else sent)), Counter())
    pairs = cluster.publish(documents("ship", 1) + documents("ship", 2, shift=100))
    assert {row[2] for row in letters} == {"document_differs"}
    assert len({row[2] for row in pairs}) == pairs.total() > 30
    outcomes = Counter(row[0] for row in letters.elements()) + Counter(row[4] for row in pairs.elements())
    assert outcomes == {f"order{n}": 2 for n in range(30)}


def test_in_a_table_every_revision_joins(tmp_path):
    oracle, cluster = Oracle(SETTINGS), Cluster(tmp_path, SETTINGS, 7)
    for each in (oracle, cluster):
        each.change(joins(on("k")))
    table = [one for shift in (0, 100, 200) for name in ("order", "ship") for one in documents(name, 0, shift=shift)]
    found = cluster.publish(table + table, as_table=True)
    assert found == oracle.publish(table[::-1])
    assert len({row[2] for row in found}) == found.total() == 90


def test_a_join_keeps_its_state_when_its_stream_gets_a_publisher(tmp_path):
    sharing = f"{on('k')} PUBLISH other"  # has the same units in the serial bucket already
    for number, others in enumerate([(), (sharing,)]):
        steps = [(on("k"), *others), documents("order", 0), (on("k"), *others, PUBLISHER)]
        steps += [documents("order", 0) + documents("draft", 1, "T") + documents("ship", 2), documents("ship", 3)]
        pairs = 60 * (1 + len(others))
        assert compared(tmp_path / str(number), *steps) == [0, 30 + pairs, pairs]


def test_repairs_wait_for_a_batch_with_a_readable_document(tmp_path):
    cluster = Cluster(tmp_path, SETTINGS, 7)
    cluster.change(joins(on("k")))
    cluster.publish(documents("order", 0))
    cluster.publish(documents("order", 0, shift=30))
    cluster.change(joins(on("k"), PUBLISHER))
    assert [row[2] for row in cluster.publish([Document("broken", "<", "S", START)])] == ["not_well_formed"]
    found = cluster.publish(documents("ship", 1, shift=15))
    assert sorted(row[4:] for row in found.elements()) == sorted((f"order{n + 15}", f"ship{n}") for n in range(15))


def test_a_null_among_the_timestamps_of_a_table_is_a_dead_letter_and_moves_no_watermark(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(timestamps={"D": "/*/@at"}), 3)
    cluster.change(joins(on("k")))
    cluster.has_arrival = False
    unread = Document("no join reads it", "<memo/>", "S")
    null, says = Document("null", "<ship><k>1</k></ship>", "S"), Document("says", f'<a at="{START.isoformat()}"/>', "D")
    for batch in ([*documents("order", 0), null, says], [null, unread]):
        (letter,) = cluster.publish(batch).elements()
        assert letter[:3] == ("null", None, "timestamp")
        assert "no time of arrival" in letter[3]
    assert [row[4:] for row in cluster.publish(documents("ship", 1)[:1])] == [("order0", "ship0")]


def test_a_column_that_is_null_throughout_means_the_time_of_arrival(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(), 3)
    cluster.change(joins(on("k").replace("JOIN", "FOLLOWED BY")))
    assert not cluster.publish(documents("order", None))
    assert Counter(row[4][:5] for row in cluster.publish(documents("ship", None))) == {"order": 30}
