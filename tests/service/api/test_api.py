"""The HTTP API, as programs use it."""

from __future__ import annotations

import asyncio
import io
import json
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet
import pytest
import sqlalchemy as sa
from fastapi.testclient import TestClient

from sardonyx import Subscription
from sardonyx.errors import SubscriptionError
from sardonyx.profiles import Profile
from sardonyx.service import Service
from sardonyx.settings import BrokerSettings, Limits
from tests.service.conftest import make

XML = {"Content-Type": "application/xml"}


def put(client: TestClient, name: str, payload: str, stream: str = "s") -> Any:
    return client.put(f"/v1/streams/{stream}/documents/{name}", content=payload)


def test_publishing(client: TestClient) -> None:
    """A new document, a duplicate, another one of the same id, and one that is no XML."""
    assert client.put("/v1/subscriptions/a", json={"query": "/a"}).status_code == 201
    first = put(client, "1", "<a/>")
    assert (first.status_code, first.json()["subscriptions"], first.json()["duplicate"]) == (200, ["a"], False)
    assert put(client, "1", "<a/>").json() == {**first.json(), "duplicate": True}
    differs = put(client, "1", "<b/>")
    assert (differs.status_code, differs.json()["type"]) == (409, "urn:sardonyx:document_differs")
    bad = put(client, "2", "<a>\n<b></a>")
    assert (bad.status_code, bad.headers["content-type"]) == (422, "application/problem+json")
    assert (bad.json()["type"], bad.json()["line"], bad.json()["column"]) == ("urn:sardonyx:not_well_formed", 2, 4)
    letter = bad.json()["dead_letter"]
    assert client.post(f"/v1/dead-letters/{letter}").status_code == 422
    assert put(client, "2", "<a/>").status_code == 200
    number = first.json()["number"]
    assert client.get(f"/v1/documents/{number}").content == b"<a/>"
    story = client.get(f"/v1/documents/{number}/story").json()
    assert [each["subscription_id"] for each in story["notifications"]] == ["a"]
    assert {each["kind"] for each in client.get("/v1/dead-letters").json()} == {"document_differs", "not_well_formed"}


def test_documents_that_say_their_id(client: TestClient) -> None:
    """Where the profile of the stream says; what is sent twice is there once."""
    cap = Profile.load("cap")
    alert = cap.sample("storm.xml")
    made = client.post("/v1/streams/alerts/documents", content=alert, headers=XML).json()
    assert made["document_id"] == cap.facts(alert).document_id
    assert client.post("/v1/streams/alerts/documents", content=alert, headers=XML).json()["duplicate"]
    lines = [{"payload": "<a/>"}, {"payload": "<a/>"}, {"document_id": "x", "payload": "<a>"}]
    body = "\n".join(map(json.dumps, lines))
    answers = client.post(
        "/v1/streams/s/documents", content=body, headers={"Content-Type": "application/x-ndjson"}
    ).json()
    assert [each.get("duplicate") for each in answers] == [False, False, None]
    assert (answers[2]["document_id"], answers[2]["status"]) == ("x", 422)
    wrong = client.post(
        "/v1/streams/s/documents", content=body + "\n{}", headers={"Content-Type": "application/x-ndjson"}
    )
    assert (wrong.status_code, wrong.json()["line"]) == (422, 4)


def test_subscriptions(client: TestClient) -> None:
    """Registered, read, replaced, searched and removed; a query that is wrong is refused with its column."""
    put(client, "1", "<a/>")
    wrong = client.put("/v1/subscriptions/x", json={"query": "/a[b ="})
    assert (wrong.status_code, wrong.json()["type"], wrong.json()["column"]) == (422, "urn:sardonyx:query_syntax", 7)
    made = client.put("/v1/subscriptions/x/y", json={"query": "/b", "expect_every_seconds": 60})
    assert (made.status_code, made.json()["warnings"]) == (201, ["it matches none of the last 1 documents"])
    changed = client.put("/v1/subscriptions/x/y", json={"query": "/a", "expect_every_seconds": None}).json()
    assert changed["warnings"] == []
    known = client.get("/v1/subscriptions/x/y").json()
    assert (known["query"], known["expect_every_seconds"]) == ("/a", None)
    assert client.put("/v1/subscriptions/x/y", json={"query": "/a"}).json() == changed
    assert [each["subscription_id"] for each in client.get("/v1/subscriptions?search=X/Y").json()] == ["x/y"]
    assert client.get("/v1/subscriptions?search=nothing").json() == []
    assert client.delete("/v1/subscriptions/x/y").status_code == 204
    assert client.delete("/v1/subscriptions/x/y").status_code == 404
    assert client.get("/v1/subscriptions/x/y").status_code == 404
    assert client.put("/v1/subscriptions/z", json={"query": "/a", "endpoint": "nowhere"}).status_code == 422
    assert client.put("/v1/subscriptions/z", json={"query": "/a", "area": {"type": "Nothing"}}).status_code == 422


def test_areas_and_prefixes(client: TestClient) -> None:
    """Alerts are matched by their profile's prefixes, and told to those who live where they are about."""
    here, far = ({"type": "Point", "coordinates": place} for place in ([9.2, 47.6], [2.35, 48.85]))
    for name, area in (("here", here), ("far", far), ("all", None)):
        fields = {"query": "//cap:info", "stream": "alerts", "area": area}
        assert client.put(f"/v1/subscriptions/{name}", json=fields).status_code == 201
    alert = Profile.load("cap").sample("storm.xml")
    made = client.post("/v1/streams/alerts/documents", content=alert, headers=XML).json()
    assert made["subscriptions"] == ["all", "here"]
    client.put("/v1/subscriptions/far", json={"query": "//cap:info", "area": None})
    made = client.post("/v1/streams/alerts/documents", content=alert + b"\n", headers=XML)
    assert made.status_code == 409
    assert put(client, "other", alert.decode(), "alerts").json()["subscriptions"] == ["all", "far", "here"]


def test_many_subscriptions(client: TestClient) -> None:
    """As CSV, Parquet and Arrow; a refused one is told with its line."""

    def send(kind: str, content: bytes) -> Any:
        return client.post("/v1/subscriptions?stream=s", content=content, headers={"Content-Type": kind})

    report = send("text/csv", b"id,query\na,/a\nb,/b[\n").json()
    assert (report["registered"], report["refused_count"]) == (1, 1)
    assert (report["refused"][0]["source"], report["refused"][0]["column"]) == ("subscriptions.csv:3", 4)
    table = pa.table({"id": ["c", "d"], "query": ["/a", "//a"]})
    parquet, stream = io.BytesIO(), io.BytesIO()
    pyarrow.parquet.write_table(table, parquet)
    with pa.ipc.new_stream(stream, table.schema) as writer:
        writer.write_table(table)
    assert send("application/vnd.apache.parquet", parquet.getvalue()).json()["registered"] == 2
    assert send("application/vnd.apache.arrow.stream", stream.getvalue()).json()["registered"] == 2
    assert put(client, "1", "<a/>").json()["subscriptions"] == ["a", "c", "d"]
    assert put(client, "1", "<a/>", "other").json()["subscriptions"] == []
    assert send("application/vnd.apache.arrow.stream", b"nonsense").status_code == 422
    assert send("image/png", b"").status_code == 415


def test_trials(client: TestClient) -> None:
    """A draft is explained on a stored document, and tried on all."""
    numbers = [put(client, str(price), f"<a><price>{price}</price></a>").json()["number"] for price in range(5)]
    draft = {"query": "/a[price > 2]"}
    said = client.post("/v1/explain", json={"draft": draft, "document": numbers[0]}).json()
    assert not said["matched"]
    assert [part["held"] for part in said["parts"]].count(False) >= 1
    assert client.post("/v1/explain", json={"draft": draft, "payload": "<a><price>9</price></a>"}).json()["matched"]
    assert client.post("/v1/explain", json={"draft": draft}).status_code == 422
    assert client.post("/v1/explain", json={"subscription_id": "nobody", "payload": "<a/>"}).status_code == 404
    found = client.post("/v1/backtest", json={"draft": draft}).json()
    assert (found["tried"], found["matched"]) == (5, 2)
    assert [each["document_id"] for each in found["documents"]] == ["4", "3"]


def test_a_feed_for_each_subscription(client: TestClient) -> None:
    """With the titles of the documents; readers without headers give the key in the URL."""
    client.put("/v1/subscriptions/a", json={"query": "//cap:info", "stream": "alerts"})
    client.post("/v1/streams/alerts/documents", content=Profile.load("cap").sample("storm.xml"), headers=XML)
    key = client.post("/v1/keys", json={"name": "reader", "scopes": ["read"]}).json()["key"]
    headers = {"Authorization": ""}
    feed = client.get("/v1/feed.atom", params={"subscription_id": "a", "key": key}, headers=headers)
    assert (feed.status_code, feed.headers["content-type"]) == (200, "application/atom+xml")
    assert "Severe thunderstorms over Lake Morven" in feed.text
    profile = Profile.of_feed(feed.content)
    assert profile is not None
    assert profile.name == "atom"
    again = client.get("/v1/feed.atom?subscription_id=a", headers={"If-None-Match": feed.headers["etag"]})
    assert again.status_code == 304


def test_the_secret_of_an_endpoint_is_not_for_those_who_only_read(client: TestClient) -> None:
    made = client.put("/v1/endpoints/hook", json={"url": "http://127.0.0.1:9/hook"}).json()
    key = client.post("/v1/keys", json={"name": "reader", "scopes": ["read"]}).json()["key"]
    assert made["secret"] in client.get("/endpoints/hook").text
    page = client.get("/endpoints/hook", headers={"Authorization": f"Bearer {key}"})
    assert page.status_code == 200
    assert made["secret"] not in page.text


def test_keys_allow_what_they_say(client: TestClient) -> None:
    """Nothing without a key, and with one only what its scopes allow."""
    assert client.get("/v1/documents", headers={"Authorization": ""}).status_code == 401
    assert client.get("/v1/documents", headers={"Authorization": "Bearer sx_wrong"}).status_code == 401
    made = client.post("/v1/keys", json={"name": "sensor", "scopes": ["publish"]}).json()["key"]
    headers = {"Authorization": f"Bearer {made}"}
    assert client.put("/v1/streams/s/documents/1", content="<a/>", headers=headers).status_code == 200
    assert client.get("/v1/documents", headers=headers).status_code == 403
    assert client.put("/v1/subscriptions/a", json={"query": "/a"}, headers=headers).status_code == 403
    assert client.get("/v1/keys", headers=headers).status_code == 403
    (number,) = [key["number"] for key in client.get("/v1/keys").json() if key["name"] == "sensor"]
    assert client.delete(f"/v1/keys/{number}").status_code == 204
    assert client.put("/v1/streams/s/documents/1", content="<a/>", headers=headers).status_code == 401
    assert client.post("/v1/keys", json={"name": "x", "scopes": ["all"]}).status_code == 422


def test_a_full_disk(client: TestClient, service: Service, monkeypatch: Any) -> None:
    """Nothing is published, and the service says so; everything else goes on."""
    assert client.get("/readyz").status_code == 200
    monkeypatch.setattr(service.stages.publishing, "free_bytes", lambda: 1000)
    full = put(client, "1", "<a/>")
    assert (full.status_code, full.json()["type"]) == (507, "urn:sardonyx:disk_full")
    assert client.get("/readyz").status_code == 503
    assert client.get("/v1/documents").json() == []
    monkeypatch.undo()
    assert put(client, "1", "<a/>").status_code == 200


def test_a_store_that_cannot_grow(client: TestClient, service: Service) -> None:
    """The database itself finds no room: the publisher is told, and can publish when there is some again."""
    pages = 0

    def limit(connection: Any, _record: object) -> None:
        (size,) = connection.execute("PRAGMA page_count").fetchone()
        connection.execute(f"PRAGMA max_page_count = {size + pages}")

    assert put(client, "0", "<a/>").status_code == 200
    sa.event.listen(service.store.engine, "connect", limit)
    service.store.engine.dispose()
    payload = f"<a>{'x' * 100_000}</a>"
    full = put(client, "1", payload)
    assert (full.status_code, full.json()["type"]) == (507, "urn:sardonyx:disk_full")
    assert [each["document_id"] for each in client.get("/v1/documents").json()] == ["0"]
    pages = 1000
    service.store.engine.dispose()
    assert put(client, "1", payload).json()["duplicate"] is False


def test_too_much_at_once(client: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    """Whoever publishes faster than the disk writes is asked to wait."""
    monkeypatch.setattr("sardonyx.service.intake.publisher._WAITING_BYTES", -1)
    busy = put(client, "1", "<a/>")
    assert (busy.status_code, busy.headers["retry-after"]) == (429, "1")
    monkeypatch.undo()
    assert put(client, "1", "<a/>").status_code == 200


def test_metrics(client: TestClient) -> None:
    """What happened is counted."""
    client.put("/v1/subscriptions/a", json={"query": "/a"})
    put(client, "1", "<a/>", "alerts")
    put(client, "2", "<a>")
    lines = client.get("/metrics").text.splitlines()
    assert 'sardonyx_documents_total{outcome="accepted",stream="alerts"} 1.0' in lines
    assert 'sardonyx_documents_total{outcome="not_well_formed",stream="other"} 1.0' in lines
    assert "sardonyx_notifications_total 1.0" in lines
    assert "sardonyx_subscriptions 1.0" in lines


def test_names_and_times_that_are_unusual(client: TestClient) -> None:
    """Each is refused with its reason, and none is changed or an internal error."""
    assert put(client, "a%00", "<a/>").json()["type"] == "urn:sardonyx:invalid_field"
    assert put(client, "a%0A", "<a/>").json()["detail"] == "the path has a line break"
    early = client.put("/v1/streams/s/documents/1?timestamp=0001-01-01T00:00:00%2B01:00", content="<a/>")
    assert (early.status_code, early.json()["type"]) == (422, "urn:sardonyx:invalid_field")
    line = {
        "content": '{"document_id": "\\ud800", "payload": "<a/>"}',
        "headers": {"Content-Type": "application/jsonl"},
    }
    assert client.post("/v1/streams/s/documents", **line).json()[0]["status"] == 422
    unbound = client.put("/v1/subscriptions/x", json={"query": "//cap:info"}).json()
    assert "set `stream` to 'alerts'" in unbound["detail"]
    forged = put(client, "1", "<notice kind='endpoint-paused'/>", "notices")
    assert (forged.status_code, "only the service" in forged.json()["detail"]) == (422, True)
    client.put("/v1/subscriptions/a", json={"query": "/a"})
    client.put("/v1/streams/s/documents/wide", content="<a/>".encode("utf-16-le"))
    assert all("\0" not in each.get("payload", "") for each in client.get("/v1/notifications").json())


@pytest.mark.parametrize("encoding", ["ISO-8859-1", "UTF-16", "UTF-16BE"])
def test_a_notification_has_its_document_as_text_in_any_encoding(client: TestClient, encoding: str) -> None:
    client.put("/v1/subscriptions/a", json={"query": "/a"})
    sent = f"<?xml version='1.0' encoding='{encoding}'?><a>Müller</a>".encode(encoding)
    client.put("/v1/streams/s/documents/1", content=sent)
    (notification,) = client.get("/v1/notifications").json()
    assert notification["payload"] == "<?xml version='1.0'?><a>Müller</a>"
    assert client.get(f"/v1/documents/{notification['document']}").content == sent


def test_places_in_the_log(client: TestClient, service: Service) -> None:
    """A gap is told, and so is a number that is not there yet; the zone of a time counts."""
    client.put("/v1/subscriptions/a", json={"query": "/a"})
    for name in "123":
        put(client, name, "<a/>")
    with service.store.writing() as connection:
        connection.exec_driver_sql("DELETE FROM document WHERE number <= 2")
        connection.exec_driver_sql("UPDATE store SET deleted_up_to = 2")
    for after, gap in ((1, "2"), (2, None), (170, "2")):
        found = client.get(f"/v1/notifications?after={after}")
        assert ([each["number"] for each in found.json()], found.headers.get("sardonyx-gap")) == ([3], gap)
    client.put("/v1/endpoints/e", json={"url": "http://127.0.0.1:9/"})
    made = datetime.fromisoformat(found.json()[0]["notified_at"])
    for zone in (UTC, timezone(timedelta(hours=9)), timezone(timedelta(hours=-9))):
        place = {"since": made.astimezone(zone).isoformat()}
        assert client.post("/v1/endpoints/e/resume", json=place).json()["cursor"] == 2
    assert client.delete("/v1/endpoints/e").json() == {"undelivered": 0}


def test_keys_give_no_more_than_they_say(client: TestClient, service: Service) -> None:
    """That of a feed reads the feed; secrets are shown once; an hour is an hour in every zone."""
    for name in "ab":
        client.put(f"/v1/subscriptions/{name}", json={"query": f"/{name}"})
    number = put(client, "1", "<a/>").json()["number"]
    key = service.keys.make("feed", ["read"], subscription_id="a")

    def status(path: str) -> int:
        return client.get(path, headers={"Authorization": f"Bearer {key}"}).status_code

    assert [status(f"/v1/feed.atom?subscription_id={name}") for name in "ab"] == [200, 403]
    assert [status(path) for path in (f"/v1/documents/{number}", "/v1/endpoints")] == [403, 403]
    client.delete("/v1/subscriptions/a")
    assert status("/v1/feed.atom?subscription_id=a") == 401
    secrets = [client.put("/v1/endpoints/e", json={"url": "http://127.0.0.1:9/"}).json()["secret"] for _ in range(2)]
    assert [secret is None for secret in secrets] == [False, True]
    for hours in (-9, 9):
        now = datetime.now(timezone(timedelta(hours=hours)))
        made = [service.keys.make("x", ["read"], now + timedelta(hours=more)) for more in (1, -1)]
        assert [service.keys.find(secret) is not None for secret in made] == [True, False]


def test_secrets_that_nothing_can_be_signed_with(client: TestClient) -> None:
    """They are refused before a notification waits for them."""
    for length, status in ((32, 200), (33, 422), (34, 422), (36, 200)):
        fields = {"url": "http://127.0.0.1:9/", "secret": "whsec_" + length * "A"}
        assert client.put(f"/v1/endpoints/e{length}", json=fields).status_code == status


def test_endpoints_come_and_go(client: TestClient) -> None:
    """Those that a subscription uses stay."""
    made = client.put("/v1/endpoints/e", json={"url": "http://127.0.0.1:9/hook"}).json()
    assert made["secret"].startswith("whsec_")
    assert client.post("/v1/endpoints/e/test").json()["status"] is None
    client.put("/v1/subscriptions/s", json={"query": "/a", "endpoint": "e"})
    assert client.delete("/v1/endpoints/e").json()["type"] == "urn:sardonyx:endpoint_in_use"
    assert client.post("/v1/endpoints/e/pause").json()["paused_at"] is not None
    assert client.post("/v1/endpoints/e/resume", json={}).json()["paused_at"] is None
    client.delete("/v1/subscriptions/s")
    assert client.delete("/v1/endpoints/e").json() == {"undelivered": 0}
    for method, path in (("DELETE", "e"), ("POST", "e/test"), ("POST", "e/pause"), ("GET", "e")):
        assert client.request(method, f"/v1/endpoints/{path}").status_code == 404


def test_a_replacement_that_is_refused_changes_nothing(tmp_path: Path) -> None:
    """Alone and among many, whoever refuses it, and also after a restart."""
    one, two = (f"{read}//a->x FOLLOWED BY{{x = y, 1 h}} {read}//b->y PUBLISH {write}" for read, write in ("ST", "TS"))
    settings = BrokerSettings(limits=Limits(query_depth=10))
    service = make(tmp_path, broker=settings)
    service.register(Subscription("one", one, "xscl"))
    service.register(Subscription("me", "/a"))
    for refused in (
        Subscription("me", "/b["),
        Subscription("me", "(" * 20 + "/b" + ")" * 20),
        Subscription("me", two, "xscl"),
    ):
        with pytest.raises(SubscriptionError):
            service.register(refused)
        report = service.register_many([refused])
        assert (report.registered, len(report.refused)) == (0, 1)
        known = service.subscription("me")
        assert known is not None
        assert known.subscription.query == "/a"
        assert service.broker.match("<a/>") == ["me"]
    asyncio.run(service.close())
    service = make(tmp_path, broker=settings)
    assert service.broker.match("<a/>") == ["me"]
    asyncio.run(service.close())
