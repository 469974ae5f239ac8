"""The table of messages in one Kafka topic, read by the service, a site, a pipeline and the prefilter."""

import gzip
import json
import random
import time
import uuid
from contextlib import contextmanager
from datetime import datetime

import pytest
from confluent_kafka import Producer

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.kafka import clients
from sardonyx.kafka.loop import next_size
from sardonyx.kafka.records import Received
from sardonyx.routing import Network, Router, Sites
from sardonyx.routing.kafka.data.outbox import route, weight
from tests.service.conftest import client_of, make
from tests.support.cases.messages import CASES, LATIN, TIME, assert_read_alike, has_last, stored_by
from tests.support.containers import zipped
from tests.support.kafka_admin import Administrator, until

WANTED = "/r[. = 'Zürich']"


@pytest.fixture
def admin(cluster):
    return Administrator(cluster[0])


def topic_with(admin, records):
    """A new topic with some values, headers and keys."""
    admin.create(topic := uuid.uuid4().hex, config={"max.message.bytes": str(10**7)})
    writer = Producer({**admin.cluster, "message.max.bytes": 10**7})
    for value, headers, key in records:
        behind_s = 60 if headers.get("timestamp") else 0  # a producer with another clock
        writer.produce(topic, value, key, headers=headers, timestamp=int(1000 * (time.time() - behind_s)))
    assert writer.flush(60) == 0
    return topic


def table_in(admin):
    return topic_with(admin, [(each.body, each.headers, each.key) for each in CASES])


@contextmanager
def reading(folder, admin, topic, events=True, **source):
    source = {"kafka": "main", "topic": topic, "obey_stream_header": True, **source}
    streams = {"shop": {"sources": [source], "events": events}}
    service = make(folder, kafka={"main": admin.cluster}, streams=streams)
    for stream in ("shop", "other", "doors"):
        service.register(Subscription(stream, WANTED, stream=stream))
    with client_of(service):
        yield service


def at_a_site(records, limits=None, **options):
    """The documents in `matched`, the kinds of the dead letters, and the notification ids."""
    broker = Broker(BrokerSettings(limits=limits or Limits()))
    broker.register("wanted", WANTED)
    written = route(Router("solo", Sites([("solo", "solo")]), broker), records, {}, **options)
    documents = []
    for record in (each for each in written if each.topic == "matched"):
        said = {name: value.decode() for name, value in record.headers}
        timestamp = datetime.fromisoformat(said["timestamp"])
        documents.append(Document(said["document-id"], record.value, said.get("stream"), timestamp))
    kinds = [json.loads(each.value)["error"]["kind"] for each in written if each.topic == "dead-letters"]
    return documents, kinds, {each.key for each in written if each.topic == "notifications"}


def test_in_the_service_and_at_a_site(admin, tmp_path):
    topic = table_in(admin)
    with reading(tmp_path, admin, topic) as service:
        until(lambda: has_last(service) and len(service.dead_letters()) >= 4, "the last record")
        assert_read_alike("kafka", *stored_by(service))
    assert_read_alike("site", *at_a_site(map(clients.received, admin.read(topic)), key_is_id=True)[:2])


def test_a_site_bounds_what_one_record_unpacks_to():
    archive = zipped({f"{n}.xml": "<r>Zürich</r>".encode().ljust(600) for n in range(2)})
    assert at_a_site([Received(b"k", archive, None, 0, 0, 0)], Limits(document_bytes=1024)) == ([], ["limit"], set())


def test_a_site_unpacks_a_backlog_in_portions_and_takes_fewer_large_documents(monkeypatch):
    router, sizes = Router("a", Sites([("a", "b")]), Broker()), []
    monkeypatch.setattr(router, "route", lambda arrived: sizes.append(len(arrived)) or Router.route(router, arrived))
    value = gzip.compress(b"<r/>".ljust(2**20))
    written = route(router, [Received(None, value, None, 0, n, 0) for n in range(40)], {})
    assert (sizes, [each.key for each in written]) == ([16, 16, 8], [b"a-0-%d" % n for n in range(40)])
    assert next_size(40, weight(written)) == 195


def test_a_network_reads_text_as_a_broker_does():
    network = Network([("a", "b")])
    network.register("b", "all", "/order")
    delivery = network.publish("a", Document("1", '\ufeff<?xml version="1.0" encoding="utf-16"?><order/>'))
    assert (len(delivery.notifications["b"]), delivery.dead_letters) == (1, {})


def on_spark(spark, *pipelines):
    from sardonyx.spark import PipelineSettings, run_pipeline

    for settings in pipelines:
        run_pipeline(PipelineSettings(**settings), spark=spark)


def source_of(admin, topic, **more):
    options = {"kafka.bootstrap.servers": admin.cluster["bootstrap.servers"], "subscribe": topic}
    return {"format": "kafka", "options": {**options, "startingOffsets": "earliest"}, "stream": "shop", **more}


def prefilter_of(admin, topic, folder, **source):
    """The settings of a prefilter for a new service in a folder, and the topic between them."""
    wanted = topic_with(admin, [])
    with reading(folder, admin, wanted):
        sink = {"kafka.bootstrap.servers": admin.cluster["bootstrap.servers"], "topic": wanted}
    settings = {"prefilter": True, "subscriptions": f"sqlite:///{folder}/data/sardonyx.db"}
    return settings | {
        "source": source_of(admin, topic, **source),
        "sink": {"format": "kafka", "options": sink},
    }, wanted


def outcome(folder, admin, topic, **source):
    """The documents and dead letters of a service that has read a whole topic."""
    end = [len(admin.read(topic))]
    with reading(folder, admin, topic, group=topic, **source) as service:
        until(lambda: [offset for offset, _ in admin.offsets(topic).values()] == end, "the end of the topic")
        return stored_by(service)


def fields(documents):
    return [(each.document_id, each.stream, each.timestamp, each.payload) for each in documents]


@pytest.mark.timeout(900)
def test_the_prefilter_changes_nothing(spark_with_kafka, admin, tmp_path):
    one = "<r>Zürich</r>".encode()
    dump = "<all><r n='1'>Zürich</r><r n='2'>Zürich</r></all>".encode("latin-1")
    repeats = [
        *[(one, {"document-id": "retried"}, None), (one, {"idempotency-key": "7"}, None), (one, {}, b"key")] * 2,
        *[(one, {"stream": "doors"}, b"door-1"), (one, {"stream": "doors", "idempotency-key": "8"}, b"door-1")] * 2,
        (one + b" " * 2**21, {}, None),
        (None, {}, b"deleted"),
    ]
    given = [{"document-id": "b", "stream": "other", "timestamp": TIME}, {"idempotency-key": "9"}, {}]
    batches = [(gzip.compress(dump), LATIN | each, None) for each in given * 2]
    batches.append((zipped({"a.xml": dump}), LATIN, None))
    incompressible = one + b"<!--%b-->" % random.Random(1).randbytes(2**20 + 99).hex().encode()
    others = [(one, {"stream": "unread"}, None), (one, {}, b"customer"), (incompressible, {}, None)]
    sources = {
        "table": (table_in(admin), {"key_is_id": True}),
        "repeats": (topic_with(admin, repeats), {}),
        "records": (topic_with(admin, batches), {"record": "r"}),
        "others": (topic_with(admin, others), {}),
    }
    runs = {name: prefilter_of(admin, topic, tmp_path / name, **more) for name, (topic, more) in sources.items()}
    replay = runs["repeats"][0]
    on_spark(spark_with_kafka, *(settings for settings, _ in runs.values()), replay)
    behind = {name: outcome(tmp_path / name, admin, wanted) for name, (_, wanted) in runs.items()}

    assert_read_alike("prefilter", *behind["table"])
    assert [each.value() for each in admin.read(runs["table"][1])] == [each.body for each in CASES]
    for name, source in {
        "table": {"events": False},
        "repeats": {},
        "records": {"record": "r", "skip_repeated_records": False},
    }.items():
        documents, kinds = outcome(tmp_path / f"direct-{name}", admin, sources[name][0], **source)
        assert (fields(behind[name][0]), set(behind[name][1])) == (fields(documents), set(kinds)), name
    assert [len(behind[name][0]) for name in ("repeats", "records")] == [8, 10]
    documents, kinds = behind["others"]
    assert ([each.document_id for each in documents], kinds) == ([f"{sources['others'][0]}-0-1"], ["limit"])


@pytest.mark.timeout(900)
def test_in_a_pipeline(spark_with_kafka, admin, tmp_path, caplog):
    """The results show a document's stream by the subscription, and its time by a join with an earlier mark."""
    mark = (b"<mark>Z\xc3\xbcrich</mark>", {"timestamp": "2026-05-04T07:59:59Z"}, None)
    topic = topic_with(admin, [mark, *((each.body, each.headers, each.key) for each in CASES)])
    copy = {"query": f"for $r in {WANTED} return $r", "language": "xquery"}
    dated = {"id": "dated", "query": "/mark->a FOLLOWED BY{a = b, 1 s} /r->b", "language": "xscl"}
    (path := tmp_path / "s.json").write_text(
        json.dumps([dated, *({"id": s, "stream": s, **copy} for s in ("shop", "other"))])
    )
    sink = {"format": "json", "path": str(tmp_path / "out")}
    settings = {"subscriptions": str(path), "sink": sink, "checkpoint": str(tmp_path / "state")}
    on_spark(spark_with_kafka, {"source": source_of(admin, topic, key_is_id=True), **settings})
    rows = [json.loads(line) for file in tmp_path.glob("out/**/part-*.json") for line in file.read_text().splitlines()]
    times = {row["document_id"]: datetime.fromisoformat(TIME) for row in rows if row.get("subscription_id") == "dated"}
    documents = [
        Document(row["document_id"], row["result"], row["subscription_id"], times.get(row["document_id"]))
        for row in rows
        if row.get("subscription_id") in ("shop", "other")
    ]
    assert_read_alike("pipeline", documents, [row["error"]["kind"] for row in rows if row.get("error")])
    assert "its header timestamp is 'soon'" in caplog.text
