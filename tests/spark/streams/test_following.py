"""A stream of the user's own that follows changing subscriptions: one generation a batch, also when it is repeated."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Limits
from sardonyx.errors import IndexFormatError
from sardonyx.spark import match_each_batch, notification_rows
from sardonyx.spark.streams.followed import FollowedSubscriptions
from tests.spark.spark_support import drop, orders, pairs
from tests.support import modern

FILES = "path string, modificationTime timestamp, length long, content binary"


def test_a_batch_that_is_repeated_is_answered_as_before_and_written_once(spark, tmp_path):
    state, results = tmp_path / "state", tmp_path / "results"
    fails_after = {1}

    def write(matched, batch_id):
        matched.write.mode("overwrite").parquet(str(results / f"batch={batch_id}"))
        if batch_id in fails_after:
            fails_after.remove(batch_id)
            raise RuntimeError("the results are written, and Spark does not know it")

    def run():
        files = (
            spark.readStream.option("maxFileAge", "36500d")
            .format("binaryFile")
            .schema(FILES)
            .load(str(tmp_path / "in"))
        )
        each = match_each_batch(
            tmp_path / "subscriptions.txt", state, write, payload="content", document_id="document_id"
        )
        named = files.selectExpr("element_at(split(path, '/'), -1) AS document_id", "content")
        writer = named.writeStream.foreachBatch(each).option("checkpointLocation", str(state))
        query = writer.trigger(availableNow=True).start()
        try:
            query.awaitTermination(120)
        finally:
            query.stop()

    def found():
        return pairs(notification_rows(spark.read.parquet(str(results))))

    drop(tmp_path, "subscriptions.txt", "/order\n")
    orders(tmp_path / "in", [0])
    run()
    drop(tmp_path, "subscriptions.txt", "/order\n/order[n < 2]\n")
    orders(tmp_path / "in", [1])
    with pytest.raises(Exception, match="Spark does not know it"):
        run()
    before = found()
    assert before == {("000.xml", "1"), ("001.xml", "1"), ("001.xml", "2")}

    drop(tmp_path, "subscriptions.txt", "/never\n/never\n/order[n > 0]\n")
    orders(tmp_path / "in", [2])
    run()
    assert found() == before | {("002.xml", "3")}


def test_a_batch_that_is_repeated_has_the_same_time(spark, tmp_path):
    drop(tmp_path, "now.xq", modern.NOW.query)
    batch, told = spark.createDataFrame([("1", modern.SENT)], "id string, payload string"), []

    def write(matched, _batch_id):
        assert matched.columns == ["id", "payload", "matches"]
        told.append(matched.first().matches.notifications[0].result)

    for batch_id, arrival in ((0, None), (0, None), (1, None), (2, modern.NOON)):
        columns = {"payload": "payload", "document_id": "id", "arrival": arrival}
        match_each_batch(tmp_path / "now.xq", tmp_path / "state", write, **columns)(batch, batch_id)
    assert told[0] == told[1] != told[2] != told[3] == "<now>2020-05-01T12:00:00Z</now>"


def test_subscriptions_that_are_being_written_are_waited_for(tmp_path):
    """`write_text` empties a file before it writes; nobody may be matched with none, or half, of the subscriptions."""
    file = tmp_path / "subscriptions.txt"
    file.write_text("/order\n//x\n")
    followed = FollowedSubscriptions(file, tmp_path / "index", Limits())
    assert followed.refresh()[0].generation.subscriptions == 2
    file.write_text("")
    writer = threading.Timer(0.4, file.write_text, ["/order\n//x\n//y\n"])
    writer.start()
    assert followed.refresh()[0].generation.subscriptions == 3
    writer.join()


def test_an_index_of_another_version_is_built_anew(tmp_path):
    (tmp_path / "subscriptions.txt").write_text("/a\n")
    first = FollowedSubscriptions(tmp_path / "subscriptions.txt", tmp_path / "index", Limits()).refresh()[0].generation
    file = Path(first.path)
    content = bytearray(file.read_bytes())
    content[8:12] = (1).to_bytes(4, "little")
    file.write_bytes(content)
    with pytest.raises(IndexFormatError, match=r"format 1, .*`sardonyx index build`"):
        Broker.load(file)
    second = FollowedSubscriptions(tmp_path / "subscriptions.txt", tmp_path / "index", Limits()).refresh()[0].generation
    assert Broker.load(second.path).match("<a/>") == ["1"]
