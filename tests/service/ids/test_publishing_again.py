"""The message of a dead letter is read again as its source would have read it."""

import asyncio
import gzip
import json
import zlib
from datetime import UTC, datetime

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document, Subscription
from sardonyx.inputs.messages import MessageReader
from sardonyx.service import create_app
from tests.service.conftest import client_of, make
from tests.service.ids.pushing import push, topic
from tests.support.cases.messages import LATIN, UTF8
from tests.support.containers import zipped

ONE = "<r>Zürich</r>"
DUMP = f"<all>{ONE}<r>Genève</r></all>"
SENT = datetime(2020, 5, 4, 12, tzinfo=UTC)
DEFLATED = {"content-encoding": "deflate, ISO-8859-1"}
FAULTY = {"sardonyx-fault": "source: the prefilter could not read it"}


async def refuse(service, body, headers, **options):
    """The number of the dead letter that a record of a new source becomes."""
    await push(service, [MessageReader().read(body, headers, "t-0-0").message], **options)
    (letter,) = service.dead_letters()
    return letter.number


def texts(service):
    return [service.document(each.number).payload.decode() for each in service.documents()[::-1]]


@pytest.mark.parametrize(
    ("body", "headers", "options", "expected"),
    [
        (ONE.encode("latin-1"), LATIN, {}, [ONE]),
        (f"<?xml version='1.0' encoding='ISO-8859-1'?>{ONE}".encode(), UTF8, {}, [f"<?xml version='1.0'?>{ONE}"]),
        (zlib.compress(ONE.encode("latin-1")), DEFLATED, {}, [ONE]),
        (gzip.compress(ONE.encode()), {}, {}, [ONE]),
        (zipped({"a.xml": ONE.encode("latin-1")}), LATIN, {}, [ONE]),
        (DUMP.encode("latin-1"), LATIN, {"record": "r"}, [ONE, "<r>Genève</r>"]),
        (zlib.compress(json.dumps({"x": ONE}).encode()), DEFLATED, {"extract": "/x"}, [ONE]),
    ],
    ids=["charset", "wrong declaration", "deflate", "gzip", "zip", "records", "extract"],
)
def test_after_a_fault_in_a_header(tmp_path, body, headers, options, expected):
    async def test():
        service = make(tmp_path)
        number = await refuse(service, body, headers | FAULTY, **options)
        assert service.dead_letter_payload(number)[2] == body
        assert (await service.replay(number)).refused is None
        assert (texts(service), service.dead_letters()) == (expected, [])
        await service.close()

    asyncio.run(test())


@pytest.mark.parametrize(
    ("pack", "headers", "record"),
    [(zlib.compress, DEFLATED, None), (zlib.compress, DEFLATED, "r"), (gzip.compress, LATIN, None)],
)
def test_after_the_limit_is_raised(tmp_path, pack, headers, record):
    large = f"<r>{'Zürich ' * 500}</r>"

    async def test():
        service = make(tmp_path, broker={"limits": {"document_bytes": 1024}})
        number = await refuse(service, pack(large.encode("latin-1")), headers, record=record)
        assert (await service.replay(number)).refused.kind == "limit"
        assert len(service.dead_letters()) == 1
        await service.close()
        service = make(tmp_path)
        service.stages.supervisor.add("queue", "s", topic(record=record))
        assert (await service.replay(number)).refused is None
        assert (texts(service), service.dead_letters()) == ([large], [])
        assert service.documents()[0].document_id == ("t-0-0#0" if record else "t-0-0")
        await service.close()

    asyncio.run(test())


def test_the_console_offers_the_decoded_text_for_correction(tmp_path):
    service = make(tmp_path)
    with asyncio.Runner() as runner:
        number = runner.run(refuse(service, zlib.compress(ONE.encode("latin-1")), DEFLATED | FAULTY))
        console = TestClient(create_app(service))
        console.get("/sign-in", params={"code": service.keys.sign_in_code()})
        assert "Zürich" in console.get(f"/dead-letters/{number}").text
        runner.run(service.close())


@pytest.mark.parametrize("record", [None, "r"])
@pytest.mark.parametrize("is_deflated", [False, True])
def test_the_event_time_stays(tmp_path, is_deflated, record):
    body = f"<r>{'x' * 2000}</r>".encode()
    headers = {"timestamp": SENT.isoformat()} | (DEFLATED if is_deflated else {})

    async def test():
        service = make(tmp_path, broker={"limits": {"document_bytes": 1024}})
        number = await refuse(service, zlib.compress(body) if is_deflated else body, headers)
        await service.close()
        service = make(tmp_path)
        service.stages.supervisor.add("queue", "s", topic(record=record))
        assert service.document((await service.replay(number)).number).timestamp == SENT
        await service.close()

    asyncio.run(test())


@pytest.mark.parametrize("sent", [SENT, None])
def test_a_correction_keeps_the_event_time_but_not_the_arrival(tmp_path, sent):
    service = make(tmp_path)
    service.register(Subscription("pairs", "//a->x FOLLOWED BY{x = y, 1 h} //b->y", language="xscl"))
    with asyncio.Runner() as runner:
        number = runner.run(service.publish(Document("1", "<a>", "s", sent))).dead_letter
        refused_at = datetime.now(UTC)
        runner.run(service.close())
    with client_of(service := make(tmp_path)) as console:
        console.post(f"/dead-letters/{number}", data={"do": "correct", "text": "<a/>"}).raise_for_status()
        (stored,) = service.documents()
        assert stored.timestamp == sent if sent else stored.timestamp > refused_at
