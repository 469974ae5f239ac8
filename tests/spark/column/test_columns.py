"""Matching as a column: the user's columns stay, the answers are the broker's, and nothing is matched twice."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import zipfile
from datetime import UTC, datetime

import pytest

pytest.importorskip("pyspark")
import pyarrow as pa
from pyspark.sql import Observation
from pyspark.sql import functions as sf

from sardonyx import Broker, Document, Limits, Subscription
from sardonyx.errors import SettingsError
from sardonyx.model import to_microseconds
from sardonyx.spark import dead_letter_rows, join, match_counts, matcher, notification_rows, prepare
from sardonyx.spark.column import compressed
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.column.task import MatchTask
from tests.spark.spark_support import SUBSCRIPTIONS, drop, mixed_documents
from tests.support import modern

ROWS = [
    (7, "m1", "<order total='250'/>", "left"),
    (8, "m2", "<order", "left"),
    (9, "m3", "<order total='5'/>", "right"),
    (10, None, "<order/>", "left"),
    (11, "m5", None, None),
    (12, "m6", "<other/>", None),
]
ORDERS = [
    Subscription("big", "/order[@total > 100]"),
    Subscription("copy", "for $o in /order return <got>{$o/@total}</got>", "xquery"),
    Subscription("right", "/*", stream="right"),
]


@pytest.fixture
def orders(spark):
    return spark.createDataFrame(ROWS, "n int, `the id` string, payload string, topic string").coalesce(1)


@pytest.mark.parametrize("payload", ["string", "binary"])
def test_a_column_more_and_all_others_as_they_were(orders, payload):
    orders = orders.withColumn("payload", orders.payload.cast(payload))
    matches = matcher(ORDERS)
    assert (len(matches), matches.refused) == (3, ())
    frame = orders.select("*", matches("payload", document_id="the id", stream="topic").alias("matches"))
    assert frame.columns == [*orders.columns, "matches"]
    rows = frame.collect()
    assert [tuple(row)[:4] for row in rows] == [tuple(row) for row in orders.collect()]
    values = [row.matches for row in rows]
    assert [{one.subscription_id: one.result for one in value.notifications} for value in values] == [
        {"big": None, "copy": '<got total="250"/>'},
        {},
        {"copy": '<got total="5"/>', "right": None},
        {},
        {},
        {},
    ]
    kinds = [None if value.error is None else value.error.kind for value in values]
    assert kinds == [None, "not_well_formed", None, "missing_document_id", "missing_payload", None]
    assert (values[1].error.line, values[1].error.column) == (1, 7)
    assert [value.undecided for value in values] == [[]] * 6


def test_modern_filters_and_the_current_time(spark):
    rows = [(each.document_id, each.payload, each.arrival) for each in modern.DOCUMENTS]
    frame = spark.createDataFrame(rows, "id string, payload string, at timestamp").coalesce(1)
    matches, now = matcher(modern.FILTERS), matcher([modern.NOW])
    matches.register("modern")
    found = frame.select(
        matches("payload", document_id="id", arrival="at").notifications.subscription_id.alias("column"),
        matches("payload", document_id="id", arrival=modern.NOON).notifications.subscription_id.alias("fixed"),
        sf.expr("modern(payload, id, null, unix_micros(at)).notifications.subscription_id").alias("sql"),
        now("payload", document_id="id").notifications.result.alias("now"),
        sf.unix_micros(sf.current_timestamp()).alias("spark_us"),
        "id",
    )
    rows = sorted(found.collect(), key=lambda row: row.id)
    assert [sorted(row.column) for row in rows] == [sorted(row.sql) for row in rows] == modern.EXPECTED
    assert rows[1].fixed == ["fresh"]
    assert {to_microseconds(datetime.fromisoformat(row.now[0][5:-6])) for row in rows[:2]} == {rows[0].spark_us}


def _published(documents: dict[str, bytes]) -> tuple[set[tuple], set[tuple]]:
    """Notifications and dead letters of `SUBSCRIPTIONS`, as a broker publishes them."""
    broker = Broker()
    broker.register_many(SUBSCRIPTIONS)
    report = broker.publish_many(Document(name, payload) for name, payload in documents.items())
    return (
        {(item.document_id, item.subscription_id, item.notification_id, item.result) for item in report},
        {
            (item.document_id, item.subscription_id, item.kind, item.message, item.line, item.column)
            for item in report.dead_letters
        },
    )


def _found(frame) -> tuple[set[tuple], set[tuple]]:
    notifications = notification_rows(frame).select("name", "subscription_id", "notification_id", "result").collect()
    letters = dead_letter_rows(frame).select("name", "subscription_id", "kind", "message", "line", "column").collect()
    found = {tuple(row) for row in notifications}, {tuple(row) for row in letters}
    assert (len(notifications), len(letters)) == tuple(map(len, found))
    return found


def test_a_batch_and_a_stream_give_what_the_broker_publishes(spark, shared, tmp_path):
    documents = mixed_documents(shared)
    documents["broken.xml"] = b"<nitf><body></nitf>"
    expected = _published(documents)
    assert {kind for _, _, kind, *_ in expected[1]} == {"dynamic_error", "not_well_formed"}
    for name, payload in documents.items():
        drop(tmp_path / "in", name, payload)
    matches = matcher(SUBSCRIPTIONS)

    def matched(files):
        named = files.selectExpr("content", "length", "element_at(split(path, '/'), -1) AS name")
        return named.select("*", matches("content", document_id="name").alias("matches"))

    reader = spark.read.format("binaryFile")
    assert _found(matched(reader.load(str(tmp_path / "in")))) == expected

    files = spark.readStream.format("binaryFile").schema(reader.load(str(tmp_path / "in")).schema)
    stream = matched(files.option("maxFilesPerTrigger", 8).load(str(tmp_path / "in")))
    stream = stream.observe("matching", *match_counts())
    query = (
        stream.writeStream.format("parquet")
        .option("checkpointLocation", str(tmp_path / "state"))
        .trigger(availableNow=True)
        .start(str(tmp_path / "out"))
    )
    try:
        assert query.awaitTermination(120)
        assert query.exception() is None
        seen = [progress["observedMetrics"]["matching"] for progress in query.recentProgress]
        assert [counts["documents"] for counts in seen] == [8, 8, 3]
        assert sum(counts["notifications"] for counts in seen) == len(expected[0])
    finally:
        query.stop()
    written = spark.read.parquet(str(tmp_path / "out"))
    assert written.columns == ["content", "length", "name", "matches"]
    assert _found(written) == expected


def _python_calls(frame) -> int:
    return frame._jdf.queryExecution().executedPlan().toString().count("EvalPython [")


def test_spark_matches_once_whatever_is_done_with_the_column(orders):
    """Of a deterministic function Spark makes two: one to filter by, one for the value."""
    frame = orders.select("*", matcher(ORDERS)("payload", document_id="the id").alias("matches"))
    shapes = {
        "as it is": frame,
        "filtered": frame.where("matches.error IS NULL AND size(matches.notifications) > 0"),
        "two fields": frame.select("matches.notifications", "matches.error").where("error IS NULL"),
        "notifications": notification_rows(frame),
        "some notifications": notification_rows(frame).where("subscription_id = 'big' AND n > 3"),
        "dead letters": dead_letter_rows(frame).where("kind <> 'encoding'"),
        "counted": notification_rows(frame.observe("counts", *match_counts())),
        "grouped": notification_rows(frame).groupBy("subscription_id").count(),
    }
    assert {name: _python_calls(shape) for name, shape in shapes.items()} == dict.fromkeys(shapes, 1)


def test_counts_come_beside_the_rows(orders):
    frame = orders.select("*", matcher(ORDERS)("payload", document_id="the id").alias("found"))
    observation = Observation()
    rows = notification_rows(frame.observe(observation, *match_counts("found")), "found")
    assert rows.columns == [*orders.columns, "subscription_id", "notification_id", "result"]
    assert len(rows.collect()) == 3
    assert observation.get == {
        "documents": 6,
        "matched_documents": 2,
        "notifications": 3,
        "dead_letters": 3,
        "undecided_pairs": 0,
    }
    nothing = Observation()
    frame.where("n < 0").observe(nothing, *match_counts("found")).collect()
    assert set(nothing.get.values()) == {0}


def test_what_costs_too_much_is_undecided_and_not_an_error_of_the_document(spark):
    frame = spark.createDataFrame([("m1", f"<a>{'<b/>' * 300}</a>")], "id string, payload string")
    subscriptions = [Subscription("dear", "count(//b[count(following::*) > 1]) > 1"), Subscription("cheap", "/a")]
    column = matcher(subscriptions, limits=Limits(cost_limit=1000))("payload", document_id="id")
    frame = frame.select("id", column.alias("matches"))
    assert [row.subscription_id for row in notification_rows(frame).collect()] == ["cheap"]
    (letter,) = dead_letter_rows(frame).collect()
    assert (letter.id, letter.subscription_id, letter.kind) == ("m1", "dear", "cost_limit")


def test_refused_subscriptions_and_joins_are_told_of(spark):
    with pytest.warns(UserWarning, match="refused subscriptions: 1, the first: .*'bad'"):
        matches = matcher([("bad", "/a["), ("good", "/a")])
    assert [letter.subscription_id for letter in matches.refused] == ["bad"]
    assert len(matches) == 1
    known = prepare([("bad", "/a["), ("good", "/a")])
    assert [letter.subscription_id for letter in matcher(known).refused] == ["bad"]
    with_join = [("a", "/a"), Subscription("j", "//order->o", "xscl")]
    with pytest.raises(SettingsError, match=r"joins among the subscriptions: 1.*sardonyx.spark.prepare"):
        matcher(with_join)
    assert len(matcher(prepare(with_join))) == 2


def test_other_types_are_refused_by_name(spark):
    frame = spark.range(1).select(matcher([("a", "/a")])("id", document_id="id"))
    with pytest.raises(Exception, match=r"the payload is a column of (int64|bigint); it has to be binary or string"):
        frame.collect()


def test_strings_that_are_not_utf8_are_errors_of_their_rows(spark):
    frame = spark.sql(
        "SELECT 'good' AS id, '<a/>' AS payload UNION ALL SELECT 'bad', cast(unhex('3C61FF2F3E') AS string) "
        "UNION ALL SELECT 'fine', '<a/>'"
    ).coalesce(1)
    rows = frame.select("id", matcher([("a", "/a")])("payload", document_id="id").alias("matches")).collect()
    assert [(row.id, len(row.matches.notifications)) for row in rows] == [("good", 1), ("bad", 0), ("fine", 1)]
    assert [row.matches.error and row.matches.error.kind for row in rows] == [None, "encoding", None]


def test_a_task_hands_on_portions_and_the_values_are_the_same(spark, monkeypatch):
    transformation = Subscription("t", "for $a in /a return <r>{string($a)}</r>", "xquery")
    population = prepare([transformation, Subscription("a", "/a"), Subscription("fails", "/a + 1", "xquery")])
    payloads = [f"<a>{'x' * 1000}</a>" if number % 3 else "<a" for number in range(200)]
    ids = pa.array([None if number % 7 == 0 else str(number) for number in range(200)])
    columns = (pa.array(payloads), ids, pa.nulls(200, pa.string()))

    monkeypatch.setattr("pyspark.SparkFiles.get", lambda _name: population.generation.path)
    reference = ShippedIndex(population.generation, Limits()).reference()

    def values(**options):
        return list(MatchTask(reference, **options)([columns]))

    whole, parts = values(), values(output_bytes=5_000)
    assert pa.concat_arrays(whole).equals(pa.concat_arrays(parts))
    assert len(pa.concat_arrays(whole)) == 200
    assert len(parts) > 40 > len(whole)
    assert max(len(part.flatten()[0].flatten()) for part in parts) <= 10


def test_names_with_backticks_and_names_that_are_taken(spark):
    frame = spark.createDataFrame([("m1", "<a/>", 1)], "id string, payload string, `we``ird` int")
    matched = frame.select("*", matcher([("a", "/a")])("payload", document_id="id").alias("the `matches"))
    (row,) = notification_rows(matched, "the `matches").collect()
    assert (row["we`ird"], row.subscription_id) == (1, "a")
    assert dead_letter_rows(matched, "the `matches").count() == 0
    assert matched.agg(*match_counts("the `matches")).first().notifications == 1
    with pytest.raises(SettingsError, match="have a column 'Result' already"):
        notification_rows(matched.withColumnRenamed("id", "Result"), "the `matches")


def test_ids_with_the_stream_are_the_brokers(spark):
    given = [("all", "/*"), ("join", "SELECT <b/> FROM acme/a->x PUBLISH made", "xscl")]
    rows = [("7", "<a/>", stream, datetime(2026, 5, 1, tzinfo=UTC)) for stream in ("acme", "bolt", None)]
    frame, population = spark.createDataFrame(rows, "id string, xml string, s string, t timestamp"), prepare(given)
    names = {"document_id": "id", "stream": "s"}
    matched = frame.select(matcher(population)("xml", **names).alias("matches"))
    joined = join(frame, population, payload="xml", timestamp="t", **names)
    found = {row.notification_id for each in (notification_rows(matched), joined) for row in each.collect()}
    broker = Broker()
    broker.register_many(given)
    assert found == {each.notification_id for each in broker.publish_many(Document(*row) for row in rows)}
    assert len(found) == 5


def test_the_sql_function_gives_the_values_of_the_column(spark, orders):
    matches = matcher(ORDERS)
    matches.register("order_matches")
    frame = orders.selectExpr("*", "nullif(n, 9) AS number")
    calls = {
        "payload, `the id`, topic": matches("payload", document_id="the id", stream="topic"),
        "binary(payload), number": matches("payload", document_id="number"),
        "payload, n, null": matches("payload", document_id="n"),
    }
    for arguments, column in calls.items():
        assert frame.selectExpr(f"order_matches({arguments})").collect() == frame.select(column).collect()
    query = "SELECT n, subscription_id FROM {orders} LATERAL VIEW inline(order_matches(payload, n).notifications) x"
    assert sorted(map(tuple, spark.sql(query, orders=orders).collect())) == [
        (7, "big"), (7, "copy"), (9, "copy"), (10, "copy")
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("arguments", "message"),
    [(pa.array(["<a/>"]), "two to four arguments"), ((pa.array(["<a/>"]), pa.array([1.5])), "cast it to string")],
)
def test_wrong_sql_arguments_are_named(spark, arguments, message):
    with pytest.raises(SettingsError, match=message):
        list(MatchTask(matcher([("a", "/a")]).index.reference())([arguments]))


def _zip(*members: bytes) -> bytes:
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        for number, member in enumerate(members):
            archive.writestr(f"{number}.xml", member)
    return file.getvalue()


def test_compressed_payloads_are_unpacked_within_the_limits(spark):
    plain = b"<a>1</a>"
    good = [plain, pa.compress(plain, "zstd", asbytes=True), _zip(plain)]
    good += [b"\n" + plain, b"\r\n--x\r\nContent-Type: text/xml\r\n\r\n%s\r\n--x--" % plain]
    good += [module.compress(plain) for module in (gzip, bz2, lzma)]
    bad = {
        gzip.compress(plain)[:-9]: "source",
        gzip.compress(b"<a>" + b" " * 10**6 + b"</a>"): "limit",
        gzip.compress(gzip.compress(plain)): "limit",
        gzip.compress(b"<a"): "not_well_formed",
        _zip(plain, plain): "encoding",
        _zip(): "encoding",
        None: "missing_payload",
        b"": "not_well_formed",
    }
    frame = spark.createDataFrame(list(enumerate([*good, *bad])), "id int, payload binary").coalesce(1)
    limits = Limits(document_bytes=10_000, archive_depth=1)
    population = prepare([("a", "/a"), ("j", "/a[text()->v] JOIN{v = w, INF} /a[text()->w]", "xscl")])
    values = [row[0] for row in frame.select(matcher(population, limits=limits)("payload", document_id="id")).collect()]
    assert [len(value.notifications) for value in values] == [1] * len(good) + [0] * len(bad)
    assert [value.error.kind for value in values[len(good) :]] == list(bad.values())
    rows = join(frame, population, payload="payload", document_id="id", timestamp="id", limits=limits).collect()
    assert sorted(row.error.kind for row in rows if row.error) == sorted(bad.values())
    assert len(rows) == len(bad) + len(good) * (len(good) - 1)


def test_unpacked_batches_are_bounded(monkeypatch):
    monkeypatch.setattr(compressed, "BATCH_BYTES", 2000)
    texts = [b"<a>%993d</a>" % number for number in range(5)]
    payloads = [b"<sliced-off/>", *map(gzip.compress, texts), b"\x1f\x8b"]
    parts = list(compressed.unpacked(pa.record_batch({"n": range(7), "payload": payloads}).slice(1), Limits()))
    assert [(part["n"].to_pylist(), list(failed)) for part, failed in parts] == [
        ([1, 2], []),
        ([3, 4], []),
        ([5, 6], [1]),
    ]
    assert [text for part, _ in parts for text in part["payload"].to_pylist()] == [*texts, None]
