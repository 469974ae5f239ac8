"""Sources take documents out of JSON messages, and follow their links."""

import asyncio
import gzip
import json
from contextlib import aclosing, asynccontextmanager

import pytest

from sardonyx.errors import InvalidFieldError, SettingsError
from sardonyx.inputs.messages import Message
from sardonyx.service import ServiceSettings
from sardonyx.service.connectors.feed.numbered import NumberedSettings
from sardonyx.service.connectors.feed.source import FeedSettings
from sardonyx.service.contracts.sources import MessageBatch, Source
from sardonyx.service.sources import links
from sardonyx.system.backoff import Backoff
from tests.service.conftest import make, soon
from tests.service.records import KINDS, ONE, THREE, TWO, QueueSettings, announcement, deliver, shown, snapshot
from tests.support.databases import sql
from tests.support.feeds import Poller, serving, stored


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(links, "_BACKOFF", Backoff(0.01))


def holding(document, **others):
    return json.dumps({"xml": document.decode(), **others}).encode()


class Queue(Source):
    """Yields its messages until they are acknowledged."""

    def __init__(self):
        self.waiting = []

    async def batches(self):
        yield MessageBatch([Message(each, f"m{number}") for number, each in enumerate(self.waiting)])

    async def acknowledge(self, _batch):
        self.waiting = []


class Following:
    """A service with a queue of announcements, and the site that they link to."""

    def __init__(self, service, site, options):
        self.service, self.site, self.queue = service, site, (queue := Queue())

        class Settings(QueueSettings, frozen=True):
            def source(self, _context):
                return queue

        self._poller = Poller(service, "s", Settings(**options))

    async def send(self, *messages):
        self.queue.waiting += messages
        await self._poller.look()

    def file(self, name, content=None, status=200, **headers):
        """Serve a file, and return its announcement."""
        content = content or f"<{name}/>".encode()
        self.site.put(f"/data/{name}", content, status, **headers)
        return announcement(f"{self.site.url}/data/{name}", content)

    def documents(self):
        return [self.service.document(each.number).payload for each in stored(self.service)]

    def letters(self):
        return self.service.dead_letters()[::-1]

    def requests(self, name):
        return sum(path == f"/data/{name}" for path, _ in self.site.asked)


@asynccontextmanager
async def following(folder, prefix="http://127.0.0.1:{port}/data", settings=None, **options):
    service = make(folder, allowed_networks=[], **settings or {})
    async with serving() as site, aclosing(service.stages.supervisor.shared):
        prefixes = [prefix.format(port=site.url.rpartition(":")[2])]
        yield Following(service, site, {"extract": "wis2", "link_prefixes": prefixes, **options})
    await service.close()


@pytest.mark.parametrize("kind", KINDS)
def test_every_source_extracts_and_then_splits(tmp_path, kind):
    versions = [(ONE, TWO), (THREE, ONE)]
    payloads = [gzip.compress(holding(snapshot(minute, *records))) for minute, records in enumerate(versions)]
    assert deliver(tmp_path, kind, payloads, extract="/xml", record="situation") == ([[ONE, TWO], [THREE]], [])


def test_a_polled_document_is_published_when_it_changes_and_not_when_its_message_does(tmp_path):
    payloads = [holding(each, time=minute) for minute, each in enumerate([ONE, ONE, TWO, ONE])]
    assert deliver(tmp_path, "feed", payloads, extract="/xml") == ([[ONE], [], [TWO], [ONE]], [])


def test_of_a_polled_list_only_the_new_messages_are_published(tmp_path):
    payloads = [b"[%s, {}]" % b",".join(map(holding, each)) for each in ([ONE, TWO], [THREE, ONE])]
    assert deliver(tmp_path, "feed", payloads, extract="/xml") == ([[ONE, TWO], [THREE]], ["source"])


@pytest.mark.parametrize("form", [b"%s", b"[%s]"])
def test_a_polled_link_that_is_signed_anew_does_not_repeat_its_file(tmp_path, form):
    async def test():
        async with following(tmp_path) as it:
            url = it.site.url
            poller = Poller(it.service, "s", FeedSettings(feed=f"{url}/latest", extract="/xml", link_prefixes=[url]))
            for minute, content in enumerate([ONE, ONE, TWO, TWO, ONE, ONE]):
                it.file(f"signed{minute}", content)
                it.site.put("/latest", form % holding(f"{url}/data/signed{minute}".encode()))
                await poller.look()
            assert (it.documents(), it.letters()) == ([ONE, TWO, ONE], [])

    asyncio.run(test())


LISTS = {
    "a record changes back": ["a12 m3", "b2 m3", "c12 m3", "a12 m3"],
    "a link returns": ["a12 m3", "b2 m3", "a12 m3", "a12 m3"],
    "a link leaves and returns": ["a1 m23", "m23", "a1 m23", "a1 m23"],
    "a record moves to another file": ["a12 m3", "a12 n", "b21 m3", "b21 c3"],
}


@pytest.mark.parametrize("case", LISTS)
def test_the_records_behind_the_links_of_a_polled_list_are_one_snapshot(tmp_path, case):
    """The digits in the name of a file are its records. The source starts anew for each poll."""
    records = dict(zip("123", (ONE, TWO, THREE), strict=True))

    async def test():
        async with following(tmp_path) as it:
            url = it.site.url
            settings = FeedSettings(feed=f"{url}/latest", extract="/xml", link_prefixes=[url], record="situation")
            for names in map(str.split, LISTS[case]):
                for name in names:
                    it.file(name, snapshot(0, *map(records.get, name[1:])))
                it.site.put("/latest", json.dumps([{"xml": f"{url}/data/{name}"} for name in names]).encode())
                await Poller(it.service, "s", settings).look(restarts=True)
            assert it.documents() == [ONE, TWO, THREE, THREE if "moves" in case else ONE]
            assert it.requests("m23") <= 1

    asyncio.run(test())


@pytest.mark.parametrize("record", [None, "situation"])
def test_the_files_of_a_polled_list_do_not_notify_again_after_an_upgrade(tmp_path, record, monkeypatch):
    async def test():
        async with following(tmp_path) as it:
            url = it.site.url
            settings = FeedSettings(feed=f"{url}/latest", extract="/xml", link_prefixes=[url], record=record)
            files = {"a": ONE, "b": TWO, "c": THREE}
            for poll, names in enumerate((["a1"], ["a1", "b1"], ["a2", "b2", "c2"])):
                for name in names:
                    it.file(name, files[name[0]])
                it.site.put("/latest", json.dumps([{"xml": f"{url}/data/{name}"} for name in names]).encode())
                with monkeypatch.context() as patch:
                    if not poll:  # ids had the whole URL
                        patch.setattr("sardonyx.service.connectors.feed.source.shown_url", str)
                    await Poller(it.service, "s", settings).look(restarts=True)
                if not poll:
                    sql(tmp_path / "data" / "sardonyx.db", "DELETE FROM sardonyx_seen")
            assert it.documents() == [ONE, TWO, THREE]

    asyncio.run(test())


def test_numbered_files_are_waited_for_and_their_links_are_followed(tmp_path):
    async def test():
        async with following(tmp_path) as it:
            url, it.site.pages["/data/a"] = it.site.url, (200, b"<a/>", {})
            options = {"extract": "/xml", "link_prefixes": [url], "headers": {"X-Key": "secret"}}
            poller = Poller(it.service, "s", NumberedSettings(numbered=url + "/{n}", first=1, **options))
            for missing, published in ((-1, []), (None, [b"<a/>"])):
                it.site.put("/1", holding(f"{url}/data/a".encode())[:missing])
                await poller.look()
                assert (it.documents(), it.letters()) == (published, [])
            assert "X-Key" not in it.site.headers[it.site.asked.index(("/data/a", 200))]

    asyncio.run(test())


def test_files_keep_their_order_and_a_redelivery_or_another_cache_repeats_nothing(tmp_path):
    async def test():
        async with following(tmp_path) as it:
            messages = [it.file(f"a{number}") for number in range(20)]
            messages += [it.file("packed", gzip.compress(b"<packed/>"))]
            messages += [it.file("latin", "<ö/>".encode("latin-1"), Content_Type="text/xml; charset=ISO-8859-1")]
            await it.send(*messages)
            it.file("copy", b"<a0/>")
            await it.send(*reversed(messages), announcement(f"{it.site.url}/data/copy", name="a0"))
            assert it.documents() == [*(b"<a%d/>" % number for number in range(20)), b"<packed/>", "<ö/>".encode()]
            assert (stored(it.service)[0].document_id, it.letters()) == ("a0@T1", [])

    asyncio.run(test())


def test_a_failing_cache_holds_nothing_up_if_another_has_the_file(tmp_path):
    async def test():
        async with following(tmp_path, link_retry_seconds=5) as it:
            url = it.site.url
            it.file("broken", status=503)
            broken, unlisted = (announcement(f"{url}/{path}", b"<a/>", "a") for path in ("data/broken", "unlisted"))
            await it.send(broken, unlisted, it.file("b"), first := it.file("a"))
            await it.send(broken, unlisted, first)
            assert (it.documents(), it.letters(), it.requests("a")) == ([b"<a/>", b"<b/>"], [], 1)
            it.file("corrected", b"<new/>")
            await it.send(announcement(f"{url}/data/corrected", b"<new/>", "a"))
            assert it.documents()[2:] == [b"<new/>"]

    asyncio.run(test())


def test_a_file_is_fetched_again_if_its_commit_has_failed(tmp_path, monkeypatch):
    async def fail(*_arguments, **_options):
        raise OSError("the disk is full")

    async def test():
        async with following(tmp_path) as it:
            with monkeypatch.context() as patch:
                patch.setattr(it.service.stages.intake, "publish", fail)
                await it.send(it.file("a"))
            await it.send()
            assert (it.documents(), it.requests("a")) == ([b"<a/>"], 2)

    asyncio.run(test())


def test_a_message_is_not_acknowledged_while_its_server_fails(tmp_path):
    async def test():
        async with following(tmp_path) as it:
            sending = asyncio.create_task(it.send(it.file("a", status=503), it.file("b")))
            await soon(lambda: it.requests("a") > 4)
            assert (len(it.queue.waiting), it.documents(), it.letters()) == (2, [], [])
            assert "a download is tried again" in shown(it.service)
            it.file("a")
            await sending
            assert (it.queue.waiting, it.documents()) == ([], [b"<a/>", b"<b/>"])
            assert it.service.sources()[0].error is None

    asyncio.run(test())


def test_a_server_that_stays_away_is_waited_for_once_and_its_dead_letters_can_be_retried(tmp_path):
    async def test():
        async with following(tmp_path, link_retry_seconds=1) as it:
            await it.send(first := it.file("a", status=500, Retry_After="3600"), it.file("b"))
            await it.send(it.file("c", status=500))
            assert (it.documents(), it.requests("a")) == ([b"<b/>"], 2)
            assert it.requests("c") == 3
            letter, other = it.letters()
            assert letter.message == f"queue: {it.site.url}/data/a returned 500 Internal Server Error"
            assert "returned 500" in (await it.service.replay(letter.number)).refused.message
            assert it.letters() == [letter, other]
            it.file("a")
            assert (await it.service.replay(letter.number)).document_id == "a@T1"
            await it.send(first, it.file("c"))
            assert (it.documents(), it.letters()) == ([b"<b/>", b"<a/>", b"<c/>"], [other])
            with pytest.raises(InvalidFieldError, match="no document that is new"):
                await it.service.replay(other.number)

    asyncio.run(test())


def test_a_permanent_failure_is_a_dead_letter_and_no_request_leaves_the_prefix(tmp_path):
    async def test():
        async with following(tmp_path, settings={"broker": {"limits": {"document_bytes": 1000}}}) as it:
            url, outside = it.site.url, "is not below any of the source's link_prefixes"
            it.site.put("/private", "<private/>")
            cases = {
                it.file("forbidden", status=403): "returned 403",
                announcement(f"{url}/data/missing"): "returned 404",
                it.file("changed", b"<old/>"): "does not have the sha512 checksum",
                it.file("large", b"<a>%s</a>" % (b" " * 1000)): "has more than 1,000 bytes",
                it.file("moved", status=302, Location="/private"): outside,
                b"<xml/>": "not valid JSON",
            }
            paths = ["private", "database", "data/../private", "data/%2e%2e/private", "data/..%2Fprivate", "data/..;/x"]
            cases |= {announcement(f"{url}/{path}", name=path): outside for path in paths}
            cases |= {announcement(url.replace("//", "//me:secret@") + "/data/x"): outside}
            cases |= {announcement(url.replace("http", "ftp") + "/data/y"): outside}
            it.file("changed", b"<new/>")
            await it.send(*cases, it.file("good"))
            assert it.documents() == [b"<good/>"]
            for letter, said in zip(it.letters(), cases.values(), strict=True):
                assert said in letter.message
                assert "secret" not in letter.message
            counts = {"forbidden": 1, "missing": 3, "changed": 3, "large": 1, "moved": 1, "good": 1}
            assert {name: it.requests(name) for name in counts} == counts
            assert len(it.site.asked) == sum(counts.values())

    asyncio.run(test())


def test_a_listed_name_must_not_lead_to_an_internal_address(tmp_path, monkeypatch):
    async def resolve(_self, host, port=0, family=0):
        return [{"hostname": host, "host": "127.0.0.1", "port": port, "family": 2, "proto": 0, "flags": 0}]

    monkeypatch.setattr("sardonyx.service.resolver.Resolver.resolve", resolve)

    async def test():
        async with following(tmp_path, "http://files.example:{port}/") as it:
            await it.send(it.file("a").replace(b"127.0.0.1", b"files.example"))
            assert "127.0.0.1 is an internal address" in it.letters()[0].message
            assert not it.site.asked

    asyncio.run(test())


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"extract": "wis2"}, "needs link_prefixes"),
        ({"extract": "bytes"}, "path of a field"),
        ({"link_prefixes": ["https://example.org"]}, "link_prefixes needs extract"),
        ({"extract": "wis2", "link_prefixes": ["https://"]}, "must be like"),
        ({"extract": "wis2", "link_prefixes": ["https://*.example.org"]}, "without a wildcard"),
    ],
)
def test_wrong_settings_are_refused(options, said):
    with pytest.raises(SettingsError, match=said):
        ServiceSettings(streams={"s": {"sources": [{"folder": "in", **options}]}})
