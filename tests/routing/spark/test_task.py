"""What a task of Spark returns is bounded, and the next one goes on where it ended."""

from __future__ import annotations

import pickle
from datetime import UTC, datetime
from typing import Any

import pyarrow as pa
import pytest

from sardonyx import Broker
from sardonyx.routing import Router, Sites
from sardonyx.settings import Limits
from sardonyx.spark.sites import task as route_task
from tests.routing.spark.headers import HEADERS


def batch(offsets: range) -> pa.RecordBatch:
    """Records of a link; only each second one has a header."""
    count = len(offsets)
    columns = {
        "key": pa.array([str(n).encode() for n in offsets], pa.binary()),
        "value": pa.array([b"<a/>"] * count, pa.binary()),
        "partition": pa.array([0] * count, pa.int32()),
        "offset": pa.array(offsets, pa.int64()),
        "timestamp": pa.array([datetime(2026, 5, 1, tzinfo=UTC)] * count, pa.timestamp("us", "UTC")),
        "headers": pa.array([[("stream", b"s")] if n % 2 else None for n in offsets], HEADERS),
        "site": pa.array(["b"] * count, pa.string()),
    }
    return pa.record_batch(columns)


@pytest.mark.parametrize("room", [1, 2_000, 10**9])
def test_tasks_go_on_where_others_ended(room: int, monkeypatch: pytest.MonkeyPatch) -> None:
    broker = Broker()
    broker.register("all", "/a")
    router = Router("a", Sites([("a", "b")]), broker)
    monkeypatch.setattr(route_task, "_router", lambda *_: router)
    reference: Any = type("Reference", (), {"file": ""})()
    batches = [batch(range(5, 30)), batch(range(30, 50))]
    position, keys, streams, tasks = 7, [], [], 0
    is_whole = False
    while not is_whole:
        tasks += 1
        task = route_task.RouteTask("a", (), reference, reference, Limits(), room, positions={"b": {0: position}})
        rows = [row for made in task.records(iter(batches)) for row in made["routed"].to_pylist()]
        is_whole = None not in rows
        for row in filter(None, rows):
            records, reached = pickle.loads(row)
            matched = [record for record in records if record[0] == "matched"]
            assert reached == {("b", 0): (position + len(matched), len(matched))}
            position += len(matched)
            keys += [int(key) for _, key, _, _ in matched]
            streams += [dict(headers).get("stream") for _, _, _, headers in matched]
    assert keys == list(range(7, 50))
    assert streams == [b"s" if n % 2 else None for n in keys]
    assert (tasks > 1) == (room < 10**9)


def test_each_task_logs_all_its_repairs(caplog: pytest.LogCaptureFixture) -> None:
    published = batch(range(3)).set_column(1, "value", pa.array([b"<a>Q&A</a>"] * 3)).set_column(6, "site", pa.nulls(3))
    no_index: Any = None
    task = route_task.RouteTask("a", (), no_index, no_index, Limits(repair=True), 10**9)
    for _ in range(2):
        list(task.records([published]))
    assert (
        caplog.messages == ["3 malformed documents were repaired in a task, such as 'a-0-0': bare_ampersand in 3"] * 2
    )
