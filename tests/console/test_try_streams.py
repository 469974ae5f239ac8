"""Try after a change of stream, and with an area that cannot filter."""

from __future__ import annotations

import json
from collections.abc import Iterator
from html import unescape
from pathlib import Path

import pytest
from fastapi.testclient import TestClient

from sardonyx.service import Service, ServiceSettings, create_app
from tests.support.feeds import atom, item, rss
from tests.support.formats import HERE

CAP = "xmlns='urn:oasis:names:tc:emergency:cap:1.1'"
LAKE = "47.6,9.3 20"


@pytest.fixture
def client(tmp_path: Path) -> Iterator[TestClient]:
    streams = {name: {"profile": name} for name in ("cap", "atom", "rss", "ubl")} | {"plain": {}}
    service = Service(ServiceSettings(data=tmp_path, streams=streams))
    with TestClient(create_app(service), headers={"sec-fetch-site": "same-origin"}) as made:
        made.get("/sign-in", params={"code": service.keys.sign_in_code()})
        yield made


def tried(client: TestClient, **fields: str) -> str:
    return unescape(client.post("/try", data=fields).text)


def test_a_sample_of_the_former_stream_gives_way(client: TestClient) -> None:
    fields = {"stream": "atom", "document": "sample flood.xml", "query": "//atom:entry"}
    page = tried(client, **fields)
    assert all(each in page for each in ("This document matches", "selected>release.xml<", "two spouts"))
    client.put("/v1/streams/atom/documents/1", content=atom("<id>1</id><title>Stored</title>")).raise_for_status()
    assert "selected>Stored<" in tried(client, **fields)


@pytest.mark.parametrize("stream", ["atom", "rss"])
def test_entries_are_filtered_by_their_cap_areas_and_the_others_are_reported(client: TestClient, stream: str) -> None:
    def put(name: str, area: str) -> None:
        entry = atom(f"<id>{name}</id>{area}") if stream == "atom" else rss(item(name, more=area))
        client.put(f"/v1/streams/{stream}/documents/{name}", content=entry).raise_for_status()

    put("far", f"<polygon {CAP}>31,-86 32,-86 32,-87 31,-86</polygon>")
    put("empty", f"<polygon {CAP}/>")
    put("none", "")
    warning = (
        "The area does not filter 2 documents without coordinates or a known geocode: these count as everywhere. "
        "1 document with a location would match, but none of them is about this area."
    )
    page = tried(client, stream=stream, query="/*", area=LAKE)
    assert all(each in page for each in ("2 of the last 3 documents", warning, "this document names no area"))
    fields = {"query": "/*", "stream": stream, "area": json.loads(HERE)}
    assert client.put("/v1/subscriptions/s", json=fields).json()["warnings"] == [warning]
    put("near", f"<circle {CAP}>47.6,9.3 20</circle>")
    page = tried(client, stream=stream, query="/*", area=LAKE)
    assert "3 of the last 4 documents" in page
    assert "as everywhere" not in page


@pytest.mark.parametrize("stream", ["ubl", "plain"])
def test_an_area_that_cannot_apply_is_noted_and_not_saved(client: TestClient, stream: str) -> None:
    warning = f"an area cannot apply, since the stream '{stream}' has no profile with areas"
    fields = {"stream": stream, "format": "cap", "document": "sample storm.xml", "query": "/*"}
    page = tried(client, **fields, area="0,0 5")
    assert warning in page
    assert "This document matches" in page
    assert warning in tried(client, **fields, area="0,0 5", do="save", subscription_id="s")
    assert client.get("/v1/subscriptions/s").status_code == 404
    assert warning not in tried(client, **fields)
