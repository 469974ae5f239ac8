"""`KafkaWriter` with slow batches and large rows, after its producer was fenced, and beside other writers."""

from __future__ import annotations

import json
import pickle
import random
import uuid
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import Mock

import pytest
from confluent_kafka.admin import AclBinding

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.spark.sinks.kafka import KafkaWriter, checkpoint_id
from sardonyx.spark.sinks.kafka_batch import OutgoingBatch
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka


class Rows:
    """A DataFrame of two rows that calls `between` while computing the second one."""

    def __init__(self, between: Callable[[], object] = lambda: None, first_key: str = "1") -> None:
        self._between, self._first_key = between, first_key

    def __iter__(self) -> Iterator[tuple[bytes, bytes | None]]:
        yield self._first_key.encode(), b"one"
        self._between()
        yield b"2", None


@pytest.fixture(autouse=True)
def rows_are_iterables(monkeypatch):
    """These tests need no Spark. tests/spark/streams/test_fetching.py has the real DataFrames."""
    monkeypatch.setattr("sardonyx.spark.sinks.kafka.fetched", lambda rows, **_: nullcontext(list(rows)))


def test_batches(cluster: tuple[str, kafka.Line], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog) -> None:
    admin, events, transaction = Administrator(cluster[0]), [], clients.transaction
    admin.create("batches")
    monkeypatch.setattr(clients, "transaction", lambda producer: events.append("begun") or transaction(producer))
    writer = KafkaWriter(tmp_path, "batches", admin.cluster)
    writer.write(Rows(lambda: events.append("computed")), 0)
    assert events == ["computed", "begun"], "computing does not count against the transaction's timeout"

    with pytest.raises(clients.KafkaException, match=r"transaction\.timeout\.ms"):
        writer.write(Rows(lambda: clients.producer(admin.cluster, f"sardonyx-{checkpoint_id(tmp_path)}")), 1)
    writer.write(Rows(), 1)
    assert "is skipped" not in caplog.text
    assert caplog.text.count("only one replica: batches.") == 1
    writer.write(Rows(), 1)
    assert "batch 1 is skipped" in caplog.text
    writer.write(Rows(), 0)
    assert "batch 0 is skipped" in caplog.text

    on_server = pickle.loads(pickle.dumps(writer))  # as Spark Connect sends the function of `foreachBatch`
    on_server.write(Rows(), 1)
    on_server.write(Rows(), 2)
    until(lambda: len(admin.read("batches")) >= 6, "all batches")
    assert [(one.key(), one.value()) for one in admin.read("batches")] == [(b"1", b"one"), (b"2", None)] * 3


def test_a_stream_writes_once_to_each_of_two_topics(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    admin, topics = Administrator(cluster[0]), ("writer-alarms", "writer-errors")
    for topic in topics:
        admin.create(topic)
    for batch_ids in ((0, 1), (1, 2)):  # the second run replays a batch
        writers = [KafkaWriter(tmp_path, topic, admin.cluster) for topic in topics]
        for batch_id in batch_ids:
            for writer in writers:
                writer.write(Rows(first_key=f"batch {batch_id}"), batch_id)
    with pytest.raises(SettingsError, match="batch 2 to writer-alarms with other keys"):
        writers[0].write(Rows(first_key="joined"), 2)
    until(lambda: all(len(admin.read(topic)) >= 6 for topic in topics), "all batches")
    for topic in topics:
        assert [record.key() for record in admin.read(topic)][::2] == [b"batch 0", b"batch 1", b"batch 2"]


def test_an_outage_names_the_topic_and_the_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def time_out(*_: object) -> None:
        raise clients.KafkaException(clients.KafkaError(clients.KafkaError._TIMED_OUT))

    monkeypatch.setattr(clients, "producer", lambda *_: object())
    monkeypatch.setattr(clients, "consumer", lambda *_: Mock(consume=lambda *_: []))
    monkeypatch.setattr(clients, "committed", time_out)
    with pytest.raises(clients.KafkaException, match=r"topic alarms .* same checkpoint") as raised:
        KafkaWriter(tmp_path, "alarms", {}).write(Rows(), 0)
    assert raised.value.args[0].code() == clients.KafkaError._TIMED_OUT


@pytest.fixture
def admin(cluster):
    return Administrator(cluster[0])


def new_topic(admin, limit=None, config=None, name=None):
    name = name or f"writer-{uuid.uuid4().hex}"
    admin.create(name, config={**({"max.message.bytes": str(limit)} if limit else {}), **(config or {})})
    return name


def noise(size, seed=0):
    """Bytes that cannot be compressed."""
    return random.Random(seed).randbytes(size)


def committed_rows(admin, topic, count):
    until(lambda: len(admin.read(topic)) >= count, f"{count} records")
    return [(record.key(), record.value()) for record in admin.read(topic)]


def dead_letters(admin, topic, count):
    return [json.loads(value) for _, value in committed_rows(admin, topic, count)]


@pytest.mark.parametrize(
    ("limit", "value", "remedy"),
    [(None, b"x" * 1_100_000, "raise message.max.bytes"), (10_000, noise(20_000), "topic's max.message.bytes")],
    ids=["producer", "broker"],
)
def test_a_large_row_fails_its_batch_until_there_is_a_topic_for_dead_letters(
    admin, tmp_path, caplog, limit, value, remedy
):
    topic, letters = new_topic(admin, limit), new_topic(admin)
    rows = [(b"first", b"1"), (b"large", value), (None, None), (None, value), (b"last", b"")]
    with pytest.raises(clients.KafkaException) as raised:
        KafkaWriter(tmp_path, topic, admin.cluster).write(rows, 0)
    error = raised.value.args[0]
    assert error.code() == clients.KafkaError.MSG_SIZE_TOO_LARGE
    for part in (topic, "the key 'large'", f"{len(value) + 5:,} bytes", remedy, "dead_letter_topic"):
        assert part in error.str()
    assert admin.read(topic) == []

    for _ in range(2):  # the second writer replays the batch
        writer = KafkaWriter(tmp_path, topic, admin.cluster, dead_letter_topic=letters)
        writer.write(rows, 0)
    writer.write([(b"next", b"2")], 1)
    assert committed_rows(admin, topic, 4) == [(b"first", b"1"), (None, None), (b"last", b""), (b"next", b"2")]
    assert [key for key, _ in committed_rows(admin, letters, 2)] == [b"large", None]
    named, unnamed = dead_letters(admin, letters, 2)
    reason = named.pop("error")
    assert named == {"topic": topic, "batch_id": 0, "key": "large", "key_bytes": 5, "bytes": len(value) + 5}
    assert (reason["kind"], remedy in reason["message"]) == ("limit", True)
    assert (unnamed["key"], unnamed["bytes"]) == (None, len(value))
    (warning,) = [message for message in caplog.messages if "too large" in message]
    assert f"2, with dead letters in the topic {letters}. The first is the row with the key 'large'" in warning
    assert "trying again" not in caplog.text, "no commit waits for the records behind a refused one"
    assert admin.offsets(f"sardonyx-{checkpoint_id(tmp_path)}") == {(topic, 0): (2, "")}


@pytest.mark.parametrize(
    ("settings", "config", "refused"),
    [
        ({}, {}, [b"noise", b"just above"]),
        ({"compression.type": "none"}, {}, [b"text", b"noise", b"just above"]),
        ({}, {"compression.type": "uncompressed"}, [b"text", b"noise", b"just above"]),
    ],
    ids=["compressed", "uncompressed", "uncompressed by the broker"],
)
def test_only_rows_that_the_broker_refuses_singly_are_dead_letters(admin, tmp_path, settings, config, refused):
    """The writer's user may not read the topic's configuration."""
    topic, letters, user = new_topic(admin, 10_000, config), new_topic(admin), admin.new_user()
    name = f"sardonyx-{checkpoint_id(tmp_path)}"
    rights = [("TOPIC", topic, "READ"), ("TOPIC", topic, "WRITE"), ("TOPIC", letters, "WRITE")]
    rights += [("GROUP", name, "READ"), ("TRANSACTIONAL_ID", name, "WRITE")]
    principal = f"User:{user['sasl.username']}"
    admin.grant(
        AclBinding(kind, resource, "LITERAL", principal, "*", right, "ALLOW") for kind, resource, right in rights
    )
    rows = [(b"%d" % number, noise(500, number)) for number in range(300)]
    rows[50] = b"text", b"x" * 500_000
    rows[100] = b"noise", noise(300_000)
    rows[150] = b"just below", noise(9_900, 1)
    rows[200] = b"just above", noise(9_950, 2)
    KafkaWriter(tmp_path, topic, user | settings, dead_letter_topic=letters).write(rows, 0)
    accepted = [row for row in rows if row[0] not in refused]
    assert committed_rows(admin, topic, len(accepted)) == accepted
    assert [key for key, _ in committed_rows(admin, letters, len(refused))] == refused


def test_small_rows_pass_a_low_limit_and_later_batches_take_one_transaction(admin, tmp_path, monkeypatch):
    topic, attempts, transaction = new_topic(admin, 10_000), [], clients.transaction
    monkeypatch.setattr(clients, "transaction", lambda producer: attempts.append(1) or transaction(producer))
    writer = KafkaWriter(tmp_path, topic, {**admin.cluster, "linger.ms": 1_000})
    rows = [(b"%d" % number, noise(500, number)) for number in range(100)]
    writer.write(rows, 0)
    assert len(attempts) > 1
    attempts.clear()
    writer.write(rows, 1)
    assert len(attempts) == 1
    assert committed_rows(admin, topic, 200) == rows * 2


def test_two_writers_share_a_topic_whose_dead_letters_fit_the_lowest_limits(admin, tmp_path):
    topics = [new_topic(admin), new_topic(admin, name=uuid.uuid4().hex.ljust(249, "t"))]
    letters, settings = new_topic(admin, 1_000), {**admin.cluster, "message.max.bytes": 1_000}
    keys = [b"\0" * 2_000, b"\xff" * 2_000, "€".encode() * 700, b"k" * 2_000]
    for batch_ids in ((0,), (0, 1)):
        writers = [KafkaWriter(tmp_path, topic, settings, dead_letter_topic=letters) for topic in topics]
        for batch_id in batch_ids:
            for writer in writers:
                writer.write([(key, b"v") for key in keys], batch_id)
    found = [(each["batch_id"], each["topic"], each["key_bytes"]) for each in dead_letters(admin, letters, 16)]
    assert found == [(batch_id, topic, len(key)) for batch_id in (0, 1) for topic in topics for key in keys]
    for key, (short_key, _) in zip(keys * 4, committed_rows(admin, letters, 16), strict=True):
        assert len(short_key) >= 32
        assert key.startswith(short_key)


@pytest.mark.parametrize("exists", [True, False], ids=["too small", "missing"])
def test_a_batch_fails_whole_if_its_dead_letter_cannot_be_written(admin, tmp_path, exists):
    topic, letters = new_topic(admin), new_topic(admin, 100) if exists else "writer-missing"
    settings = {**admin.cluster, "topic.metadata.propagation.max.ms": 100}
    writer = KafkaWriter(tmp_path, topic, settings, dead_letter_topic=letters)
    with pytest.raises(clients.KafkaException, match=letters):
        writer.write([(b"small", b"1"), (b"large", b"x" * 1_100_000)], 0)
    writer.write([(b"other", b"2")], 0)
    assert committed_rows(admin, topic, 1) == [(b"other", b"2")]


def test_a_batch_that_another_writer_commits_between_two_attempts_is_skipped(admin, tmp_path, monkeypatch, caplog):
    topic, letters, adapt = new_topic(admin, 10_000), new_topic(admin), OutgoingBatch.adapt
    rows = [(b"small", b"1"), (b"large", noise(20_000))]

    def write():
        KafkaWriter(tmp_path, topic, admin.cluster, dead_letter_topic=letters).write(rows, 0)

    def adapt_and_be_overtaken(batch, producer):
        adapt(batch, producer)
        monkeypatch.setattr(OutgoingBatch, "adapt", adapt)
        write()

    monkeypatch.setattr(OutgoingBatch, "adapt", adapt_and_be_overtaken)
    write()
    assert "batch 0 is skipped" in caplog.text
    assert committed_rows(admin, topic, 1) == rows[:1]
    assert len(dead_letters(admin, letters, 1)) == 1


@pytest.mark.parametrize(("code", "calls"), [(clients.KafkaError._TIMED_OUT, 2), (clients.KafkaError._FENCED, 1)])
def test_an_abort_is_resumed_only_after_a_timeout(code, calls):
    producer = Mock()
    producer.abort_transaction.side_effect = [clients.KafkaException(clients.KafkaError(code)), None]
    with pytest.raises(ZeroDivisionError), clients.transaction(producer):
        raise ZeroDivisionError
    assert producer.abort_transaction.call_count == calls


def test_keys_go_to_the_partitions_of_javas_producer(admin, tmp_path):
    # Kafka's `Utils.murmur2` of each key, without its sign bit, modulo 6.
    expected = {b"21": 0, b"foobar": 0, b"a-little-bit-long-string": 2, b"a-little-bit-longer-string": 5, b"abc": 3}
    admin.create(topic := f"writer-{uuid.uuid4().hex}", partitions=6)
    KafkaWriter(tmp_path, topic, admin.cluster).write([(key, b"") for key in expected], 0)
    committed_rows(admin, topic, len(expected))
    assert {record.key(): record.partition() for record in admin.read(topic)} == expected


def test_an_empty_first_batch_needs_no_topic(admin, tmp_path):
    topic = f"writer-{uuid.uuid4().hex}"
    writer = KafkaWriter(tmp_path, topic, admin.cluster)
    writer.write([], 0)
    admin.create(topic)
    writer.write([(b"key", b"value")], 1)
    assert committed_rows(admin, topic, 1) == [(b"key", b"value")]


def test_each_missing_right_is_named(admin, tmp_path):
    topic = new_topic(admin)
    user = admin.new_user()
    name = f"sardonyx-{checkpoint_id(tmp_path)}"
    missing = [
        (f"Write on the transactional id {name}", "TRANSACTIONAL_ID", "sardonyx-", "WRITE"),
        (f"Read on the group {name}", "GROUP", "sardonyx-", "READ"),
        (f"Write and Read on the topic {topic}", "TOPIC", topic, "WRITE"),
        (f"Write and Read on the topic {topic}", "TOPIC", topic, "READ"),
    ]
    for right, kind, prefix, operation in missing:
        with pytest.raises(clients.KafkaException, match=f"KafkaWriter needs {right}"):
            KafkaWriter(tmp_path, topic, user).write([(b"key", b"value")], 0)
        admin.grant([AclBinding(kind, prefix, "PREFIXED", f"User:{user['sasl.username']}", "*", operation, "ALLOW")])
    KafkaWriter(tmp_path, topic, user).write([(b"key", b"value")], 0)
    assert committed_rows(admin, topic, 1) == [(b"key", b"value")]
