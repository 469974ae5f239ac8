"""A standby goes on with the feeds that were added after it had started."""

import asyncio
import signal

import aiohttp

from tests.service.added_feeds.conftest import news
from tests.service.conftest import soon
from tests.service.standby.node import nodes
from tests.support.databases import sql


def test_a_standby_takes_over_added_feeds(database, tmp_path, web):
    async def fail_over(start):
        await (active := start()).serves()
        await (standby := start()).waits()
        web.put("/feed", news(1))
        feed = {"url": f"{web.url}/feed", "every_seconds": 1, "notify_backlog": False}
        headers = {"Authorization": f"Bearer {active.key}"}
        async with aiohttp.ClientSession(active.url, headers=headers, raise_for_status=True) as client:
            await (await client.put("/v1/subscriptions/all", json={"query": "/*"})).read()
            await (await client.post("/v1/sources", json=feed)).read()
        await soon(lambda: sql(database, "SELECT 1 FROM source WHERE succeeded_at IS NOT NULL"))
        await active.ends(signal.SIGKILL)
        web.put("/feed", news(1, 2))
        await standby.serves()
        await soon(lambda: sql(database, "SELECT 1 FROM notification"))

    with nodes(tmp_path, store=database) as start:
        asyncio.run(fail_over(start))
    assert sql(database, "SELECT left(document_id, 2) FROM notification") == [("n2",)]
