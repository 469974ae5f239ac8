"""With 1 GB of memory, a tenant that uses all its default quotas at once stops neither the service nor others."""

import asyncio
import io
import json
import os
import socket
import sys
import threading
from contextlib import AsyncExitStack, ExitStack, suppress
from urllib.parse import urlsplit

import aiohttp
import pytest
from aiohttp import web

from sardonyx.publishing.quotas import Quotas
from tests.service.memory import CAP, kill_at_the_cap, peak_bytes
from tests.service.process import serving
from tests.support.servers.closing import http_server

pytestmark = [
    pytest.mark.soak,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(sys.platform != "linux", reason="needs /proc"),
]

QUOTAS = Quotas()
LINES = {"Content-Type": "application/x-ndjson"}
JOIN = "//stock->o[item->a][n->c] FOLLOWED BY{{a = b, {} h}} //ship->s[item->b]"
READS = (
    "/v1/notifications?limit=1000",
    "/v1/documents/1/story",
    "/v1/feed.atom?subscription_id=big0",
    "/v1/subscriptions?limit=1000",
    "/v1/subscriptions.jsonl",
    "/v1/endpoints.jsonl",
    "/v1/dead-letters?limit=1000",
    "/v1/endpoints",
    "/v1/documents/1",
    "/documents/1",
    "/subscriptions",
    "/subscriptions/big0",
)


class Client:
    def __init__(self, session, url, key):
        self.session, self.url, self.key = session, url, key

    def request(self, method, path, body=None, headers=None):
        headers = {"Authorization": f"Bearer {self.key}", **(headers or {})}
        given = {"data": io.BytesIO(body)} if isinstance(body, bytes) else {"json": body}
        return self.session.request(method, self.url + path, headers=headers, **given)

    async def ask(self, method, path, body=None, headers=None):
        """The status and the JSON, after waiting as long as the rate quotas say."""
        while True:
            async with self.request(method, path, body, headers) as response:
                if response.status != 429:
                    return response.status, await response.json(content_type=None)
                await asyncio.sleep(int(response.headers["Retry-After"]))

    async def ok(self, method, path, body=None, headers=None):
        status, answer = await self.ask(method, path, body, headers)
        assert status < 300, answer
        return answer

    async def lines(self, path, rows):
        return await self.ok("POST", path, "\n".join(map(json.dumps, rows)).encode(), LINES)

    async def tenant(self, name):
        await self.ok("PUT", f"/v1/tenants/{name}", {"streams": ["shop"]})
        made = await self.ok("POST", "/v1/keys", {"name": name, "tenant": name, "scopes": ["admin"]})
        return Client(self.session, self.url, made["key"])

    def leave_unread(self, stack, path):
        address = urlsplit(self.url)
        connection = stack.enter_context(socket.create_connection((address.hostname, address.port)))
        connection.sendall(f"GET {path} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {self.key}\r\n\r\n".encode())


def greedy_subscriptions():
    """Equal and different large results, joins, failures, delays, patterns, and long literals to fill the quota."""

    def transformation(name, query, **fields):
        return {"id": name, "language": "xquery", "query": query, **fields}

    rows = [transformation(f"equal{at}", "<r>{/*}</r>", endpoint=f"e{at % 100}") for at in range(1000)]
    rows += [transformation(f"big{at}", f"<r{at}>{'{/*}' * 4}</r{at}>", endpoint=f"e{at}") for at in range(2)]
    rows += [transformation(f"late{at}", f"<l{at}>{{/*}}</l{at}>", delay_seconds=5 + 3600 * at) for at in range(2)]
    rows += [transformation(f"burst{at}", f"<b{at}>{'{/burst}' * 500}</b{at}>") for at in range(4)]
    rows += [transformation(f"fails{at}", "<r>{xs:integer(/*/n) idiv 0}</r>") for at in range(100)]
    rows += [{"id": f"join{at}", "language": "xscl", "query": JOIN.format(at + 1)} for at in range(QUOTAS.joins)]
    rows += [{"id": f"p{at}", "query": f"/*[matches(n, '[a-p](w{at}){{300}}')]"} for at in range(500)]
    rows += [{"id": f"all{at}", "query": "/order"} for at in range(QUOTAS.subscriptions - len(rows) - 20)]
    return rows + [{"id": f"l{at}", "query": f"/*[contains(n, '{os.urandom(60_000).hex()}')]"} for at in range(20)]


async def use_up(greedy, hooks):
    for at in range(QUOTAS.endpoints):
        await greedy.ok("PUT", f"/v1/endpoints/e{at}", {"url": f"{hooks}/{('hang', 'fail', 'refuse')[at % 3]}"})
    for at in range(QUOTAS.keys - 1):
        await greedy.ok("POST", "/v1/keys", {"name": f"k{at}", "scopes": ["read"]})
    report = await greedy.lines("/v1/subscriptions", greedy_subscriptions())
    assert {(each["kind"], each["subscription_id"][0]) for each in report["refused"]} == {("quota", "l")}
    await greedy.lines("/v1/subscriptions", [{"id": f"z{at}", "query": "/z"} for at in range(20)])
    usage = (await greedy.ok("GET", "/v1/tenant"))["usage"]
    assert all(usage[name] == getattr(QUOTAS, name) for name in ("subscriptions", "joins", "endpoints", "keys"))
    assert usage["subscription_bytes"] > 0.9 * QUOTAS.subscription_bytes


async def read_for_ever(greedy, turn):
    draft = {"draft": {"query": f"/*[contains(., '{os.urandom(120_000).hex()}')]"}}
    asked = [*(("GET", path) for path in READS), ("POST", "/v1/backtest", draft)]
    asked.append(("POST", "/v1/explain", {"draft": {"query": " and ".join(4000 * ["//*"])}, "document": 1}))
    while True:
        turn += 1
        with suppress(aiohttp.ClientError, TimeoutError):
            async with asyncio.timeout(5), greedy.request(*asked[turn % len(asked)]) as response:
                assert response.status in (200, 404, 422, 429)
                while await response.content.read(2**20):
                    pass
        await asyncio.sleep(0.1)


async def run(process, sockets):
    received = []

    async def hook(request):
        kind, body = request.match_info["kind"], await request.read()
        if kind == "take":
            received.extend((each["document_id"], len(each["result"])) for each in json.loads(body)["data"])
        await asyncio.sleep(20 if kind == "hang" else 0)
        return web.Response(status={"fail": 500, "refuse": 413}.get(kind, 200))

    app = web.Application(client_max_size=CAP)
    app.router.add_post("/{kind}", hook)
    async with AsyncExitStack() as stack:
        hooks = await stack.enter_async_context(http_server(web.AppRunner(app, handler_cancellation=True)))
        session = await stack.enter_async_context(aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=900)))
        operator = Client(session, process.url, process.headers["Authorization"].split()[1])
        greedy, modest = await operator.tenant("greedy"), await operator.tenant("modest")
        await modest.ok("PUT", "/v1/endpoints/own", {"url": f"{hooks}/take"})
        await modest.ok("PUT", "/v1/subscriptions/s", {"query": "<m>{/*}</m>", "language": "xquery", "endpoint": "own"})
        await use_up(greedy, hooks)
        expected = []

        async def publish(payloads):
            rows = [{"document_id": f"d{len(expected) + at}", "payload": each} for at, each in enumerate(payloads)]
            answers = await operator.lines("/v1/streams/shop/documents", rows)
            assert all("number" in each for each in answers)
            expected.extend((row["document_id"], len(row["payload"]) + len("<m></m>")) for row in rows)

        def order(at, name="order"):
            return f"<{name}><n>{at}</n><item>{at}😀{'x' * 600_000}</item></{name}>"

        await publish([order(0)])
        for _ in range(QUOTAS.event_streams):
            greedy.leave_unread(sockets, "/v1/events?after=0")
        readers = [asyncio.create_task(read_for_ever(greedy, 3 * at)) for at in range(8)]
        for at in range(1, 10):
            await publish([order(at)])
            if at > 5:
                for path in 3 * READS:
                    greedy.leave_unread(sockets, path)
        await publish([f"<burst><n>{at}</n>{'x' * 3000}</burst>" for at in range(50)])
        for start in range(0, 120, 20):  # beyond the quotas of stored notifications and of join state
            await publish([order(at, "stock") for at in range(start, start + 20)])
        await publish([order(at) for at in range(10, 15)])

        async with asyncio.timeout(600):
            while len(dict.fromkeys(received)) < len(expected):
                await asyncio.sleep(0.2)
        assert list(dict.fromkeys(received)) == expected
        listed = await modest.ok("GET", "/v1/notifications?limit=1000")
        assert [(each["document_id"], len(each["result"])) for each in listed] == expected
        assert await modest.ok("GET", "/v1/dead-letters") == []
        for kind in ("quota", "state_limit"):
            assert await operator.ok("GET", f"/v1/dead-letters?kind={kind}&limit=1")
        for reader in readers:
            assert not reader.done(), reader.exception()
            reader.cancel()
        print((await operator.ok("GET", "/v1/tenants/greedy"))["usage"])


def test_a_tenant_within_the_default_quotas(tmp_path):
    for start in ("first", "again"):
        with serving(tmp_path, fresh=True, streams={"shop": {}}) as process, ExitStack() as sockets:
            threading.Thread(target=kill_at_the_cap, args=[process], daemon=True).start()
            if start == "first":
                asyncio.run(run(process, sockets))
            print(f"peak resident memory, {start} start: {peak_bytes(process) // 10**6} MB")
            assert peak_bytes(process) < CAP
