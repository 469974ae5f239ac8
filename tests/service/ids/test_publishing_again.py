"""The message of a dead letter is read again as its source would have read it."""

import asyncio
import gzip
import json
import zlib

import pytest
from fastapi.testclient import TestClient

from sardonyx.inputs.messages import MessageReader
from sardonyx.service import create_app
from sardonyx.service.contracts import SourceSettings
from tests.service.conftest import make
from tests.service.ids.pushing import push
from tests.support.cases.messages import LATIN, UTF8
from tests.support.containers import zipped

ONE = "<r>Zürich</r>"
DUMP = f"<all>{ONE}<r>Genève</r></all>"
DEFLATED = {"content-encoding": "deflate, ISO-8859-1"}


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
def test_after_an_unreadable_header(tmp_path, body, headers, options, expected):
    async def test():
        service = make(tmp_path)
        number = await refuse(service, body, headers | {"timestamp": "soon"}, **options)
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
        service.stages.supervisor.add("queue", "s", SourceSettings(kafka="main", topic="t", record=record))
        assert (await service.replay(number)).refused is None
        assert (texts(service), service.dead_letters()) == ([large], [])
        assert service.documents()[0].document_id == ("t-0-0#0" if record else "t-0-0")
        await service.close()

    asyncio.run(test())


def test_the_console_offers_the_decoded_text_for_correction(tmp_path):
    service = make(tmp_path)
    with asyncio.Runner() as runner:
        number = runner.run(refuse(service, zlib.compress(ONE.encode("latin-1")), DEFLATED | {"timestamp": "soon"}))
        console = TestClient(create_app(service))
        console.get("/sign-in", params={"code": service.keys.sign_in_code()})
        assert "Zürich" in console.get(f"/dead-letters/{number}").text
        runner.run(service.close())
