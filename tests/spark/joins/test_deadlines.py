"""Deadlines on Spark: in tables, and in streams that get no documents, with the ids of a `Broker`."""

import json
import os
import signal
import subprocess
import sys
from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from pyspark.errors import StreamingQueryException
from pyspark.sql import functions as sf

from sardonyx import Document, JoinSettings, Subscription
from sardonyx.cli.run import described
from sardonyx.generations import publish_generation
from sardonyx.model import to_microseconds
from sardonyx.spark import PipelineSettings, join, match_each_batch, read_results, run_pipeline
from sardonyx.spark.joins.buckets.stream import STATE_STORE
from sardonyx.spark.schemas import JOINED, JOINED_IN_FULL
from tests.spark.joins.deadline_support import COLUMNS, SCHEMA, SETTINGS, collected
from tests.spark.spark_support import configured, drop, wait_until
from tests.support.drivers.join_buckets import Oracle, table_of
from tests.support.generators.mixed_joins import START

QUERIES = {
    "unshipped": "/order[id->a] NOT FOLLOWED BY{a = b, 1 s} /ship[id->b]",
    "within a day": "/order[id->a] NOT FOLLOWED BY{a = b, 1 d} /ship[id->b]",
    "too few": "/order[id->a][n->p] FOLLOWED BY{a = b WHERE q < p, 1 d} /ship[id->b][n->q]",
    "changed": "/*[id->a][n->p] NEXT{a = b WHERE p != q, 1 d} /*[id->b][n->q]",
    "sum": "/*[id->k][n->v] GROUP{k, 1 h} HAVING sum(v) > 5",
}
SUBSCRIPTIONS = [Subscription(name, query, "xscl") for name, query in QUERIES.items()]
AN_HOUR_LATER_US = to_microseconds(START + timedelta(hours=1))


def documents(name, ids, milliseconds):
    time = START + timedelta(milliseconds=milliseconds)
    return [
        Document(f"{name}{n}", f"<{name}><id>{n}</id><n>{4 if name == 'order' else n}</n></{name}>", None, time)
        for n in ids
    ]


ORDERS, SHIPS = documents("order", range(8), 0), documents("ship", range(5), 500)
DOUBTFUL = documents("ship", [0], -1) + ORDERS[:1]
"""A reply just before its request marks the absence."""


def add_files(folder, *batches):
    """Files that a stream takes in this order."""
    folder.mkdir(exist_ok=True)
    for batch in batches:
        number = len(list(folder.iterdir()))
        pq.write_table(table_of(batch), file := folder / ".new")
        os.utime(file, (1_700_000_000 + number,) * 2)
        file.rename(folder / f"{number}.parquet")


@pytest.mark.parametrize("joins_on", ["executors", "driver"])
def test_a_table_fires_what_is_due_by_until(spark, tmp_path, caplog, joins_on):
    add_files(tmp_path / "in", ORDERS + SHIPS)
    (oracle := Oracle(SETTINGS)).change(SUBSCRIPTIONS)
    until = START + timedelta(seconds=1)
    wanted = oracle.publish(ORDERS + SHIPS) + oracle.advance(to_microseconds(until) + 1)
    given = {**COLUMNS, "timestamp": sf.timestamp_micros("timestamp"), "joins_on": joins_on}
    joined = join(spark.read.schema(SCHEMA).parquet(str(tmp_path / "in")), SUBSCRIPTIONS, **given, until=until)
    assert collected(joined) == wanted
    assert Counter(row[1] for row in wanted) == {"unshipped": 3, "too few": 4, "changed": 4, "sum": 3}
    assert joined.schema["due"].metadata == {"open_deadlines": 3}
    assert "deadlines that are still open" in caplog.text
    add_files(tmp_path / "in", documents("order", [9], 5000))
    joined = join(spark.read.schema(SCHEMA).parquet(str(tmp_path / "in")), SUBSCRIPTIONS[:1], **given, until=START)
    assert (joined.count(), joined.schema["due"].metadata) == (0, {"open_deadlines": 4})


def test_buckets_give_the_dead_letters_of_a_broker_for_values_that_are_no_numbers(spark, tmp_path):
    subscriptions = [Subscription("sum", "//line[id->k][n->v] GROUP{k, 1 h} HAVING sum(v) > 5", "xscl")]
    lines = "".join(f"<line><id>{n}</id><n>x{9 - n}</n></line>" for n in range(10))
    twice = [Document("same", f"<a>{lines}</a>", None, START + timedelta(seconds=n)) for n in range(2)]
    add_files(tmp_path / "in", twice)
    (oracle := Oracle(SETTINGS)).change(subscriptions)
    given = {**COLUMNS, "timestamp": sf.timestamp_micros("timestamp"), "joins_on": "executors"}
    found = collected(join(spark.read.schema(SCHEMA).parquet(str(tmp_path / "in")), subscriptions, **given))
    assert (found, found.total()) == (oracle.publish(twice), 2)


@pytest.mark.parametrize("joins_on", ["executors", "driver"])
def test_a_stream_fires_deadlines_without_documents_but_not_during_a_backlog(spark, tmp_path, joins_on):
    add_files(tmp_path / "in", ORDERS, SHIPS)
    (oracle := Oracle(SETTINGS)).change(SUBSCRIPTIONS)
    publish_generation(oracle.broker, tmp_path / "g")
    wanted = oracle.publish(ORDERS) + oracle.publish(SHIPS) + oracle.advance(AN_HOUR_LATER_US)
    found = {}

    def write_joined(joined, batch_id):
        found[batch_id] = collected(joined)
        if batch_id == 0:  # the first deadline is due while the shipments wait
            wait_until(lambda: any(tmp_path.glob("state/ticks/*.txt")), 120, "a tick")

    each = match_each_batch(
        tmp_path / "g", tmp_path / "state", lambda *_: None, **COLUMNS, timestamp=sf.timestamp_micros("timestamp"),
        write_joined=write_joined, joins=SETTINGS, joins_on=joins_on,
    )  # fmt: skip
    source = spark.readStream.schema(SCHEMA).options(maxFilesPerTrigger=1, maxFileAge="36500d")
    with configured(spark, STATE_STORE | {"spark.sql.shuffle.partitions": "2"}):
        query = each.attach(source.parquet(str(tmp_path / "in"))).start()
    try:
        wait_until(lambda: sum(map(len, [*found.values()])) >= len(wanted) or not query.isActive, 240, "the absences")
        assert query.exception() is None
    finally:
        query.stop()
    assert sum(found.values(), Counter()) == wanted
    assert all(rows for number, rows in found.items() if number > 1), (
        "a batch without documents and rows is not written"
    )
    assert [progress["numInputRows"] > 0 for progress in query.recentProgress[:2]] == [True, True]


def test_on_the_executors_a_stream_fires_only_the_deadlines_of_its_readers(spark, tmp_path):
    queries = {
        "unshipped": "S/order[id->a] NOT FOLLOWED BY{a = b, 10 s} S/ship[id->b] PUBLISH overdue",
        "unpaid": "overdue/result[.//id->a] NOT FOLLOWED BY{a = b, 5 s} T/pay[id->b]",
    }
    settings = JoinSettings(lateness=timedelta(0))
    (oracle := Oracle(settings)).change([Subscription(name, query, "xscl") for name, query in queries.items()])
    publish_generation(oracle.broker, tmp_path / "g")
    found = []
    for stream, ids, second in (("S", [1], 0), ("S", [2], 12), ("T", [3], 300), ("T", [4], 301)):
        add_files(tmp_path / "in", [replace(each, stream=stream) for each in documents("order", ids, 1000 * second)])
        each = match_each_batch(
            tmp_path / "g", tmp_path / "state", lambda *_: None, payload="payload", document_id="document_id",
            stream="stream", timestamp=sf.timestamp_micros("timestamp"), joins=settings, joins_on="executors",
            write_joined=lambda joined, _: found.extend(row["subscription_id"] for row in joined.collect()),
        )  # fmt: skip
        source = spark.readStream.schema(SCHEMA).option("maxFileAge", "36500d").parquet(str(tmp_path / "in"))
        with configured(spark, STATE_STORE | {"spark.sql.shuffle.partitions": "2"}):
            each.attach(source).trigger(availableNow=True).start().awaitTermination()
    assert found == ["unshipped", "unpaid"], "the second order may still be shipped"


def test_a_stream_that_cannot_run_without_documents_says_so_when_it_gets_a_deadline(spark, tmp_path, caplog):
    oracle, columns = Oracle(SETTINGS), []
    for subscriptions, batch in [(SUBSCRIPTIONS[2:3], ORDERS), (SUBSCRIPTIONS, SHIPS)]:
        assert "deadlines" not in caplog.text
        oracle.change(subscriptions)
        publish_generation(oracle.broker, tmp_path / "g")
        add_files(tmp_path / "in", batch)
        each = match_each_batch(
            tmp_path / "g", tmp_path / "state", lambda *_: None, **COLUMNS,
            timestamp=sf.timestamp_micros("timestamp"), write_joined=lambda joined, _: columns.append(joined.columns),
        )  # fmt: skip
        source = spark.readStream.option("maxFileAge", "36500d").schema(SCHEMA).parquet(str(tmp_path / "in"))
        writer = each.attach(source) if columns else source.writeStream.foreachBatch(each)
        writer.trigger(availableNow=True).start(checkpointLocation=f"file:{tmp_path}/state").awaitTermination()
    assert "cannot run a batch without documents" in caplog.text
    assert columns[0] == columns[1] == JOINED_IN_FULL.names


def test_a_stream_of_files_needs_a_time_and_an_older_checkpoint_keeps_its_columns(spark, tmp_path, caplog):
    def run(**options):
        each = match_each_batch(
            lambda: (1, SUBSCRIPTIONS[:1]), tmp_path / "state", lambda *_: None, **COLUMNS, **options,
            write_joined=lambda joined, _: columns.append(joined.columns[len(JOINED) :]),
        )  # fmt: skip
        source = spark.readStream.option("maxFileAge", "36500d").schema(SCHEMA).parquet(str(tmp_path / "in"))
        each.attach(source).trigger(availableNow=True).start().awaitTermination()

    columns, dated = [], {"timestamp": sf.timestamp_micros("timestamp")}
    add_files(tmp_path / "in", DOUBTFUL)
    with pytest.raises(StreamingQueryException, match="files and tables have no time of arrival"):
        run()
    run(**dated)
    record = json.loads((file := tmp_path / "state" / "sardonyx-stream.json").read_text())
    file.write_text(json.dumps({name: record[name] for name in record.keys() - {"format", "with_uncertainty"}}))
    add_files(tmp_path / "in", documents("order", [1], 600_000))
    run(**dated)
    assert caplog.text.count("in rows without the column uncertainty: 1") == 1
    assert columns == [["kind", "due", "uncertainty"], ["kind", "due"]]


def test_a_stream_joins_what_a_stateful_operator_gives_without_input_and_may_turn_its_joins_off(spark, tmp_path):
    (oracle := Oracle(SETTINGS)).change(SUBSCRIPTIONS[2:3])
    publish_generation(oracle.broker, tmp_path / "g")
    written, joined = [], Counter()
    for batch, write_joined in [
        (ORDERS + SHIPS + documents("late", [0], 5000), lambda rows, _: joined.update(collected(rows))),
        (documents("later", [0], 9000), None),
    ]:
        add_files(tmp_path / "in", batch)
        if write_joined is None:
            publish_generation(Oracle(SETTINGS).broker, tmp_path / "g")
        each = match_each_batch(
            tmp_path / "g", tmp_path / "state", lambda rows, _: written.extend(it.document_id for it in rows.collect()),
            **COLUMNS, timestamp="time", write_joined=write_joined, joins=SETTINGS,
        )  # fmt: skip
        source = spark.readStream.option("maxFileAge", "36500d").schema(SCHEMA).parquet(str(tmp_path / "in"))
        timed = source.withColumn("time", sf.timestamp_micros("timestamp")).withWatermark("time", "0 seconds")
        # Spark gives a window once the watermark has passed it, which is in a batch without input.
        windows = timed.groupBy(sf.window("time", "1 second"), *COLUMNS).agg(sf.max("time").alias("time"))
        with configured(spark, {"spark.sql.shuffle.partitions": "1"}):
            each.attach(windows).trigger(availableNow=True).start().awaitTermination()
    assert sorted(written) == sorted([*(each.document_id for each in ORDERS + SHIPS), "late0"])
    assert joined == oracle.publish(ORDERS + SHIPS)
    assert len(joined) == 4


@pytest.mark.parametrize("sink", [{"format": "json"}, pytest.param({"by_outcome": True}, marks=pytest.mark.soak)])
def test_the_results_of_a_pipeline_say_what_happened_from_the_first_deadline_on(spark, tmp_path, sink):
    source = {"path": str(tmp_path / "in"), "format": "parquet", "timestamp": "timestamp_micros(timestamp)"}
    given = {"source": source, "subscriptions": str(tmp_path / "s.json"), "sink": {"path": f"{tmp_path}/out", **sink}}
    rows = [{"id": "ships", "query": "/ship"}]
    later = [*documents("ship", [9], 65_000), Document("bad", "<", None, START)]
    for batch in [SHIPS[:1], [*documents("order", [7], 600), *later]]:
        drop(tmp_path, "s.json", json.dumps(rows))
        add_files(tmp_path / "in", batch)
        run_pipeline(PipelineSettings(**given, checkpoint=str(tmp_path / "state")), spark=spark)
        rows.append({"id": "unshipped", "query": QUERIES["unshipped"], "language": "xscl"})
    found = read_results(spark, tmp_path / "out").selectExpr("document_id", "kind", "unix_micros(due)", "error.kind")
    assert sorted(map(tuple, found.collect())) == [
        ("bad", None, None, "not_well_formed"),
        ("order7", "absence", to_microseconds(START) + 1_600_000, None),
        ("ship0", "match", None, None),
        ("ship9", "match", None, None),
    ]


def test_a_single_run_reports_its_open_deadlines(spark, tmp_path):
    add_files(tmp_path / "in", ORDERS + SHIPS)
    drop(tmp_path, "s.json", json.dumps([{"id": n, "query": q, "language": "xscl"} for n, q in QUERIES.items()]))
    source, reports = {"path": f"{tmp_path}/in", "format": "parquet", "timestamp": "timestamp_micros(timestamp)"}, []
    settings = PipelineSettings(source=source, subscriptions=f"{tmp_path}/s.json", sink=f"{tmp_path}/out")
    run_pipeline(settings, reports.append, spark)
    assert "3 deadlines still open" in described(reports[0])
    kinds = Counter(row.kind for row in read_results(spark, tmp_path / "out").collect())
    assert kinds == {"match": 8, "total": 3}


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("joins_on", ["executors", "driver"])
def test_a_killed_driver_reports_each_absence_under_one_id_and_none_falsely(tmp_path, joins_on):
    """It dies with open deadlines, is down for longer than the window, and dies again while it writes the absences."""
    subscriptions = [Subscription("unshipped", QUERIES["unshipped"].replace("1 s", "5 s"), "xscl")]
    (oracle := Oracle(SETTINGS)).change(subscriptions)
    publish_generation(oracle.broker, tmp_path / "g")
    batches = [ORDERS, documents("ship", [0], 100), documents("ship", range(1, 5), 4000)]
    wanted = sum(map(oracle.publish, batches), Counter()) + oracle.advance(AN_HOUR_LATER_US)
    path = os.pathsep.join(filter(None, [str(Path(__file__).parents[3]), os.environ.get("PYTHONPATH")]))
    for new, ends in [(batches[:1], "dies when idle"), (batches[1:], "dies in an absence"), ([], "stops")]:
        add_files(tmp_path / "in", *new)
        command = [sys.executable, Path(__file__).with_name("deadlines_job.py"), tmp_path, joins_on, ends]
        environment = os.environ | {"PYTHONPATH": path}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, start_new_session=True)
        assert done.returncode == (0 if ends == "stops" else -signal.SIGKILL), done.stderr
    written = [json.loads(line) for line in (tmp_path / "results.jsonl").read_text().splitlines()]
    (first, rows), (second, replayed) = ((number, rows) for number, rows in written if rows)
    assert first == second
    assert Counter(map(tuple, rows)) == Counter(map(tuple, replayed)) == wanted
    assert len(wanted) == 3


@pytest.mark.parametrize(("joins_on", "trigger"), [("driver", "available_now"), ("driver", 0.1), ("executors", 0.1)])
def test_a_backlog_of_files_makes_nothing_late_and_fires_nothing_early(spark, tmp_path, joins_on, trigger):
    """The file that is read first has the latest document, and the replies are read last.

    The stream fails in its first batch, so the hold must outlast a restart.
    """

    def crash(*_):
        raise OSError("crash")

    def run(write_joined):
        each = match_each_batch(
            tmp_path / "g", tmp_path / "state", lambda *_: None, **COLUMNS, timestamp=sf.timestamp_micros("timestamp"),
            write_joined=write_joined, joins=JoinSettings(lateness=0, grace="1 h"), joins_on=joins_on,
        )  # fmt: skip
        source = (
            spark.readStream.schema(SCHEMA)
            .options(maxFilesPerTrigger=1, maxFileAge="36500d")
            .parquet(str(tmp_path / "in"))
        )
        when = {"availableNow": True} if trigger == "available_now" else {"processingTime": "100 milliseconds"}
        with configured(spark, STATE_STORE | {"spark.sql.shuffle.partitions": "1"}):
            query = each.attach(source).trigger(**when).start()
        try:
            query.processAllAvailable()
        finally:
            query.stop()

    batches = [documents("order", [9], 60_000), ORDERS, SHIPS]
    add_files(tmp_path / "in", *batches)
    (oracle := Oracle(SETTINGS)).change(SUBSCRIPTIONS)
    publish_generation(oracle.broker, tmp_path / "g")
    found = Counter()
    with pytest.raises(Exception, match="crash"):
        run(crash)
    run(lambda joined, _: found.update(collected(joined)))
    assert found == oracle.publish([document for batch in batches for document in batch])
    assert Counter(row[1] for row in found) == {"unshipped": 3, "too few": 4, "changed": 4, "sum": 3}


def test_the_batch_that_ends_a_listing_does_not_make_the_next_listing_late(spark, tmp_path):
    """The second batch has the last file of the first listing, and the latest document of the second."""

    def write_joined(joined, batch_id):
        found.update(collected(joined))
        if batch_id == 0:
            add_files(tmp_path / "in", *second)

    first, second = [[each] for each in ORDERS[:3]], [documents("order", [9], 60_000), ORDERS[3:], SHIPS]
    add_files(tmp_path / "in", *first)
    (oracle := Oracle(SETTINGS)).change(SUBSCRIPTIONS)
    publish_generation(oracle.broker, tmp_path / "g")
    found = Counter()
    each = match_each_batch(
        tmp_path / "g", tmp_path / "state", lambda *_: None, **COLUMNS, timestamp=sf.timestamp_micros("timestamp"),
        write_joined=write_joined, joins=JoinSettings(lateness=0, grace="1 h"),
    )  # fmt: skip
    source = spark.readStream.schema(SCHEMA).options(maxFilesPerTrigger=2, maxCachedFiles=0, maxFileAge="36500d")
    query = each.attach(source.parquet(str(tmp_path / "in"))).start()
    try:
        query.processAllAvailable()
    finally:
        query.stop()
    assert found == oracle.publish([document for batch in first + second for document in batch])


def test_a_source_that_does_not_show_its_backlog_is_warned_of_once(spark, tmp_path, caplog):
    (oracle := Oracle(SETTINGS)).change(SUBSCRIPTIONS[2:3])
    publish_generation(oracle.broker, tmp_path / "g")
    batches = []
    each = match_each_batch(
        tmp_path / "g", tmp_path / "state", lambda _, batch_id: batches.append(batch_id), payload=sf.lit("<a/>"),
        document_id="value", timestamp="timestamp", write_joined=lambda *_: None,
    )  # fmt: skip
    query = each.attach(spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 1).load()).start()
    try:
        wait_until(lambda: len(batches) > 1 or not query.isActive, 120, "two batches")
    finally:
        query.stop()
    assert caplog.text.count("limits its batches and does not show what it leaves") == 1


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_uncertain_rows_of_a_table_are_marked_or_warned_of(spark, tmp_path, caplog, joins_on):
    add_files(tmp_path / "in", DOUBTFUL + ORDERS[1:2])
    frame = spark.read.schema(SCHEMA).parquet(str(tmp_path / "in"))
    given = {**COLUMNS, "timestamp": sf.timestamp_micros("timestamp"), "until": START + timedelta(hours=1)}
    marked = join(frame, SUBSCRIPTIONS[:1], **given, joins_on=joins_on)
    assert {row.document_id: row.uncertainty for row in marked.collect()} == {"order0": "tie", "order1": None}
    assert "may be false" not in caplog.text
    unmarked = join(frame, SUBSCRIPTIONS[:1], **given, joins_on=joins_on, with_uncertainty=False)
    assert unmarked.columns == marked.columns[:-1]
    assert "in rows without the column uncertainty: 1" in caplog.text


@pytest.mark.parametrize(
    ("first", "marks"),
    [({"with_uncertainty": False}, [None, "tie"]), ({"fields": {"uncertainty": ["/*/n", "int"]}}, [None, None])],
    ids=["gains the column", "had a field of its name"],
)
def test_the_sink_of_a_running_pipeline_keeps_working_and_shows_each_doubt(spark, tmp_path, caplog, first, marks):
    drop(tmp_path, "s.json", json.dumps([{"id": "unshipped", "query": QUERIES["unshipped"], "language": "xscl"}]))
    source = {"path": f"{tmp_path}/in", "format": "parquet", "timestamp": "timestamp_micros(timestamp)"}
    places = {"subscriptions": f"{tmp_path}/s.json", "sink": f"{tmp_path}/out", "checkpoint": f"{tmp_path}/state"}
    for number, options in enumerate([first, {}]):
        start_ms = 900_000 * number
        tied = [*documents("ship", [number], start_ms - 1), *documents("order", [number], start_ms)]
        add_files(tmp_path / "in", tied + documents("ship", [9], start_ms + 500_000))
        run_pipeline(PipelineSettings(source=source, **places, **{"fields": {"n": "/*/n"}} | options), spark=spark)
    assert [row.uncertainty for row in read_results(spark, tmp_path / "out").orderBy("document_id").collect()] == marks
    assert caplog.text.count("in rows without the column uncertainty: 1") == marks.count(None)


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_different_documents_with_one_id_and_timestamp_all_count(spark, joins_on):
    rows = [("card-1", f"<pay><id>{n}</id></pay>", "2026-05-04") for n in range(10)]
    payments = spark.createDataFrame(rows * 2, "key string, payload string, day string")
    unbooked = [Subscription("j", "/pay[id->a] NOT FOLLOWED BY{a = b, 1 h} /booking[id->b]", "xscl")]
    columns = {"payload": "payload", "document_id": "key", "timestamp": "day"}
    found = join(payments, unbooked, **columns, joins_on=joins_on, until=datetime(2026, 5, 5, tzinfo=UTC)).collect()
    assert [row.document_id for row in found] == ["card-1"] * 10
    assert len({row.notification_id for row in found}) == 10
