"""Schema Registry's prefix. The table in tests/support/cases/messages.py takes it through the real ways in."""

import asyncio
import zlib

import pyarrow as pa
import pytest

from sardonyx import Limits, Subscription
from sardonyx.inputs.bodies import decoded, is_plain
from sardonyx.inputs.messages import Message
from sardonyx.kafka.records import Received
from sardonyx.routing.records import arrivals
from tests.service.conftest import client_of, make
from tests.service.ids.pushing import push
from tests.support.cases.messages import prefixed

JSON, AVRO = b'{"total": 250}', prefixed(b"\x0cZurich\xf4\x03")
NAMED = "Schema Registry's prefix (schema id 7)"


@pytest.mark.parametrize("schema_id", [0, 10, 60, 0x0A00, 0x3C00, 0x7B00, 100_001, 0x3C003F, 0xFEFF00, 2**31 - 1])
def test_documents_behind_any_schema_id(schema_id):
    for text in ("<a/>", "\n [1]\r\n", "{}", '{"file": "%PDF-1.7"}'):
        marked = [f"\ufeff{text}".encode(codec) for codec in ("utf-8", "utf-16-le", "utf-16-be")]
        for document in (text.encode(), *marked):
            assert decoded(Message(prefixed(document, schema_id)), Limits()) == Message(document)


@pytest.mark.parametrize("codec", ["utf-16-be", "utf-32-be", "utf-16-le", "utf-32-le"])
def test_wide_documents_have_no_prefix(codec):
    for text in ("<?xml version='1.0'?><a/>", "<名/>", "<𠀀/>", "[[[1]]]", "{}", "\r\n{}", "  <a/>"):
        for message in (Message(text.encode(codec)), Message(f"\ufeff{text}".encode(codec))):
            assert is_plain(message)
            assert decoded(message, Limits()) is message


@pytest.mark.parametrize("content", [b"", b"\0\x0a\x03abc", b"<" + b"thirty letters of Avro".ljust(30), JSON[:-1]])
def test_other_content_is_named_and_keeps_its_bytes(content):
    message = decoded(Message(prefixed(content)), Limits())
    assert (message.payload, message.fault.kind) == (prefixed(content), "encoding")
    assert NAMED in message.fault.message


def test_other_leading_zeros_are_no_prefix():
    assert all(is_plain(Message(body)) for body in (b"\0\0\7", bytes(99)))
    stream = zlib.compressobj(0, wbits=-15)
    deflated = stream.compress(JSON) + stream.flush(zlib.Z_FULL_FLUSH) + stream.flush()
    assert deflated[0] == 0
    assert decoded(Message(deflated, content_encoding="deflate"), Limits()).payload == JSON


def test_json_over_http(tmp_path):
    service = make(tmp_path, broker={"limits": {"json_documents": True}})
    service.register(Subscription("big", "/json[total > 100]"))
    with client_of(service) as client:
        client.post("/v1/streams/s/documents", content=prefixed(JSON)).raise_for_status()
        refused = client.post("/v1/streams/s/documents", content=AVRO)
        assert (len(service.notifications()), refused.status_code) == (1, 422)
        assert NAMED in refused.json()["detail"]


@pytest.mark.parametrize(
    ("options", "content", "document"),
    [({}, JSON, JSON), ({"record": "r"}, b"<all><r/></all>", b"<r/>"), ({"extract": "/x"}, b'{"x": "<r/>"}', b"<r/>")],
)
def test_in_a_source(tmp_path, options, content, document):
    async def run():
        service = make(tmp_path, broker={"limits": {"json_documents": True}})
        await push(service, [Message(AVRO, "0"), Message(prefixed(content), "1")], **options)
        assert [service.document(stored.number).payload for stored in service.documents()] == [document]
        assert [NAMED in letter.message for letter in service.dead_letters()] == [True]
        await service.close()

    asyncio.run(run())


def test_json_at_a_site():
    (arrival,), (letter,) = arrivals([Received(None, value, None, 0, 0) for value in (prefixed(JSON), AVRO)], "a", {})
    assert arrival.document.payload == JSON
    assert NAMED in letter.value.decode()


def test_in_the_tasks_of_spark():
    pytest.importorskip("pyspark")
    from sardonyx.inputs.documents import FileReader
    from sardonyx.spark.column.compressed import unpacked
    from sardonyx.spark.sources import records

    ((batch, errors),) = unpacked(pa.record_batch({"payload": [None, prefixed(JSON), AVRO, b"<a/>"]}), Limits())
    assert batch["payload"].to_pylist() == [None, JSON, None, b"<a/>"]
    assert NAMED in errors[2].message

    messages = pa.record_batch({"document_id": ["0", "1"], "payload": [prefixed(b"<all><r/></all>"), AVRO]})
    (split,) = records._of_payloads(FileReader("r"), [messages])
    assert split["payload"].to_pylist() == [b"<r/>", None]
    assert NAMED in split["error"][1]["message"].as_py()
