"""Joins in hash buckets give the rows of one `Broker`, with bounded work and state."""

import hashlib
import shutil
from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Document, JoinSettings, Limits, Subscription, _core
from sardonyx.errors import JoinStateError
from sardonyx.generations import pin, publish_generation
from sardonyx.joins.progress import InputProgress
from sardonyx.spark.joins import rows
from sardonyx.spark.joins.buckets import segments, task
from sardonyx.spark.joins.buckets.batches import RETAINED_BATCHES, BatchLog
from sardonyx.spark.joins.buckets.results import hot_key_warning
from sardonyx.spark.joins.state import engine_of, moved
from sardonyx.spark.streams.upgrade import upgrade
from sardonyx.system.storage import LocalFolder
from tests.property.profiles import PAIRS, SEED, few_or, shortened
from tests.support.drivers import join_runs
from tests.support.drivers.join_buckets import Cluster, Oracle
from tests.support.generators.joins import scenario
from tests.support.generators.mixed_joins import FIXED, JOINS, SETTINGS, START, mixed_stream

FOREVER = "/order[id->a] FOLLOWED BY{a = b, INF} /ship[id->b]"


class Both:
    """A cluster that is compared with the oracle after each batch."""

    def __init__(self, folder, *queries, settings=SETTINGS, buckets=5, limits=None):
        self.oracle, self.cluster = Oracle(settings, limits), Cluster(folder, settings, buckets, limits)
        self.change(joins(*queries))

    def change(self, subscriptions):
        self.oracle.change(subscriptions)
        self.cluster.change(subscriptions)

    def publish(self, documents, as_table=False):
        found, accepted = self.cluster.publish_accepted(documents, as_table)
        wanted = self.oracle.publish(accepted)
        assert (found - wanted, wanted - found) == ({}, {})
        assert as_table or self.cluster.counts["repetitions"] == self.oracle.report.repetitions
        return found


def joins(*queries):
    return [Subscription(query, query, "xscl") for query in queries]


def documents(name, ids, second, more=""):
    time = START + timedelta(seconds=second)
    return [
        Document(f"{name}{second}-{n}", f"<{name}><id>{id_}</id>{more}</{name}>", None, time)
        for n, id_ in enumerate(ids)
    ]


def test_mixed_streams_with_changes_retries_and_lost_caches(tmp_path, monkeypatch):
    monkeypatch.setattr(segments, "PIECE_BYTES", 1000)
    kinds = Counter()
    for seed in range(SEED, SEED + few_or(3, max(8, PAIRS // 4000))):
        both = Both(tmp_path / str(seed), buckets=(1, 2, 7, 16)[seed % 4])
        for number, (subscriptions, batch) in enumerate(mixed_stream(seed, 12, (6, 15, 30)[seed % 3])):
            both.change(subscriptions)
            if number % 4 == 2:
                first = both.cluster.attempt(batch)
            if number % 5 == 4:
                shutil.rmtree(both.cluster.folder)
            kinds.update(row[1] or row[2] for row in both.publish(batch))
            assert number % 4 != 2 or both.cluster.stores == first, "a retry writes the same state"
    assert kinds.keys() == {*JOINS, "publisher", "derived filter", "late_document"}


@pytest.mark.parametrize("buckets", [1, 9])
def test_mixed_tables(tmp_path, monkeypatch, buckets):
    monkeypatch.setattr(task, "SPILL_BYTES", 5000)
    ((_, table),) = mixed_stream(SEED, 1, 600)
    for unread in (True, False):
        both = Both(tmp_path, settings=JoinSettings(), buckets=buckets)
        both.change([*FIXED, *joins(*(query for name, query in JOINS.items() if not unread or name != "reader"))])
        assert both.publish(table, as_table=True).total() > 1000


@shortened(PAIRS // 200)
def test_random_queries(tmp_path, count):
    compared = 0
    for seed in range(SEED, SEED + count):
        made = scenario(seed)
        both = Both(tmp_path / str(seed), settings=join_runs.settings(made.lateness_us).joins, buckets=2 + seed % 4)
        active = {}
        for action in made.actions:
            if action.messages:
                # Of a batch's duplicates with different content, Spark and a broker may choose different ones.
                seen = {}
                keyed = [((d.stream, d.document_id, d.timestamp), d) for d in map(join_runs.document, action.messages)]
                batch = [seen.setdefault(key, document) for key, document in keyed]
                compared += both.publish(batch).total() if batch and active else 0
                continue
            if action.subscription is None:
                active.pop(action.name, None)
            else:
                new = Subscription(**join_runs.subscribed(action.subscription, action.text), language="xscl")
                if not Broker().register_many(list((changed := active | {new.subscription_id: new}).values())).refused:
                    active = changed
            both.change(list(active.values()))
    assert compared > 2 * count


def test_only_partners_are_loaded(tmp_path):
    both = Both(tmp_path, FOREVER, "/order[id->a][unit->u] JOIN{a = b AND u = v, INF} /bill[id->b][unit->v]")
    for second in range(10):
        both.publish(
            documents("order", ["same"] * 50 + [f"{second}/{n}" for n in range(50)], second, "<unit>EUR</unit>")
        )
    assert both.cluster.counts["join_loaded_units"] == 0
    assert (
        both.publish(documents("ship", ["3/3"], 20) + documents("bill", ["4/4"], 20, "<unit>EUR</unit>")).total() == 2
    )
    assert both.cluster.counts["join_loaded_units"] == 2


def test_many_joins_share_keys_but_not_those_of_shorter_windows(tmp_path):
    def query(fields, window):
        left, right = ("".join(f"[{field}->{field}{side}]" for field in fields) for side in "12")
        return f"/order{left} JOIN{{{' AND '.join(f'{field}1 = {field}2' for field in fields)}, {window}}} /ship{right}"

    singles, fields = [query(field, 5) for field in "abcd"], "<a>1</a><b>2</b><c>3</c><d>4</d>"
    both = Both(tmp_path, *singles, query("ab", 5), query("bcd", 3), query(["a", "id"], "INF"), buckets=64)
    both.publish(documents("order", range(100), 0, fields))
    assert both.cluster.counts["join_state_units"] <= 500
    both.change(joins(query("ab", 5), query(["a", "id"], "INF")))
    assert both.publish(documents("ship", [7], 1, fields)).total() == 101
    before = both.cluster.counts["join_loaded_units"]
    both.change(joins(query(["a", "id"], "INF")))
    assert both.publish(documents("ship", [8], 2, fields)).total() == 1
    assert both.cluster.counts["join_loaded_units"] == before + 1


def test_packets_are_bounded_with_many_copies_and_many_derived_matches(tmp_path, monkeypatch):
    monkeypatch.setattr(task, "PACKET_BYTES", 20_000)
    monkeypatch.setattr(rows, "DERIVED_BYTES", 20_000)
    both = Both(tmp_path)
    both.change([*joins(FOREVER, "/ship PUBLISH p"), *(Subscription(str(n), "/result") for n in range(20))])
    many = documents("order", [0] * 200, 0, "".join(f"<id>{n}</id>" for n in range(50)))
    assert both.publish(many + documents("ship", ["none"] * 300, 1)).total() == 300 * 21
    assert both.cluster.largest_packet < 60_000


def test_too_many_copies_of_a_document_are_one_dead_letter(tmp_path):
    cluster = Both(tmp_path, FOREVER, settings=JoinSettings(state_bytes=100_000), buckets=30).cluster
    found = cluster.publish(documents("order", [0], 0, "".join(f"<id>{n}</id>" for n in range(200))))
    assert [row[2] for row in found.elements()] == ["state_limit"]


@pytest.mark.parametrize(("query", "count"), [(f"(: new :) {FOREVER}\n", 1), (FOREVER.replace("INF", "1 h"), 0)])
def test_an_edited_join_keeps_its_state_if_it_means_the_same(tmp_path, query, count):
    cluster = Both(tmp_path, FOREVER).cluster
    cluster.publish(documents("order", [1], 0))
    cluster.change([Subscription(FOREVER, query, "xscl")])
    assert cluster.publish(documents("ship", [1], 1)).total() == count


def test_after_a_lost_plan_joins_start_from_empty_state(tmp_path):
    cluster = Both(tmp_path, FOREVER).cluster
    cluster.publish(documents("order", [1], 0))
    cluster.saved = _core.JoinPlan(cluster.index, None, may_change=True, lost=1).saved
    assert not cluster.publish(documents("ship", [1], 1))


def test_the_entries_of_a_large_document_are_spread_and_not_copied(tmp_path):
    both = Both(tmp_path, "SELECT <r>{$a}</r> FROM /order[id->a] JOIN{a = b, INF} //entry[@id->b]")
    both.publish(documents("statement", [0], 0, "".join(f'<entry id="{n}"/>' for n in range(1000))))
    units = [report["units"] for report in both.cluster.reports]
    assert sum(units) == 1000
    assert max(units) < 250
    assert both.publish(documents("order", range(0, 1000, 10), 1)).total() == 100


def test_documents_with_too_many_combinations_of_values(tmp_path):
    both = Both(tmp_path, JOINS["composite"])
    wide = "".join(f"<id>{n}</id><tag>{n}</tag>" for n in range(200))
    for second in range(3):
        for name in ("order", "ship"):
            both.publish(documents(name, [1, 2, "none"], 2 * second, "<tag>7</tag>"))
            found = both.publish(documents(name, [0], 2 * second + 1, wide))
    assert found.total() == 9
    assert both.cluster.counts["join_state_bytes"] < 10**6


def bytes_of_state(cluster, cache):
    """The size of the state in Spark's state store, and of its copies on the executors' disks."""
    stored = sum(len(content) for store in cluster.stores.values() for (content,) in store.values())
    return stored, sum(file.stat().st_size for file in cache.rglob("*") if file.is_file())


def test_state_expires_is_merged_and_goes_with_its_subscription(tmp_path):
    both = Both(tmp_path, FOREVER, "/bill[id->a] JOIN{a = b, 10 s} /ship[id->b]", buckets=1)
    for second in range(100):
        both.publish(documents("order", [second], second) + documents("bill", range(20), second))
        assert both.cluster.counts["join_state_units"] < 3 * (second + 15 * 20)
        assert both.cluster.counts["join_state_segments"] < 12
    assert both.publish(documents("ship", range(100), 200)).total() == 100
    full = bytes_of_state(both.cluster, tmp_path)
    both.change(joins(JOINS["plain"]))
    for second in range(300, 400, 10):
        both.publish(documents("other", [0], second))
    assert both.cluster.counts["join_state_units"] == 0
    for before, after in zip(full, bytes_of_state(both.cluster, tmp_path), strict=True):
        assert after < before / 10


def test_partners_beyond_the_memory_limit_refuse_only_their_document(tmp_path):
    cluster = Both(tmp_path, FOREVER, settings=JoinSettings(state_bytes=50_000), buckets=1).cluster
    for second in range(10):
        assert not cluster.publish(documents("order", [second, *["many"] * 30], second))
    found = sorted(cluster.publish(documents("ship", ["many", 3], 10)))
    assert [found[0][2], found[1][4:], len(found)] == ["state_limit", ("order3-0", "ship10-1"), 2]


def test_an_undecided_subscription_is_reported_once(tmp_path):
    costly = "/order[id->a][.//x[count(//x[count(//x) > 0]) > 0]->c] JOIN{c = b, INF} /ship[id->b]"
    both = Both(tmp_path, FOREVER, costly, f"{costly} PUBLISH p", limits=Limits(cost_limit=20_000))
    found = both.publish(documents("order", [0], 0, "<id>1</id><id>2</id>" + "<x/>" * 2000))
    assert [row[2] for row in found.elements()] == ["cost_limit"] * 2
    assert both.publish(documents("ship", [2], 1)).total() == 1


def test_future_timestamps(tmp_path):
    cluster, now = Both(tmp_path, FOREVER, settings=JoinSettings()).cluster, datetime.now(UTC)
    times = [now - timedelta(minutes=1), now + timedelta(minutes=30), now + timedelta(days=1)]
    orders = [replace(one, timestamp=time) for one, time in zip(documents("order", [1] * 3, 0), times, strict=True)]
    assert [row[:3] for row in cluster.publish(orders)] == [("order0-2", None, "future_timestamp")]
    found = cluster.publish([Document("ship", "<ship><id>1</id></ship>", None, datetime.now(UTC))])
    assert [row[4:] for row in found] == [("order0-0", "ship")]


@pytest.mark.parametrize("query", [FOREVER, "/order[id->k] GROUP{k, 1 h} HAVING count() > 9999"])
def test_hot_keys_are_named(tmp_path, query):
    cluster = Both(tmp_path, query).cluster
    cluster.publish(documents("order", range(4000), 0))
    assert hot_key_warning(cluster.reports, 5) is None
    cluster.publish(documents("order", ["n/a" if n % 2 else n for n in range(4000)], 1))
    assert '/order/id = "n/a" (50%)' in hot_key_warning(cluster.reports, 5)


@pytest.mark.parametrize("damage", [lambda piece: piece[:-9], lambda piece: piece.replace(b"order", b"other")])
def test_damaged_state_is_an_error(tmp_path, damage):
    cluster = Both(tmp_path, FOREVER).cluster
    cluster.publish(documents("order", [1], 0))
    shutil.rmtree(tmp_path)
    for store in cluster.stores.values():
        store.update({key: (damage(value[0]),) for key, value in store.items() if key != ("head",)})
    with pytest.raises(JoinStateError, match="damaged"):
        cluster.publish(documents("ship", [1], 1))


def test_explain_names_joins_that_are_not_spread():
    broker = Broker()
    unread = Subscription("unread", f"{FOREVER} PUBLISH done", "xscl")
    broker.register_many([*FIXED, unread, *(Subscription(name, query, "xscl") for name, query in JOINS.items())])
    blocks = {"plain": 2, "long chain": 4, "turning chain": 3, "publisher": 2, "reader": 2, "unread": 2}
    found = {name: broker.explain(name, *["<a/>"] * count) for name, count in blocks.items()}
    assert {name for name, explanation in found.items() if explanation.serial is None} == {"plain", "long chain"}
    assert "one task in tables and streams, because no compared value" in str(found["turning chain"])
    assert found["unread"].serial.startswith("one task in streams")


@pytest.mark.parametrize(
    ("query", "has_index", "warning"),
    [
        (f"(: new :) {FOREVER}", True, None),
        (FOREVER.replace("INF", "1 h"), True, "start with an empty state: 1, such as 'j'"),
        (f"(: new :) {FOREVER}", False, "may start empty"),
    ],
)
def test_an_edit_after_a_plan_without_meanings_keeps_the_state_or_warns(tmp_path, caplog, query, has_index, warning):
    broker, generations, folder = Broker(), {}, LocalFolder(tmp_path / "sardonyx-buckets")
    for number, text in enumerate((FOREVER, query)):
        broker.register("j", text, language="xscl")
        generations[number] = publish_generation(broker, tmp_path / "generations")
        if has_index:
            pin(tmp_path / "generations", tmp_path, number)
    settings = {"cost_limit": Limits().cost_limit, **JoinSettings().for_core()}
    log = BatchLog(LocalFolder(tmp_path), settings, False, (generations if has_index else {}).get)
    first = log.record(0, b"", generations[0], 4)
    old = b"SDXPLAN2" + log.plan(first["plan"])[8:-48]  # as release 0.3.0 wrote it
    folder.write(name := f"plan-{hashlib.sha256(old).hexdigest()[:32]}.bin", old)
    folder.write_json("batch-0.json", first | {"plan": name})
    upgrade(LocalFolder(tmp_path), LocalFolder(tmp_path / "generations"), Limits())
    new = log.plan(log.record(1, b"", generations[1], 4)["plan"])
    since = slice(40, 48)  # the version from which the plan's only join has its state
    assert (new[since] == old[since]) == (warning is None)
    assert warning in caplog.text if warning else not caplog.text
    caplog.clear()
    core = JoinSettings().for_core()
    moved(engine_of(generations[0], core, Limits()), generations[1], core, Limits())
    assert ("start with an empty state" in caplog.text) == (FOREVER not in query)  # on the driver


def test_the_batch_log_replays_stays_small_and_notices_losses(tmp_path):
    def record(batch_id, *queries, offsets=b"", buckets=4, allow=False):
        broker = Broker()
        broker.register_many(joins(*queries))
        log = BatchLog(LocalFolder(tmp_path), {}, allow)
        return log.record(batch_id, offsets, publish_generation(broker, tmp_path / "generations"), buckets)

    assert record(0)["plan"] is None
    first = record(1, JOINS["reader"], buckets=9)
    assert first["buckets"] == 4
    assert record(1, JOINS["reader"]) == first
    assert record(1, JOINS["reader"], offsets=b"other")["arrival_us"] > first["arrival_us"]
    assert record(2, JOINS["reader"], FIXED[0].query)["due"] == {"moved": [JOINS["reader"]]}
    for number in range(3, 20):
        last = record(number, FOREVER.replace("INF", str(number)))
    folder = tmp_path / "sardonyx-buckets"
    assert len(list(folder.iterdir())) == 2 * RETAINED_BATCHES
    (folder / last["plan"]).write_bytes(b"SDXPLAN1")
    with pytest.raises(JoinStateError, match=last["plan"]):
        record(20, FOREVER)
    shutil.rmtree(folder)
    with pytest.raises(JoinStateError, match="batch-19"):
        record(20, FOREVER)
    assert record(20, FOREVER, allow=True)["plan"]


@pytest.mark.parametrize("pace", [0, 0.1], ids=["retired", "slow"])
def test_a_stream_with_old_timestamps_does_not_keep_the_backlog_of_another(tmp_path, pace):
    queries = (f"{stream}/order[id->a] JOIN{{a = b, 10 s}} {stream}/ship[id->b]" for stream in ("old", "new"))
    cluster = Both(tmp_path, *queries, buckets=1).cluster

    def publish(stream, name, ids, second):
        cluster.publish([replace(each, stream=stream) for each in documents(name, ids, second)])
        return cluster.counts["join_state_units"]

    cluster.progress = [InputProgress(None, None)]
    publish("old", "order", [0], 0)
    assert publish("new", "order", range(1000), 100) == 1001
    cluster.progress = ()
    for number in range(2):  # too few to be merged for their size
        publish("old", "other", [0], number * pace)
        units = publish("new", "other", [0], 200 + number)
    assert units == 1
    assert cluster.publish([replace(documents("ship", [0], 1)[0], stream="old")]).total() == 1
