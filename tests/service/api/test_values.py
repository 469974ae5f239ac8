"""The service shows the values that a draft cannot read, and reads event times in all their forms."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from fastapi.testclient import TestClient


def test_a_backtest_counts_unreadable_values_in_the_api_and_the_console(client: TestClient) -> None:
    prices = ["INF", "5", "INF", "&lt;b&gt;"]
    numbers = [client.post("/v1/streams/s/documents", content=f"<a n='{n}'><p>{p}</p></a>").json()["number"]
               for n, p in enumerate(prices)]  # fmt: skip
    found = client.post("/v1/backtest", json={"draft": {"query": "/a[p > 1]"}}).json()
    example = {"value": "INF", "path": "/a/p", "document": numbers[2], "advice": "the language `xpath3` reads it"}
    assert found["matched"] == 1
    assert found["unreadable"] == [
        {"name": "p", "problem": "is not a number", "values": 2, "documents": 2, "examples": [example]}
    ]
    registered = client.put("/v1/subscriptions/dear", json={"query": "/a[p > 10]"})
    for response in (
        registered,
        client.get("/subscriptions/dear"),
        client.get("/try", params={"query": "/a[p > 1]", "stream": "s"}),
    ):
        assert "2 unreadable values of p in 2 documents" in response.text
    page = client.get("/try", params={"query": "/a[p > 1]", "language": "xpath3", "stream": "s"}).text
    assert "1 unreadable value of p in 1 document: &#34;&lt;b&gt;&#34;" in page
    draft = {"query": "for $a in /a where $a/p > 1 return $a", "language": "xquery"}
    found = client.post("/v1/backtest", json={"draft": draft}).json()
    assert (found["matched"], found["undecided"], '"<b>"' in found["undecided_reason"]) == (3, 1, True)


def test_a_backtest_counts_the_values_that_the_where_of_a_join_cannot_read(client: TestClient) -> None:
    number = client.put("/v1/streams/s/documents/i", content="<invoice id='1' sum='1,200'/>").json()["number"]
    query = "s/invoice[@id->a][@sum->s] NOT FOLLOWED BY{a = b WHERE p >= s, 30 d} s/payment[@ref->b][@sum->p]"
    found = client.post("/v1/backtest", json={"draft": {"query": query, "language": "xscl"}}).json()
    examples = [example for each in found["unreadable"] for example in each["examples"]]
    assert [(each["value"], each["path"], each["document"]) for each in examples] == [
        ("1,200", "/invoice/@sum", number)
    ]


@pytest.mark.parametrize("count", [0, 1, 300])
def test_a_recent_local_timestamp_is_refused_by_joins(client: TestClient, count: int) -> None:
    """In the query, in a line, and in so many lines that they would be read as columns."""
    query = "/a[@k->x] FOLLOWED BY{x = y, 1 h} /b[@k->y]"
    assert client.put("/v1/subscriptions/j", json={"query": query, "language": "xscl"}).is_success
    time = f"{datetime.now(UTC) - timedelta(hours=5):%FT%T}"
    if count:
        body = "\n".join(json.dumps({"payload": f"<a k='{key}'/>", "timestamp": time}) for key in range(count))
        client.post("/v1/streams/s/documents", content=body, headers={"content-type": "application/jsonl"})
    else:
        client.post("/v1/streams/s/documents", params={"timestamp": time}, content="<a k='1'/>")
    assert "has no time zone" in client.get("/v1/dead-letters").text


def test_publishers_may_write_times_in_any_form(client: TestClient) -> None:
    for name, at in {"a": "20250309", "b": "1741478400000", "c": "Sun, 09 Mar 2025 01:00:00 CET"}.items():
        assert client.put(f"/v1/streams/s/documents/{name}", params={"timestamp": at}, content="<a/>").is_success
    line = json.dumps({"payload": "<a/>", "timestamp": "20250309010000+0100"})
    assert client.post(
        "/v1/streams/s/documents", content=line, headers={"content-type": "application/jsonl"}
    ).is_success
    assert [each["timestamp"] for each in client.get("/v1/documents").json()] == ["2025-03-09T00:00:00Z"] * 4
    refused = client.put("/v1/streams/s/documents/d", params={"timestamp": "03/09/2025"}, content="<a/>")
    assert (refused.status_code, "write the year first" in refused.text) == (422, True)


def test_transformations_and_joins_may_ignore_namespaces(client: TestClient) -> None:
    queries = {"xquery": "for $a in /a return <n>{$a/k/text()}</n>", "xscl": "/a[k->x] JOIN{x = y, 1 h} /b[k->y]"}
    for language, query in queries.items():
        fields = {"query": query, "language": language, "ignore_namespaces": True}
        assert client.put(f"/v1/subscriptions/{language}", json=fields).is_success
    for name in "ab":
        client.put(f"/v1/streams/s/documents/{name}", content=f"<{name} xmlns='urn:{name}'><k>7</k></{name}>")
    stories = [client.get(f"/v1/documents/{number}/story").json() for number in (1, 2)]
    assert [[each["subscription_id"] for each in story["notifications"]] for story in stories] == [["xquery"], ["xscl"]]
