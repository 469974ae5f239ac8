"""Routing between the queues of ActiveMQ Artemis with 1,000 XPath filters: by the service, and by Artemis's selectors.

Both get the same persistent text messages over AMQP 1.0: orders of 1 kB. Artemis copies them to a queue for each
filter, and its time ends when it has confirmed the last order. The service reads them from a queue, stores them, and
writes notifications to ten queues; its time ends when Artemis has confirmed the last notification.
CPU time is that of broker and service.
"""

from __future__ import annotations

import asyncio
import json
import os
import random
import re
import socket
import tempfile
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.queues import Queue
from tests.support.servers.message_brokers import PASSWORD, USER, Artemis

from benchmarks.measure import Figure
from benchmarks.service import serving
from sardonyx.service.connectors.messaging.stomp_frames import FrameReader

__all__ = ["run"]

_FILTERS = {f"f{at}": f'/order[customer = "c{at % 500}"]/line[@price > {at % 97}]' for at in range(1000)}
_OUTPUTS = 10
_QUIET_SECONDS = 5

_Answers = Counter[tuple[int, str]]
"""How often each order reached each filter's subscriber."""


class _Result(NamedTuple):
    answers: _Answers
    rate: float
    cpu_ms: float


def _orders(count: int) -> list[str]:
    chance, orders = random.Random(1), []
    for number in range(count):
        prices = [chance.randrange(80) for _ in range(12)]
        lines = "".join(
            f"<line price='{each}'><article>A{each}</article><note>{'x' * 20}</note></line>" for each in prices
        )
        orders.append(f"<order id='{number}'><customer>c{chance.randrange(500)}</customer>{lines}</order>")
    return orders


def _number(order: str) -> int:
    return int(re.findall(r"id='(\d+)'", order)[0])


def _cpu_seconds(broker: Artemis) -> float:
    assert broker.process is not None
    fields = Path(f"/proc/{broker.process.pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _drain(broker: Artemis, queues: Iterable[str]) -> Iterator[tuple[str, str]]:
    """All messages of some queues, each with its queue. STOMP needs the least work for a thousand queues."""
    frames = [f"CONNECT\naccept-version:1.2\nhost:/\nlogin:{USER}\npasscode:{PASSWORD}\n\n\0"]
    for name in queues:
        escaped = name.replace(":", r"\c")
        frames.append(f"SUBSCRIBE\nid:{escaped}\ndestination:{escaped}\nconsumer-window-size:-1\n\n\0")
    frames.append("BEGIN\ntransaction:t\nreceipt:subscribed\n\n\0")
    reader = FrameReader()
    with socket.create_connection(("127.0.0.1", broker.ports["stomp"])) as connection, suppress(TimeoutError):
        connection.sendall("".join(frames).encode())
        while data := connection.recv(2**20):
            for frame in reader.frames(data):
                assert frame.cmd != "ERROR", frame
                if frame.cmd == "RECEIPT":
                    connection.settimeout(_QUIET_SECONDS)
                elif frame.cmd == "MESSAGE":
                    yield frame.headers["subscription"], frame.body.decode()


def _by_artemis(broker: Artemis, warm_up: Sequence[str], orders: Sequence[str]) -> _Result:
    topic = Queue(broker, "amqp10", "selected", is_topic=True)
    topic.put(warm_up)
    began, cpu = time.perf_counter(), _cpu_seconds(broker)
    topic.put(orders)
    seconds, cpu = time.perf_counter() - began, _cpu_seconds(broker) - cpu
    copies = _drain(broker, (f"selected::{name}" for name in _FILTERS))
    answers = Counter((_number(order), queue.removeprefix("selected::")) for queue, order in copies)
    return _Result(answers, len(orders) / seconds, 1000 * cpu / len(orders))


async def _by_service(broker: Artemis, folder: Path, warm_up: Sequence[str], orders: Sequence[str]) -> _Result:
    source = Queue(broker, "amqp10", "orders").create()
    outputs = {f"out{at}": Queue(broker, "amqp10", f"out{at}").create().channel() for at in range(_OUTPUTS)}
    async with serving(folder, streams={"s": {"sources": [source.source()]}}, channels=outputs) as (service, client):

        async def call(method: str, path: str, body: object = None) -> Any:
            async with client.request(method, f"/v1/{path}", json=body, raise_for_status=True) as response:
                return await response.json()

        async def route(some: Sequence[str]) -> None:
            last = f"last-{len(some)}"
            await asyncio.to_thread(source.put, some, [*[{}] * (len(some) - 1), {"document-id": last}])
            while [each["document_id"] for each in await call("GET", "documents?limit=1")] != [last]:
                await asyncio.sleep(0.1)
            while any(each["waiting"] for each in await call("GET", "endpoints")):
                await asyncio.sleep(0.1)

        for name in outputs:
            await call("PUT", f"endpoints/{name}", {"channel": name})
        for at, (name, query) in enumerate(_FILTERS.items()):
            await call("PUT", f"subscriptions/{name}", {"query": query, "endpoint": f"out{at % _OUTPUTS}"})
        await route(warm_up)
        began, cpu = time.perf_counter(), _cpu_seconds(broker) + service.cpu_seconds()
        await route(orders)
        seconds, cpu = time.perf_counter() - began, _cpu_seconds(broker) + service.cpu_seconds() - cpu
    notifications = (json.loads(text) for _, text in _drain(broker, outputs))
    answers = Counter((_number(each["payload"]), each["subscription_id"]) for each in notifications)
    return _Result(answers, len(orders) / seconds, 1000 * cpu / len(orders))


def run(full: bool) -> Iterator[Figure]:
    """Orders a second and CPU time per order. Artemis gets only the first of the orders, since it takes longer."""
    warm_up, compared, count = (500, 2000, 50_000) if full else (100, 200, 3000)
    orders = _orders(count)
    selectors = {"selected": {name: f"XPATH '{query}'" for name, query in _FILTERS.items()}}
    with tempfile.TemporaryDirectory() as folder, Artemis(Path(folder, "artemis"), selectors) as broker:
        theirs = _by_artemis(broker, orders[:warm_up], orders[warm_up:compared])
        ours = asyncio.run(_by_service(broker, Path(folder), orders[:warm_up], orders[warm_up:]))
    common = Counter({key: times for key, times in ours.answers.items() if key[0] < compared})
    if common != theirs.answers or not common:
        extra, missing = (common - theirs.answers).total(), (theirs.answers - common).total()
        raise AssertionError(f"of {common.total()} answers, Artemis lacks {extra}, and has {missing} others")
    title = "1,000 XPath filters between queues"
    yield Figure(title, "equal answers", common.total(), "matches")
    for name, result in (("Artemis's selectors", theirs), ("Sardonyx", ours)):
        yield Figure(title, name, result.rate, "orders/s")
        yield Figure(title, f"{name}, CPU time", result.cpu_ms, "ms")
    yield Figure(title, "rate, Sardonyx / Artemis", ours.rate / theirs.rate, "times", 10, at_least=True)
    yield Figure(title, "CPU time, Artemis / Sardonyx", theirs.cpu_ms / ours.cpu_ms, "times", 10, at_least=True)
