"""The table of messages over HTTP and through the reader of queues. tests/routing/test_ways_in.py has Kafka's ways."""

import asyncio
import gzip
import zlib

import pytest

from sardonyx import Limits
from sardonyx.inputs.bodies import decoded
from sardonyx.inputs.messages import QUEUES, header_texts
from sardonyx.service.contracts import Message, SourceSettings
from tests.service.conftest import client_of, make
from tests.support.cases.messages import LATIN, assert_read_alike, cases_of, stored_by


def test_over_http(tmp_path):
    """Id, stream and time are in the URL, and the response has the refusal."""
    service, kinds = make(tmp_path), []
    with client_of(service) as client:
        for case in cases_of("http"):
            headers = dict(case.headers)
            name, stream, time = (headers.pop(each, None) for each in ("document-id", "stream", "timestamp"))
            path = f"/v1/streams/{stream or 'shop'}/documents" + (f"/{name}" if name else "")
            given = {"content": case.body, "headers": headers, "params": {"timestamp": time} if time else {}}
            if not (response := client.request("PUT" if name else "POST", path, **given)).is_success:
                kinds.append(response.json()["type"].rpartition(":")[2])
        assert_read_alike("http", stored_by(service)[0], kinds)


def test_through_the_reader_of_queues(tmp_path):
    service, cases = make(tmp_path), cases_of("queue")
    reader = service.intake.message_reader(QUEUES, "shop")
    readings = {each.name: reader.read(each.body, header_texts(each.headers.items()), each.name) for each in cases}
    assert [name for name, each in readings.items() if each.ignored] == ["stream", "bad time", "everything"]
    decoder = service.intake.decoder("queue", "shop", SourceSettings(kafka="main", topic="t"))
    with asyncio.Runner() as runner:
        runner.run(service.intake.publish([each.message for each in readings.values()], "shop", decoder=decoder))
        assert_read_alike("queue", *stored_by(service))
        runner.run(service.close())


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_the_charset_of_records(client, pack):
    client.put("/v1/subscriptions/z", json={"query": "/r[. = 'Zürich']"}).raise_for_status()
    body = pack("<all><r>Zürich</r><r>Genève</r></all>".encode("latin-1"))
    results = client.post("/v1/streams/s/documents?record=r", content=body, headers=LATIN).json()
    assert [each["notifications"] for each in results] == [1, 0]


@pytest.mark.parametrize(
    ("body", "text"),
    [(zlib.compress(b"<a/>" * 1000), "raise limits.document_bytes"), (zlib.compress(b"<a/>")[:-3], "is truncated")],
)
def test_what_cannot_be_inflated_keeps_its_bytes(body, text):
    message = decoded(Message(body, content_encoding="deflate"), Limits(document_bytes=1024))
    assert message.payload == body
    assert text in message.fault.message
