"""Under load, a standby with an empty folder continues exactly where the active process was."""

import asyncio
import random
import signal
from collections import Counter
from contextlib import nullcontext

import aiohttp
import pytest

from tests.service.conftest import soon
from tests.service.receiver import receiving
from tests.service.standby.node import end_lock_session, nodes
from tests.support.databases import sql
from tests.support.servers.pgbouncer import pooled

SHIPPED = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"
SOAK = [pytest.mark.soak, pytest.mark.timeout(3600)]


class Run:
    """Publishers that send each order to any node until one acknowledges it."""

    def __init__(self, client, key):
        self.client, self.key = client, key
        self.acknowledged = {}
        """For each order that was new, the place of the node that took it; None for a duplicate."""
        self.is_over = False
        self.started = 0
        self._unanswered = []

    async def call(self, node, method, path, key=None, **options):
        headers = {"Authorization": f"Bearer {key or self.key}"}
        async with self.client.request(method, f"{node.url}/v1/{path}", headers=headers, **options) as response:
            return response.status, await response.json(content_type=None)

    async def ok(self, *request, **options):
        status, body = await self.call(*request, **options)
        assert status < 300, body
        return body

    async def send(self, node, kind, sku):
        return await self.call(
            node, "PUT", f"streams/shop/documents/{kind}-{sku}", data=f"<{kind}><sku>{sku}</sku></{kind}>"
        )

    async def publish(self, node, place):
        while node.process.poll() is None and (self._unanswered or not self.is_over):
            if not self._unanswered:
                self._unanswered.append(self.started)
                self.started += 1
            number = self._unanswered.pop()
            try:
                status, body = await self.send(node, "order", number)
            except aiohttp.ClientError:
                status, body = 503, None
            assert status in (200, 503), body
            if status == 200:
                self.acknowledged[number] = None if body["duplicate"] else place
            else:
                self._unanswered.append(number)
            await asyncio.sleep(0.02 if status == 200 else 0.1)

    async def goes_on(self):
        before = len(self.acknowledged)
        await soon(lambda: len(self.acknowledged) > before + 20)


async def kill(active, standby, _database):
    await active.ends(signal.SIGKILL)
    await standby.serves()


async def freeze(active, standby, database):
    """It wakes up beside its successor, with requests and transactions half done."""
    active.process.send_signal(signal.SIGSTOP)
    if database is not None:
        await asyncio.to_thread(end_lock_session, database)
    await standby.serves()
    active.process.send_signal(signal.SIGCONT)
    assert await active.ends() == 2
    assert "another process has taken the store over" in active.output.splitlines()[-1]


async def outlast_lease(active, standby, _database):
    await freeze(active, standby, None)


async def stop(active, standby, _database):
    assert await active.ends(signal.SIGTERM) == 0
    await standby.serves()


@pytest.mark.parametrize(
    ("failures", "is_pooled"),
    [
        pytest.param([kill, freeze], False, id="twice"),
        pytest.param([kill, freeze, kill, stop] * 5 + [outlast_lease], False, id="often", marks=SOAK),
        pytest.param([kill, freeze, kill, stop] * 2 + [outlast_lease], True, id="pgbouncer", marks=SOAK),
    ],
)
def test_everything_acknowledged_is_delivered(database, tmp_path, failures, is_pooled):
    inbox = tmp_path / "inbox"
    inbox.mkdir()
    (inbox / "first.xml").write_text("<file/>")
    streams = {"files": {"sources": [{"folder": str(inbox), "every_seconds": 1}]}}
    with (
        pooled(database) if is_pooled else nullcontext(database) as url,
        nodes(tmp_path, store=url, streams=streams) as start,
    ):
        acknowledged, taken = asyncio.run(_fail_over(start, failures, database, inbox))

    orders = [f"order-{number}" for number in acknowledged]
    expected = {
        *((name, order) for name in ("orders", "later") for order in ["order-early", *orders]),
        *(
            (name, f"ship-{number}")
            for name in ("shipped", "shipped-since", "@acme:shipped")
            for number in acknowledged
        ),
        ("shipped", "ship-early"),
        ("files", "last.xml"),
    }
    logged = sql(database, "SELECT number, subscription_id, document_id FROM notification ORDER BY number")
    assert Counter(row[1:] for row in logged) == Counter(expected)
    assert list(dict.fromkeys(each["number"] for each in taken)) == [row[0] for row in logged if row[1][0] != "@"]
    assert [each["number"] for each in taken].count(logged[0][0]) == 1  # the endpoint's cursor was past it
    assert sql(database, "SELECT message FROM dead_letter") == []

    # No node took a document after its successor's first.
    stored = sql(database, "SELECT document_id FROM document ORDER BY number")
    place_of = dict(zip(orders, acknowledged.values(), strict=True))
    places = [place_of[name] for (name,) in stored if place_of.get(name) is not None]
    assert places == sorted(places)
    assert set(places) == set(range(len(failures) + 1))


async def _fail_over(start, failures, database, inbox):
    active = start()
    await active.serves()
    standby = start()
    async with (
        receiving() as receiver,
        receiving() as theirs,
        aiohttp.ClientSession() as client,
        asyncio.TaskGroup() as publishers,
    ):
        run = Run(client, active.key)

        async def subscribe(name, query, **fields):
            await run.ok(active, "PUT", f"subscriptions/{name}", json={"query": query, "endpoint": "e", **fields})

        def load(node, place):
            for _ in range(4):
                publishers.create_task(run.publish(node, place))

        revoked = await run.ok(active, "POST", "keys", json={"name": "old", "scopes": ["read"]})
        await standby.waits()

        # The standby must know all of this, although it was started before.
        number = (await run.ok(active, "GET", "keys"))[-1]["number"]
        await run.ok(active, "DELETE", f"keys/{number}")
        run.key = (await run.ok(active, "POST", "keys", json={"name": "new", "scopes": ["admin"]}))["key"]
        await run.ok(active, "PUT", "endpoints/e", json={"url": receiver.url})
        await soon(lambda: sql(database, "SELECT 1 FROM source_item"))
        sql(database, "DELETE FROM document")  # only the source's cursor keeps the first file from coming again
        await subscribe("files", "/file")
        await subscribe("orders", "/order")
        await subscribe("paused", "/order")
        await run.ok(active, "POST", "subscriptions/paused/pause")
        await subscribe("later", "/order", delay_seconds=2)
        await subscribe("shipped", SHIPPED, language="xscl")
        assert (await run.send(active, "order", "early"))[0] == 200
        await subscribe("shipped-since", SHIPPED.replace("1 h", "2 h"), language="xscl")
        await soon(lambda: sql(database, "SELECT 1 FROM endpoint WHERE cursor > 0"))
        await run.ok(active, "PUT", "tenants/acme", json={"streams": ["shop"]})
        tenant = (await run.ok(active, "POST", "keys", json={"name": "t", "scopes": ["admin"], "tenant": "acme"}))[
            "key"
        ]
        await run.ok(active, "PUT", "endpoints/e", tenant, json={"url": theirs.url})
        join = {"query": SHIPPED, "language": "xscl", "endpoint": "e"}
        await run.ok(active, "PUT", "subscriptions/shipped", tenant, json=join)

        load(active, 0)
        for place, fail in enumerate(failures, 1):
            await standby.waits()
            load(standby, place)
            await run.goes_on()
            await asyncio.sleep(random.uniform(0, 0.1))
            assert not (standby.data / "key").exists()
            await fail(active, standby, database)
            active, standby = standby, start() if place < len(failures) else None
        await run.goes_on()
        run.is_over = True
        await soon(lambda: len(run.acknowledged) == run.started)

        assert (await run.call(active, "GET", "subscriptions", revoked["key"]))[0] == 401
        await run.ok(active, "GET", "subscriptions", active.key)
        (inbox / "last.xml").write_text("<file>2</file>")
        for sku in ["early", *run.acknowledged]:
            assert (await run.send(active, "ship", sku))[0] == 200
        count = 4 * len(run.acknowledged) + 4
        await soon(lambda: len({each["number"] for each in receiver.taken}) >= count)
        await soon(lambda: set(theirs.documents()) == {f"ship-{number}" for number in run.acknowledged})
        assert [each["subscription_id"] for each in await run.ok(active, "GET", "subscriptions", tenant)] == ["shipped"]
        return run.acknowledged, receiver.taken
