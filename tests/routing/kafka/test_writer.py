"""`KafkaWriter` with batches that are slow to compute, after its producer was fenced, and beside other writers."""

from __future__ import annotations

import pickle
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.spark.sinks.kafka import KafkaWriter, checkpoint_id
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka


class Rows:
    """A DataFrame of two rows that calls `between` while computing the second one."""

    def __init__(self, between: Callable[[], object] = lambda: None, first_key: str = "1") -> None:
        self._between, self._first_key = between, first_key

    def select(self, *_: str) -> Rows:
        return self

    def toLocalIterator(self, **_: bool) -> Iterator[tuple[str, bytes | None]]:
        yield self._first_key, b"one"
        self._between()
        yield "2", None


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
    monkeypatch.setattr(clients, "consumer", lambda *_: object())
    monkeypatch.setattr(clients, "committed", time_out)
    with pytest.raises(clients.KafkaException, match=r"topic alarms .* same checkpoint") as raised:
        KafkaWriter(tmp_path, "alarms", {}).write(Rows(), 0)
    assert raised.value.args[0].code() == clients.KafkaError._TIMED_OUT
