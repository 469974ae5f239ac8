"""A job says which subscriptions see no document, because of the streams that they read."""

import pytest

pytest.importorskip("pyspark")
from pyspark.sql import functions as sf

from sardonyx import Subscription
from sardonyx.spark import PipelineSettings, join, match_each_batch, matcher, run_pipeline
from tests.spark.spark_support import drop, orders

SHOP = [Subscription("s", "/order", stream="shop")]
NAMES = {"payload": "value", "document_id": "value"}


def told(caplog):
    return [each.partition(", and subscriptions")[0] for each in caplog.messages if "has the stream" in each]


@pytest.mark.parametrize(("stream", "scope"), [(None, ""), ("shp", " of a task"), ("shop", None)])
def test_a_column(spark, caplog, stream, scope):
    column = matcher(SHOP)(**NAMES, stream=stream and sf.lit(stream))
    spark.range(2, numPartitions=2).selectExpr("'<order/>' AS value").select(column).collect()
    assert told(caplog) == ([] if scope is None else [f"no document{scope} has the stream 'shop' (1 subscription)"])


@pytest.mark.parametrize(("payload", "is_told"), [("<article/>", False), ("<order/>", True)])
def test_a_task_with_only_a_further_topic_is_quiet_if_a_subscription_matches(spark, caplog, payload, is_told):
    column = matcher([*SHOP, Subscription("articles", "/article")])(**NAMES, stream="topic")
    spark.range(1, numPartitions=1).selectExpr(f"'{payload}' AS value", "'news' AS topic").select(column).collect()
    assert bool(told(caplog)) == is_told


def test_a_sql_function_and_a_join(spark, caplog):
    matcher(SHOP).register("of_shop")
    spark.sql("SELECT of_shop('<order/>', 1)").collect()
    pair = Subscription("j", "/a->a[n->x] JOIN{x=y,INF} /b->b[n->y]", "xscl", stream="bank")
    join(spark.sql("SELECT '<a/>' AS value, now() AS at"), [pair], **NAMES, timestamp="at", joins_on="driver")
    assert [each.split("'")[1] for each in told(caplog)] == ["shop", "bank"]


def test_a_stream_warns_once(spark, tmp_path, caplog):
    orders(tmp_path / "in", range(2))
    each = match_each_batch(lambda: (1, SHOP), tmp_path / "state", lambda batch, _: batch.collect(), **NAMES)
    documents = spark.readStream.options(maxFilesPerTrigger=1, maxFileAge="36500d").text(str(tmp_path / "in"))
    each.attach(documents).trigger(availableNow=True).start().awaitTermination()
    assert told(caplog) == ["no document has the stream 'shop' (1 subscription)"]


@pytest.mark.parametrize(("stream", "is_streaming"), [(None, False), ("shop", True)])
def test_a_pipeline(spark, tmp_path, caplog, stream, is_streaming):
    orders(tmp_path / "in", range(2))
    drop(tmp_path, "s.csv", "subscription_id,stream,query\na,shop,/order\nb,bank,/a\nc,bank,/b\nd,,/c\n")
    source, checkpoint = {"path": f"{tmp_path}/in", "stream": stream}, f"{tmp_path}/state" if is_streaming else None
    files = {"subscriptions": f"{tmp_path}/s.csv", "sink": f"{tmp_path}/out", "checkpoint": checkpoint}
    run_pipeline(PipelineSettings(source=source, **files), spark=spark)
    shop = "" if stream else " or 'shop' (1 subscription)"
    assert told(caplog) == [f"no document has the stream 'bank' (2 subscriptions){shop}"]
