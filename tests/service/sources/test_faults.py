"""What the service reports of a source that hangs, fails, repeats itself or breaks its contract."""

import asyncio
import threading

import pytest

from sardonyx.service.contracts import Message, MessageBatch, Source, SourceError
from sardonyx.service.intake.publisher import BusyError
from sardonyx.service.sources import runner
from tests.service.conftest import listening, make, soon
from tests.service.scripted_sources import Given, Queue, errors, ids, service_with
from tests.support.feeds import Poller, folder_poller


class Scripted(Source):
    """Each poll yields what the next function returns."""

    def __init__(self, *polls):
        self.polls, self.acknowledged = iter(polls), 0

    async def batches(self):
        yield next(self.polls)()

    async def acknowledge(self, _):
        self.acknowledged += 1


def poller_of(service, source, interval=1):
    return Poller(service, "s", Given(label="n", make=lambda _: source, interval=interval))


def metric(service, name):
    return service.stages.metrics.registry.get_sample_value(f"sardonyx_source_{name}", {"source": "n", "stream": "s"})


class Hanging(Queue):
    timeout_seconds = 0.05

    def __init__(self, *places):
        super().__init__("a")
        self.places = set(places)

    async def hang(self, place):
        if place in self.places:
            await asyncio.Event().wait()

    async def batches(self):
        try:
            await self.hang("reading")
            while True:
                yield MessageBatch([Message("<a/>", name) for name in self.waiting])
        finally:
            await self.hang("closing")

    async def acknowledge(self, batch):
        await self.hang("acknowledging")
        await super().acknowledge(batch)


@pytest.mark.parametrize("interval", [None, 1])
@pytest.mark.parametrize(
    ("places", "action"),
    [
        (["reading"], "yield a batch"),
        (["reading", "closing"], "yield a batch"),
        (["acknowledging"], "acknowledge a batch"),
        (["acknowledging", "closing"], "disconnect"),
    ],
)
def test_a_source_that_hangs_has_failed(tmp_path, caplog, monkeypatch, interval, places, action):
    monkeypatch.setattr(runner, "_CLOSE_SECONDS", 0.05)

    async def test():
        await poller_of(service := make(tmp_path), Hanging(*places), interval).look()
        assert errors(service)["n"].startswith(f"it did not {action} within 0.05 s")
        assert metric(service, "failures") == 1
        await service.close()

    asyncio.run(test())
    assert "n (stream s)" in caplog.text


def test_a_source_that_hung_is_restarted(tmp_path):
    async def test():
        async with listening(service := service_with(tmp_path, n=(source := Hanging("reading")))) as client:
            await soon(lambda: metric(service, "failures"))
            assert (await client.get("/readyz?strict=true")).status == 503
            source.places.clear()
            await soon(lambda: ids(service) == ["a"] and not metric(service, "failures"))

    asyncio.run(test())


def test_blocking_calls_that_hang_take_no_threads_from_the_service(tmp_path):
    may_end, calls = threading.Event(), []

    class Blocking(Source):
        timeout_seconds = 0.02

        async def batches(self):
            await self.in_thread(lambda: (calls.append(1), may_end.wait()))
            yield MessageBatch([Message("<a/>", "a")])

    async def test():
        poller = poller_of(service := make(tmp_path), source := Blocking())
        try:
            for _ in range(40):  # the loop's own pool has at most 32 threads
                await poller.look()
            await soon(lambda: len(calls) == 8)
            assert poller.memory.failures == 40
        finally:
            may_end.set()
        source.timeout_seconds = None
        await poller.look()
        assert ids(service) == ["a"]
        await service.close()

    asyncio.run(test())


def test_calls_that_hang_in_to_thread_stop_only_their_source(tmp_path):
    may_end, calls = threading.Event(), []

    class Blocking(Source):
        timeout_seconds = 0.02

        async def batches(self):
            await asyncio.to_thread(lambda: (calls.append(1), may_end.wait()))
            yield MessageBatch([Message("<a/>", "a")])

    class Working(Source):
        async def batches(self):
            yield MessageBatch([Message(await asyncio.to_thread(str, "<b/>"), "b")])

    async def test():
        poller = poller_of(service := make(tmp_path), source := Blocking())
        try:
            async with asyncio.timeout(60):
                while len(calls) < 32:  # the loop's own pool has no more
                    await poller.look()
                await poller.look()
                await Poller(service, "s", Given(label="other", make=lambda _: Working(), interval=1)).look()
            assert (ids(service), len(calls)) == (["b"], 32)
        finally:
            may_end.set()
        source.timeout_seconds = None
        await poller.look()
        assert (sorted(ids(service)), len(calls)) == (["a", "b"], 33)
        await service.close()

    asyncio.run(test())


def test_a_busy_service_neither_times_a_source_out_nor_exhausts_its_generator(tmp_path, monkeypatch):
    async def test():
        service, source = make(tmp_path), Scripted(lambda: MessageBatch(Message("<a/>", name) for name in "ab"))
        source.timeout_seconds = 0.01

        async def refuse(messages, *_, **__):
            monkeypatch.undo()
            await asyncio.sleep(0.05)
            raise BusyError(f"no room for {len(list(messages))}")

        monkeypatch.setattr(service.intake, "publish", refuse)
        await poller_of(service, source).look()
        assert (ids(service), errors(service)) == (["a", "b"], {"n": None})
        await service.close()

    asyncio.run(test())


def test_wrong_types_are_named_before_anything_is_published_or_acknowledged(tmp_path):
    good = [Message("<a/>", "a")]
    faults = {
        "the mark 'n' must be str, but the connector gave int": lambda: MessageBatch(good, marks={"n": 0}),
        "the key of a mark must be str": lambda: MessageBatch(good, marks={1: "a"}),
        "the mark 'n' has a NUL or a lone surrogate": lambda: MessageBatch(good, marks={"n": "\ud800"}),
        "the name of a message must be str, but the connector gave int": lambda: MessageBatch(
            [*good, Message("<a/>", 7)]
        ),
        "the payload of a message must be bytes or str": lambda: MessageBatch([Message({})]),
        "the timestamp of a message must be datetime": lambda: MessageBatch([Message("<a/>", timestamp=1.5)]),
        "each message of a batch must be Message": lambda: MessageBatch([b"<a/>"]),
        "batches must yield Batch, but the connector gave list": lambda: good,
    }

    async def test():
        poller = poller_of(service := make(tmp_path), source := Scripted(*faults.values()))
        for text in faults:
            await poller.look()
            assert errors(service)["n"].startswith(text)
        assert (ids(service), source.acknowledged, poller.memory.items) == ([], 0, {})
        await service.close()

    asyncio.run(test())


def fail():
    raise SourceError("away")


def test_a_polled_source_backs_off_but_a_folder_keeps_its_interval(tmp_path):
    async def test():
        poller = poller_of(service := make(tmp_path), Scripted(*[fail] * 5, MessageBatch, fail), 10)
        seen = [((await poller.look()).total_seconds(), metric(service, "failures")) for _ in range(7)]
        assert seen == [(10, 1), (20, 2), (40, 3), (60, 4), (60, 5), (10, 0), (10, 1)]
        folder = folder_poller(service, "s", tmp_path / "missing")
        assert [(await folder.look()).total_seconds() for _ in range(3)] == [1, 1, 1]
        assert folder.memory.failures == 3
        await service.close()

    asyncio.run(test())


def test_redeliveries_are_counted_and_not_reported(tmp_path, caplog):
    def repeat():
        return MessageBatch([Message("<a/>", name) for name in "abc"])

    async def test():
        poller = poller_of(service := make(tmp_path), Scripted(repeat, repeat, repeat))
        for _ in range(3):
            await poller.look()
        assert metric(service, "duplicates_total") == 6
        assert "duplicate" not in caplog.text
        await service.close()

    asyncio.run(test())
