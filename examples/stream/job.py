"""Matches orders from Kafka, and writes the results exactly once to Delta Lake and to Kafka.

spark-submit --properties-file spark.properties job.py KAFKA_SERVERS FOLDER
"""

import json
import logging
import sys
from pathlib import Path

from pyspark.sql import SparkSession

from sardonyx import JoinSettings
from sardonyx.spark import KafkaWriter, dead_letter_rows, match_each_batch, notification_rows

NAME = "orders-1"  # Delta Lake knows the stream by this name: change it whenever you start a new checkpoint
JOINS = JoinSettings(timestamps={"orders": "/*/@at", "confirmations": "/*/@at"}, lateness="30 min")

servers, folder = sys.argv[1:]
checkpoint = f"{folder}/checkpoints/{NAME}"
logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
log = logging.getLogger("sardonyx")
log.setLevel(logging.INFO)

spark = SparkSession.builder.appName(NAME).getOrCreate()
spark.sparkContext.setLogLevel("ERROR")

# The first start creates the table of subscriptions. Later, any program may change it while the stream runs.
lines = Path(__file__).with_name("subscriptions.jsonl").read_text().splitlines()
first_subscriptions = spark.createDataFrame(list(map(json.loads, lines)))
first_subscriptions.write.save(f"{folder}/subscriptions", "delta", mode="ignore")

kafka = {"bootstrap.servers": servers}
notifications_topic = KafkaWriter(checkpoint, "notifications", kafka, dead_letter_topic="too-large")
alarms_topic = KafkaWriter(checkpoint, "alarms", kafka, dead_letter_topic="too-large")


def append(rows, table, batch_id):
    """Delta Lake skips a batch that it has from this stream already."""
    if not rows.isEmpty():
        rows.write.save(f"{folder}/{table}", "delta", mode="append", txnAppId=NAME, txnVersion=batch_id)


def as_records(rows):
    """The columns that `KafkaWriter` takes."""
    return rows.selectExpr("notification_id AS key", "to_json(struct(*)) AS value")


def write(matched, batch_id):
    """The results of filters and transformations, and the documents that could not be read."""
    notifications = notification_rows(matched.select("document_id", "stream", "matches"))
    append(notifications, "notifications", batch_id)
    append(dead_letter_rows(matched.select("document_id", "value", "matches")), "dead_letters", batch_id)
    notifications_topic.write(as_records(notifications), batch_id)


def write_joined(joined, batch_id):
    """The results of joins, and the documents that came too late for them or have no time."""
    alarms = joined.where("error IS NULL").drop("error")
    append(alarms, "alarms", batch_id)
    append(joined.where("error IS NOT NULL").select("document_id", "subscription_id", "error"), "not_joined", batch_id)
    alarms_topic.write(as_records(alarms), batch_id)


def report(batch):
    """Log a batch. Send these figures to your monitoring."""
    log.info(
        "batch %s took %.1f s: %s, generation %s, watermark %s, %s bytes of join state",
        batch.batch_id,
        batch.duration_s,
        batch.counts,
        batch.generation,
        batch.joins.get("watermark_us"),
        batch.joins.get("join_state_bytes"),
    )


records = spark.readStream.load(
    format="kafka",
    subscribe="orders,confirmations",
    startingOffsets="earliest",
    includeHeaders=True,
    maxOffsetsPerTrigger=100_000,
    **{"kafka.bootstrap.servers": servers, "kafka.isolation.level": "read_committed"},
)
each = match_each_batch(
    f"{folder}/subscriptions",
    checkpoint,
    write,
    write_joined=write_joined,
    stream="topic",
    joins=JOINS,
    allow_empty_subscriptions=True,  # a Delta table is never half written, so an empty one is meant
    on_batch=report,  # with it, `matched` is cached for the three sinks
)
each.attach(records).trigger(processingTime="5 seconds").start().awaitTermination()
