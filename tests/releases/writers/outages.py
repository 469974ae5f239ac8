"""Writes a service whose deadlines wait for its sources, and how the release continues from it.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.outages FOLDER`.

The operator and a tenant have the same joins. In the folder `stopped`, their snapshots hold deadlines, totals, pauses
and frontiers. The folder `killed` was copied from the running service: it has older snapshots, and the documents and
advances since then. The backup of that moment lacks the operator's snapshot, so that state is rebuilt. All three also
have a digest, `once_per`, an added channel and an added feed.
"""

import asyncio
import json
import re
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import httpx2
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sardonyx import Document, __version__
from sardonyx.service import Service, ServiceSettings, create_app
from sardonyx.service.contracts import Batch, Source, SourceError, SourceSettings
from sardonyx.service.operations.backup import backup, restore
from tests.releases.archives import pack, write_lists
from tests.releases.writers.deadlines import START, event
from tests.releases.writers.service import wait_until
from tests.service.clock import SimulatedClock
from tests.support.servers.smtp import mail_server

COPIES = ("stopped", "killed", "restored")
ACCOUNTS = ("operator", "acme")
STREAMS = {"order": "shop", "ship": "depot", "bill": "office", "payment": "till"}
"""By root element. All but `till` have a source."""
QUERIES = {
    "unshipped": "shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} depot/ship[id->b]",
    "unbilled": "shop/order[id->a] NOT FOLLOWED BY{a = b, 30 s} office/bill[id->b]",
    "spent": "till/payment[card->c][amount->v] GROUP{c, 1 d} HAVING sum(v) > 100",
}
FEED = "<rss version='2.0'><channel><title>News</title><item><guid>1</guid></item></channel></rss>"
STEP = timedelta(seconds=9)
"""A longer step would count as downtime."""
UNSIMULATED = {
    "0.3.0": ("store.subscriptions", "store.documents", "service.publishing.batch", "service.publishing.deadlines"),
    "0.4.0": ("store.subscriptions", "store.documents", "publishing.batch", "service.publishing.deadlines"),
    "0.5.0": ("store.subscriptions", "store.documents", "publishing.batch", "service.joins.engines.deadlines"),
    "0.6.0": ("store.subscriptions", "store.documents", "publishing.batch", "service.joins.engines.deadlines"),
    "0.7.0": ("store.subscriptions", "store.documents", "publishing.batch", "service.joins.engines.deadlines"),
}
"""By version, the modules that store the machine's time, from which a later start would derive its downtime."""
_SHORT_RETRIES = {"publisher_retry_seconds": 45} if "publisher_retry_seconds" in ServiceSettings.model_fields else {}
"""Since release 0.6.0, absences wait after an outage for publishers to retry, by default for up to an hour."""


class Polled(Source):
    """A source whose next poll gives `documents`, or fails if that is None."""

    documents: list[Document] | None = None

    async def batches(self) -> AsyncIterator[Batch]:
        if self.documents is None:
            raise SourceError("the server is down")
        yield Batch(self.documents)


class PolledSettings(SourceSettings, frozen=True):
    given: Any

    @property
    def name(self) -> str:
        return "polled"

    @property
    def poll_seconds(self) -> float:
        return 300

    def source(self, context: object) -> Source:
        return self.given


def undated(name: str, **children: Any) -> Document:
    """A document that the service stamps with its arrival."""
    document_id = " ".join(map(str, [name, *children.values()]))
    return replace(event(name, 0, **children), document_id=document_id, stream=STREAMS[name], timestamp=None)


class Session:
    """A service whose clock moves and whose sources are polled only on request."""

    def __init__(self, data: Path, keys: dict[str, str], seconds: float) -> None:
        self.clock, self.keys = SimulatedClock(), keys
        self.clock.move(START + timedelta(seconds=seconds) - self.clock.now())
        self.sources = {name: Polled() for name in ("shop", "depot", "office")}
        streams = {name: {"sources": [PolledSettings(given=source)]} for name, source in self.sources.items()}
        streams = {name: {**streams.get(name, {}), "keep_days": None} for name in STREAMS.values()}
        settings = ServiceSettings(
            data=data, streams=streams, allowed_networks=["127.0.0.0/8"], time_zone="UTC", **_SHORT_RETRIES
        )
        self.service = Service(settings, self.clock)
        self.runners = {runner.stream: runner for runner in self.service.stages.supervisor.runners}
        transport = httpx2.ASGITransport(create_app(self.service))
        self.client = httpx2.AsyncClient(transport=transport, base_url="http://testserver/v1/")

    async def call(self, method: str, path: str, body: Any = None, account: str = "operator") -> Any:
        headers = {"Authorization": f"Bearer {self.keys[account]}"}
        response = await self.client.request(method, path, json=body, headers=headers)
        assert response.is_success, response.text
        return response.json()

    async def step(self, *published: Document, **polls: list[Document] | None) -> None:
        """Move the clock, poll the sources of some streams, and publish directly.

        Deadlines are looked at after each change, so that the service's own timer finds nothing to do.
        """
        self.clock.move(STEP)
        await self.service.fire_deadlines()
        for stream, documents in polls.items():
            self.sources[stream].documents = documents
            await self.runners[stream].read()
            await self.service.fire_deadlines()
        for document in published:
            await self.service.publish(document)
            await self.service.fire_deadlines()

    async def put_channel(self, port: int) -> None:
        server = {"host": "127.0.0.1", "port": port, "encryption": "none"}
        await self.call("PUT", "channels/mail", {"kind": "mail", "sender_address": "alerts@example.org", **server})

    async def open_deadlines(self) -> list[dict[str, Any]]:
        return [
            {"account": account, "subscription_id": name, **pending}
            for account in ACCOUNTS
            for name in QUERIES
            for shown in [await self.call("GET", f"subscriptions/{name}", account=account)]
            for pending in sorted(shown["deadlines"]["pending"], key=str)
        ]


@asynccontextmanager
async def serving(data: Path, keys: dict[str, str], seconds: float) -> AsyncIterator[Session]:
    """A service that starts so many seconds after `START`."""
    session = Session(data, keys, seconds)
    await session.service.start()
    try:
        for runner in session.runners.values():
            await runner.open()
        yield session
    finally:
        await session.client.aclose()
        await session.service.stages.supervisor.shared.aclose()
        await session.service.close()


@asynccontextmanager
async def _serving_in_the_past(data: Path, keys: dict[str, str], seconds: float) -> AsyncIterator[Session]:
    with ExitStack() as patches:
        async with serving(data, keys, seconds) as session:
            simulated = Mock(wraps=datetime, now=lambda _zone: session.clock.now())
            for module in UNSIMULATED[__version__]:
                patches.enter_context(patch(f"sardonyx.{module}.datetime", simulated))
            yield session


async def _subscribe(session: Session) -> None:
    async def feed(_request: web.BaseRequest) -> web.Response:
        return web.Response(text=FEED, content_type="application/rss+xml")

    call = session.call
    await call("PUT", "tenants/acme", {"streams": list(STREAMS.values()), "quotas": {"join_window_seconds": None}})
    session.keys["acme"] = (await call("POST", "keys", {"name": "app", "tenant": "acme", "scopes": ["admin"]}))["key"]
    for account in ACCOUNTS:
        for name, query in QUERIES.items():
            await call("PUT", f"subscriptions/{name}", {"query": query, "language": "xscl"}, account)
    with mail_server() as mailbox:
        await session.put_channel(mailbox.port)
        await call("PUT", "endpoints/ana", {"channel": "mail", "recipient": "ana@example.org", "digest_at": ["08:00"]})
    once = {"once_per": "/payment/card", "once_per_seconds": 1e10}  # by the machine's clock
    await call("PUT", "subscriptions/cards", {"query": "/payment", "endpoint": "ana", **once})
    async with RawTestServer(feed) as server:
        added = await call("POST", "sources", {"url": str(server.make_url("/")), "notify_backlog": False})
        await call("POST", f"sources/{added['id']}/pause")


async def fill(folder: Path) -> None:
    """At the end, `depot` is failing, `office` is unread past a deadline, and a shipment has overtaken its order."""
    data, keys = folder / "stopped", {}
    async with _serving_in_the_past(data, keys, 0) as session:
        keys["operator"] = (data / "key").read_text().strip()
        await _subscribe(session)
        await session.step(shop=[], depot=[undated("ship", id=0)], office=[undated("bill", id=0)])
        await session.step(undated("payment", card="K", amount="60.5"), shop=[undated("order", id=1)], depot=[])
        await session.step(depot=None)
        await session.step(undated("payment", card="L", amount=150), depot=[], office=[])
    async with _serving_in_the_past(data, keys, 600) as session:
        await session.step(shop=[], depot=[], office=[])
        await session.step(shop=[undated("order", id=2), undated("order", id=3)], depot=[], office=[])
        await session.step(undated("payment", card="K", amount=20), depot=[undated("ship", id=4)])
        for amount in range(5):
            polls = {"office": []} if amount < 2 else {}
            await session.step(undated("payment", card="L", amount=amount), depot=None, **polls)
        await session.step(undated("payment", card="M", amount=101), depot=None)
        backup(ServiceSettings(data=data), folder / "backup.db")
        shutil.copytree(data, folder / "killed")
    (folder / "keys.json").write_text(json.dumps(keys))


async def resume(folder: Path, copy: str) -> dict[str, list[dict[str, Any]]]:
    """Continue from one of the `COPIES` after an hour; returns the open deadlines on the way, and the API's lists."""
    if copy == "restored":
        restore(ServiceSettings(data=folder / copy), folder / "backup.db")
    async with serving(folder / copy, json.loads((folder / "keys.json").read_text()), 3600) as session:
        found = {"channels": await session.call("GET", "channels")}
        found["feeds"] = [each for each in await session.call("GET", "sources") if not each["is_configured"]]
        await session.step(undated("payment", card="K", amount="19.75"), undated("payment", card="N", amount=1))
        found["open before the polls"] = await session.open_deadlines()
        await session.step(shop=[undated("order", id=4)], depot=[undated("ship", id=2)], office=[undated("bill", id=3)])
        found["open after the polls"] = await session.open_deadlines()
        for _ in range(9):
            await session.step(shop=[], depot=[], office=[])
        found["open at the end"] = await session.open_deadlines()
        for account in ACCOUNTS:
            rows = await session.call("GET", "notifications", account=account)
            found[f"{account} notifications"] = sorted(rows, key=lambda row: row["notification_id"])
            found[f"{account} dead letters"] = await session.call("GET", "dead-letters", account=account)
        # For EHLO, smtplib would ask DNS.
        with patch("socket.getfqdn", lambda *_: "client.example.org"), mail_server() as mailbox:
            await session.put_channel(mailbox.port)
            session.clock.move(timedelta(hours=7))
            await asyncio.to_thread(wait_until, lambda: mailbox.mails)
            while (await session.call("GET", "endpoints/ana"))["waiting"]:
                await asyncio.sleep(0.05)
        found["digests"] = [{"cards": sorted(set(re.findall(r"\b[K-N]\b", mail.text)))} for mail in mailbox.mails]
    return found


def main(target: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        asyncio.run(fill(folder := Path(name)))
        pack(folder, target / "service.tar.xz")
        write_lists(asyncio.run(resume(folder, "stopped")), target / "expected.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
