"""Publishing over HTTP: charsets, compression, archives and envelopes."""

from __future__ import annotations

import bz2
import gzip
import json
import lzma
from pathlib import Path

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document
from sardonyx.service import Service
from tests.service.conftest import client_of, make
from tests.support.containers import tarred, zipped

PLAIN, ALERTS = "/v1/streams/s/documents", "/v1/streams/alerts/documents"
LINES = {"Content-Type": "application/x-ndjson"}


@pytest.fixture
def service(tmp_path: Path, store_file: Path) -> Service:
    """The service of `client`, which also unwraps what is PUT."""
    return make(tmp_path, streams={"alerts": {"profile": "cap", "unwrap": True}})


def envelope(*names: str, status: str = "Actual") -> str:
    alerts = "".join(
        '<contentObject><xmlContent><embeddedXMLContent><alert xmlns="urn:oasis:names:tc:emergency:cap:1.2">'
        f"<identifier>{name}</identifier><status>{status}</status></alert>"
        "</embeddedXMLContent></xmlContent></contentObject>"
        for name in names
    )
    return f'<EDXLDistribution xmlns="urn:oasis:names:tc:emergency:EDXL:DE:1.0">{alerts}</EDXLDistribution>'


def test_the_charset_counts_but_garbles_no_readable_document(client: TestClient) -> None:
    client.put("/v1/subscriptions/city", json={"query": "/a[. = 'Košice']"})
    for actual, declared, header in [
        ("iso-8859-2", None, "ISO-8859-2"),
        ("cp1250", "UTF-8", '"windows-1250"'),
        ("utf-8", "ISO-8859-1", "utf-8"),
        ("utf-16-le", None, "UTF-16LE"),
        ("utf-16", None, "ISO-8859-2"),
        ("utf-8", None, "ISO-8859-1"),
        ("utf-8", None, "windows-1252"),
        ("utf-8", "UTF-8", "GBK"),
        ("utf-8", None, "nonsense"),
        ("iso-8859-2", "ISO-8859-2", "windows-1250"),
        ("iso-8859-2", "ISO-8859-2", "utf-8"),
    ]:
        prolog = f"<?xml version='1.0' encoding='{declared}'?>" if declared else ""
        body = f"{prolog}<a>Košice</a>".encode(actual)
        headers = {"Content-Type": f"text/xml; charset={header}"}
        put = client.put(f"{PLAIN}/{actual}{header}", content=body, headers=headers)
        posted = client.post(PLAIN, content=gzip.compress(body), headers=headers)
        assert put.json()["subscriptions"] == posted.json()["subscriptions"] == ["city"], (actual, declared, header)


def test_a_compressed_document_is_the_same_document(client: TestClient) -> None:
    client.headers["Idempotency-Key"] = "retried"
    first = client.post(PLAIN, content=b"<a/>").json()
    again = {**first, "duplicate": True}
    for compress in (gzip.compress, bz2.compress, lzma.compress):
        assert client.post(PLAIN, content=compress(b"<a/>")).json() == again
    assert client.put(f"{PLAIN}/{first['document_id']}", content=zipped({"a.xml": b"<a/>"})).json() == again
    assert client.post(PLAIN, content=gzip.compress(b'{"payload": "<a/>"}'), headers=LINES).json() == [again]


def test_archives(client: TestClient) -> None:
    client.headers["Idempotency-Key"] = "retried"
    members = {"a.xml": b"<a/>", "logo.png": b"\x89PNG", "in/b.xml": b"<b>&</b>"}
    for archive in (zipped(members), gzip.compress(tarred(members))):
        good, bad = client.post(PLAIN, content=archive).json()
        assert (good["member"], good["number"], bad["member"], bad["status"]) == ("a.xml", 1, "in/b.xml", 422)
        assert "POST it" in client.put(f"{PLAIN}/1", content=archive).json()["detail"]
    for archive in (zipped({}), zipped({"c.xml": b"<c/>", "d.xml.gz": gzip.compress(b"<d/>")[:-5]})):
        assert client.post(PLAIN, content=archive).status_code == 422
    assert len(client.get("/v1/documents").json()) == 1


def test_envelopes(client: TestClient) -> None:
    client.put("/v1/subscriptions/all", json={"query": "/cap:alert", "stream": "alerts"})
    posted = client.post(ALERTS, content=envelope("a", "b")).json()
    put = client.put(f"{ALERTS}/mine", content=envelope("c", "d")).json()
    (line,) = client.post(ALERTS, json={"payload": envelope("e", "f")}, headers=LINES).json()
    for response, names in ((posted, ["a", "b"]), (put, ["mine", "mine#1"]), (line, ["e", "f"])):
        assert (response["document_id"], response["subscriptions"]) == (names[0], ["all"])
        assert [each["document_id"] for each in response["documents"]] == names
    assert len(client.get("/v1/notifications").json()) == 6
    assert "documents" not in client.post(ALERTS, content=envelope("g")).json()
    conflict = client.post(ALERTS, content=envelope("h", "a", status="Test"))
    assert (conflict.status_code, [each.get("status") for each in conflict.json()["documents"]]) == (409, [None, 409])


def test_an_envelope_that_was_stored_whole_is_a_duplicate(client: TestClient, service: Service) -> None:
    client.portal.call(service.publish, Document("old", envelope("a", "b"), "alerts"))
    assert client.put(f"{ALERTS}/old", content=envelope("a", "b")).json()["duplicate"]


def test_long_lines(client: TestClient) -> None:
    text = "<a>" + 300_000 * '"é\\\n' + "</a>"
    line = json.dumps({"document_id": "é", "timestamp": "2026-01-02T03:04:05Z", "payload": text})
    assert client.post(PLAIN, content=f"\ufeff{line}\r\n", headers=LINES).json()[0]["document_id"] == "é"
    assert client.get("/v1/documents/1").content == text.encode()
    assert client.post(PLAIN, content=f"\n \n{line[:-1]}", headers=LINES).json()["line"] == 3


def test_too_many_documents(tmp_path: Path) -> None:
    service = make(tmp_path, limits={"request_documents": 2}, streams={"alerts": {"profile": "cap"}})
    with client_of(service) as client:
        for names, status in (("abc", 413), ("ab", 200)):
            assert client.get("/v1/documents").json() == []
            lines = len(names) * '{"payload": "<a/>"}\n\n'
            for body, headers in ((lines, LINES), (zipped(dict.fromkeys(names, b"<a/>")), {}), (envelope(*names), {})):
                assert client.post(ALERTS, content=body, headers=headers).status_code == status


def test_an_oversized_line_is_a_dead_letter_and_the_others_are_published(tmp_path: Path) -> None:
    large = f"<a>{9 * 2**20 * 'x'}</a>"
    with client_of(make(tmp_path, broker={"limits": {"document_bytes": 9 * 2**20}})) as client:
        body = "\n".join(json.dumps({"payload": each}) for each in ("<a/>", large, "<b/>"))
        results = client.post(PLAIN, content=body, headers=LINES).json()
        assert [each.get("status") for each in results] == [None, 422, None]
        assert client.get(f"/dead-letters/{results[1]['dead_letter']}/payload").text == large


def test_every_kind_of_upload_takes_its_entities_from_the_dtd(tmp_path: Path) -> None:
    (dtd := tmp_path / "a.dtd").write_text('<!ENTITY uuml "&#252;">')
    with client_of(make(tmp_path, broker={"dtd": str(dtd)})) as client:
        client.put("/v1/subscriptions/coast", json={"query": "/a[starts-with(., 'Küste')]"})
        one = "<a>K&uuml;ste {}</a>".format
        responses = [
            client.put(f"{PLAIN}/1", content=one(1)),
            client.post(PLAIN, content=one(2)),
            client.post(PLAIN, content=gzip.compress(one(3).encode())),
            client.post(PLAIN, content=json.dumps({"payload": one(4)}), headers=LINES),
            client.post(f"{PLAIN}?record=a", content=f"<all>{one(5)}{one(6)}</all>"),
        ]
        assert [each.status_code for each in responses] == [200] * 5
        assert len(client.get("/v1/notifications").json()) == 6
        assert client.put(f"{PLAIN}/1", content=one(1)).json()["duplicate"]
        assert client.put(f"{PLAIN}/7", content="<a>&auml;</a>").status_code == 422
