"""Registration warns of a mistyped stream, and of an area that has no effect."""

import json

from fastapi.testclient import TestClient

from tests.support.formats import HERE

AREA = json.loads(HERE)


def test_put_and_import_warn_alike(client: TestClient) -> None:
    client.put("/v1/streams/used/documents/d", content="<a/>", headers={"Content-Type": "text/xml"}).raise_for_status()
    rows = {
        "fine": {"query": "/a", "stream": "cap", "area": AREA},
        "any": {"query": "/a", "area": AREA},
        "used": {"query": "/a", "stream": "used"},
        "typo": {"query": "/a", "stream": "ulb"},
        "area": {"query": "/a", "stream": "ubl", "area": AREA},
    }
    expected = {
        "typo": "the stream 'ulb' is not configured and has no documents; did you mean 'ubl'?",
        "area": "the area is ignored: the stream 'ubl' has no profile with areas, such as cap",
    }
    for name, fields in rows.items():
        warnings = client.put(f"/v1/subscriptions/{name}", json=fields).json()["warnings"]
        assert warnings == ([expected[name]] if name in expected else [])
    twice = [{"subscription_id": name + suffix, **fields} for suffix in ("", "2") for name, fields in rows.items()]
    warnings = client.post("/v1/subscriptions", json=twice).json()["warnings"]
    assert warnings == [f"{text} (the first such row: {name!r})" for name, text in expected.items()]
