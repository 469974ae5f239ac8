"""Joins on Spark store a node once for all lists, and keep the numbers of the lists from one generation to the next."""

import dataclasses
from datetime import UTC, datetime, timedelta
from itertools import combinations
from random import Random

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from pyspark.sql import functions as sf

from sardonyx import Broker, Document, JoinSettings, Subscription, _core
from sardonyx.generations import pin, publish_generation
from sardonyx.joins.engine import core_state
from sardonyx.spark import join, match_each_batch
from sardonyx.spark.joins import state_files
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.joins.state import load_index
from sardonyx.spark.joins.timing import UNTIMED
from sardonyx.spark.streams.checkpoint import RECORD
from sardonyx.system.storage import LocalFolder
from tests.spark.joins.join_support import LIMITS, Driver
from tests.spark.spark_support import configured
from tests.support.drivers import join_runs
from tests.support.drivers.join_buckets import Cluster, Oracle, counted, table_of
from tests.support.generators import join_forms

START = datetime(2026, 5, 1, tzinfo=UTC)
SETTINGS = JoinSettings(lateness="0 s")
PAIR = "/order[@c = #][@k->a] FOLLOWED BY{a = b, 1 h} /ship[@k->b]"
CHAIN = PAIR + " FOLLOWED BY{b = c, 1 h} /bill[@k->c]"


def subscribers(query):
    return [
        Subscription(f"{len(query)} {each}", query.replace("#", str(each)), "xscl")
        for each in combinations("012345", 3)
    ]


def documents(batch):
    """Six orders, the shipments for the batch before, and the bills for the batch before that."""
    return [
        Document(
            f"{name} {batch}.{n}", f"<{name} k='{batch - age}.{n}' c='{n}'/>", "S", START + timedelta(seconds=batch)
        )
        for age, name in enumerate(("order", "ship", "bill"))
        for n in range(6)
    ]


def test_buckets_store_an_order_once(tmp_path):
    cluster = Cluster(tmp_path, SETTINGS, 2)
    cluster.change(subscribers(PAIR))
    cluster.publish(documents(0)[:6])
    assert cluster.counts["join_state_units"] == 6
    assert cluster.publish(documents(1)).total() == 60


@pytest.mark.parametrize(
    "operator",
    ["NOT FOLLOWED BY{a = b, #} /ship[@k->b]", "NEXT{a = b, #} /ship[@k->b]", "GROUP{a, #} HAVING count() > 5"],
)
def test_a_long_window_keeps_only_the_orders_of_its_own_list(tmp_path, operator):
    joins = [
        Subscription(window, f"/order[@c = {tuple(categories)}][@k->a] {operator.replace('#', window)}", "xscl")
        for categories, window in (("ab", "1 min"), ("xy", "30 d"))
    ]
    alone, together = (Cluster(tmp_path / name, SETTINGS, 1) for name in ("alone", "together"))
    alone.change(joins[:1])
    together.change(joins)
    for hour in range(12):
        time = START + timedelta(hours=hour)
        orders = [Document(f"{hour}.{n}", f"<order c='a' k='{hour}.{n}'/>", "S", time) for n in range(10)]
        assert together.publish(orders) == alone.publish(orders)
    assert together.counts["join_state_units"] == alone.counts["join_state_units"] < 60


def test_a_table_gives_each_list_its_own_pairs(tmp_path):
    cluster, library = Cluster(tmp_path, SETTINGS, 2), Oracle(SETTINGS)
    for runner in (cluster, library):
        runner.change(subscribers(PAIR) + subscribers(CHAIN))
    table = [each for batch in range(3) for each in documents(batch)]
    assert cluster.publish(table, as_table=True) == library.publish(table) != {}


@pytest.mark.parametrize(("operator", "count"), [("FOLLOWED BY", 1), ("NOT FOLLOWED BY", 0)])
def test_a_repeated_reply_is_no_request_by_the_list_of_a_former_subscriber(tmp_path, operator, count):
    """The list of `b` gets the number that the list of `a` had."""
    query = "/o[@c = ('#', 'x')][@k->a] " + operator + "{a = b, -1 h TO 1 h} /o[@k->b]"
    cluster = Cluster(tmp_path, JoinSettings(lateness="1 min"), 2)
    for names in (["stays"], ["stays", "a"], ["stays", "b"]):
        cluster.change([Subscription(name, query.replace("#", name), "xscl") for name in names])
        cluster.publish([Document("reply", "<o c='a' k='1'/>", "S", START)])
    found = cluster.publish([Document("request", "<o c='b' k='1'/>", "S", START + timedelta(seconds=1))])
    found += cluster.publish([Document("tick", "<tick/>", "S", START + timedelta(days=1))])
    assert [row[1] for row in found.elements()] == ["b"] * count


def place_as_a_release(driver, batch, numbering):
    """Log an attempt without documents, whose new joins are placed as by a release. The next attempt keeps that."""
    generation, engine = pin(driver.store, driver.checkpoint, batch), driver.joins._engine
    state = None if engine is None else core_state(engine.save())
    placements = _core.upgrade_placements(load_index(generation, LIMITS), numbering, state)
    nothing = state_files.WITNESSES.empty_table()
    logged = state_files.LoggedBatch(generation.content_hash, placements, SETTINGS.for_core(), 0, nothing, UNTIMED)
    state_files.StateFiles(LocalFolder(driver.checkpoint)).write_batch(batch, logged)


def log_as_a_release(driver, numbering, monkeypatch):
    """Turn the checkpoint into one of a release, whose batches name a numbering and have no placements."""
    files = state_files.StateFiles(LocalFolder(driver.checkpoint))
    with monkeypatch.context() as earlier:
        batches = {batch: files.read_batch(batch) for batch in files.batches()}
        earlier.setattr(state_files, "NUMBERING", numbering)
        schema = state_files.WITNESSES
        earlier.setattr(state_files, "WITNESSES", schema.remove(schema.get_field_index("undated")))
        for batch, logged in batches.items():
            files.write_batch(batch, dataclasses.replace(logged, witnesses=logged.witnesses.drop_columns("undated")))
    for file in (driver.checkpoint / RECORD, *files.folder.path.glob("placements-*")):
        file.unlink()


@pytest.mark.parametrize("unshared_batches", [0, 3])
@pytest.mark.parametrize("restarts", [False, True])
def test_the_driver_follows_subscribers_that_come_and_go(tmp_path, monkeypatch, unshared_batches, restarts):
    """The first batches may be numbered as by release 0.5.0. A restart repeats the last batch."""
    random, driver, library = Random(1), Driver(tmp_path, SETTINGS, monkeypatch), Oracle(SETTINGS)
    for batch in range(7):
        wanted, broker = random.sample(subscribers(PAIR) + subscribers(CHAIN), 30), Broker()
        broker.register_many(wanted)
        driver.publish(broker)
        library.change(wanted)
        expected = sorted(row[2] for row in library.publish(documents(batch)).elements())
        (rows,) = table_of(documents(batch)).to_batches()
        if batch < unshared_batches:
            place_as_a_release(driver, batch, 3)
        driver.batch(batch, rows)
        if restarts and batch == unshared_batches - 1:
            log_as_a_release(driver, 3, monkeypatch)
        if restarts:
            driver.restart()
            driver.batch(batch, rows)
        assert sorted(driver.told.rows[batch]["notification_id"].to_pylist()) == expected
        assert bool(driver.joins._engine.index.separate_join_patterns) == bool(unshared_batches)


@pytest.mark.parametrize("former_batches", [0, 2])
def test_the_driver_replays_subscribers_with_optional_conditions(tmp_path, monkeypatch, former_batches):
    """The first batches may be numbered as by release 0.6.0. Each batch is repeated after a restart."""
    random = Random(1)
    driver = Driver(tmp_path, SETTINGS, monkeypatch)
    library = Oracle(SETTINGS)
    rules = [join_forms.RULES[name] for name in ("pair", "inner nodes", "next")]
    queries = [join_forms.query(random, random.choice(rules), join_forms.FIELDS[:7]) for _ in range(30)]
    stream = [join_runs.document(message) for message in join_forms.scenario_with_forms(0).messages]
    notified = 0
    for batch in range(4):
        wanted = [Subscription(query, query, "xscl") for query in random.sample(sorted(set(queries)), 20)]
        broker = Broker()
        broker.register_many(wanted)
        driver.publish(broker)
        library.change(wanted)
        part = stream[6 * batch : 6 * batch + 6]
        expected = sorted(row[2] for row in library.publish(part).elements())
        (rows,) = table_of(part).to_batches()
        if batch < former_batches:
            place_as_a_release(driver, batch, 4)
        driver.batch(batch, rows)
        if batch == former_batches - 1:
            log_as_a_release(driver, 4, monkeypatch)
        driver.restart()
        driver.batch(batch, rows)
        assert sorted(driver.told.rows[batch]["notification_id"].to_pylist()) == expected
        notified += len(expected)
    assert notified > 20


@pytest.mark.parametrize("joins_on", ["executors", "driver"])
def test_workers_number_the_lists_as_the_state_does(spark, tmp_path, joins_on):
    columns = {name: name for name in ("payload", "document_id", "stream")}
    options = {"timestamp": sf.timestamp_micros("timestamp"), "joins_on": joins_on, **columns}
    schema = "payload string, document_id string, stream string, timestamp long"
    random, library, found = Random(1), Oracle(SETTINGS), []

    def collect(joined, _batch_id=None):
        found.append(counted(row.asDict(True) for row in joined.collect()))

    (folder := tmp_path / "in").mkdir()
    for batch in range(3):
        library.change(random.sample(subscribers(PAIR) + subscribers(CHAIN), 30))
        publish_generation(library.broker, tmp_path / "g")
        pq.write_table(table_of(documents(batch)), folder / f"{batch}.parquet")
        with configured(spark, STATE_STORE | {"spark.sql.shuffle.partitions": "2"}):
            each = match_each_batch(
                tmp_path / "g", tmp_path / "state", lambda *_: None, joins=SETTINGS, write_joined=collect, **options
            )
            source = spark.readStream.option("maxFileAge", "36500d").schema(schema).parquet(str(folder))
            each.attach(source).trigger(availableNow=True).start().awaitTermination()
        assert found[batch] == library.publish(documents(batch))
    collect(join(spark.read.parquet(str(folder)), library.subscriptions, **options))
    (at_once := Oracle(SETTINGS)).change(library.subscriptions)
    assert found[-1] == at_once.publish([each for batch in range(3) for each in documents(batch)]) != {}
