"""HTTP semantics that hold on every route: HEAD, credentials, content codings, and values that cannot be stored."""

from __future__ import annotations

import asyncio
import gzip
import json
import re
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fastapi.routing import APIRoute
from fastapi.testclient import TestClient

from sardonyx.service import Service
from tests.service.conftest import client_of, listening, make, soon

DOCUMENT = b"<a>" + 700_000 * b"x" + b"</a>"
TIMES = ["9999-12-31T23:59:59-23:00", "0001-01-01T00:00:00+23:00"]


def test_head_has_the_headers_of_get(tmp_path: Path) -> None:
    async def run() -> None:
        service = make(tmp_path)
        async with listening(service) as client:
            await (await client.put("/v1/subscriptions/a", json={"query": "/a"})).read()
            paths = ["/healthz", "/subscriptions", "/static/console.css", "/v1/feed.atom?subscription_id=a", "/v1/x"]
            for path in [*paths, "/v1/events", "/v1/notifications?follow=true", "/live/events?after=0"]:
                async with client.head(path) as head, client.get(path) as get:
                    assert (head.status, await head.read()) == (get.status, b"")
                    assert (head.content_type, head.content_length) == (get.content_type, get.content_length)
            await client.head("/v1/events")
            await soon(lambda: service.stages.open_streams == 0)
            link = f"/sign-in?code={service.keys.sign_in_code()}"
            assert not (await client.head(link)).cookies
            assert (await client.get(link, allow_redirects=False)).cookies

    asyncio.run(run())


def test_spellings_of_credentials(client: TestClient, service: Service) -> None:
    key = service.keys.make("reader", ["read"])
    for header in (f"bearer {key}", f"BEARER   {key}", key):
        assert client.get("/v1/documents", headers={"Authorization": header}).status_code == 200
    assert client.get("/v1/documents", headers={"Authorization": f"Basic {key}"}).status_code == 401
    assert client.head(f"/v1/documents?key={key}", headers={"Authorization": "Basic YTpi"}).status_code == 200
    assert client.head("/v1/keys", headers={"Authorization": f"Bearer {key}"}).status_code == 403


def test_content_encodings(client: TestClient) -> None:
    packed = gzip.compress(DOCUMENT)
    for coding, body, status in [
        ("GZIP", packed, 200),
        ("x-gzip, identity", gzip.compress(DOCUMENT[: 2**19]) + gzip.compress(DOCUMENT[2**19 :]), 200),
        ("deflate", zlib.compress(DOCUMENT), 200),
        ("gzip", DOCUMENT, 200),
        ("UTF-8", DOCUMENT, 200),
        ("gzip", packed + b"\r\n", 200),
        ("gzip", packed[:-4], 400),
        ("gzip", packed + b"junk", 400),
        ("br", packed, 415),
    ]:
        response = client.put("/v1/streams/s/documents/1", content=body, headers={"Content-Encoding": coding})
        assert response.status_code == status, coding
    assert client.get("/v1/documents/1").content == DOCUMENT
    headers = {"Content-Encoding": "gzip", "Content-Type": "application/json"}
    assert client.put("/v1/subscriptions/a", content=gzip.compress(b'{"query": "/a"}'), headers=headers).is_success
    table = gzip.compress(b"subscription_id,query\nb,/b\n")
    imported = client.post("/v1/subscriptions", content=table, headers={**headers, "Content-Type": "text/csv"})
    assert imported.json()["registered"] == 1


def bad_requests(routes: list[Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Extreme values in every URL parameter, and in the fields of bodies."""
    for route in routes:
        if not isinstance(route, APIRoute) or route.path.endswith("/events"):
            continue
        method = min(route.methods or ())
        for value in ("a%00", "%ED%A0%80", 20 * "9", "-" + 20 * "9", 5000 * "9"):
            if "{" in route.path:
                yield method, re.sub("{.*?}", value, route.path), {}
            names = ["document", "stream"] if route.path == "/try" else [p.alias for p in route.dependant.query_params]
            for name in names:
                yield method, f"{re.sub('{.*?}', '1', route.path)}?{name}={value}", {}
    texts = [json.dumps(value) for value in ["\0", "\ud800", {"\0": "a"}, *TIMES]]
    numbers = ["NaN", "1e999", 20 * "9", 400 * "9", 5000 * "9"]
    areas = [f'{{"type": "Point", "coordinates": [{number}, 1]}}' for number in numbers]
    nested = [depth * '{"a":' + "1" + depth * "}" for depth in (300, 5000)]
    for method, path, valid, fields in [
        ("PUT", "/v1/subscriptions/q", '"query": "/a"', "query endpoint stream namespaces area delay_seconds"),
        ("POST", "/v1/keys", '"name": "a", "scopes": ["read"]', "name expires_at"),
        ("POST", "/v1/explain", '"draft": {"query": "/a"}, "payload": "<a/>"', "payload stream area"),
        ("POST", "/v1/streams/s/documents", '"payload": "<b/>"', "payload document_id timestamp"),
    ]:
        headers = {"Content-Type": "application/x-ndjson" if "streams" in path else "application/json"}
        for field in fields.split():
            for value in texts + numbers + areas + nested:
                yield method, path, {"content": f'{{{valid}, "{field}": {value}}}', "headers": headers}
    yield "GET", f"/live/events?after={20 * '9'}", {}
    yield "POST", "/dead-letters", {"data": {"kind": "\0", "do": "discard"}}
    yield "POST", "/try", {"data": {"stream": "\0"}, "files": {"file": b"<a/>"}}
    yield "POST", "/try", {"content": b"junk", "headers": {"Content-Type": "multipart/form-data; boundary=b"}}
    for path in ("/v1/keys", "/v1/subscriptions", "/v1/documents", "/v1/dead-letters", "/"):
        yield "GET", path, {}


@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
def test_bad_values_are_client_errors(tmp_path: Path, request: pytest.FixtureRequest, dialect: str) -> None:
    store = request.getfixturevalue("store_database") if dialect == "postgresql" else None
    service = make(tmp_path, store=store, streams={"alerts": {"profile": "cap"}})
    with client_of(service, raise_server_exceptions=False) as client:
        # One of the requests revokes key 1.
        client.headers["Authorization"] = f"Bearer {service.keys.make('second', ['admin'])}"
        failed = [
            f"{method} {url:.80} {options!s:.120}"
            for method, url, options in bad_requests(client.app.routes)
            if client.request(method, url, **options).status_code >= 500
        ]
        assert not failed, "\n".join(failed)
        refused = client.post("/v1/keys", json={"name": "a\0", "scopes": ["read"]})
        assert refused.json()["detail"] == "name has the character U+0000, which cannot be stored"
        assert client.get(f"/documents/{20 * '9'}").status_code == 422
        area = {"type": "Feature", "properties": {"name": "a\0"}, "geometry": {"type": "Point", "coordinates": [1, 2]}}
        assert client.put("/v1/subscriptions/padded", json={"query": "/a", "area": area}).status_code == 201
        assert client.get("/v1/subscriptions/padded").json()["area"] == area
        assert client.post("/v1/explain", json={"draft": {"query": "/a"}, "payload": "<a>\0</a>"}).json()["column"] == 4
