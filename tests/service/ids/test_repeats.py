"""What comes a second time under another id is dropped, or else reported."""

from __future__ import annotations

import asyncio
import os
from datetime import UTC, datetime

import pytest

from sardonyx.inputs.messages import Message, MessageReader
from sardonyx.kafka.records import Received, read_record
from sardonyx.service.connectors.folder import FolderSettings
from sardonyx.service.contracts.sources import SourceSettings
from tests.service.conftest import make
from tests.service.ids.cases import ALERT, outcomes
from tests.support.containers import zipped
from tests.support.feeds import Poller, reported, serving
from tests.support.formats import alert, edxl

ENVELOPE = edxl(ALERT, alert("b"))


def published(folder, settings, *batches):
    """The ids of a stream once a service with these settings has had some batches of messages."""

    async def run():
        service = make(folder, streams={"s": settings})
        for batch in batches:
            await service.intake.publish(batch, "s")
        found = outcomes(service)["s"].replace("@", "").split()
        await service.close()
        return found

    return asyncio.run(run())


def record(offset, payload, key=None):
    headers = [("idempotency-key", key.encode())] if key else None
    return read_record(MessageReader("s"), Received(None, payload.encode(), headers, 0, offset), "wanted").message


def test_a_redelivered_message_is_a_duplicate_although_the_settings_changed(tmp_path, caplog):
    sent = datetime(2026, 5, 4, tzinfo=UTC)
    messages = [
        record(0, ENVELOPE),
        record(1, alert("c")),
        Message(ENVELOPE, "wanted-0-2", "key", sent),
        Message(edxl(alert("d")), "wanted-0-3", "key", sent),
    ]
    whole = published(tmp_path, {}, messages)
    assert len(whole) == 4
    assert published(tmp_path, {"profile": "cap", "unwrap": True}, messages) == whole
    again = messages[2]._replace(timestamp=datetime(2026, 5, 5, tzinfo=UTC))
    assert published(tmp_path, {"profile": "cap"}, [again]) == whole
    assert "unwrap" not in caplog.text


@pytest.mark.parametrize(
    ("settings", "count"), [({"profile": "cap"}, 2), ({"profile": "cap", "unwrap": False}, 1), ({}, 1)]
)
def test_a_record_that_is_written_again_with_its_idempotency_key_is_a_duplicate(tmp_path, settings, count):
    payload = edxl(alert(""), alert("b"))
    plain = published(tmp_path / "plain", settings, [record(0, payload)])
    first, second, third = (record(offset, payload, "all-0-7") for offset in range(3))
    assert published(tmp_path, settings, [first, second], [third]) == plain
    assert len(plain) == count
    assert len(published(tmp_path, settings, [record(3, payload, "all-0-8")])) == count + 1


@pytest.mark.parametrize(("first", "warning"), [(False, "was published whole"), (True, "is published whole")])
def test_a_polled_archive_that_is_published_again_gets_a_warning(tmp_path, caplog, first, warning):
    async def run():
        async with serving() as site:
            site.put("/feed", zipped({"member.xml": ENVELOPE.encode()}))
            source = SourceSettings(feed=f"{site.url}/feed")
            for unwrap, warnings in ((first, 0), (not first, 1), (not first, 1)):
                service = make(tmp_path, streams={"s": {"profile": "cap", "unwrap": unwrap, "sources": [source]}})
                await Poller(service, "s", source).look()
                await service.stages.supervisor.shared.aclose()
                await service.close()
                assert caplog.text.count(warning) == warnings

    asyncio.run(run())


def test_records_that_move_in_a_dump_get_a_warning(tmp_path, caplog):
    (folder := tmp_path / "in").mkdir()

    async def run():
        settings = FolderSettings(folder=folder, record="r", skip_repeated_records=False)
        poller = Poller(service := make(tmp_path, streams={"s": {"events": False}}), "s", settings)
        for version, (names, warnings) in enumerate((("ab", 0), ("abc", 0), ("xabc", 1))):
            (folder / "dump.xml").write_text(f"<dump>{''.join(f'<r>{name}</r>' for name in names)}</dump>")
            os.utime(folder / "dump.xml", (version, version))
            await poller.look()
            assert caplog.text.count("records of the dump 'dump.xml' that differ") == warnings
            assert reported(service) == ["source-repeat moved"] * warnings
        await service.close()

    asyncio.run(run())
