"""Backtests are bounded, and say when a bound ended them."""

from __future__ import annotations

import json
import tracemalloc
from pathlib import Path
from unittest import mock

import pytest
from fastapi.testclient import TestClient

from sardonyx import Subscription
from sardonyx.document_batches import Batches
from sardonyx.service import Service
from sardonyx.store.reading import history
from sardonyx.subscriptions.unreadable import UnreadableTally
from tests.service.conftest import client_of, make


def fill(client: TestClient, count: int, content: str) -> None:
    for number in range(count):
        assert client.put(f"/v1/streams/s/documents/{number}", content=f"<a>{content}</a>").status_code == 200


@pytest.mark.parametrize(("limit", "value", "tried"), [("backtest_bytes", 250, 2), ("backtest_seconds", 1e-9, 1)])
def test_a_trial_that_is_cut_short_says_so(tmp_path: Path, limit: str, value: float, tried: int) -> None:
    with client_of(make(tmp_path, limits={limit: value})) as client:
        fill(client, 3, 100 * "x")
        found = client.post("/v1/backtest", json={"draft": {"query": "/a"}}).json()
        assert (found["tried"], found["matched"], found["cut_short"]) == (tried, tried, f"limits.{limit}")
        registered = client.put("/v1/subscriptions/b", json={"query": "/b"})
        for response in (registered, client.get("/subscriptions/b"), client.get("/try?query=/b")):
            assert f"cut short by limits.{limit}" in response.text


def test_a_complete_trial_has_no_caveats(client: TestClient, service: Service) -> None:
    fill(client, 60, "x")
    found = client.post("/v1/backtest", json={"draft": {"query": "/a"}}).json()
    assert found.keys() == {"tried", "matched", "documents", "per_day"}
    assert found["documents"] == client.get("/v1/documents?limit=100").json()
    assert service.backtest(Subscription("draft", "/a")).documents[0].payload == b"<a>x</a>"


def test_a_costly_query_is_undecided(tmp_path: Path) -> None:
    with client_of(make(tmp_path, broker={"limits": {"cost_limit": 1000}})) as client:
        fill(client, 2, 300 * "<b/>")
        registered = client.put("/v1/subscriptions/q", json={"query": "//b[count(preceding::b[following::c]) = 7]"})
        assert "could not be evaluated on 2 of them" in registered.json()["warnings"][-1]


def test_large_documents_are_read_one_at_a_time(client: TestClient) -> None:
    client.put("/v1/subscriptions/early", json={"query": "/a"})
    client.get("/subscriptions/early")
    fill(client, 12, 2**20 * "x")
    with mock.patch.object(history, "payload_of", wraps=history.payload_of) as reads:
        assert client.put("/v1/subscriptions/late", json={"query": "/a"}).json()["warnings"] == []
    assert reads.call_count == 1
    tracemalloc.start()
    try:
        assert "12 of the last 12" in client.get("/subscriptions/early").text
        assert tracemalloc.get_traced_memory()[1] < 6 * 2**20
    finally:
        tracemalloc.stop()


def publish(client: TestClient, payloads: list[str]) -> None:
    lines = "\n".join(json.dumps({"payload": payload}) for payload in payloads)
    client.post("/v1/streams/s/documents", content=lines, headers={"Content-Type": "application/x-ndjson"})


def test_a_registration_tries_the_stored_documents_in_batches(client: TestClient) -> None:
    publish(client, [f"<a><n>{number},5</n></a>" for number in range(300)])
    with (
        mock.patch.object(Batches, "match", autospec=True, side_effect=Batches.match) as batches,
        mock.patch.object(UnreadableTally, "add") as second_parse,
    ):
        none, unreadable = client.put("/v1/subscriptions/q", json={"query": "/a[n > 5]"}).json()["warnings"]
    assert "none of the last 300 documents" in none
    assert "300 unreadable values of n in 300 documents" in unreadable
    assert (batches.call_count, second_parse.call_count) == (4, 0)


def test_each_document_of_a_batch_may_have_the_whole_budget(tmp_path: Path) -> None:
    with client_of(service := make(tmp_path, broker={"limits": {"cost_limit": 4000}})) as client:
        publish(client, [f"<a id='{number}'><n>1,5</n>{30 * '<b/>'}</a>" for number in range(21)])
        query = "/a[b[count(preceding-sibling::b) = 29]][not(n > 5)]"
        with mock.patch.object(Batches, "match", autospec=True, side_effect=Batches.match) as batches:
            found = service.backtest(Subscription("draft", query))
        assert batches.call_count > 16
        assert (found.tried, found.matched, list(found.caveats)) == (21, 21, [])
        assert [each.values for each in found.unreadable] == [21]


@pytest.mark.parametrize(("cost_limit", "is_batched"), [(10_000_000, True), (4000, False)])
def test_the_blocks_of_a_join_are_tried_in_batches(tmp_path: Path, cost_limit: int, is_batched: bool) -> None:
    with client_of(make(tmp_path, broker={"limits": {"cost_limit": cost_limit}})) as client:
        publish(client, [f"<a id='{number}'>{(30 + (number == 0)) * '<b/>'}</a>" for number in range(21)])
        query = "/a[b[count(preceding-sibling::b) = 30]][@id->x] FOLLOWED BY{x = y, 1 h} /c[@id->y]"
        with mock.patch.object(Batches, "match", autospec=True, side_effect=Batches.match) as batches:
            made = client.put("/v1/subscriptions/q", json={"query": query, "language": "xscl"})
        (warning,) = (each for each in made.json()["warnings"] if "none of" in each)
        assert "/c" in warning
        assert "21 documents" in warning
        assert batches.call_count == 3 if is_batched else batches.call_count > 16
