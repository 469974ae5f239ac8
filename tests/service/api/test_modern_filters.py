"""Filters beyond XPath 1.0 through the API and the console."""

from __future__ import annotations

import asyncio
import html
from pathlib import Path

import pytest
from fastapi.testclient import TestClient

from sardonyx import Subscription
from sardonyx.relational import install
from sardonyx.service import Service
from tests.service.conftest import client_of, make
from tests.support.modern import DOCUMENTS, FRESH, NOON, SENT

DRAFT = {"query": FRESH.query, "language": "xpath3"}


def test_a_stored_document_is_tried_as_of_its_arrival(tmp_path: Path) -> None:
    service = make(tmp_path)
    asyncio.run(service.publish_many(DOCUMENTS[:2]))
    with client_of(service) as client:
        assert client.put("/v1/subscriptions/fresh", json=DRAFT).json()["warnings"] == []
        assert client.get("/v1/subscriptions/fresh").json()["language"] == "xpath3"
        assert client.post("/v1/backtest", json={"draft": DRAFT}).json()["matched"] == 1
        questions = [
            {"document": 1},
            {"document": 2},
            {"payload": SENT},
            {"payload": SENT, "arrival": NOON.isoformat()},
        ]
        answers = [client.post("/v1/explain", json={"draft": DRAFT, **each}).json()["matched"] for each in questions]
        assert answers == [True, False, False, True]
        page = client.get("/try", params={"subscription": "fresh", "document": "1"}).text
        assert "This document matches" in page
        assert '<option value="xpath3" selected>' in page
        assert "<dd>XPath 3.1</dd>" in client.get("/subscriptions/fresh").text


def test_the_time_in_an_alert_is_not_now(client: TestClient, service: Service) -> None:
    """The prefixes of the profile apply, too."""
    query = "/cap:alert[xs:dateTime(cap:sent) {} current-dateTime()]"
    for name, operator in (("at", "eq"), ("other", "ne")):
        fields = {"query": query.format(operator), "language": "xpath3", "stream": "alerts"}
        assert client.put(f"/v1/subscriptions/{name}", json=fields).is_success
    profile = service.profile("alerts")
    assert profile is not None
    published = client.post("/v1/streams/alerts/documents", content=profile.sample("storm.xml"))
    assert published.json()["subscriptions"] == ["other"]


@pytest.mark.parametrize(
    ("language", "query"),
    [
        ("xpath", "/a[b = true()]"),
        ("xpath", "/a[b = 1234567890123456789]"),
        ("xquery", "for $a in /a where $a/b = true return $a"),
        ("xscl", "/a[b = true()][k->x] JOIN{x = y, 1 h} /c[k->y]"),
    ],
)
@pytest.mark.allows_misleading
def test_a_misleading_query_is_told_of(client: TestClient, language: str, query: str) -> None:
    draft = {"query": query, "language": language}
    (warning,) = client.put("/v1/subscriptions/s", json=draft).json()["warnings"]
    reason = warning.removeprefix("subscription 's' is registered, but note: ")
    assert reason != warning
    for page in (client.get("/subscriptions/s"), client.get("/try", params=draft)):
        assert reason in html.unescape(page.text)


def test_one_more_of_many_that_are_not_indexed_is_told_of(client: TestClient, service: Service) -> None:
    form = "/a[substring(b, {}) = c]"
    assert service.register_many([(str(number), form.format(number + 2)) for number in range(99)]).warnings == ()
    (warning,) = client.put("/v1/subscriptions/s", json={"query": form.format(500)}).json()["warnings"]
    assert "100 queries have this form" in warning
    assert "100 queries have this form" in client.get("/subscriptions/s").text


def test_what_in_database_matching_cannot_decide_is_told_of(tmp_path: Path, database: str) -> None:
    service = make(tmp_path, store=database)
    assert service.register(FRESH).warnings == ()
    install(service.store)
    assert service.register(Subscription("plain", "/m")).warnings == ()
    (warning,) = service.register(Subscription("case", "/m[lower-case(title) = 'a']")).warnings
    assert warning.startswith("subscription 'case': in-database matching cannot decide it")
    assert "(and 1 more in the store)" in service.register_many([("other", "/n")]).warnings[-1]
    asyncio.run(service.close())
