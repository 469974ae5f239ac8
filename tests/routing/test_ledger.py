"""A ledger of equal and unequal events goes through HTTP, a folder, Kafka and two sites, whose processes are killed.

No stream, source or site has a setting about ids or duplicates.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import random
import signal
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path

import aiohttp
import pytest

from sardonyx import Subscription
from tests.routing.kafka_sites import STALE_AFTER_SECONDS, Sites, until
from tests.routing.service_sites import site_file
from tests.service.conftest import soon
from tests.service.process import Process
from tests.service.receiver import Receiver, receiving

WAYS = ("http", "folder", "kafka", "site")
KILLS = {"service": 8, "a": 3, "b": 3}
KEY = "door-7"


def event(way: str, number: int) -> str:
    """Two of three events equal earlier ones, and half of those equal their predecessor."""
    return f'<door way="{way}" state="{"open" if number % 3 else number}"/>'


def is_retried(number: int) -> bool:
    """Whether the publisher sends an event twice, as if the first acknowledgement was lost."""
    return number % 5 == 0


def deduplicated(notifications: Iterable[tuple[str, str]]) -> list[str]:
    """The events that a subscriber keeps of notification ids and events. One id must stand for one event."""
    kept: dict[str, str] = {}
    for notification_id, payload in notifications:
        assert kept.setdefault(notification_id, payload) == payload
    return list(kept.values())


class System:
    """A service at the site `b`, and the site `a` next to it."""

    def __init__(self, folder: Path, servers: str) -> None:
        self.sites = Sites(folder, servers, [("a", "b")], 3, stale_after_seconds=STALE_AFTER_SECONDS, more={})
        self.sites.register("b", Subscription("doors", "for $d in /door return $d", "xquery", stream="site"))
        self.topic = f"{self.sites.prefix}doors"
        self.sites.admin.create(self.topic, partitions=3)
        self.inbox = folder / "inbox"
        self.inbox.mkdir()
        streams = {
            "folder": {"sources": [{"folder": str(self.inbox)}]},
            "kafka": {"sources": [{"kafka": "main", "topic": self.topic}]},
        }
        settings = {"site": site_file(self.sites, "b"), "kafka": {"main": self.sites.admin.cluster}, "streams": streams}
        self._start_service = partial(Process, folder / "service", **settings)
        self.workers = {site: self.sites.start(site) for site in "ab"}
        self.service = self._start_service()

    def kill_and_restart(self, name: str) -> None:
        if name == "service":
            self.service.end(signal.SIGKILL)
            self.service = self._start_service()
        else:
            assert self.workers[name].poll() is None, self.sites.errors()
            os.killpg(self.workers[name].pid, signal.SIGKILL)
            self.workers[name].wait()
            self.workers[name] = self.sites.start(name)

    async def call(self, client: aiohttp.ClientSession, method: str, path: str, **more):
        """Whoever has no answer asks again."""
        headers = self.service.headers | more.pop("headers", {})
        while True:
            try:
                async with client.request(method, f"{self.service.url}/v1/{path}", headers=headers, **more) as response:
                    assert response.ok, await response.text()
                    return await response.json()
            except aiohttp.ClientError:
                await asyncio.sleep(0.05)

    async def post(self, client: aiohttp.ClientSession, number: int) -> None:
        headers = {"Idempotency-Key": f"event-{number}", "Content-Type": "application/xml"}
        for _ in range(1 + is_retried(number)):
            await self.call(client, "POST", "streams/http/documents", data=event("http", number), headers=headers)

    async def write_file(self, number: int) -> None:
        (partial_file := self.inbox.with_name("partial")).write_text(event("folder", number))
        partial_file.rename(self.inbox / f"{number:06}.xml")

    async def produce(self, way: str, number: int) -> None:
        """All records have one key. Only those that are retried say more about themselves."""
        topic = self.topic if way == "kafka" else self.sites.settings["a"].topic("documents")
        headers = {"stream": way} if way == "site" else {}
        if is_retried(number):
            headers["idempotency-key" if number % 2 else "document-id"] = f"event-{number}"
        records = [(KEY, event(way, number))] * (1 + is_retried(number))
        await asyncio.to_thread(self.sites.admin.send, topic, records, headers=headers)


@pytest.mark.soak
@pytest.mark.timeout(1500)
def test_each_event_is_notified_and_only_repeats_share_an_id(cluster, tmp_path):
    system = System(tmp_path, cluster[0])
    try:
        ledger, delivered = asyncio.run(_publish_and_kill(system))
    finally:
        system.service.end(signal.SIGKILL)

    assert min(map(len, ledger.values())) > 3 * sum(KILLS.values())
    kept = deduplicated((each["notification_id"], each["payload"]) for each in delivered)
    assert Counter(kept) == Counter(itertools.chain(*ledger.values()))
    for way in ("http", "kafka", "site"):
        assert [payload for payload in kept if f'way="{way}"' in payload] == ledger[way], f"{way} is in order"
    assert len({each["number"] for each in delivered}) == len(kept), "only deliveries are repeated"

    def at_the_site():
        return [one for one in system.sites.records("b", "notifications") if b'"doors"' in one.value()]

    sent = len(ledger["site"]) + sum(map(is_retried, range(len(ledger["site"]))))
    until(lambda: len(at_the_site()) >= sent, "the notifications of the site")
    records = at_the_site()
    assert (len(records), len({one.partition() for one in records})) == (sent, 1)
    notifications = (json.loads(one.value()) for one in records)
    assert deduplicated((each["notification_id"], each["result"]) for each in notifications) == ledger["site"]
    assert [system.sites.read(site, "dead-letters") for site in "ab"] == [[], []]


async def _publish_and_kill(system: System) -> tuple[dict[str, list[str]], list[dict]]:
    """The events of each way in, and all notifications that the service has delivered."""
    ledger: dict[str, list[str]] = {way: [] for way in WAYS}
    is_over = asyncio.Event()

    async def publish(way: str, send: Callable[[int], Awaitable[None]]) -> None:
        """The last event is unequal, so that its notification shows the end."""
        for number in itertools.count():
            await send(number)
            ledger[way].append(event(way, number))
            if is_over.is_set() and number % 3 == 0:
                return
            await asyncio.sleep(0.05)

    async with receiving() as receiver, aiohttp.ClientSession() as client:
        await system.call(client, "PUT", "endpoints/e", json={"url": receiver.url})
        await system.call(client, "PUT", "subscriptions/all", json={"query": "/door", "endpoint": "e"})
        assert (await system.call(client, "GET", "site?wait_seconds=60"))["in_force"]
        senders = (partial(system.post, client), system.write_file, *(partial(system.produce, way) for way in WAYS[2:]))
        async with asyncio.TaskGroup() as publishers:
            for way, send in zip(WAYS, senders, strict=True):
                publishers.create_task(publish(way, send))
            victims = list(Counter(KILLS).elements())
            for victim in random.sample(victims, len(victims)):
                await _progress_of_all_ways(receiver)
                await asyncio.sleep(random.uniform(0, 0.5))
                await asyncio.to_thread(system.kill_and_restart, victim)
            is_over.set()
        last_events = {events[-1] for events in ledger.values()}
        await soon(lambda: last_events <= {each["payload"] for each in receiver.taken}, 180)
        # A source that publishes anything again does so after a restart, and before a later event.
        await asyncio.to_thread(system.kill_and_restart, "service")
        await asyncio.gather(*(_one_more(ledger[way], way, send) for way, send in zip(WAYS, senders, strict=True)))
        last_events = {events[-1] for events in ledger.values()}
        await soon(lambda: last_events <= {each["payload"] for each in receiver.taken}, 180)
        assert await system.call(client, "GET", "dead-letters") == []
        return ledger, receiver.taken


async def _one_more(events: list[str], way: str, send: Callable[[int], Awaitable[None]]) -> None:
    """Publish up to the next unequal event."""
    for number in range(len(events), len(events) + 3):
        await send(number)
        events.append(event(way, number))


async def _progress_of_all_ways(receiver: Receiver) -> None:
    """Wait until every way in has led to some more notifications."""
    known = len(receiver.taken)

    def has_progressed() -> bool:
        payloads = "".join(each["payload"] for each in receiver.taken[known:])
        return all(payloads.count(f'way="{way}"') > 3 for way in WAYS)

    await soon(has_progressed, 180)
