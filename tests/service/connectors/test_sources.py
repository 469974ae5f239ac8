"""Feeds and folders: everything new is published once, and nothing half."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from sardonyx import Subscription
from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.connectors import folder as folders
from sardonyx.service.connectors.feed import source as feeds
from sardonyx.service.sources.memory import Memory
from sardonyx.store import tables
from sardonyx.store.sources import save
from tests.service.clock import SimulatedClock
from tests.service.conftest import make, soon
from tests.support.feeds import Poller, Site, folder_poller, item, rss, run, stored

CAP = Profile.load("cap")
STORM = CAP.sample("storm.xml")


def test_each_entry_is_published_once_and_again_when_it_changes(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        service.register(Subscription("copied", "/rss/channel[title = 'News']/item[title = 'B']", stream="s"))
        site.put("/feed", rss(item("2", "B"), item("1")), ETag='"1"')
        assert (await reader.look()).total_seconds() == 60
        assert [each.document_id.partition("#")[0] for each in stored(service)] == ["1", "2"]
        assert [each.notifications for each in stored(service)] == [0, 1]
        await reader.look()
        assert site.asked == [("/feed", 200), ("/feed", 304)]
        # What stands around the entries changed, and one entry.
        site.put("/feed", rss(item("3"), item("2", "B"), item("1", "new"), title="Others"), ETag='"2"')
        await reader.look()
        assert [each.document_id.partition("#")[0] for each in stored(service)] == ["1", "2", "1", "3"]
        # Another process goes on with what this one knows.
        again = Memory(service.store, service.clock, reader.memory.source_id, "s")
        assert (again.items, again.etag) == (reader.memory.items, '"2"')

    run(tmp_path, test)


def test_what_was_published_before_a_crash_is_not_published_again(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("1"), item("2")), ETag='"1"')
        await reader.look()
        reader.memory.items, reader.memory.etag = {}, None
        site.put("/feed", rss(item("1"), item("2"), item("3"), title="Others"))
        await reader.look()
        assert [each.document_id.partition("#")[0] for each in stored(service)] == ["2", "1", "3"]

    run(tmp_path, test)


def test_entries_of_feeds_in_other_encodings_keep_their_letters(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        service.register(Subscription("ä", "//item[title = 'Flut am Höllbach']", stream="s"))
        feed = "<?xml version='1.0' encoding='iso-8859-1'?>" + rss(item("1", "Flut am Höllbach"))
        site.put("/feed", feed.encode("iso-8859-1"))
        await reader.look()
        (entry,) = stored(service)
        assert entry.notifications == 1
        assert service.explain("ä", entry.number).matched

    run(tmp_path, test)


def test_alerts_behind_the_links_of_a_feed_are_the_documents(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("b", link="/gone.xml"), item("a", link="alerts/storm.xml")), ETag='"1"')
        site.put("/alerts/storm.xml", STORM, Content_Type="application/cap+xml")
        await reader.look()
        (alert,) = stored(service)
        assert alert.document_id == "morven-2026-0412"
        assert alert.timestamp is not None
        (state,) = service.sources()
        assert state.error is not None
        assert "gone.xml returned 404" in state.error
        # It is tried again, less and less often; an alert that was published is not fetched again.
        site.put("/gone.xml", STORM.replace(b"Shelter", b"Monitor"), Content_Type="application/cap+xml")
        await reader.look()
        await reader.look()
        assert [path for path, _ in site.asked] == ["/feed", "/alerts/storm.xml", "/gone.xml"] + ["/feed"] * 2 + [
            "/gone.xml"
        ]
        # The same identifier with another content is another document, and not lost.
        first, second = stored(service)
        assert second.document_id.startswith(f"{first.document_id}#")
        assert service.sources()[0].error is None

    run(tmp_path, test, "cap")


def test_an_entry_whose_link_is_none_keeps_back_no_other(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("b", link="http://[b"), item("a", link="/a.xml")))
        site.put("/a.xml", STORM, Content_Type="application/cap+xml")
        await reader.look()
        assert len(stored(service)) == 1
        assert "'http://[b' is not a valid link" in (service.sources()[0].error or "")

    run(tmp_path, test, "cap")


def test_links_to_pages_for_people_are_told_and_not_published(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("a", link="/a.html")))
        site.put("/a.html", "<!doctype html><p>Hello", Content_Type="text/html; charset=utf-8")
        await reader.look()
        assert stored(service) == []
        assert "give the stream the profile rss or atom" in (service.sources()[0].error or "")

    run(tmp_path, test, "cap")


def test_a_url_may_lead_to_the_document_itself(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", STORM)
        await reader.look()
        await reader.look()
        assert [each.document_id for each in stored(service)] == ["morven-2026-0412"]

    run(tmp_path, test, "cap")


def test_a_url_that_returns_to_what_it_said_is_published_again(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        for state in ("calm", "alarm", "calm", "alarm", "alarm", "calm"):
            site.put("/feed", f"<state>{state}</state>")
            await reader.look()
        payloads = [service.document(each.number).payload for each in stored(service)]
        assert payloads == [f"<state>{said}</state>".encode() for said in ("calm", "alarm", "calm", "alarm", "calm")]

    run(tmp_path, test)


def test_a_feed_that_is_empty_for_a_while_repeats_nothing(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("1"), item("2")))
        await reader.look()
        site.put("/feed", rss())
        await reader.look()
        # The service has deleted the old documents, and another process goes on.
        with service.store.writing() as connection:
            connection.execute(sa.delete(tables.document))
        await reader.runner.open()
        assert reader.memory.present == {}
        site.put("/feed", rss(item("1"), item("2"), item("3")))
        await reader.look()
        assert [each.document_id.partition("#")[0] for each in stored(service)] == ["3"]
        assert len(reader.memory.present) == 3

    run(tmp_path, test)


def test_an_alert_that_its_publisher_repairs_is_published(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feeds, "_REPAIRS", 2)

    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("a", link="/storm.xml"), item("b", link="/broken.xml")))
        for path in ("/storm.xml", "/broken.xml"):
            site.put(path, STORM[:900], Content_Type="application/cap+xml")
        await reader.look()
        assert "broken.xml cannot be read, and is fetched again" in (service.sources()[0].error or "")
        site.put("/storm.xml", STORM, Content_Type="application/cap+xml")
        for _ in range(6):
            await reader.look()
        assert [each.document_id for each in stored(service)] == ["morven-2026-0412"]
        (letter,) = service.dead_letters()
        assert (letter.kind, letter.document_id) == ("not_well_formed", f"{reader.memory.source_id[:-5]}/broken.xml")

    run(tmp_path, test, "cap")


def test_a_source_goes_on_after_its_memory_could_not_be_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "in"
    folder.mkdir()
    (folder / "a.xml").write_text("<a/>")
    old(folder / "a.xml")
    keep, failures = Memory.keep, iter([OSError("disk full"), OSError("disk full")])

    def fail_at_first(memory: Memory, *given: Any, **more: Any) -> None:
        if (failure := next(failures, None)) is not None:
            raise failure
        keep(memory, *given, **more)

    monkeypatch.setattr(Memory, "keep", fail_at_first)
    monkeypatch.setattr(folders.FolderSettings, "poll_seconds", 0.01)

    async def go() -> None:
        service = Service(ServiceSettings(data=tmp_path / "data", streams={"s": {"sources": [{"folder": folder}]}}))
        reading = asyncio.create_task(service.stages.supervisor.run())
        await soon(lambda: service.sources() and service.sources()[0].succeeded_at)
        assert [each.document_id for each in stored(service)] == ["a.xml"]
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)
        await service.close()

    asyncio.run(go())


def test_a_server_in_trouble_is_left_alone_longer_and_longer(tmp_path: Path) -> None:
    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", "", 500)
        waits = [(await reader.look()).total_seconds() for _ in range(3)]
        assert 96 <= waits[0] <= 144 < 192 <= waits[1] <= 288 < 384 <= waits[2] <= 576
        site.put("/feed", "", 503, Retry_After="7200")
        assert (await reader.look()).total_seconds() == 7200
        site.put("/feed", "<rss><channel>")
        await reader.look()
        assert "cannot be read" in (service.sources()[0].error or "")
        site.put("/feed", rss(item("1")))
        assert (await reader.look()).total_seconds() == 60
        assert service.sources()[0].error is None
        assert len(stored(service)) == 1

    run(tmp_path, test)


def test_a_clock_that_was_set_back_stops_no_feed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a failure and a restart it waits as long as was meant, and not until the former time comes again."""

    class Slept(BaseException):
        pass

    async def sleep(seconds: float) -> None:
        raise Slept(seconds)

    async def test(service: Service, reader: Poller, _site: Site) -> None:
        checked_at = service.clock.now() + timedelta(hours=1)
        state = {"failures": 1, "checked_at": checked_at, "due_at": checked_at + timedelta(seconds=60)}
        await reader.runner.open()
        save(service.store, reader.runner.name, "s", state, {}, ())
        with monkeypatch.context() as patch, pytest.raises(Slept) as slept:
            patch.setattr(asyncio, "sleep", sleep)
            await reader.runner.run()
        assert slept.value.args == (60,)

    run(tmp_path, test)


def test_feeds_of_internal_networks_are_refused_unless_allowed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    look_up = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest: look_up("127.0.0.1", *rest))

    async def test(service: Service, reader: Poller, site: Site) -> None:
        site.put("/feed", rss(item("1")))
        await reader.look()
        assert site.asked == []
        assert "internal address" in (service.sources()[0].error or "")

    run(tmp_path, test, host="intranet.test")


@contextmanager
def watched(tmp_path: Path) -> Iterator[tuple[Path, Callable[[], list[str]]]]:
    """A folder, and a function that looks at it and names all documents so far."""
    folder = tmp_path / "in"
    folder.mkdir()
    service = Service(ServiceSettings(data=tmp_path / "data", streams={"s": {"profile": "cap"}}))
    reader = folder_poller(service, "s", folder)
    with asyncio.Runner() as runner:

        def look() -> list[str]:
            runner.run(reader.look())
            return [each.document_id for each in stored(service)]

        yield folder, look
        runner.run(service.close())


def old(path: Path, seconds: float = 10) -> None:
    moment = path.stat().st_mtime - seconds
    os.utime(path, (moment, moment))


def test_files_are_published_when_they_are_complete(tmp_path: Path) -> None:
    with watched(tmp_path) as (folder, look):
        (folder / "storm.xml").write_bytes(STORM[:900])
        (folder / ".hidden.xml").write_bytes(STORM)
        assert look() == []
        assert look() == []
        (folder / "storm.xml").write_bytes(STORM)
        assert look() == [], "it was written a moment ago"
        assert look() == ["morven-2026-0412"]
        assert look() == ["morven-2026-0412"]
        (folder / "below").mkdir()
        (folder / "below" / "other.xml").write_text("<other/>")
        old(folder / "below" / "other.xml")
        assert look() == ["morven-2026-0412", "below/other.xml"]


def test_a_file_that_stays_broken_is_a_dead_letter(tmp_path: Path) -> None:
    with watched(tmp_path) as (folder, look):
        (folder / "broken.xml").write_bytes(STORM[:900])
        old(folder / "broken.xml", 100)
        assert look() == []
        again = Service(ServiceSettings(data=tmp_path / "data"))
        (letter,) = again.dead_letters()
        assert (letter.document_id, letter.kind) == ("broken.xml", "not_well_formed")
        again.store.close()


def test_a_file_that_cannot_be_read_keeps_back_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(path: str, mode: str) -> object:
        if path.endswith("a.xml"):
            raise PermissionError(errno.EACCES, "Permission denied", path)
        return open(path, mode)

    with watched(tmp_path) as (folder, look):
        for name in ("a.xml", "b.xml"):
            (folder / name).write_text("<a/>")
            old(folder / name)
        monkeypatch.setattr(folders, "open", refuse, raising=False)
        assert look() == ["b.xml"]
        assert "(stream s) is failing: " in caplog.text
        monkeypatch.undo()
        assert look() == ["b.xml", "a.xml"]


def test_a_folder_that_is_away_for_a_while_loses_and_doubles_nothing(tmp_path: Path) -> None:
    with watched(tmp_path) as (folder, look):
        (folder / "storm.xml").write_bytes(STORM)
        old(folder / "storm.xml")
        assert look() == ["morven-2026-0412"]
        folder.rename(tmp_path / "away")
        assert look() == ["morven-2026-0412"]
        (tmp_path / "away").rename(folder)
        (folder / "flood.xml").write_bytes(CAP.sample("flood.xml"))
        old(folder / "flood.xml")
        assert look() == ["morven-2026-0412", "urn:oid:2.49.0.0.999.0.2026.5.3.18.30.7"]


def test_a_file_that_returns_to_what_it_said_is_published_again(tmp_path: Path) -> None:
    with watched(tmp_path) as (folder, look):
        status = folder / "status.xml"
        for seconds, state in enumerate(("calm", "alarm", "calm", "calm", "alarm")):
            status.write_text(f"<{state}/>")
            old(status, 100 - seconds)
            look()
        status.unlink()
        look()
        status.write_text("<calm/>")
        old(status, 50)
        assert [each.partition("#")[0] for each in look()] == ["status.xml"] * 5
        (folder / "other").mkdir()
        old(status.rename(folder / "other" / "status.xml"))
        assert len(look()) == 6


def test_a_file_that_is_moved_is_not_published_again(tmp_path: Path) -> None:
    with watched(tmp_path) as (folder, look):

        def write(name: str, text: str, seconds: int = 1) -> None:
            (folder / name).write_text(text)
            os.utime(folder / name, (seconds, seconds))

        (folder / "done").mkdir()
        write("a", "<a/>")
        assert look() == ["a"]
        (folder / "a").rename(folder / "done" / "a")
        write("a", "<b/>", 2)
        assert len(look()) == 2, "only the file that has taken its name"
        (folder / "a").rename(tmp_path / "unlisted")
        look()
        (folder / "done" / "a").rename(folder / "older")
        (tmp_path / "unlisted").rename(folder / "done" / "a")
        assert len(look()) == 2
        write("copy", "<a/>")
        assert look()[2:] == ["copy"]
        (folder / "copy").unlink()
        write("other content", "<c/>")
        write("other time", "<a/>", 3)
        assert sorted(look()[3:]) == ["other content", "other time"]


def test_an_equal_file_long_after_a_removal_is_new(tmp_path: Path) -> None:
    service = make(tmp_path, clock := SimulatedClock())
    (folder := tmp_path / "in").mkdir()
    reader = folder_poller(service, "s", folder)

    async def arrive_and_go() -> None:
        for name in ("monday", "tuesday"):
            (folder / name).write_text("<ping/>")
            os.utime(folder / name, (1, 1))
            await reader.look()
            (folder / name).unlink()
            await reader.look()
            clock.move(timedelta(days=1))
        assert [each.document_id for each in stored(service)] == ["monday", "tuesday"]
        await service.close()

    asyncio.run(arrive_and_go())
