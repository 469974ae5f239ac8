"""`GroupCommit`: who shares a transaction, and who suffers from a failure."""

import asyncio
import threading

import pytest

from sardonyx.system.group_commit import GroupCommit
from sardonyx.system.serial_thread import SerialThread


class Disk:
    """Records its groups. It fails for ever on `bad`, and once on `flaky`."""

    def __init__(self):
        self.groups, self.committed, self.is_ready = [], [], threading.Event()
        self.is_ready.set()
        self.thread = SerialThread("test")
        self.commit = GroupCommit(
            self.thread,
            self.write,
            lambda results, _: self.committed.extend(results),
            lambda error: isinstance(error, ConnectionError),
        )

    def write(self, requests):
        self.is_ready.wait()
        self.groups.append(requests)
        if "bad" in requests:
            raise ValueError("bad")
        if requests == ["flaky"] and self.groups.count(requests) == 1:
            raise ConnectionError
        return [letter for request in requests for letter in request]

    def submit(self, request):
        return self.commit.submit(request, len(request), len(request))


def test_requests_share_a_group_and_one_fails_no_other():
    async def run():
        first = await asyncio.gather(*map(disk.submit, ["ab", "c"]))
        second = await asyncio.gather(*map(disk.submit, ["d", "bad", "ef"]), return_exceptions=True)
        return first, [str(each) if isinstance(each, ValueError) else each for each in second]

    disk = Disk()
    assert asyncio.run(run()) == ([["a", "b"], ["c"]], [["d"], "bad", ["e", "f"]])
    assert disk.groups == [["ab", "c"], ["d", "bad", "ef"], ["d"], ["bad"], ["ef"]]
    assert (disk.committed, disk.commit.waiting_bytes) == (list("abcdef"), 0)


def test_a_call_keeps_its_place_among_the_requests_even_if_they_are_retried():
    async def run():
        earlier = [disk.submit("a"), disk.submit("bad")]
        call = disk.commit.call_in_turn(lambda: disk.groups.append("call"))
        disk.commit.call_in_turn(lambda: disk.groups.append("cancelled")).cancel()
        failing = disk.commit.call_in_turn(lambda: 1 / 0)
        return await asyncio.gather(*earlier, call, failing, disk.submit("b"), return_exceptions=True)

    disk = Disk()
    assert list(map(type, asyncio.run(run()))) == [list, ValueError, type(None), ZeroDivisionError, list]
    assert disk.groups == [["a", "bad"], ["a"], ["bad"], "call", ["b"]]


def test_a_single_request_is_retried_only_after_a_transient_error():
    async def run():
        assert await disk.submit("flaky") == list("flaky")
        with pytest.raises(ValueError, match="bad"):
            await disk.submit("bad")

    disk = Disk()
    asyncio.run(run())
    assert disk.groups == [["flaky"], ["flaky"], ["bad"]]


def test_a_loop_that_ends_during_a_write_does_not_block_the_next_loop():
    async def leave():
        disk.submit("a").cancel()
        await asyncio.sleep(0)

    async def come():
        answer = disk.submit("b")
        disk.is_ready.set()
        await disk.commit.drain()
        assert answer.result() == ["b"]
        disk.thread.close()
        with pytest.raises(RuntimeError, match="closed"):
            await disk.submit("c")

    disk = Disk()
    disk.is_ready.clear()
    asyncio.run(leave())
    asyncio.run(come())
    assert disk.groups == [["a"], ["b"]]
