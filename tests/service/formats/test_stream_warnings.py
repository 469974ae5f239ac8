"""Registration warns of a mistyped stream, and refuses an area that would have no effect."""

import json

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.errors import InvalidFieldError
from sardonyx.service import Service
from sardonyx.store import Delivery
from tests.support.formats import HERE

AREA = json.loads(HERE)
REFUSAL = "an area cannot apply, since the stream 'ubl' has no profile with areas; set one such as cap, or remove"


def test_put_and_import_warn_alike(client: TestClient) -> None:
    client.put("/v1/streams/used/documents/d", content="<a/>", headers={"Content-Type": "text/xml"}).raise_for_status()
    rows = {
        "fine": {"query": "/a", "stream": "cap", "area": AREA},
        "any": {"query": "/a", "area": AREA},
        "used": {"query": "/a", "stream": "used"},
        "typo": {"query": "/a", "stream": "ulb"},
    }
    expected = {
        "typo": "the stream 'ulb' is not configured and has no documents; did you mean 'ubl'?",
    }
    for name, fields in rows.items():
        warnings = client.put(f"/v1/subscriptions/{name}", json=fields).json()["warnings"]
        assert warnings == ([expected[name]] if name in expected else [])
    twice = [{"subscription_id": name + suffix, **fields} for suffix in ("", "2") for name, fields in rows.items()]
    warnings = client.post("/v1/subscriptions", json=twice).json()["warnings"]
    assert warnings == [f"{text} (the first such row: {name!r})" for name, text in expected.items()]


def test_an_area_needs_a_stream_with_areas(client: TestClient) -> None:
    draft = {"query": "/a", "stream": "ubl"}
    join = {"query": "/a[k->x] FOLLOWED BY{x = y, 1 h} /b[k->y]", "language": "xscl", "stream": "ubl", "area": AREA}
    for answer in (
        client.put("/v1/subscriptions/s", json={**draft, "area": AREA}),
        client.put("/v1/subscriptions/s", json=join),
        client.post("/v1/backtest", json={"draft": draft, "area": AREA}),
        client.post("/v1/explain", json={"draft": draft, "area": AREA, "payload": "<a/>"}),
    ):
        assert (answer.status_code, REFUSAL in answer.text) == (422, True)
    rows = [{**draft, "id": "s", "area": AREA}, {**join, "id": "j", "query": join["query"].replace("/b", "cap/b")}]
    (refused,) = client.post("/v1/subscriptions", json=rows).json()["refused"]
    assert (refused["subscription_id"], REFUSAL in refused["message"]) == ("s", True)


def test_trials_in_python_refuse_an_area_without_effect(service: Service) -> None:
    draft = Subscription("s", "/a", stream="ubl")
    with pytest.raises(InvalidFieldError, match=REFUSAL):
        service.backtest(draft, area=HERE)
    with pytest.raises(InvalidFieldError, match=REFUSAL):
        service.explain(draft, Document("d", "<a/>", "ubl"), area=HERE)


def test_a_stored_area_may_stay_but_not_change(client: TestClient, service: Service) -> None:
    service.store.register_many([Subscription("s", "/a", stream="ubl")], delivery=Delivery(area=HERE))
    service.refresh()
    assert client.put("/v1/streams/ubl/documents/d", content="<a/>").json()["subscriptions"] == ["s"]
    assert [client.post(f"/v1/subscriptions/s/{step}").status_code for step in ("pause", "resume")] == [200, 200]
    fields = {"query": "/b", "stream": "ubl", "area": AREA}
    assert client.put("/v1/subscriptions/s", json=fields).status_code == 200
    for change in ({"stream": "other"}, {"area": {"type": "Point", "coordinates": [1, 2]}}):
        assert client.put("/v1/subscriptions/s", json=fields | change).status_code == 422
