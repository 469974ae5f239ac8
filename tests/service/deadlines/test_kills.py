"""`kill -9` while deadlines are open: each absence is reported, under one id, and none falsely."""

import asyncio
import json
import random
import signal

import aiohttp
import pytest

from sardonyx import Broker, Document
from tests.service.conftest import soon
from tests.service.deadlines.conftest import at
from tests.service.process import Process
from tests.service.receiver import receiving
from tests.service.standby.node import nodes

QUERY = "shop/order[id->a] NOT FOLLOWED BY{a = b, 1 s} shop/ship[order->b]"
SETTINGS = {"broker": {"joins": {"lateness": 0, "grace": "500 ms"}}}
ROUNDS = pytest.mark.parametrize("rounds", [1, pytest.param(12, marks=[pytest.mark.soak, pytest.mark.timeout(900)])])


class Run:
    """Each round opens deadlines and is killed at a random moment. An order comes in one request with its shipment."""

    def __init__(self, client, receiver, key):
        self.client, self.receiver, self.key = client, receiver, key
        self.random, self.unshipped, self.count = random.Random(7), [], 0

    async def call(self, url, method, path, key=None, **options):
        headers = {"Authorization": f"Bearer {key or self.key}", **options.pop("headers", {})}
        async with self.client.request(method, f"{url}/v1/{path}", headers=headers, **options) as response:
            assert response.status < 300, await response.text()
            return await response.json()

    async def subscribe(self, url):
        await self.call(url, "PUT", "tenants/acme", json={"streams": ["shop"]})
        made = await self.call(url, "POST", "keys", json={"name": "acme", "scopes": ["admin"], "tenant": "acme"})
        for key in (self.key, made["key"]):
            await self.call(url, "PUT", "endpoints/hook", key, json={"url": self.receiver.url})
            await self.call(
                url, "PUT", "subscriptions/watch", key, json={"query": QUERY, "language": "xscl", "endpoint": "hook"}
            )

    async def publish(self, url):
        lines = []
        for number in range(self.count, self.count + 40):
            seconds = number / 20
            lines.append(_line(f"o{number}", f"<order><id>{number}</id></order>", seconds))
            if self.random.random() < 0.5:
                lines.append(_line(f"s{number}", f"<ship><order>{number}</order></ship>", seconds + 0.01))
            else:
                self.unshipped.append(number)
        self.count += 40
        headers = {"Content-Type": "application/x-ndjson"}
        await self.call(url, "POST", "streams/shop/documents", data="\n".join(lines), headers=headers)
        assert (await self.call(url, "GET", "deadlines"))["open"]

    async def wait_for_the_kill(self, is_first):
        await asyncio.sleep(0 if is_first else self.random.uniform(0, 3.5))

    async def check(self, url):
        broker = Broker()
        broker.register_many([(name, QUERY, "xscl") for name in ("watch", "@acme:watch")])
        orders = [Document(f"o{n}", f"<order><id>{n}</id></order>", "shop", at(n / 20)) for n in self.unshipped]
        fired = [*broker.publish_many(orders).notifications, *broker.advance(at(10**6)).notifications]
        expected = sorted(each.notification_id for each in fired)
        assert len(expected) == 2 * len(self.unshipped)
        await soon(lambda: {each["notification_id"] for each in self.receiver.taken} >= set(expected))
        logged = await self.call(url, "GET", "notifications?limit=1000")
        assert sorted(each["notification_id"] for each in logged) == expected
        assert {each["notification_id"] for each in self.receiver.taken} == set(expected)
        assert (await self.call(url, "GET", "deadlines"))["open"] == 0


def _line(name, payload, seconds):
    return json.dumps({"document_id": name, "payload": payload, "timestamp": at(seconds).isoformat()})


@ROUNDS
def test_a_killed_service_reports_each_absence_once(tmp_path, rounds):
    async def scenario():
        process = await asyncio.to_thread(Process, tmp_path, **SETTINGS)
        try:
            async with aiohttp.ClientSession() as client, receiving() as receiver:
                run = Run(client, receiver, process.headers["Authorization"].removeprefix("Bearer "))
                await run.subscribe(process.url)
                for number in range(rounds):
                    await run.publish(process.url)
                    await run.wait_for_the_kill(number == 0)
                    process.end(signal.SIGKILL)
                    process = await asyncio.to_thread(Process, tmp_path, **SETTINGS)
                await run.check(process.url)
        finally:
            process.end(signal.SIGKILL)

    asyncio.run(scenario())


@ROUNDS
def test_a_standby_reports_each_absence_once(tmp_path, database, rounds):
    async def scenario(start):
        await (active := start()).serves()
        async with aiohttp.ClientSession() as client, receiving() as receiver:
            run = Run(client, receiver, active.key)
            await run.subscribe(active.url)
            for number in range(rounds):
                await (standby := start()).waits()
                await run.publish(active.url)
                await run.wait_for_the_kill(number == 0)
                await active.ends(signal.SIGKILL)
                await (active := standby).serves()
            await run.check(active.url)

    with nodes(tmp_path, store=database, **SETTINGS) as start:
        asyncio.run(scenario(start))
