"""The table of messages over HTTP and through the reader of queues. tests/routing/test_ways_in.py has Kafka's ways."""

import asyncio
import gzip
import zlib

import pytest

from sardonyx import Limits, Subscription
from sardonyx.inputs.bodies import content_runs, decoded
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.items import each_item
from sardonyx.inputs.messages import QUEUES, MessageReader, header_texts
from sardonyx.service.contracts import Message
from tests.service.conftest import client_of, make
from tests.service.ids.pushing import push
from tests.support.cases.messages import LATIN, assert_read_alike, cases_of, stored_by
from tests.support.containers import zipped


def in_zip(body):
    return zipped({"a.xml": body})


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
    decoder = service.intake.decoder("queue", None, None)
    with asyncio.Runner() as runner:
        runner.run(service.intake.publish([each.message for each in readings.values()], "shop", decoder=decoder))
        assert_read_alike("queue", *stored_by(service))
        runner.run(service.close())


@pytest.mark.parametrize("pack", [bytes, gzip.compress, in_zip])
def test_the_charset_of_records(client, pack):
    client.put("/v1/subscriptions/z", json={"query": "/r[. = 'Zürich']"}).raise_for_status()
    body = pack("<all><r>Zürich</r><r>Genève</r></all>".encode("latin-1"))
    results = client.post("/v1/streams/s/documents?record=r", content=body, headers=LATIN).json()
    assert [each["notifications"] for each in results] == [1, 0]


@pytest.mark.parametrize("pack", [bytes, gzip.compress, in_zip])
@pytest.mark.parametrize(
    ("declared", "codec", "labels"),
    [
        ("UTF-8", "latin-1", {"content_type": "text/xml; charset=ISO-8859-1"}),
        ("UTF-8", "cp850", {"content_encoding": "IBM850"}),
        ("UTF-8", "utf-8", {"content_type": "text/xml; charset=ISO-8859-1"}),
        ("ISO-8859-1", "utf-8", {"content_type": "text/xml; charset=utf-8"}),
        ("ISO-8859-1", "latin-1", {"content_type": "text/xml; charset=utf-8"}),
        ("ISO-8859-1", "latin-1", {"content_type": "text/xml; charset=KOI8-R"}),
        ("UTF-8", "utf-16-le", {"content_type": "text/xml; charset=utf-16le"}),
    ],
)
def test_the_charset_of_a_dump_above_the_limit_whose_last_record_decides(pack, declared, codec, labels):
    records = ["<r>Bern</r>"] * 7000 + ["<r>Genève</r>"]
    dump = f"<?xml version='1.0' encoding='{declared}'?><all>{''.join(records)}</all>".encode(codec)
    found = each_item(content_runs(Message(pack(dump), **labels), FileReader("r", limits=Limits(document_bytes=1000))))
    assert [each.payload for each in found] == [each.encode() for each in records]


def test_a_truncated_dump_gives_its_first_records_in_the_charset():
    dump = gzip.compress(f"<all>{'<r>Genève</r>' * 20_000}</all>".encode("latin-1"))[:-9]
    *records, last = each_item(content_runs(Message(dump, content_type=LATIN["content-type"]), FileReader("r")))
    assert ({each.payload for each in records}, last.payload.kind) == ({"<r>Genève</r>".encode()}, "source")


@pytest.mark.parametrize(
    ("body", "text"),
    [(zlib.compress(b"<a/>" * 1000), "raise limits.document_bytes"), (zlib.compress(b"<a/>")[:-3], "is truncated")],
)
def test_what_cannot_be_inflated_keeps_its_bytes(body, text):
    message = decoded(Message(body, content_encoding="deflate"), Limits(document_bytes=1024))
    assert message.payload == body
    assert text in message.fault.message


@pytest.mark.parametrize("has_first_holder", [True, False], ids=["directly", "behind a prefilter"])
def test_a_reused_key_notifies_each_wanted_content_once_without_its_first_holder(tmp_path, has_first_holder):
    def records(*bodies):
        return [MessageReader(key_is_id=True).read(each, {}, "", key=b"k").message for each in bodies]

    async def run():
        service = make(tmp_path)
        service.register(Subscription("early", "/wanted"))
        await push(service, records(*[b"<other/>"] * has_first_holder, *[b"<wanted/>", b"<wanted n='2'/>"] * 2))
        service.register(Subscription("later", "/other"))
        await push(service, records(*[b"<other/>", b"<wanted/>", b"<other n='2'/>"] * 2))
        found = [(it.subscription_id, service.document(it.document).payload) for it in service.notifications()]
        # A retry of the first holder is new only to a service that never got it.
        assert sorted(found) == [
            ("early", b"<wanted n='2'/>"),
            ("early", b"<wanted/>"),
            ("later", b"<other n='2'/>"),
            *[("later", b"<other/>")] * (not has_first_holder),
        ]
        assert len({each.notification_id for each in service.notifications()}) == len(found)
        await service.close()

    asyncio.run(run())
