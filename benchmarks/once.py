"""What `once_per` adds to the CPU time of publishing, with a million live keys."""

from __future__ import annotations

import asyncio
import json
import sqlite3
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, closing
from functools import partial
from pathlib import Path

from benchmarks.data import alerts
from benchmarks.endpoints import Installation, interleaved_ms
from benchmarks.measure import Figure, median_ratio
from benchmarks.service import serving
from sardonyx.store import Store, once

__all__ = ["run"]

_KEYS = 1_000_000
_BAR = 1.25
_ENTRY = (
    "<rss version='2.0'><channel><title>News</title><item><title>A film opens</title>"
    "<guid>https://example.org/{0}</guid><link>https://example.org/{0}</link>"
    f"<description>{20 * 'Some words about the film. '}</description></item></channel></rss>"
)
_PATHS = {"rss": "/rss/channel/item/guid", "voevent": "/*/@ivorn"}
_ADD_KEYS = """
WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ?)
INSERT OR IGNORE INTO sardonyx_once_key SELECT random(), ?, ?, n FROM numbers
"""


def _add_keys(store_file: Path) -> None:
    """Publishing so many documents would take minutes. Digests are random, so the table is the same."""
    with Store(store_file) as store, store.reading() as connection:
        rules = once.read_rules(connection).values()
    with closing(sqlite3.connect(store_file, timeout=60)) as connection, connection:
        connection.execute("PRAGMA cache_size = -100000")
        for rule in rules:
            connection.execute(_ADD_KEYS, (_KEYS // len(rules), rule.tag, int(1000 * time.time())))


async def _publish(stream: str, payload: Callable[[str], str], count: int, to: Installation) -> None:
    """Every document has a new key, which is the costly case: it is looked for, and then written."""
    rows = [{"document_id": str(next(to.load.numbers)), "payload": payload(uuid.uuid4().hex)} for _ in range(count)]
    path = f"/v1/streams/{stream}/documents"
    if count == 1:
        await to.request("PUT", f"{path}/{rows[0]['document_id']}", data=rows[0]["payload"].encode())
        return
    body, headers = "\n".join(map(json.dumps, rows)), {"Content-Type": "application/x-ndjson"}
    async with to.load.client.post(path, data=body, headers=headers) as response:
        assert [each["notifications"] for each in await response.json()] == [1] * count


async def _measure(folder: Path, rounds: int) -> list[Figure]:
    voevents = [each.decode() for each in alerts()]
    payloads: dict[str, Callable[[str], str]] = {
        "rss": _ENTRY.format,
        "voevent": lambda key: voevents[int(key, 16) % len(voevents)].replace('ivorn="', f'ivorn="{key}'),
    }
    rows = "id,query\n" + "".join(f"{n},//Param[@name = 'TrigID'][@value = 'x{n}']\n" for n in range(1_000))
    homes, figures = [Path(tempfile.mkdtemp(dir=folder)) for _ in range(2)], []
    async with AsyncExitStack() as stack:
        services = (serving(home, streams={name: {"profile": name} for name in _PATHS}) for home in homes)
        running = [Installation(*await stack.enter_async_context(service)) for service in services]
        for each in running:
            await each.request("POST", "/v1/subscriptions", data=rows, headers={"Content-Type": "text/csv"})
            for stream, path in _PATHS.items():
                fields = {"query": "/*", "stream": stream, "once_per": path if each is running[0] else None}
                await each.request("PUT", f"/v1/subscriptions/{stream}", json=fields)
        await asyncio.to_thread(_add_keys, homes[0] / "data" / "sardonyx.db")
        for stream, count in ((stream, count) for stream in _PATHS for count in (500, 1)):
            work = partial(_publish, stream, payloads[stream], count)
            await interleaved_ms(running, work, 0.1)
            ours, plain = zip(*[await interleaved_ms(running, work, 0.5) for _ in range(rounds)], strict=True)
            name = f"{stream}, {count} in a request"
            figures.append(Figure("once", f"{name}, without", statistics.median(plain) * 1000 / count, "µs/document"))
            figures.append(Figure("once", f"{name}, with / without", median_ratio(ours, plain), "times", _BAR))
    return figures


def run(full: bool) -> Iterator[Figure]:
    """Two services on SQLite, interleaved. One of 1,002 filters matches each document, with or without `once_per`."""
    with tempfile.TemporaryDirectory(prefix="sardonyx-benchmark-") as folder:
        yield from asyncio.run(_measure(Path(folder), 9 if full else 3))
