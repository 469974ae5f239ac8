"""What the supervisor promises every source: acknowledgement after the commit, retries, health and isolation."""

import asyncio
import errno
import threading
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

from sardonyx.inputs.messages import Message
from sardonyx.model import DeadLetter
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.intake.publisher import BusyError
from sardonyx.service.sources import runner
from tests.service.clock import SimulatedClock
from tests.service.conftest import listening, make, soon
from tests.service.scripted_sources import Given, Queue, errors, ids, service_with
from tests.support.feeds import Poller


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


class Grouped(Queue):
    async def batches(self):
        async def fail():
            raise ConnectionError

        self.events.append("connected")
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail())
        yield MessageBatch()


class Restless(Source):
    async def batches(self):
        while True:
            yield MessageBatch()


def test_a_faulty_source_stops_no_other(tmp_path, caplog):
    retried = {
        "bug": Buggy(ZeroDivisionError("oops")),
        "cancelled": Buggy(asyncio.CancelledError()),
        "no batch": Buggy("<a/>"),
        "group": Grouped(),
        "ended": Buggy(MessageBatch()),
        "token": Buggy(SourceError("refused: amqp://me:s3cret@example.org/?password=s3cret\0")),
    }

    async def test():
        good = Queue()
        sources = {**retried, "unexplained": Unexplained(ValueError()), "restless": Restless(), "good": good}
        given = [Given(label=label, make=lambda _, source=source: source) for label, source in sources.items()]
        service = make(tmp_path, streams={"s": {"sources": [*given, Given(label="unmade", make=lambda _: {}["key"])]}})
        async with listening(service):
            await soon(lambda: all(each.events.count("connected") >= 3 for each in retried.values()))
            good.waiting.append("a")
            await soon(lambda: not good.waiting and sum(map(bool, errors(service).values())) == 8)
            return ids(service), errors(service)

    published, shown = asyncio.run(test())
    assert published == ["a"]
    assert (shown["good"], shown["bug"], shown["unmade"]) == (
        None,
        "ZeroDivisionError: the log has the details",
        "KeyError: the log has the details",
    )
    assert shown["unexplained"] == "its connector is faulty; see the log"
    assert caplog.messages.count("reading bug (stream s) failed") == 1, "one traceback for all failures in a row"
    assert "s3cret" not in caplog.text + shown["token"]


class Numbered(Source):
    """A polled source whose other side keeps no position."""

    def __init__(self, context, last):
        self.marks, self.last = context.marks, last

    async def batches(self):
        while (number := int(self.marks.get("cursor", 0)) + 1) <= self.last:
            marks = {"cursor": str(number), f"at {number}": "", f"at {number - 1}": None}
            yield MessageBatch([Message("<a/>", f"n{number}")], marks=marks)
        if self.last < 3:
            raise SourceError("come back later", timedelta(minutes=5))


def test_marks_outlive_a_failure_and_a_restart(tmp_path, caplog):
    @asynccontextmanager
    async def polling(last):
        service = make(tmp_path, SimulatedClock())
        yield service, Poller(service, "s", Given(label="n", make=lambda context: Numbered(context, last), interval=1))
        await service.close()

    async def test():
        async with polling(2) as (service, poller):
            assert await poller.look() == timedelta(minutes=5)
        async with polling(3) as (service, poller):
            assert 290 < await poller.runner.open() <= 300
            await poller.look()
            for _ in range(2):  # idle polls forget nothing
                await poller.look()
                service.clock.move(timedelta(days=8))
            await poller.look()
            await poller.runner.open()
            assert (ids(service), poller.memory.items) == (["n1", "n2", "n3"], {"cursor": "3", "at 3": ""})

    asyncio.run(test())


def test_a_backlog_of_one_connector_delays_no_other(tmp_path):
    may_end = threading.Event()

    class Slow(Source):
        def __init__(self, context):
            self.context = context

        async def batches(self):
            await self.context.work(may_end.wait)
            yield MessageBatch()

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


def test_an_empty_batch_does_not_end_a_lasting_fault(tmp_path, caplog, monkeypatch):
    caplog.set_level("INFO", "sardonyx")
    monkeypatch.setattr(runner, "_RECOVERY_SECONDS", 3600)

    class Refusing(Queue):
        async def batches(self):
            yield MessageBatch()
            if self.waiting:
                raise SourceError("refused")
            while True:
                await asyncio.sleep(0.01)
                yield MessageBatch()

    async def test():
        async with listening(service := service_with(tmp_path, queue=(queue := Refusing("a")))):
            await soon(lambda: any(each.failures >= 4 for each in service.sources()))
            assert "works again" not in caplog.text
            queue.waiting.clear()
            monkeypatch.setattr(runner, "_RECOVERY_SECONDS", 0.05)
            await soon(lambda: errors(service) == {"queue": None})

    asyncio.run(test())
    assert caplog.text.count("works again") == 1


def test_a_source_that_hangs_does_not_block_the_shutdown(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(runner, "_CLOSE_SECONDS", 0.05)

    class Hanging(Queue):
        async def batches(self):
            try:
                yield MessageBatch()
                await asyncio.Event().wait()
            finally:
                await asyncio.Event().wait()

        async def close(self):
            await asyncio.Event().wait()

    async def test():
        async with listening(service := service_with(tmp_path, queue=Hanging())):
            await soon(lambda: any(each.succeeded_at for each in service.sources()))

    asyncio.run(test())
    assert "closing queue (stream s) failed" in caplog.text


def test_the_end_of_the_supervisor_is_logged(tmp_path, caplog, monkeypatch):
    async def fail(_):
        raise MemoryError

    async def test():
        monkeypatch.setattr(runner.Runner, "run", fail)
        async with listening(service_with(tmp_path, queue=Queue())):
            await soon(lambda: "sources ended" in caplog.text)

    asyncio.run(test())


@pytest.mark.parametrize("odd", ["a\ud800", "a\0"])
def test_text_that_no_database_holds_blocks_no_batch(tmp_path, odd):
    messages = [
        Message("<a/>", "text", fault=DeadLetter("timestamp", odd)),
        Message("<a/>", "place", fault=DeadLetter("timestamp", "wrong"), place=odd),
        Message("<a/>", odd, fault=DeadLetter("timestamp", "wrong")),
        Message("<a/>", odd),
        Message("<a/>", "fine"),
    ]

    class Odd(Source):
        async def batches(self):
            yield MessageBatch(messages)

    async def test():
        service = make(tmp_path)
        await Poller(service, "s", Given(label="odd", make=lambda _: Odd(), interval=1)).look()
        assert (errors(service), ids(service), len(service.dead_letters())) == ({"odd": None}, ["fine"], 4)
        await service.close()

    asyncio.run(test())
