"""Polling many feeds of one host, and repairing feeds of growing size."""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from aiohttp import web
from aiohttp.test_utils import RawTestServer

from benchmarks.measure import Figure
from benchmarks.service import ServiceProcess
from sardonyx.inputs.feeds import read_feed

__all__ = ["run"]


def _feed(name: str, entries: int, title: str = "News") -> bytes:
    items = "".join(f"<item><guid>{name}/{number}</guid><title>{title}</title></item>" for number in range(entries))
    return f"<rss><channel>{items}</channel></rss>".encode()


async def _poll(folder: Path, feeds: int) -> list[Figure]:
    """Until each feed has had a conditional request, which follows the publication of its entries."""
    by_second: Counter[int] = Counter()
    unchanged: set[str] = set()

    async def answer(request: web.BaseRequest) -> web.Response:
        by_second[int(time.monotonic())] += 1
        if "If-None-Match" in request.headers:
            unchanged.add(request.path)
            return web.Response(status=304)
        return web.Response(body=_feed(request.path, 5), headers={"ETag": '"1"'})

    threads = 0
    async with RawTestServer(answer) as server, asyncio.timeout(feeds):
        sources = [{"feed": f"http://localhost:{server.port}/{n}", "every_seconds": feeds / 40} for n in range(feeds)]
        streams = {"news": {"profile": "rss", "sources": sources}}
        with closing(await asyncio.to_thread(ServiceProcess, folder, sys.executable, streams=streams)) as service:
            before = service.cpu_seconds()
            while len(unchanged) < feeds:
                threads = max(threads, len(os.listdir(f"/proc/{service.process.pid}/task")))
                await asyncio.sleep(0.1)
            title = f"polling {feeds:,} feeds"
            return [
                Figure(title, "threads at the peak", threads, "threads", 49),
                Figure(title, "CPU time of two rounds", service.cpu_seconds() - before, "s"),
                Figure(title, "memory", service.memory_bytes() / 1e6, "MB"),
                Figure(title, "requests in the busiest second (40 if even)", max(by_second.values()), "requests"),
            ]


def run(full: bool) -> Iterator[Figure]:
    """Threads, CPU time and bursts of polling; the CPU time of repair."""
    with tempfile.TemporaryDirectory() as folder:
        yield from asyncio.run(_poll(Path(folder), 5000 if full else 1000))
    for entries in (1000, 10_000):
        payload = _feed("broken", entries, "Q&A at the caf&eacute;<br>" + "and more. " * 100)
        began = time.process_time()
        feed = read_feed(payload)
        assert feed is not None
        assert sum(1 for _ in feed.entries()) == entries
        rate = len(payload) / 1e6 / (time.process_time() - began)
        yield Figure("repairing and splitting a feed", f"{entries:,} broken entries", rate, "MB/s")
