"""Undated documents, alone and among dated ones, with no settings: in a broker and in the buckets of executors."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Subscription
from sardonyx.joins import reception
from sardonyx.joins.idle import Idle
from sardonyx.model import to_microseconds
from sardonyx.spark.joins.timing import Advance
from tests.support.drivers.join_buckets import Cluster

NOW = datetime(2026, 11, 2, 12, tzinfo=UTC)
MAY = datetime(2026, 5, 4, 9, tzinfo=UTC)
SECOND, MINUTE, HOUR = timedelta(seconds=1), timedelta(minutes=1), timedelta(hours=1)
SHIPPED = "S/order[id->a] FOLLOWED BY{a = b, 1 h} S/ship[id->b]"
UNSHIPPED = SHIPPED.replace("FOLLOWED", "NOT FOLLOWED")
WAITING = {
    "absence": UNSHIPPED.replace("1 h", "2 s"),
    "next": "S/order[id->a] NEXT{a = b, 1 h} S/order[id->b]",
    "total": "S/order[id->a] GROUP{a, 1 h} HAVING count() >= 2",
    "quiet": "S/order[id->a] QUIET{a, 1 h}",
}


class Runner:
    """Has a clock that the test sets, and lets idle time pass by it."""

    now = NOW
    idle = Idle()

    def time_ns(self):
        return to_microseconds(self.now) * 1000

    def publish(self, document):
        found = self.join(replace(document, arrival=self.now))
        self.idle = self.idle.seeing(self.times()[1], to_microseconds(self.now))
        return found

    def tick(self):
        set_id, clock_us, due_us, lateness_us = self.times()
        time_us = self.idle.time_us(JoinSettings(grace=0), to_microseconds(self.now), lateness_us)
        return [] if due_us is None or due_us >= time_us else self.advance(Advance(set_id, clock_us, time_us))


class InBroker(Runner):
    """Restarts from its saved state before each document."""

    def __init__(self, queries, folder, monkeypatch, settings=None):
        monkeypatch.setattr(reception, "time", self)
        self.broker = Broker(BrokerSettings(joins=settings or JoinSettings()))
        assert not self.broker.register_many(Subscription(*each, "xscl") for each in queries.items()).refused

    def join(self, document):
        self.broker.joins.restore(self.broker.joins.save())
        report = self.broker.publish(document)
        letters = [(each.kind, each.document_id) for each in report.dead_letters]
        return sorted((each.subscription_id, each.document_id) for each in report) + letters

    def times(self):
        first = self.broker.joins.stream_sets()[0]
        return first.stream_set_id, first.clock_us, first.next_deadline_us, first.lateness_us

    def advance(self, advance):
        set_id, _, time_us = advance
        rows = self.broker.joins.advance(time_us, 0, stream_sets=[set_id]).columns()
        return sorted(zip(rows["subscription_id"].to_pylist(), rows["document_id"].to_pylist(), strict=True))


class InBuckets(Runner):
    def __init__(self, queries, folder, monkeypatch):
        self.cluster = Cluster(folder, JoinSettings(), 2)
        self.cluster.has_clock = True
        self.cluster.change([Subscription(*each, "xscl") for each in queries.items()])

    def _run(self, documents, advances=()):
        self.cluster.arrival_us = to_microseconds(self.now)
        self.cluster.publish(documents, advances=advances)
        rows = self.cluster.rows
        letters = [(row["error"]["kind"], row["document_id"]) for row in rows if row["error"]]
        return sorted((row["subscription_id"], row["document_id"]) for row in rows if not row["error"]) + letters

    def join(self, document):
        return self._run([document])

    def times(self):
        rows = [report["stream_sets"][0] for report in self.cluster.reports]
        return min(rows, key=lambda row: (row[2] is None, row[2] or 0))

    def advance(self, advance):
        return self._run([], [advance])


@pytest.fixture(params=[InBroker, InBuckets])
def start(request, tmp_path, monkeypatch):
    return lambda **queries: request.param(queries, tmp_path, monkeypatch)


def send(runner, name, timestamp=None, after=timedelta(milliseconds=1)):
    """Publish a document whose name is its root, its key and an optional suffix."""
    root, key, *_ = name.split()
    runner.now += after
    return runner.publish(Document(name, f"<{root}><id>{key}</id></{root}>", "S", timestamp))


def test_joins_of_undated_documents_do_not_wait_for_lateness(start):
    runner = start(**WAITING)
    assert send(runner, "order 1") == []
    assert send(runner, "order 1 again") == [("next", "order 1 again"), ("quiet", "order 1")]
    assert send(runner, "memo 0") == [("total", "order 1 again")]
    runner.now += 3 * SECOND
    assert runner.tick() == [("absence", "order 1"), ("absence", "order 1 again")]
    assert send(runner, "order 1 later") == [("next", "order 1 later")]


def test_joins_of_dated_documents_wait_a_minute_except_for_pairs(start):
    runner = start(**WAITING, pair="S/order[id->a] FOLLOWED BY{a = b, 1 h} S/order[id->b]")
    assert send(runner, "order 1", MAY) == []
    assert send(runner, "order 1 again", MAY + SECOND) == [("pair", "order 1 again")]
    assert send(runner, "memo 0", MAY + MINUTE) == []
    found = send(runner, "memo 1", MAY + MINUTE + 4 * SECOND)
    assert [name for name, _ in found] == ["absence", "absence", "next", "quiet", "total"]


@pytest.mark.parametrize("position", range(3))
@pytest.mark.parametrize("root", ["order", "memo"])
def test_an_undated_document_leaves_older_dated_ones_alone(start, position, root):
    runner = start(shipped=SHIPPED, unshipped=UNSHIPPED)
    steps = [("order 1", MAY), ("ship 1", MAY + 10 * MINUTE), ("order 2", MAY + 20 * MINUTE)]
    steps.insert(position, (f"{root} 9", None))
    found = [row for step in steps for row in send(runner, *step, after=10 * MINUTE) + runner.tick()]
    assert found == [("shipped", "ship 1")]
    assert send(runner, "memo 0", MAY + 2 * HOUR) == [("unshipped", "order 2")]
    assert send(runner, "order 3", MAY + HOUR) == [("late_document", "order 3")]


def test_a_first_dated_document_shortly_behind_undated_ones_finds_its_partners(start):
    pair = SHIPPED.replace("1 h", "2 s")
    total = "S/*[id->a] GROUP{a, 2 s} HAVING count() >= 2"
    runner = start(pair=pair, next=pair.replace("FOLLOWED BY", "NEXT"), total=total, absence=WAITING["absence"])
    assert send(runner, "order 2") + send(runner, "order 1", after=0.5 * SECOND) == []
    assert send(runner, "memo 0", after=10 * SECOND) == [("absence", "order 1"), ("absence", "order 2")]
    assert send(runner, "ship 1", NOW + SECOND) == [("pair", "ship 1")]
    assert send(runner, "memo 3", after=2 * MINUTE) == [("next", "ship 1"), ("total", "ship 1")]


def test_a_dated_reply_shortly_behind_undated_documents_prevents_the_absence(start):
    runner = start(absence=WAITING["absence"])
    assert send(runner, "memo 0", NOW) + send(runner, "order 1") + send(runner, "order 2") == []
    assert send(runner, "memo 1", after=30 * SECOND) + send(runner, "ship 1", NOW + SECOND) == []
    assert send(runner, "memo 2", after=70 * SECOND) == [("absence", "order 2")]


@pytest.mark.parametrize("age", [timedelta(days=10), timedelta(days=200)])
@pytest.mark.parametrize("is_idle", [False, True])
def test_the_deadlines_of_undated_documents_overtake_those_of_an_old_one(start, age, is_idle):
    runner = start(**WAITING, month="S/bill[id->a] NOT FOLLOWED BY{a = b, 30 d} S/pay[id->b]")
    assert send(runner, "bill 7", NOW - age) + send(runner, "order 1") + send(runner, "order 1 again") == []
    runner.now += MINUTE + 3 * SECOND
    found = runner.tick() if is_idle else send(runner, "memo 0")
    assert [name for name, _ in found] == ["absence", "absence", "next", "quiet", "total"]
    assert send(runner, "pay 7", NOW - age + HOUR) + send(runner, "memo 1", runner.now) == []


def test_an_old_deadline_fires_when_its_window_has_passed_without_a_dated_document(start):
    runner = start(shipped=SHIPPED, unshipped=UNSHIPPED)
    assert send(runner, "order 1", MAY) + send(runner, "memo 0", after=HOUR) == []
    assert send(runner, "memo 1", after=2 * MINUTE) == [("unshipped", "order 1")]
    assert send(runner, "memo 2", after=HOUR) == []
    # Order 1 has been freed, so its partner is late. Other old documents still are not.
    assert send(runner, "ship 1", MAY + MINUTE) == [("late_document", "ship 1")]
    assert send(runner, "order 2", MAY + 2 * HOUR) + send(runner, "ship 2", MAY + 2.5 * HOUR) == [("shipped", "ship 2")]


def test_nothing_is_reported_again_after_a_dated_document_has_taken_the_watermark_back(start):
    runner = start(**WAITING)
    found = [row for number in range(12) for row in send(runner, f"order 1 {number}", after=MINUTE)]
    found += send(runner, "memo 0", after=MINUTE)
    assert len(found) == 12 + 11 + 1 + 1
    assert send(runner, "order 1 old", MAY) == []
    later = send(runner, "memo 1", MAY + 2 * HOUR) + send(runner, "order 1 new", runner.now)
    later += send(runner, "memo 2", runner.now + HOUR, after=HOUR)
    assert sorted(later) == [
        ("absence", "order 1 new"),
        ("absence", "order 1 old"),
        ("next", "order 1 new"),
        ("quiet", "order 1 old"),
    ]


@pytest.mark.parametrize("state_bytes", [50_000, JoinSettings().state_bytes])
def test_one_old_document_does_not_keep_undated_ones_for_ever(tmp_path, monkeypatch, state_bytes):
    queries = {"shipped": SHIPPED.replace("1 h", "2 s"), "absence": WAITING["absence"]}
    runner = InBroker(queries, tmp_path, monkeypatch, JoinSettings(state_bytes=state_bytes))
    found = send(runner, "order old", MAY)
    for number in range(400):
        found += send(runner, f"order {number}", after=2 * SECOND)
    assert runner.broker.stats()["join_state_documents"] < 40
    found += send(runner, "memo 0", after=2 * MINUTE)
    assert sorted(found) == sorted(("absence", f"order {number}") for number in ["old", *range(400)])


@pytest.mark.parametrize(("timestamp", "wait"), [(None, 3 * SECOND), (NOW, MINUTE + 3 * SECOND)])
def test_lateness_does_not_add_up_along_derived_streams(start, timestamp, wait):
    runner = start(
        first=f"SELECT <lost><id>{{$a}}</id></lost> FROM {UNSHIPPED.replace('1 h', '1 s')} PUBLISH L",
        second="L/lost[id->a] NOT FOLLOWED BY{a = b, 1 s} S/found[id->b]",
    )
    assert send(runner, "order 1", timestamp) == []
    found = send(runner, "memo 0", timestamp and timestamp + wait, after=wait)
    assert [name for name, _ in found] == ["first", "second"]


@pytest.mark.parametrize("seed", range(3))
def test_a_mix_within_the_lateness_gives_the_results_of_the_sorted_whole(start, seed):
    queries = {name: query.replace("1 h", "40 s") for name, query in WAITING.items()} | {"pair": SHIPPED}
    random, runner, found = Random(seed), start(**queries), []
    timed = [Document("memo 0", "<memo/>", "S", NOW)]
    found += runner.publish(timed[0])
    for number in range(25):
        name = f"{random.choice(['order', 'order', 'ship'])} {random.randrange(3)} {number}"
        runner.now += random.choice([1, 1, 20, 90]) * SECOND
        timestamp = random.choice([None, runner.now - random.uniform(0, 30) * SECOND])
        found += send(runner, name, timestamp)
        root, key, _ = name.split()
        timed.append(Document(name, f"<{root}><id>{key}</id></{root}>", "S", timestamp or runner.now))
    found += send(runner, "memo 1", after=HOUR)
    broker = Broker()
    broker.register_many(Subscription(*each, "xscl") for each in queries.items())
    wanted = [*broker.publish_many(timed), *broker.advance(runner.now)]
    assert sorted(row for row in found if row[0] != "pair") == sorted(
        (each.subscription_id, each.document_id) for each in wanted if each.subscription_id != "pair"
    )
    assert sum(row[0] == "pair" for row in found) == sum(each.subscription_id == "pair" for each in wanted)
