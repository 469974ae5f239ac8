"""What the supervisor promises every source: acknowledgement after the commit, retries, health and isolation."""

import asyncio
import errno
import threading
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

import pytest

from sardonyx.service.contracts.backoff import Backoff
from sardonyx.service.contracts.messages import Message
from sardonyx.service.contracts.sources import Batch, Source, SourceError, SourceSettings
from sardonyx.service.publishing.publisher import BusyError
from tests.service.conftest import listening, make, soon
from tests.support.feeds import Poller, stored


class Given(SourceSettings, frozen=True):
    label: str
    make: Any
    interval: float | None = None

    @property
    def name(self):
        return self.label

    @property
    def poll_seconds(self):
        return self.interval

    def source(self, context):
        return self.make(context)


class Queue(Source):
    """A pushed source that gives each message until it is acknowledged."""

    backoff = Backoff(0.01)

    def __init__(self, *names):
        self.waiting, self.events = list(names), []

    async def batches(self):
        self.events.append("connected")
        try:
            while True:
                yield Batch([Message("<a/>", name) for name in self.waiting[:1]])
                await asyncio.sleep(0.01)
        finally:
            self.events.append("disconnected")

    async def acknowledge(self, batch):
        for each in batch.messages:
            self.waiting.remove(each.name)
            self.events.append(each.name)

    async def close(self):
        self.events.append("closed")


def service_with(folder, **sources):
    given = [Given(label=label, make=lambda _, source=source: source) for label, source in sources.items()]
    return make(folder, streams={"s": {"sources": given}})


def ids(service):
    return [each.document_id for each in stored(service)]


def errors(service):
    return {each.source_id: each.error for each in service.sources()}


@pytest.mark.parametrize("error", [BusyError("busy"), OSError(errno.ENOSPC, "the disk is full")])
def test_nothing_is_acknowledged_while_the_service_takes_nothing(tmp_path, monkeypatch, error):
    """A full disk is a failure, after which the source begins again. A busy service only holds the batch back."""

    async def test():
        queue, attempts = Queue("a", "b"), []
        service = service_with(tmp_path, queue=queue)

        async def refuse(messages, *_, **__):
            attempts.append(messages[0].name)
            raise error

        monkeypatch.setattr(service.intake, "publish", refuse)
        async with listening(service) as client:
            await soon(lambda: len(attempts) >= 3)
            assert (set(attempts), queue.waiting) == ({"a"}, ["a", "b"])
            if isinstance(error, BusyError):
                assert (queue.events, errors(service)) == (["connected"], {"queue": None})
            else:
                assert queue.events[:3] == ["connected", "disconnected", "connected"]
                assert "the disk is full" in errors(service)["queue"]
                assert (await (await client.get("/readyz")).text()).startswith("ready, but a link to a source is down")
            monkeypatch.undo()
            await soon(lambda: not queue.waiting and errors(service) == {"queue": None})
            assert (ids(service), await (await client.get("/readyz?strict=true")).text()) == (["a", "b"], "ready\n")
        assert queue.events[-4:] == ["a", "b", "disconnected", "closed"]

    asyncio.run(test())


class Buggy(Queue):
    def __init__(self, fault):
        super().__init__()
        self.fault = fault

    async def batches(self):
        self.events.append("connected")
        if isinstance(self.fault, BaseException):
            raise self.fault
        yield self.fault


class Unexplained(Buggy):
    def explain(self, error):
        raise KeyError("explain")


class Restless(Source):
    async def batches(self):
        while True:
            yield Batch()


def test_a_faulty_source_stops_no_other(tmp_path, caplog):
    retried = {
        "bug": Buggy(ZeroDivisionError("oops")),
        "cancelled": Buggy(asyncio.CancelledError()),
        "no batch": Buggy("<a/>"),
        "ended": Buggy(Batch()),
        "token": Buggy(SourceError("refused: https://example.org/?password=s3cret\0")),
    }

    async def test():
        good = Queue()
        sources = {**retried, "unexplained": Unexplained(ValueError()), "restless": Restless(), "good": good}
        given = [Given(label=label, make=lambda _, source=source: source) for label, source in sources.items()]
        service = make(tmp_path, streams={"s": {"sources": [*given, Given(label="unmade", make=lambda _: {}["key"])]}})
        async with listening(service):
            await soon(lambda: all(each.events.count("connected") >= 3 for each in retried.values()))
            good.waiting.append("a")
            await soon(lambda: not good.waiting and sum(map(bool, errors(service).values())) == 7)
            return ids(service), errors(service)

    published, shown = asyncio.run(test())
    assert published == ["a"]
    assert (shown["good"], shown["bug"], shown["unmade"]) == (None, "ZeroDivisionError: oops", "KeyError: 'key'")
    assert shown["unexplained"] == "its connector is faulty; see the log"
    assert caplog.messages.count("reading bug failed") == 1, "one traceback for all failures in a row"
    assert "s3cret" not in caplog.text + shown["token"]


class Numbered(Source):
    """A polled source whose other side keeps no position."""

    def __init__(self, context, last):
        self.context, self.last = context, last

    async def batches(self):
        for number in range(int(self.context.marks.get("cursor", 0)) + 1, self.last + 1):
            yield Batch([Message("<a/>", f"n{number}")], marks={"cursor": str(number)})
        raise SourceError("come back later", timedelta(minutes=5))


def test_marks_outlive_a_failure_and_a_restart(tmp_path, caplog):
    @asynccontextmanager
    async def polling(last):
        service = make(tmp_path)
        yield service, Poller(service, "s", Given(label="n", make=lambda context: Numbered(context, last), interval=1))
        await service.close()

    async def test():
        async with polling(2) as (service, poller):
            assert await poller.look() == timedelta(minutes=5)
        async with polling(3) as (service, poller):
            assert 290 < await poller.runner.open() <= 300
            await poller.look()
            assert (ids(service), poller.memory.items) == (["n1", "n2", "n3"], {"cursor": "3"})

    asyncio.run(test())
    assert "duplicates dropped" not in caplog.text


def test_duplicates_of_a_pushed_source_are_logged(tmp_path, caplog):
    async def test():
        queue = Queue("a", "a")
        async with listening(service := service_with(tmp_path, queue=queue)):
            await soon(lambda: not queue.waiting)
            assert ids(service) == ["a"]

    asyncio.run(test())
    assert "queue: duplicates dropped: 1." in caplog.text


def test_a_backlog_of_one_connector_delays_no_other(tmp_path):
    may_end = threading.Event()

    class Slow(Source):
        def __init__(self, context):
            self.context = context

        async def batches(self):
            await self.context.work(may_end.wait)
            yield Batch()

    async def test():
        (tmp_path / "in").mkdir()
        slow = [Given(label=f"slow {number}", make=Slow, interval=1) for number in range(8)]
        service = make(tmp_path, streams={"s": {"sources": [*slow, {"folder": tmp_path / "in"}]}})
        async with listening(service):
            try:
                (tmp_path / "in" / "a.xml").write_text("<a/>")
                await soon(lambda: ids(service) == ["a.xml"])
            finally:
                may_end.set()

    asyncio.run(test())
