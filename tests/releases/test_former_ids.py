"""After an upgrade from release 30c70b4, equal content is a new event, and the stored input stays a duplicate."""

import asyncio
import json
import os
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from sardonyx.inputs.columns import FEW_DOCUMENTS
from sardonyx.inputs.messages import MessageReader
from sardonyx.kafka.records import Received
from sardonyx.service.api.uploads import Upload
from sardonyx.service.contracts import SourceSettings
from sardonyx.store import sources
from tests.releases.archives import extract
from tests.releases.writers import backlogs
from tests.service.clock import SimulatedClock
from tests.service.conftest import client_of, make
from tests.service.ids.pushing import push
from tests.service.records import CHANGED, KINDS, ONE, TWO, deliver, forget_summaries, snapshot
from tests.support.containers import zipped
from tests.support.feeds import Poller, folder_poller, item, rss, serving, stored

FIXTURE = Path(__file__).with_name("fixtures") / "30c70b4" / "backlogs"


def test_earlier_states_and_equal_events_are_published_after_the_upgrade(tmp_path):
    def added():
        before = len(streams)
        streams[:] = [each["stream"] for each in session.operator.get("/v1/documents?limit=1000")]
        return sorted(each for each in streams[: len(streams) - before] if each != "notices")

    extract(FIXTURE / "sqlite.tar.xz", tmp_path)
    streams = []
    with backlogs.resumed(tmp_path, None) as (session, site):
        added()
        site.pages["/news"] = rss(item("1", "Bridge closed"), *backlogs.ENTRIES[1:], item("3", "Concert"))
        site.pages["/roads"] = backlogs.PAGES["/roads"].replace("A closed", "A open")
        backlogs.put(tmp_path, {"dumps/sales.xml": backlogs.FILES["dumps/sales.xml"].replace("<sales>", "<sales> ")}, 9)
        backlogs.poll(session)
        assert added() == ["news", "roads"]

        backlogs.put(tmp_path, {"outbox/7.xml": backlogs.FILES["outbox/1.xml"]}, 2**31)
        for expected in (["letters"], []):
            backlogs.run_commands(session, tmp_path)
            assert added() == expected

        session.operator.ok("POST", "/v1/streams/shop/documents", "<door>open</door>")
        assert added() == ["shop"]
        for key, expected in (("first", []), ("second", ["shop"]), ("first", []), ("second", [])):
            session.operator.ok(
                "POST", "/v1/streams/shop/documents", "<door>open</door>", headers={"Idempotency-Key": key}
            )
            assert added() == expected


@pytest.mark.parametrize("clock", ["document", "arrival"])
@pytest.mark.parametrize("pack", [bytes, lambda body: zipped({"a.xml": body})], ids=["plain", "archive"])
def test_records_that_are_stored_under_their_keys_are_not_published_again(tmp_path, pack, clock):
    """A stream without events gives Kafka's records the ids of that release, which may have saved no offsets."""

    async def read(count, events):
        service = make(tmp_path, streams={"s": {"events": events, "clock": clock}})
        reader = service.intake.message_reader(MessageReader(), "s")
        readings = [reader.read(body, {}, f"t-0-{at}", key=b"door", sent=sent) for at, (body, sent) in enumerate(topic)]
        await push(service, [each.message for each in readings[:count]])
        ids = [each.document_id[:5] for each in reversed(service.documents())]
        sources.load(service.store, "upgrade:ids", "")
        sources.save(service.store, "upgrade:ids", "", {}, {"": str(time.time())}, ())
        await service.close()
        return ids

    now = datetime.now(UTC)
    topic = [(pack(body), now + timedelta(minutes=at)) for at, body in ((-2, ONE), (-1, TWO), (30, ONE))]
    former = asyncio.run(read(2, events=False))
    assert [each[:4] for each in former] == ["door", "door"]
    assert asyncio.run(read(3, events=True)) == [*former, "t-0-2"]


def test_a_further_cluster_does_not_repeat_the_records_that_are_stored_without_its_prefix(tmp_path):
    async def read(clusters, count):
        topics = [{"kafka": name, "topic": "t"} for name in clusters]
        kafka = {name: {"bootstrap.servers": ""} for name in clusters}
        service = make(tmp_path, kafka=kafka, streams={"s": {"sources": topics}})
        for runner in service.stages.supervisor.runners[:]:
            await runner.open()
            await runner._source._follow_topic("id")
            records = [Received(None, ONE, None, 0, offset, sent_us + offset) for offset in range(count)]
            await push(service, runner._source._batch(records).messages)
        ids = [each.document_id for each in stored(service)]
        sources.load(service.store, "upgrade:ids", "")
        sources.save(service.store, "upgrade:ids", "", {}, {"": str(time.time())}, ())
        await service.close()
        return ids

    sent_us = time.time_ns() // 1000
    assert asyncio.run(read("a", 1)) == ["t-0-0"]
    assert asyncio.run(read("ab", 2)) == ["t-0-0", "t-0-1", "b/t-0-1"]


@pytest.mark.parametrize("kind", KINDS)
def test_equal_records_that_were_stored_once_are_not_published_again(tmp_path, kind, monkeypatch):
    def payloads():
        with monkeypatch.context() as patch:
            patch.setattr("sardonyx.publishing.intake.seen_records._COUNTED_RECORDS", 0)
            patch.setattr("sardonyx.service.connectors.feed.contents.has_stated_id", lambda _: True)
            yield snapshot(0, ONE, ONE, TWO)
        forget_summaries(tmp_path)
        yield snapshot(1, ONE, ONE, CHANGED)
        yield snapshot(2, ONE, ONE, TWO)

    options = {"record": "situation", "skip_repeated_records": True, "is_renamed": True}
    assert deliver(tmp_path, kind, payloads(), **options) == ([[ONE, TWO], [CHANGED], [TWO]], [])


@pytest.mark.parametrize(
    "options", [{}, {"record": "situation"}, {"record": "situation", "skip_repeated_records": True}]
)
def test_the_first_change_in_a_folder_after_the_upgrade_may_be_a_change_back(tmp_path, options):
    """A stream without events stores the ids of that release."""
    (folder := tmp_path / "in").mkdir()

    async def read(versions, events):
        service = make(tmp_path, streams={"s": {"events": events}})
        poller = folder_poller(service, "s", folder, **options)
        for minute, state in versions:
            file = folder / f"{minute if len(options) > 1 else 0}.xml"
            file.write_bytes(snapshot(minute, state, TWO) if options else zipped({"a.xml": state, "b.xml": TWO}))
            os.utime(file, (minute, minute))
            await poller.look()
        found = [service.document(each.number).payload for each in stored(service)]
        await service.close()
        return found

    assert asyncio.run(read([(0, ONE), (1, CHANGED)], events=False)) == [ONE, TWO, CHANGED]
    forget_summaries(tmp_path)
    assert asyncio.run(read([(1, CHANGED), (2, ONE)], events=True)) == [ONE, TWO, CHANGED, ONE]


@pytest.mark.parametrize("form", ["[%s]", "%s"])
def test_polled_messages_that_were_known_by_their_documents_are_not_published_again(tmp_path, form):
    async def run():
        async with serving() as site:
            source = SourceSettings(feed=f"{site.url}/latest", extract="/x")
            for poll, events in enumerate((False, True, True)):
                site.put("/latest", form % json.dumps({"n": 1, "x": "<a/>"}) + " " * poll)
                service = make(tmp_path, streams={"s": {"events": events}})
                await Poller(service, "s", source).look()
                assert len(service.documents()) == 1
                await service.stages.supervisor.shared.aclose()
                await service.close()

    asyncio.run(run())


@pytest.mark.parametrize(("days", "duplicates"), [(0, [True, False, False]), (30, [False] * 3)])
def test_only_a_recent_document_stands_for_one_record_of_a_retry(tmp_path, monkeypatch, days, duplicates):
    path, clock = "/v1/streams/s/documents", SimulatedClock()
    clock.move(datetime.now(UTC) + timedelta(days=days) - clock.now())
    with client_of(service := make(tmp_path, streams={"s": {"events": False}})) as client:
        client.post(path, content="<sale/>").raise_for_status()
        sources.save(service.store, "upgrade:ids", "", {}, {"": str(clock.now().timestamp())}, ())
    with client_of(make(tmp_path, clock)) as client:
        sales = client.post(f"{path}?record=sale", content=f"<a>{'<sale/>' * 3}</a>", headers={"Idempotency-Key": "1"})
        assert [each["duplicate"] for each in sales.json()] == duplicates

        monkeypatch.setattr(Upload, "_read", None)  # an old file that was never published stays in Arrow
        lines = (json.dumps({"payload": "<a/>", "idempotency_key": f"file:1:a:{at}"}) for at in range(FEW_DOCUMENTS))
        answers = client.post(path, content="\n".join(lines), headers={"Content-Type": "application/x-ndjson"}).json()
        assert [each["duplicate"] for each in answers] == [False] * FEW_DOCUMENTS
