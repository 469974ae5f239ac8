"""With nothing set but the path of the time, every runner gives the notifications of the sorted whole."""

import asyncio
import json
import logging
import os
import subprocess
import threading
from datetime import timedelta
from random import Random

import pytest

from sardonyx import Broker, Document, JoinSettings
from sardonyx.service import Service, ServiceSettings
from tests.service.clock import SimulatedClock
from tests.support import forking
from tests.support.simulator import ordinary
from tests.support.simulator.model import moment
from tests.support.simulator.outcome import Notified, Outcome
from tests.support.simulator.queries import write_subscriptions
from tests.support.simulator.runners.hosting import notified_of
from tests.support.simulator.runners.spark import outcome_of

SECONDS = 100
SUBSCRIPTIONS = [query.subscription for query in ordinary.QUERIES]
TIME_PATHS = dict.fromkeys(ordinary.STREAMS, ordinary.TIME_PATH)
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 6))]


@pytest.fixture(params=SEEDS)
def world(request):
    return ordinary.generate(request.param, SECONDS)


@pytest.fixture
def no_warning(caplog):
    yield
    records = caplog.get_records("call")
    assert [record.message for record in records if record.name == "sardonyx" and record.levelno > logging.INFO] == []


def documents_of(world):
    return [Document(event.id, event.xml, event.stream) for event in world.events]


def rows_of(events):
    return [{"document_id": event.id, "payload": event.xml, "stream": event.stream} for event in events]


@pytest.mark.usefixtures("no_warning")
@pytest.mark.parametrize("way", ["singly", "iterator", "shuffled list"])
def test_the_library(world, way):
    broker = Broker(timestamp=ordinary.TIME_PATH)
    broker.register_many(SUBSCRIPTIONS)
    documents = documents_of(world)
    if way == "singly":
        reports = map(broker.publish, documents)
    elif way == "iterator":
        reports = [broker.publish_many(iter(documents))]
    else:
        reports = [broker.publish_many(Random(0).sample(documents, len(documents)))]
    outcome = Outcome()
    for report in reports:
        outcome.dead_letters += [(letter.kind, letter.document_id) for letter in report.dead_letters]
        outcome.notifications += [
            Notified(n.notification_id, n.subscription_id, n.kind, n.documents, n.result, n.due, n.uncertainty)
            for n in report
        ]
    ordinary.check(world, outcome)


@pytest.mark.parametrize("source", ["file", "pipe"])
def test_the_command(world, source, tmp_path):
    write_subscriptions(tmp_path / "joins.yaml", world.queries)
    documents = tmp_path / "documents.jsonl"
    lines = "".join(json.dumps(row) + "\n" for row in rows_of(world.events))
    writer = threading.Thread(target=documents.write_text, args=(lines,), daemon=True)
    if source == "pipe":
        os.mkfifo(documents)
        writer.start()
    else:
        writer.run()
    options = ["-s", str(tmp_path / "joins.yaml"), "--timestamp", ordinary.TIME_PATH, "--json"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with forking.Popen(forking.command("match", *options, str(documents)), **pipes) as process:
        output, messages = process.communicate()
    assert (messages.decode(), process.returncode) == ("", 0)
    notifications = [Notified.from_json({"notification_id": line} | json.loads(line)) for line in output.splitlines()]
    ordinary.check(world, Outcome(notifications))


def test_the_service(world, tmp_path):
    async def run():
        clock = SimulatedClock()
        clock.move(moment(0) - clock.now())
        service = Service(ServiceSettings(data=tmp_path, broker={"joins": {"timestamps": TIME_PATHS}}), clock)
        await service.start()
        try:
            service.register_many(SUBSCRIPTIONS)
            for event, document in zip(world.events, documents_of(world), strict=True):
                while (rest := moment(event.written) - clock.now()) > timedelta(0):
                    clock.move(min(rest, timedelta(seconds=5)))
                    await service.fire_deadlines()
                await service.publish(document)
            notifications = [notified_of(stored) for stored in service.notifications(limit=100_000)]
            return Outcome(notifications, [(letter.kind, letter.document_id) for letter in service.dead_letters()])
        finally:
            await service.close()

    ordinary.check(world, asyncio.run(run()), names_all_documents=False)


COLUMNS = {"payload": "payload", "document_id": "document_id", "stream": "stream"}
SCHEMA = "document_id string, payload string, stream string"


@pytest.mark.usefixtures("no_warning")
def test_a_table_on_spark(world, spark):
    from sardonyx.spark import join

    documents = spark.createDataFrame(rows_of(world.events), SCHEMA)
    joined = join(documents, SUBSCRIPTIONS, **COLUMNS, joins=JoinSettings(timestamps=TIME_PATHS))
    ordinary.check(world, outcome_of(row.asDict(recursive=True) for row in joined.collect()))


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_a_stream_on_spark(world, spark, joins_on, tmp_path):
    """Each run reads the documents that have arrived since the run before, so disorder crosses the batches."""
    from sardonyx.spark import dead_letter_rows, match_each_batch
    from sardonyx.spark.joins.buckets.stream import STATE_STORE
    from tests.spark.spark_support import configured

    rows = []

    def write(frame, _batch_id):
        rows.extend(row.asDict(recursive=True) for row in frame.collect())

    def write_errors(frame, batch_id):
        write(dead_letter_rows(frame), batch_id)

    write_subscriptions(tmp_path / "joins.yaml", world.queries)
    (inbox := tmp_path / "inbox").mkdir()
    part_size = len(world.events) // 3 + 1
    for start in range(0, len(world.events), part_size):
        part = rows_of(world.events[start : start + part_size])
        (inbox / f"{start}.json").write_text("\n".join(map(json.dumps, part)))
        documents = spark.readStream.schema(SCHEMA).option("maxFileAge", "36500d").json(str(inbox))
        options = {"write_joined": write, "joins": JoinSettings(timestamps=TIME_PATHS), "joins_on": joins_on}
        each = match_each_batch(
            str(tmp_path / "joins.yaml"), str(tmp_path / "state"), write_errors, **COLUMNS, **options
        )
        with configured(spark, {**STATE_STORE, "spark.sql.shuffle.partitions": "2"}):
            each.attach(documents).trigger(availableNow=True).start().awaitTermination()
    ordinary.check(world, outcome_of(rows))
