"""The recipes of the guides to Spark, as printed, on real topics and in a stream."""

import uuid
from collections import Counter

import pytest

pytest.importorskip("pyspark")
from sardonyx import JoinSettings, Subscription
from sardonyx.spark import match_each_batch, matcher
from tests.support import manual
from tests.support.kafka_admin import Administrator

ROUTING = ("guides/spark-streams.md", "Route records between topics")
SPLITTING = ("guides/spark-joins.md", "Split a message with several events before a join")


def test_records_are_routed_with_their_keys_and_headers(spark_with_kafka, cluster, tmp_path):
    admin, prefix = Administrator(cluster[0]), uuid.uuid4().hex
    targets = ("priority", "export", "unmatched", "failed")
    text = manual.read(*ROUTING).replace("localhost:9092", cluster[0])
    for name in ("orders", *targets):  # other tests share this Kafka
        for quoted in (f"'{name}'", f'"{name}"', f'"{name}/'):
            text = text.replace(quoted, f"{quoted[0]}{prefix}-{quoted[1:]}")
    function, stream = manual.code(text.replace("routing-state", str(tmp_path)), "python")
    topics = {name: f"{prefix}-{name}" for name in ("orders", *targets)}
    admin.create(*topics.values(), partitions=2)
    headers = [("correlation-id", b"c1"), ("hop", b"\xff"), ("hop", None)]
    cases = [
        (b"both", b"<order total='250' express='yes' country='FR'/>", headers, ["priority", "export"]),
        (b"\xff", "<?xml version='1.0' encoding='UTF-16'?><order express=''/>".encode("utf-16"), None, ["priority"]),
        (None, b"<order country='FR'/>", headers[:1], ["export"]),
        (b"small", b"<order total='5' country='DE'/>", headers, ["unmatched"]),
        (b"truncated", b"<order", headers, ["failed"]),
        (b"tombstone", None, None, ["failed"]),
    ]
    for key, value, given, _ in cases:
        admin.send(topics["orders"], [(key, value)], headers=given)
    names = {}
    exec(function + stream, names)
    try:
        names["query"].processAllAvailable()
    finally:
        names["query"].stop()
    for target in targets:
        routed = [(each.key(), each.value(), tuple(each.headers() or ())) for each in admin.read(topics[target])]
        wanted = [(key, value, tuple(given or ())) for key, value, given, goals in cases if target in goals]
        assert Counter(routed) == Counter(wanted), target
    admin.delete(*topics.values())


def test_a_record_with_an_undecided_subscription_is_never_unmatched(spark):
    names = {}
    exec(manual.code(manual.read(*ROUTING), "python")[0], names)
    failing = Subscription("export/number", "for $o in /order return xs:integer($o/@country)", language="xquery")
    names["matches"] = matcher([Subscription("priority/big", "/order[@total > 100]"), failing])
    rows = names["route"](names["records"].where("offset < 2")).selectExpr("string(key)", "topic").collect()
    assert sorted(map(tuple, rows)) == [("o1", "failed"), ("o1", "priority"), ("o2", "failed")]


def test_split_events_are_joined_in_a_table_and_in_a_stream(spark, tmp_path):
    names = {"spark": spark}
    exec("".join(manual.code(manual.read(*SPLITTING), "python")), names)
    messages, split, columns, times = (names[name] for name in ("messages", "split", "columns", "times"))
    answered = Subscription("answered", "/sent[@item->a] FOLLOWED BY{a = b, 1 h} /ack[@item->b]", language="xscl")
    subscriptions = [names["lost"], answered]
    expected = [("answered", ["m1#0000", "m1#0002"]), ("answered", ["m2#0000", "m3#0000"]), ("lost", ["m1#0001"])]

    def pairs(joined):
        return [(row.subscription_id, row.document_ids) for row in joined.collect()]

    assert sorted(pairs(names["join"](split(messages), subscriptions, **columns, joins=times))) == expected
    assert [row.id for row in names["unreadable"].collect()] == ["m4"]

    messages.coalesce(1).write.parquet(folder := str(tmp_path / "messages"))
    found = []
    each = match_each_batch(
        lambda: (1, subscriptions),
        tmp_path / "state",
        lambda *_: None,
        write_joined=lambda joined, _: found.extend(pairs(joined)),
        joins=JoinSettings(timestamps=times.timestamps, lateness="1 h"),
        **columns,
    )
    stream = spark.readStream.option("maxFileAge", "36500d").schema(messages.schema).parquet(folder)
    each.attach(split(stream)).trigger(availableNow=True).start().awaitTermination()
    assert sorted(found) == expected
