"""With 1 GB of memory, requests past each documented limit are refused, and the service goes on."""

from __future__ import annotations

import gzip
import http.client
import json
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from typing import Any

import pytest

from tests.service.memory import CAP, kill_at_the_cap, peak_bytes
from tests.service.process import Process, serving
from tests.support.containers import zipped

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

MIB = 2**20 * b" "
PUT, POST = "PUT /v1/streams/s/documents/1", "POST /v1/streams/s/documents"
POST_ALERT = "POST /v1/streams/cap/documents"
JSON, LINES = {"Content-Type": "application/json"}, {"Content-Type": "application/x-ndjson"}
GZIP = {"Content-Encoding": "gzip"}
BOMB = 2000 * [gzip.compress(MIB)]
ARRAYS = 2**20 // 3 * b"[],"
ENVELOPE = [
    b'<EDXLDistribution xmlns="urn:oasis:names:tc:emergency:EDXL:DE:1.0">',
    b"<contentObject><xmlContent><embeddedXMLContent>",
    *20 * [100_000 * b"<alert/>"],
    b"</embeddedXMLContent></xmlContent></contentObject></EDXLDistribution>",
]

# The route, headers, body chunks, and the status and a part of the response.
CASES: dict[str, tuple[str, dict[str, str], list[bytes], int, str]] = {
    "announced": (PUT, {"Content-Length": str(2**30)}, [], 413, "document_bytes"),
    "document": (PUT, {}, 2000 * [MIB], 413, "document_bytes"),
    "batch": (POST, LINES, 2000 * [MIB], 413, "document_bytes"),
    "content encoding": (POST, GZIP, BOMB, 413, "document_bytes"),
    "compressed file": (POST, {}, BOMB, 413, "document_bytes"),
    "lines": (POST, LINES, 100 * [50_000 * b'{"payload": "<a/>"}\n'], 413, "request_documents"),
    "arrays in a line": (POST, LINES, [b'{"payload": [', *100 * [ARRAYS], b"[]]}"], 422, "invalid_line"),
    "envelope": (POST_ALERT, {}, ENVELOPE, 413, "request_documents"),
    "long line": (POST, LINES, ['{"payload": "\U0001f600'.encode(), *120 * [MIB], b'"}'], 200, "document_bytes"),
    "posted document": (POST_ALERT, {}, [b"<a>", *127 * [MIB], b"</a>"], 422, "document_bytes"),
    "depth": (PUT, {}, [100_000 * b"<a>"], 422, "depth"),
    "nodes": (POST_ALERT, {}, [b"<a>", *40 * [2**18 * b"<b/>"], b"</a>"], 422, "nodes"),
    "JSON": ("POST /v1/explain", JSON | GZIP, BOMB, 413, "body_bytes"),
    "JSON depth": ("POST /v1/explain", JSON, [2**20 * b"["], 422, "nested"),
    "form": ("POST /try", {}, 100 * [MIB], 413, "body_bytes"),
    "import": ("POST /v1/subscriptions", {"Content-Length": str(2**33)}, [], 413, "import_bytes"),
}


def send(process: Process, route: str, headers: dict[str, str], chunks: list[bytes]) -> tuple[int, Any]:
    method, path = route.split()
    with closing(http.client.HTTPConnection(process.url.removeprefix("http://"), timeout=300)) as connection:
        with suppress(ConnectionError):  # refused before the end of the body
            connection.request(method, path, iter(chunks), process.headers | headers)
        response = connection.getresponse()
        return response.status, json.load(response)


@pytest.fixture(scope="module")
def capped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Process]:
    with serving(tmp_path_factory.mktemp("limits"), fresh=True, streams={"cap": {"profile": "cap"}}) as process:
        threading.Thread(target=kill_at_the_cap, args=[process], daemon=True).start()
        send(process, "PUT /v1/subscriptions/a", JSON, [b'{"query": "/a"}'])
        yield process


@pytest.fixture(autouse=True)
def the_service_goes_on(capped: Process, request: pytest.FixtureRequest) -> Iterator[None]:
    yield
    assert send(capped, POST, {}, [f"<a>{request.node.name}</a>".encode()])[1]["subscriptions"] == ["a"]
    assert peak_bytes(capped) < CAP


@pytest.mark.parametrize("case", CASES)
def test_a_request_past_a_limit(capped: Process, case: str) -> None:
    route, headers, chunks, expected, cause = CASES[case]
    status, problem = send(capped, route, headers, chunks)
    assert status == expected
    assert cause in json.dumps(problem)


def test_an_archive_that_unpacks_to_too_much(capped: Process) -> None:
    member = gzip.compress(b"<a/>") + b"".join(BOMB[:50])
    assert send(capped, POST, {}, [zipped({f"{number}.gz": member for number in range(40)})])[0] == 413


@pytest.mark.parametrize(
    "names",
    [3 * ["document", "batch", "compressed file", "lines"], pytest.param(2 * list(CASES), marks=pytest.mark.soak)],
    ids=["sizes", "all"],
)
def test_many_at_once(capped: Process, names: list[str]) -> None:
    cases = [CASES[name] for name in names]
    with ThreadPoolExecutor(len(cases)) as pool:
        responses = pool.map(lambda case: send(capped, *case[:3]), cases)
    assert [
        (status, body) for case, (status, body) in zip(cases, responses, strict=True) if status not in (case[3], 429)
    ] == []


@pytest.mark.soak
def test_many_readers_of_a_large_document(capped: Process) -> None:
    chunks = [b"<a>", *50 * [MIB, b"<b/>"], b"</a>"]
    number = send(capped, POST, {}, chunks)[1]["number"]
    question = json.dumps({"draft": {"query": "/a"}, "document": number}).encode()
    with ExitStack() as stack, ThreadPoolExecutor(12) as pool:
        slow = [http.client.HTTPConnection(capped.url.removeprefix("http://"), timeout=300) for _ in range(20)]
        for connection in slow:
            stack.callback(connection.close)
            connection.request("GET", f"/v1/documents/{number}", headers=capped.headers)
        unread = [stack.enter_context(connection.getresponse()) for connection in slow]
        assert all(pool.map(lambda _: send(capped, "POST /v1/explain", JSON, [question])[1]["matched"], range(12)))
        assert {response.status for response in unread} == {200}
        assert unread[0].read() == b"".join(chunks)


@pytest.mark.soak
def test_large_valid_documents_at_once(capped: Process) -> None:
    with ThreadPoolExecutor(16) as pool:
        statuses = pool.map(
            lambda n: send(capped, f"{PUT}{n}", {}, [b"<a>", *60 * [MIB, b"<b/>"], b"</a>"])[0], range(16)
        )
    assert set(statuses) - {429} == {200}
