"""Equal messages are separate events, unless their stream says otherwise. A retry is known by its key or position."""

import asyncio
import json
import os
from unittest.mock import patch

import pytest

from sardonyx import Subscription
from sardonyx.errors import SettingsError
from sardonyx.inputs.columns import FEW_DOCUMENTS
from sardonyx.inputs.messages import MessageReader
from sardonyx.kafka.records import Received, read_record
from sardonyx.service.contracts import Message, SourceSettings
from sardonyx.service.intake.publisher import BusyError
from sardonyx.store import sources
from tests.service.conftest import client_of, make
from tests.service.ids.pushing import push
from tests.service.records import WAITING, QueueSettings
from tests.support.feeds import Poller, folder_poller, item, rss, serving
from tests.support.formats import alert, edxl

PATH = "/v1/streams/s/documents"
DOOR = "<door id='1' state='{}'/>"
STATES = [DOOR.format(each) for each in ["shut", "open"] * 3]
PAIRS = Subscription("pairs", "/door[@id->a] FOLLOWED BY{a = b, 1 h} /door[@id->b]", "xscl")
LINES = {"Content-Type": "application/x-ndjson"}


def service_with(folder, **stream):
    service = make(folder, streams={"s": stream, "doors": {"events": False}})
    service.register(PAIRS)
    return service


def tenant(client, name, **rights):
    client.put(f"/v1/tenants/{name}", json={"streams": ["s"], "publish_streams": ["s"], **rights}).raise_for_status()
    key = client.post("/v1/keys", json={"name": name, "tenant": name, "scopes": ["publish", "subscribe"]})
    return {"Authorization": f"Bearer {key.json()['key']}"}


def test_posted_events_all_reach_a_join(tmp_path):
    with client_of(service := service_with(tmp_path)) as client:
        assert [client.post(PATH, content=each).json()["duplicate"] for each in STATES] == [False] * 6
        assert (len(service.notifications()), service.dead_letters()) == (15, [])
        assert [client.put(f"{PATH}/given", content=STATES[0]).json()["duplicate"] for _ in "12"] == [False, True]


@pytest.mark.parametrize(
    ("query", "headers", "body"),
    [
        ("?record=door", {}, f"<all>{''.join(STATES)}</all>"),
        ("", LINES, "\n".join(json.dumps({"payload": each}) for each in STATES)),
    ],
)
def test_a_retry_is_known_by_its_idempotency_key_also_after_a_restart(tmp_path, query, headers, body):
    answers = []
    for key in "aab":
        with client_of(service_with(tmp_path)) as client:
            answers.append(client.post(PATH + query, content=body, headers={**headers, "Idempotency-Key": key}).json())
    assert [[each["duplicate"] for each in own] for own in answers] == [[False] * 6, [True] * 6, [False] * 6]
    assert [each["number"] for each in answers[0]] == [each["number"] for each in answers[1]]


def test_a_key_hides_neither_other_content_nor_the_event_of_another_tenant(tmp_path):
    with client_of(service_with(tmp_path)) as client:
        acme, bolt = ({**tenant(client, name), "Idempotency-Key": "1"} for name in ("acme", "bolt"))
        sent = [(acme, STATES[0]), (bolt, STATES[0]), (acme, STATES[1]), (acme, STATES[0])]
        answers = [client.post(PATH, content=body, headers=headers).json() for headers, body in sent]
    assert [each["duplicate"] for each in answers] == [False, False, False, True]


@pytest.mark.parametrize("count", [3, FEW_DOCUMENTS])
def test_the_key_of_a_line_is_known_in_any_request(client, count):
    def duplicates(keys, **more):
        lines = (json.dumps({"payload": STATES[0], "idempotency_key": key, **more}) for key in keys)
        return [each["duplicate"] for each in client.post(PATH, content="\n".join(lines), headers=LINES).json()]

    keys = list(map(str, range(count)))
    assert duplicates(keys) == [False] * count
    assert duplicates(["new", *reversed(keys)]) == [False] + [True] * count
    assert duplicates([None, *keys]) == [False] + [True] * count
    assert duplicates(keys[1:2], document_id=None) == [True]


def pushed(service, messages, **source):
    """The number of documents, and the kinds of dead letters, once a source has brought some messages."""

    async def run():
        await push(service, messages, **source)
        found = len(service.documents()), [each.kind for each in service.dead_letters()]
        await service.close()
        return found

    return asyncio.run(run())


def records(service, key=None, **headers):
    reader, pairs = service.intake.message_reader(MessageReader(), "s"), [(n, v.encode()) for n, v in headers.items()]
    sent = [Received(key, each.encode(), pairs, 0, n, 10**15 + 1000 * n) for n, each in enumerate(STATES)]
    return [read_record(reader, each, "t").message for each in sent]


@pytest.mark.parametrize(("stream", "count"), [({}, 6), ({"events": False}, 2)])
@pytest.mark.parametrize("has_keys", [False, True])
def test_equal_messages_of_a_source(tmp_path, has_keys, stream, count):
    service = service_with(tmp_path, **stream)
    messages = records(service, b"door-1") * 2 if has_keys else list(map(Message, STATES))
    assert pushed(service, messages) == (count, [])


@pytest.mark.parametrize(("skips", "count"), [(False, 6), (True, 2)])
def test_a_pushed_source_says_whether_its_records_are_events(tmp_path, skips, count):
    service = service_with(tmp_path)
    assert pushed(service, records(service, b"door-1") * 2, record="door", skip_repeated_records=skips) == (count, [])
    with pytest.raises(SettingsError, match="with record, set skip_repeated_records: true if"):
        SourceSettings(kafka="main", topic="t", record="door")


def test_the_stream_of_the_header_decides_whether_a_key_is_an_id(tmp_path):
    service = service_with(tmp_path)
    assert pushed(service, records(service, b"door-1", stream="doors")) == (2, [])


@pytest.mark.parametrize("is_polled", [False, True])
def test_the_retry_of_a_busy_service_repeats_no_event(tmp_path, monkeypatch, is_polled):
    service, calls = service_with(tmp_path), []
    accept = service.intake.accept

    async def busy_once(*given):
        calls.append(given)
        if len(calls) == 2:
            raise BusyError("too much waits")
        return await accept(*given)

    async def run():
        poller = Poller(service, "s", (QueueSettings if is_polled else Pushed)(**options))
        WAITING[:] = [Message(f"<all>{''.join(STATES)}</all>")]
        await poller.look()
        assert (len(service.documents()), len(calls)) == (6, 4)
        await service.close()

    class Pushed(QueueSettings, frozen=True):
        poll_seconds = property(lambda _: None)

    options = {"record": "door", "skip_repeated_records": None if is_polled else False}
    monkeypatch.setattr(service.intake, "accept", busy_once)
    monkeypatch.setattr("sardonyx.service.intake.intake._AT_A_TIME", 2)
    asyncio.run(run())


def test_an_envelope_keeps_equal_events_unless_they_state_one_id(tmp_path):
    envelope = edxl(alert(""), alert(""), alert("stated"), alert("stated"))
    messages = [Message(envelope, name, idempotency_key=key) for name, key in ("1a", "2a", "3b")]
    assert pushed(service_with(tmp_path, profile="cap"), messages) == (5, [])


def polled(folder, responses, events=True, forgets=False, **source):
    """The number of documents once a URL has served some responses. The service restarts before each.

    If it `forgets`, it has lost the marks of the last response, as after a kill, and gets that response again.
    """

    async def look(site, response):
        settings = SourceSettings(feed=f"{site.url}/doors", **source)
        poller = Poller(service := service_with(folder, events=events, sources=[settings]), "s", settings)
        site.put("/doors", response)
        await poller.look()
        found = len(service.documents())
        await service.stages.supervisor.shared.aclose()
        await service.close()
        return found

    async def run():
        async with serving() as site:
            for each in responses:
                if forgets:
                    with patch.object(sources, "save", side_effect=OSError):
                        await look(site, each)
                found = await look(site, each)
            return found

    return asyncio.run(run())


@pytest.mark.parametrize(
    ("options", "count"),
    [({}, 7), ({"forgets": True}, 7), ({"skip_repeated_records": False}, 9), ({"events": False}, 3)],
)
def test_polled_records_are_a_snapshot_unless_the_settings_say_otherwise(tmp_path, options, count):
    responses = [f"<all>{each}{each}<door/></all>" for each in STATES[:3]]
    assert polled(tmp_path, [*responses, responses[-1]], record="door", **options) == count


@pytest.mark.parametrize(("events", "count"), [(True, 4), (False, 1)])
def test_polled_json_messages_with_equal_documents(tmp_path, events, count):
    windows = [json.dumps([{"n": n, "x": STATES[0]} for n in each]) for each in ((1, 2), (2, 3), (1, 3))]
    assert polled(tmp_path, windows, events, extract="/x") == count


@pytest.mark.parametrize(("options", "count"), [({}, 5), ({"forgets": True}, 5), ({"events": False}, 3)])
def test_an_entry_is_compared_with_its_latest_version(tmp_path, options, count):
    states = [[item("api", each), item("other")] for each in ("up", "down", "up", "down")]
    responses = [rss(*each) for each in (*states, [item("other")], states[-1])]
    assert polled(tmp_path, responses, **options) == count


def test_a_file_of_events_that_grows_or_is_replaced(tmp_path):
    (folder := tmp_path / "in").mkdir()

    async def run():
        service = service_with(tmp_path)
        poller = folder_poller(service, "s", folder, record="door", skip_repeated_records=False)
        for version, (states, count) in enumerate([("ab", 2), ("aba", 3), ("ac", 5), ("ab", 7), ("ab", 7), ("ac", 9)]):
            (folder / "doors.xml").write_text(f"<all>{''.join(map(DOOR.format, states))}</all>")
            os.utime(folder / "doors.xml", (version, version))
            await poller.look()
            assert len(service.documents()) == count
        await service.close()

    asyncio.run(run())
