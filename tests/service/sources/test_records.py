"""Every source unpacks and splits in the same way, and publishes a record once."""

import asyncio
import gzip
import json
import os
import re
from contextlib import aclosing
from dataclasses import replace
from datetime import timedelta
from itertools import product

import pytest

from sardonyx.errors import SettingsError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.encoding import as_bytes
from sardonyx.kafka.records import Received
from sardonyx.publishing.intake import decoding
from sardonyx.service import ServiceSettings
from sardonyx.service.connectors.feed.source import FeedSettings
from sardonyx.service.contracts import Message
from sardonyx.service.sources import memory
from sardonyx.store.once import digest_of
from tests.service.clock import SimulatedClock
from tests.service.conftest import make
from tests.service.ids.pushing import push
from tests.service.records import CHANGED, KINDS, ONE, THREE, TWO, deliver, forget_summaries, snapshot
from tests.support import manual
from tests.support.containers import zipped
from tests.support.databases import sql
from tests.support.feeds import Poller, folder_poller, item, reported, rss, serving, stored
from tests.support.formats import edxl
from tests.support.shared_data import DATA, needs_data


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize("kind", KINDS)
def test_a_record_notifies_once_wherever_it_stands(tmp_path, kind, pack, monkeypatch):
    monkeypatch.setattr(decoding, "PORTION_BYTES", 1)
    versions = [(ONE, TWO), (THREE, ONE, TWO), (THREE, ONE, TWO), (TWO, CHANGED), ()]
    payloads = [pack(snapshot(minute, *records)) for minute, records in enumerate(versions)]
    assert deliver(tmp_path, kind, payloads, record="situation") == ([[ONE, TWO], [THREE], [], [CHANGED], []], [])


SNAPSHOTS = {
    "feed": {},
    "folder": {},
    "queue": {},
    "folder with a file for each": {"is_renamed": True, "skip_repeated_records": True},
}


@pytest.mark.parametrize("way", SNAPSHOTS)
def test_a_record_that_changes_back_or_returns_notifies_and_equal_records_count(tmp_path, way):
    versions = [(ONE, TWO), (CHANGED, TWO), (ONE, TWO), (CHANGED, TWO), (), (ONE, ONE), (ONE, ONE, ONE), (ONE,)]
    payloads = [snapshot(minute, *records) for minute, records in enumerate(versions)]
    expected = [[ONE, TWO], [CHANGED], [ONE], [CHANGED], [], [ONE, ONE], [ONE], []]
    assert deliver(tmp_path, way.split()[0], payloads, record="situation", **SNAPSHOTS[way]) == (expected, [])


@pytest.mark.parametrize("way", SNAPSHOTS)
def test_an_error_page_or_a_stray_file_is_no_empty_snapshot(tmp_path, way):
    payloads = [snapshot(0, ONE, TWO), b"<html><body>Maintenance</body></html>", snapshot(1, ONE, TWO)]
    assert deliver(tmp_path, way.split()[0], payloads, record="situation", **SNAPSHOTS[way])[0] == [[ONE, TWO], [], []]


OPEN, CLOSED, OTHER = (
    b'<alert xmlns="urn:oasis:names:tc:emergency:cap:1.2"><identifier>%s</identifier><note>%s</note></alert>' % each
    for each in ((b"a_%", b"open"), (b"a_%", b"closed"), (b"b", b"open"))
)
PACKINGS = {
    "records": lambda alerts: snapshot(0, *alerts),
    "members": lambda alerts: zipped({f"{at}.xml": each for at, each in enumerate(alerts)}),
    "envelope": lambda alerts: edxl(*map(bytes.decode, alerts)),
}


@pytest.mark.parametrize(
    ("way", "packing"),
    [*((way, "records") for way in SNAPSHOTS), *product(["feed", "folder"], ["members", "envelope"])],
)
def test_a_document_with_a_stated_id_is_compared_with_its_latest_version(tmp_path, way, packing):
    versions = [(OPEN,), (CLOSED,), (OPEN,), (CLOSED,), (), (CLOSED,), (OPEN,)]
    payloads = [as_bytes(PACKINGS[packing]((OTHER, *each))) for each in versions]
    options = {"record": "alert", **SNAPSHOTS[way]} if packing == "records" else {}
    notified, letters = deliver(tmp_path, way.split()[0], payloads, profile="cap", **options)
    states = [[re.search(rb"<note>(\w+)", each)[1].decode() for each in own] for own in notified]
    assert (states, letters) == ([["open"] * 2, ["closed"], ["open"], ["closed"], [], [], ["open"]], [])


@pytest.mark.parametrize("titles", ["ababc", "abcde"])
def test_the_alert_of_an_edited_entry_is_compared_with_its_latest_version(tmp_path, titles):
    async def run():
        service = make(tmp_path, streams={"s": {"profile": "cap"}})
        async with serving() as site, aclosing(service.stages.supervisor.shared):
            for title, alert in zip(titles, (OPEN, CLOSED, OPEN, CLOSED, CLOSED), strict=True):
                site.put("/alert", alert)
                site.put("/", rss(f"<item><guid>1</guid><title>{title}</title><link>{site.url}/alert</link></item>"))
                await Poller(service, "s", FeedSettings(feed=site.url)).look(restarts=True)
        assert [service.document(each.number).payload for each in stored(service)] == [OPEN, CLOSED] * 2
        await service.close()

    asyncio.run(run())


def test_the_records_of_all_messages_of_a_polled_list_are_one_snapshot(tmp_path):
    versions = [([ONE], [THREE]), ([ONE], [CHANGED]), ([ONE, TWO], [CHANGED]), ([ONE, TWO], [THREE])]
    payloads = [json.dumps([{"x": snapshot(0, *own).decode()} for own in each]).encode() for each in versions]
    notified, _ = deliver(tmp_path, "feed", payloads, record="situation", extract="/x")
    assert notified == [[ONE, THREE], [CHANGED], [TWO], [THREE]]


def test_equal_records_of_two_json_files_are_events(tmp_path):
    payloads = [json.dumps({"x": snapshot(minute, ONE).decode()}).encode() for minute in range(2)]
    assert deliver(tmp_path, "folder", payloads, is_renamed=True, record="situation", extract="/x")[0] == [[ONE]] * 2


@pytest.mark.parametrize("kind", ["feed", "folder"])
def test_a_member_of_an_archive_that_changes_back_notifies(tmp_path, kind):
    payloads = [zipped({"road.xml": each, "other.xml": TWO}) for each in (ONE, CHANGED, ONE)]
    assert deliver(tmp_path, kind, payloads) == ([[ONE, TWO], [CHANGED], [ONE]], [])


def test_equal_documents_of_numbered_files_and_of_two_folders_are_events(tmp_path):
    async def run():
        async with serving() as site:
            for number in (1, 2):
                site.put(f"/{number}.xml", snapshot(number, ONE))
                (file := tmp_path / str(number) / "1.xml").parent.mkdir()
                file.write_bytes(ONE)
                os.utime(file, (1, 1))
            numbered = {"numbered": site.url + "/{n}.xml", "first": 1, "record": "situation"}
            service = make(
                tmp_path, streams={"s": {"sources": [numbered, *({"folder": tmp_path / it} for it in "12")]}}
            )
            for runner in service.stages.supervisor.runners:
                await runner.open()
                await runner.read()
            assert len(stored(service)) == 4
            await service.stages.supervisor.shared.aclose()
            await service.close()

    asyncio.run(run())


def test_equally_named_topics_of_two_clusters_give_their_records_different_names(tmp_path):
    async def run():
        clusters = {name: {"bootstrap.servers": ""} for name in "ab"}
        service = make(
            tmp_path, kafka=clusters, streams={"s": {"sources": [{"kafka": it, "topic": "t"} for it in "ab"]}}
        )
        names = []
        for runner in service.stages.supervisor.runners:
            await runner.open()
            await runner._source._follow_topic("id")
            names += [each.name for each in runner._source._batch([Received(None, ONE, None, 0, 7)]).messages]
        assert names == ["t-0-7", "b/t-0-7"]
        await service.close()

    asyncio.run(run())


@pytest.mark.parametrize("kind", KINDS)
def test_the_records_that_a_damaged_snapshot_lacks_have_not_left(tmp_path, kind):
    first, damaged, last = (gzip.compress(snapshot(minute, ONE, TWO)) for minute in range(3))
    assert deliver(tmp_path, kind, [first, damaged[:30], last], record="situation")[0] == [[ONE, TWO], [], []]


@pytest.mark.parametrize(
    ("skips", "expected"), [(None, [[ONE, ONE], [TWO, ONE]]), (True, [[ONE, ONE], [TWO]])], ids=["default", "true"]
)
def test_a_folder_compares_across_files_only_on_request(tmp_path, skips, expected):
    payloads = [snapshot(0, ONE, ONE), snapshot(1, TWO, ONE)]
    options = {"record": "situation", "skip_repeated_records": skips}
    assert deliver(tmp_path, "folder", payloads, is_renamed=True, **options) == (expected, [])


@pytest.mark.parametrize("kind", ["folder", "queue"])
def test_equal_records_can_be_separate_events(tmp_path, kind):
    payloads = [b"10:00 " + ONE + b"\n10:01 " + ONE, b"10:02 " + ONE]
    notified, _ = deliver(tmp_path, kind, payloads, is_renamed=True, record="situation", skip_repeated_records=False)
    assert notified == [[ONE, ONE], [ONE]]


def test_a_feed_can_publish_all_records_of_each_new_snapshot(tmp_path):
    payloads = [snapshot(0, ONE, TWO), snapshot(1, CHANGED, TWO), snapshot(1, CHANGED, TWO), snapshot(2, ONE, TWO)]
    notified, _ = deliver(tmp_path, "feed", payloads, record="situation", skip_repeated_records=False)
    assert notified == [[ONE, TWO], [CHANGED, TWO], [], [ONE, TWO]]
    with pytest.raises(SettingsError, match="skip_repeated_records needs a record"):
        ServiceSettings(streams={"s": {"sources": [{"feed": "https://example.org", "skip_repeated_records": False}]}})


@pytest.mark.parametrize("kind", KINDS)
def test_a_malformed_record_that_stays_is_one_dead_letter(tmp_path, kind):
    payloads = [snapshot(minute, ONE, b"<situation>R & D</situation>", TWO) for minute in range(2)]
    assert deliver(tmp_path, kind, payloads, record="situation") == ([[ONE, TWO], []], ["not_well_formed"])


FORMATTINGS = {
    "situation": [b"<all xmlns:a='urn:%s'>%s</all>" % each for each in ((b"1", ONE), (b"2", ONE + TWO))],
    "item": [b'[{"a": 1, "b": "x"}]', b'[{"b":"x",\n"a":1}, {"a": "1", "b": "x"}]'],
}


@pytest.mark.parametrize("ignores", [False, True])
@pytest.mark.parametrize("record", FORMATTINGS)
@pytest.mark.parametrize("kind", KINDS)
def test_a_reformatted_record_is_reported_or_on_request_left_out(tmp_path, kind, record, ignores):
    said, broker = [], {"limits": {"json_documents": True}}

    async def after(service):
        said[:] = reported(service)

    options = {"record": record, "ignore_formatting": ignores, "broker": broker, "after": after}
    notified, _ = deliver(tmp_path, kind, FORMATTINGS[record], **options)
    assert ([*map(len, notified)], said) == (([1, 1], []) if ignores else ([1, 2], ["source-repeat formatting"]))


@pytest.mark.parametrize("ignores", [False, True])
@pytest.mark.parametrize("kind", ["folder", "queue"])
def test_a_record_that_one_batch_has_in_two_formattings_is_reported_or_left_out(tmp_path, kind, ignores):
    said = []

    async def after(service):
        said[:] = reported(service)

    backlog = zipped({f"{at}.xml": each for at, each in enumerate(FORMATTINGS["situation"])})
    options = {"record": "situation", "skip_repeated_records": True, "ignore_formatting": ignores, "after": after}
    (notified,), _ = deliver(tmp_path, kind, [backlog], **options)
    assert (len(notified), said) == ((2, []) if ignores else (3, ["source-repeat formatting"]))


@pytest.mark.parametrize("skips", [None, True])
def test_a_record_that_stays_in_a_folder_outlasts_retention(tmp_path, skips):
    async def after(service):
        service.clock.move(timedelta(days=40))
        await service.tidy()
        assert stored(service) == []

    payloads = [snapshot(0, ONE, TWO), snapshot(1, THREE, ONE), snapshot(2, TWO, ONE)]
    options = {"record": "situation", "skip_repeated_records": skips, "is_renamed": skips, "after": after}
    assert deliver(tmp_path, "folder", payloads, **options) == ([[ONE, TWO], [THREE], [TWO]], [])


def test_a_pushed_record_outlasts_retention_until_deliveries_have_lacked_it(tmp_path, monkeypatch):
    async def run():
        service = make(tmp_path, SimulatedClock(), streams={"s": {"keep_days": 30}})
        for minute, (records, new) in enumerate(versions):
            await push(service, [Message(snapshot(minute, *records))], record="situation", skip_repeated_records=True)
            assert [service.document(each.number).payload for each in stored(service)] == new
            service.clock.move(timedelta(days=40))
            await service.tidy()
        await service.close()

    monkeypatch.setattr(decoding, "PORTION_BYTES", 1)
    versions = [((ONE, TWO), [ONE, TWO]), ((THREE, ONE), [THREE]), ((ONE, THREE), []), ((TWO, ONE), [TWO])]
    asyncio.run(run())


@pytest.mark.parametrize("kind", KINDS)
def test_a_source_without_records_is_reported(tmp_path, kind):
    said = []

    async def after(service):
        said.append(reported(service))

    deliver(tmp_path, kind, [snapshot(0), snapshot(1, ONE)], record="situation", after=after)
    assert said == ([["source-loss no record"]] * 2 if kind == "folder" else [["source-warning no record"], []])


@pytest.mark.parametrize("kind", KINDS)
def test_a_skipped_member_of_an_archive_is_reported(tmp_path, kind):
    async def after(service):
        assert reported(service) == ["source-warning skipped"]

    assert deliver(tmp_path, kind, [zipped({"a.xml": ONE, "b.txt": b"Notes"})], after=after) == ([[ONE]], [])


def test_messages_are_unpacked_without_a_record(tmp_path):
    payloads = [gzip.compress(ONE), zipped({"a.xml": TWO, "b.xml": TWO}), gzip.compress(THREE)[:-9], THREE]
    assert deliver(tmp_path, "queue", payloads) == ([[ONE], [TWO, TWO], [], [THREE]], ["source"])


@needs_data
def test_real_traffic_updates_notify_once_for_each_version(tmp_path):
    files = [each.read_bytes() for each in sorted((DATA / "streams" / "datex2").iterdir())]
    again = [re.sub(rb"publicationTime>20", b"publicationTime>21", each) for each in files]
    versions = {each for file in files for each in re.findall(rb"<(?:\w+:)?situation .*?situation>", file, re.DOTALL)}
    page = manual.read("guides/sources.md", "Follow a polled snapshot")
    query = json.loads(re.search(r"--json '(.*?)'", page, re.DOTALL)[1])["query"]
    payloads = [each for pair in zip(files, again, strict=True) for each in pair]
    notified, letters = deliver(tmp_path, "feed", payloads, query, record="situation")
    assert sum(map(len, notified)) == sum(b'type="Accident"' in each for each in versions) > 5
    assert not any(notified[1::2])
    assert not letters


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize(("kind", "record"), [("folder", None), ("queue", None), ("feed", "*")])
def test_the_dtd_supplies_entities_whether_or_not_a_message_is_compressed(tmp_path, kind, record, pack):
    payloads, broker = [pack(b"<town>K&uuml;ste</town>")], {"dtd": '<!ENTITY uuml "ü">'}
    notified, letters = deliver(tmp_path, kind, payloads, "/town[. = 'Küste']", broker=broker, record=record)
    assert ([len(each) for each in notified], letters) == ([1], [])


@pytest.mark.parametrize(
    ("payload", "cause"),
    [(b"<a><b></a>", "'</a>'"), (gzip.compress(b"<a/>", mtime=0)[:-6], "truncated")],
    ids=["xml", "gzip"],
)
def test_the_log_tells_of_a_sources_dead_letters_at_growing_intervals(tmp_path, caplog, payload, cause):
    _, letters = deliver(tmp_path, "queue", 5 * [payload])
    logged = [each for each in caplog.messages if "see the dead letters" in each]
    assert len(letters) == 5
    assert [each.partition(" ")[0] for each in logged] == ["'m0'", "'m1'", "'m3'"]
    assert all(cause in each for each in logged)


def test_a_setting_of_the_broker_outside_the_broker_says_where_it_belongs():
    with pytest.raises(SettingsError, match=r"did you mean broker\.limits\.json_documents\?"):
        ServiceSettings(limits={"json_documents": True})


DOCTYPE = b"<!DOCTYPE payload [<!ATTLIST situation n CDATA #REQUIRED>]>"


@pytest.mark.parametrize("kind", KINDS)
def test_records_that_are_stored_with_their_whole_doctype_do_not_notify_again(tmp_path, kind, monkeypatch):
    def payloads():
        runs = FileReader.runs
        with monkeypatch.context() as patch:  # as version 0.3 reads
            patch.setattr(
                FileReader, "runs", lambda reader, *given, **more: runs(replace(reader, trims=False), *given, **more)
            )
            yield DOCTYPE + snapshot(0, ONE, TWO)
        forget_summaries(tmp_path)
        yield DOCTYPE + snapshot(1, ONE, THREE, TWO)
        yield DOCTYPE + snapshot(2, THREE, TWO, ONE)

    expected = [[DOCTYPE + ONE, DOCTYPE + TWO], [THREE], []]
    assert deliver(tmp_path, kind, payloads(), record="situation") == (expected, [])


def test_a_field_with_a_star_publishes_each_item(tmp_path):
    batch = json.dumps({"Records": [{"body": each.decode()} for each in (ONE, TWO)]}).encode()
    for kind in KINDS:
        (tmp_path / kind).mkdir()
        assert deliver(tmp_path / kind, kind, [batch], extract="/Records/*/body") == ([[ONE, TWO]], [])


def test_an_uploaded_record_has_the_id_of_its_form_with_the_whole_doctype(client):
    url, headers = "/v1/streams/s/documents", {"Content-Type": "application/xml", "Idempotency-Key": "1"}
    first = client.post(url, content=DOCTYPE + ONE, headers=headers).json()
    again, new = client.post(f"{url}?record=situation", content=DOCTYPE + snapshot(0, ONE, TWO), headers=headers).json()
    assert (again["document_id"], again["duplicate"], new["duplicate"]) == (first["document_id"], True, False)


@pytest.mark.parametrize("later", ["b", "ba", "cab"])
def test_a_folder_or_a_topic_keeps_its_names_when_the_sources_change(tmp_path, later):
    async def names(order):
        sources = [each for it in order for each in ({"kafka": it, "topic": "t"}, {"folder": tmp_path / it})]
        clusters = {name: {"bootstrap.servers": ""} for name in order}
        service = make(tmp_path, kafka=clusters, streams={"s": {"sources": sources}})
        runners = service.stages.supervisor.runners
        found = {}
        for name, topic, folder in zip(order, runners[::2], runners[1::2], strict=True):
            await topic.open()
            await topic._source._follow_topic("id")
            await folder.open()
            (record,) = topic._source._batch([Received(None, ONE, None, 0, 7)]).messages
            (file,) = [each async for batch in folder._source.batches() for each in batch.messages]
            found[name] = (record.name, file.name)
        await service.close()
        return found

    for name in "abc":
        (file := tmp_path / name / "1.xml").parent.mkdir()
        file.write_bytes(ONE)
        os.utime(file, (1, 1))
    before = asyncio.run(names("ab"))
    after = asyncio.run(names(later))
    assert before["a"] == ("t-0-7", "1.xml")
    assert before | after == after | before
    assert len({each for pair in after.values() for each in pair}) == 2 * len(later)


@pytest.mark.parametrize(
    ("later", "count"), [("cb", 2), ("ac", 2), ("cd", 2), ("bc", 2), ("abc", 3), ("cb abc", 2), ("cb abcd", 3)]
)
def test_a_folder_that_replaces_another_may_have_moved_and_publishes_nothing_twice(tmp_path, later, count):
    async def read(order):
        service = make(tmp_path, streams={"s": {"sources": [{"folder": tmp_path / it} for it in order]}})
        for runner in service.stages.supervisor.runners:
            await runner.open()
            await runner.read()
        found = len(stored(service))
        await service.close()
        return found

    for name in "abcd":
        (file := tmp_path / name / "1.xml").parent.mkdir()
        file.write_bytes(ONE)
        os.utime(file, (1, 1))
    assert [asyncio.run(read(order)) for order in ("ab", *later.split())][-1] == count


@pytest.mark.parametrize(
    ("leaving", "options"),
    [
        *product(["moved", "deleted", "forgotten"], [{}, {"record": "situation"}]),
        ("moved", {"record": "situation", "extract": "/x"}),
    ],
)
def test_a_file_under_the_name_of_a_file_that_has_left_is_new(tmp_path, leaving, options):
    (file := tmp_path / "in" / "a.xml").parent.mkdir()

    async def run():
        service = make(tmp_path, SimulatedClock())

        async def look(seconds=None, *records):
            if seconds is not None:
                payload = snapshot(0, *records)
                file.write_bytes(json.dumps({"x": payload.decode()}).encode() if "extract" in options else payload)
                os.utime(file, (seconds, seconds))
            await folder_poller(service, "s", file.parent, **options).look(restarts=True)
            return len(stored(service))

        for day in (1, 2):
            assert await look(day, ONE) == day
            if leaving == "moved":
                file.rename(file.with_name(f"done {day}.xml"))
            else:
                file.unlink()
            await look()
            if leaving == "forgotten":
                service.clock.move(timedelta(days=8))
                await look()
        assert [await look(3, ONE), await look(4, ONE), await look(5, ONE, TWO)] == [3, 3, 4]
        if not options:
            for done in file.parent.glob("done*"):
                done.unlink()
            await folder_poller(service, "s", file.parent.rename(tmp_path / "moved")).look()
            assert len(stored(service)) == 4
        await service.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    "options", [{}, {"record": "situation"}, {"record": "situation", "skip_repeated_records": True}]
)
@pytest.mark.parametrize("leaving", ["moved", "deleted", "forgotten"])
def test_a_file_that_is_restored_with_its_time_in_whole_seconds_is_not_new(tmp_path, leaving, options, monkeypatch):
    (file := tmp_path / "in" / "a.xml").parent.mkdir()
    if leaving == "forgotten":  # as in a large folder whose disk is unmounted
        monkeypatch.setattr(memory, "_MOST_GONE", 0)

    async def run():
        service = make(tmp_path)
        poller = folder_poller(service, "s", file.parent, **options)

        async def look(seconds, *records):
            file.write_bytes(snapshot(0, *records))
            os.utime(file, (seconds, seconds))
            await poller.look(restarts=seconds == 1)
            return len(stored(service))

        for seconds in (1.5, 1.5, 1):
            assert await look(seconds, ONE) == 1
            if leaving == "moved":
                file.rename(file.with_name(f"done {len(os.listdir(file.parent))}.xml"))
            else:
                file.unlink()
            await poller.look()
        assert [await look(1, ONE), await look(2, ONE, TWO)] == [1, 2]
        await service.close()

    asyncio.run(run())


def test_new_permissions_of_a_published_file_cause_no_write_and_no_problem(tmp_path, monkeypatch):
    (file := tmp_path / "in" / "a.xml").parent.mkdir()
    file.write_bytes(ONE)
    os.utime(file, (1, 1))

    def refuse(*_):
        raise PermissionError(13, "Permission denied")

    async def run():
        service = make(tmp_path)
        poller = folder_poller(service, "s", file.parent)
        await poller.look()
        await push(service, [Message(TWO, "later")])
        marks = dict(poller.memory.items)
        file.chmod(0o600)
        await poller.look()
        assert poller.memory.items == marks
        file.chmod(0)
        # The user root could still read the file.
        monkeypatch.setattr("sardonyx.service.connectors.folder.open", refuse, raising=False)
        await poller.look()
        assert (len(stored(service)), poller.memory.failures) == (2, 0)
        await service.close()

    asyncio.run(run())


@pytest.mark.parametrize("restarts", [False, True])
def test_a_file_that_is_replaced_with_equal_size_and_time_is_noticed(tmp_path, restarts):
    (file := tmp_path / "in" / "a.xml").parent.mkdir()

    async def run():
        service = make(tmp_path)
        poller = folder_poller(service, "s", file.parent)
        for payload in (ONE, TWO, TWO):
            (written := tmp_path / "next").write_bytes(payload)
            os.utime(written, (1, 1))
            written.replace(file)
            await poller.look(restarts=restarts)
        assert [service.document(each.number).payload for each in stored(service)] == [ONE, TWO]
        await service.close()

    asyncio.run(run())


@pytest.mark.parametrize("kind", ["feed", "folder"])
def test_an_empty_snapshot_after_a_full_one_is_no_reason_for_a_warning(tmp_path, kind, caplog):
    deliver(tmp_path, kind, [snapshot(0, ONE), snapshot(1)], record="situation")
    assert [each for each in caplog.messages if "no element" in each] == []


def test_an_entry_that_another_feed_stores_at_the_same_moment_is_a_duplicate(tmp_path, monkeypatch):
    async def run():
        service = make(tmp_path)
        accept = service.intake.accept

        async def after_the_other_feed(*given):
            monkeypatch.setattr(service.intake, "accept", accept)
            await other.look()
            return await accept(*given)

        async with serving() as site, aclosing(service.stages.supervisor.shared):
            for name in "ab":
                site.put(f"/{name}", rss(item("1")).replace("<channel>", f"<channel><ttl>{name}</ttl>"))
            first, other = (Poller(service, "s", FeedSettings(feed=f"{site.url}/{name}")) for name in "ab")
            monkeypatch.setattr(service.intake, "accept", after_the_other_feed)
            await first.look()
        assert (len(stored(service)), service.dead_letters()) == (1, [])
        await service.close()

    asyncio.run(run())


def test_the_error_document_of_a_feed_is_not_published(tmp_path):
    feed = rss(item("1")).encode()
    notified, _ = deliver(tmp_path, "feed", [feed, b"<error>The key has expired.</error>", feed])
    assert list(map(len, notified)) == [1, 0, 0]


@pytest.mark.parametrize("way", SNAPSHOTS)
def test_an_empty_snapshot_is_told_from_an_error_page_when_both_are_compressed(tmp_path, way):
    versions = [snapshot(0, ONE), snapshot(1), snapshot(2, ONE), b"<html/>", snapshot(3, ONE)]
    times = (int.from_bytes(b"<%c/>" % letter, "little") for letter in b"abcde")  # they look like elements
    payloads = [gzip.compress(each, mtime=time) for each, time in zip(versions, times, strict=True)]
    notified, _ = deliver(tmp_path, way.split()[0], payloads, record="situation", **SNAPSHOTS[way])
    assert notified == [[ONE], [], [ONE], [], []]


def test_equal_records_of_a_json_file_that_was_empty_are_events(tmp_path):
    def payloads():
        (other := tmp_path / "in" / "0.json").write_text(json.dumps({"x": snapshot(0, TWO).decode()}))
        os.utime(other, (0, 0))
        yield json.dumps({"x": snapshot(0).decode()}).encode()
        yield json.dumps({"x": snapshot(1, ONE, ONE).decode()}).encode()

    assert deliver(tmp_path, "folder", payloads(), record="situation", extract="/x")[0] == [[TWO], [ONE, ONE]]


def test_an_empty_polled_list_ends_a_snapshot(tmp_path):
    full = json.dumps([{"x": snapshot(0, ONE).decode()}]).encode()
    notified, _ = deliver(tmp_path, "feed", [full, full, b"[]", b"[]", full], record="situation", extract="/x")
    assert notified == [[ONE], [], [], [], [ONE]]


async def expire(service):
    service.clock.move(timedelta(days=40))
    await service.tidy()


def test_the_expired_records_of_a_json_file_do_not_notify_again_after_an_upgrade(tmp_path):
    def payloads():
        yield json.dumps({"x": snapshot(0, ONE).decode()}).encode()
        forget_summaries(tmp_path)
        sql(tmp_path / "data" / "sardonyx.db", f"UPDATE sardonyx_seen SET part = {digest_of('')}")
        yield json.dumps({"x": snapshot(1, ONE, TWO).decode()}).encode()
        yield json.dumps({"x": snapshot(2, ONE, TWO, THREE).decode()}).encode()

    notified, _ = deliver(tmp_path, "folder", payloads(), record="situation", extract="/x", after=expire)
    assert notified == [[ONE], [TWO], [THREE]]


def test_the_forgotten_records_of_unchanged_messages_do_not_notify_again_after_an_upgrade(tmp_path):
    def payloads():
        messages = [{"x": snapshot(0, each).decode()} for each in (ONE, TWO, THREE)]
        yield json.dumps(messages[:1]).encode()
        sql(tmp_path / "data" / "sardonyx.db", "DELETE FROM sardonyx_seen")
        yield json.dumps(messages[:2]).encode()
        yield json.dumps(messages).encode()

    notified, _ = deliver(tmp_path, "feed", payloads(), record="situation", extract="/x", after=expire)
    assert notified == [[ONE], [TWO], [THREE]]


def test_a_polled_list_without_events_forgets_the_records_that_it_has_long_lacked(tmp_path):
    async def run():
        service = make(tmp_path, SimulatedClock(), streams={"s": {"events": False}})
        counts = []
        async with serving() as site, aclosing(service.stages.supervisor.shared):
            poller = Poller(service, "s", FeedSettings(feed=site.url, record="situation", extract="/x"))
            for day in range(6):
                records = snapshot(day, ONE, b"<situation day='%d'/>" % day)
                site.put("/", json.dumps([{"x": records.decode()}]).encode())
                await poller.look()
                counts += sql(tmp_path / "data" / "sardonyx.db", "SELECT count(*) FROM sardonyx_seen")
                service.clock.move(timedelta(days=10))
        assert len(stored(service)) == 7
        assert len(set(counts[1:])) == 1
        await service.close()

    asyncio.run(run())
