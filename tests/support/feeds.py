"""Feeds for tests, a site on loopback that serves them, and a reader that polls it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from datetime import timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path
from ssl import SSLContext
from typing import Any

from aiohttp import web

from sardonyx.service import Service, ServiceSettings
from sardonyx.service.contracts import SourceSettings
from sardonyx.service.sources.memory import Memory
from sardonyx.store.records import StoredDocument
from tests.service.clock import SimulatedClock
from tests.support.servers.closing import http_server


class Site:
    """Serves what was `put`. It ignores the host, so it also stands in for a proxy."""

    def __init__(self) -> None:
        self.url = ""
        self.pages: dict[str, tuple[int, bytes, dict[str, str]]] = {}
        self.asked: list[tuple[str, int]] = []
        self.queries: list[str] = []
        self.targets: list[str] = []
        self.headers: list[Mapping[str, str]] = []

    def put(self, path: str, body: str | bytes, status: int = 200, **headers: str) -> None:
        text = body.encode() if isinstance(body, str) else body
        self.pages[path] = (status, text, {name.replace("_", "-"): value for name, value in headers.items()})

    async def answer(self, request: web.BaseRequest) -> web.Response:
        status, body, headers = self.pages.get(request.path, (404, b"", {}))
        if headers.get("ETag") and request.headers.get("If-None-Match") == headers["ETag"]:
            status, body = 304, b""
        if request.if_modified_since and "ETag" not in headers and "Last-Modified" in headers:
            is_unchanged = parsedate_to_datetime(headers["Last-Modified"]) <= request.if_modified_since
            status, body = (304, b"") if is_unchanged else (status, body)
        self.asked.append((request.path, status))
        self.queries.append(request.query_string)
        self.targets.append(request.raw_path)
        self.headers.append(request.headers)
        return web.Response(status=status, body=body, headers=headers)


@asynccontextmanager
async def serving(ssl: SSLContext | None = None) -> AsyncIterator[Site]:
    site = Site()
    server = web.Server(lambda request: site.answer(request), handler_cancellation=True)
    async with http_server(web.ServerRunner(server), ssl) as site.url:
        yield site


def rss(*items: str, title: str = "News") -> str:
    return f"<rss version='2.0'><channel><title>{title}</title>{''.join(items)}</channel></rss>"


def item(guid: str, title: str = "A", link: str = "", more: str = "") -> str:
    return f"<item><guid>{guid}</guid><title>{title}</title>{f'<link>{link}</link>' if link else ''}{more}</item>"


def atom(*entries: str, attributes: str = "", namespace: str = "http://www.w3.org/2005/Atom") -> str:
    return f"<feed xmlns='{namespace}' {attributes}>{''.join(f'<entry>{each}</entry>' for each in entries)}</feed>"


def stored(service: Service) -> list[StoredDocument]:
    return service.documents(limit=1000)[::-1]


def reported(service: Service) -> list[str]:
    """The kind and cause of each event and each lasting state that becomes a notice."""
    conditions = service.stages.publishing.conditions.all().items()
    return sorted(f"{key.kind} {key.cause}" for key, each in conditions if each.events or each.until is None)


class Poller:
    """Runs one source as the supervisor does, but polls only when it is told to."""

    def __init__(self, service: Service, stream: str, source: SourceSettings) -> None:
        supervisor = service.stages.supervisor
        configured = [each for each in supervisor.runners if (each.name, each.stream) == (source.name, stream)]
        self.runner = configured[0] if configured else supervisor.add(source.name, stream, source)

    @property
    def memory(self) -> Memory:
        assert self.runner.memory is not None
        return self.runner.memory

    async def look(self, *, restarts: bool = False) -> timedelta:
        """Poll once; returns the wait until the next poll. A source that `restarts` knows only the stored state."""
        if restarts or self.runner.memory is None:
            await self.runner.open()
        return timedelta(seconds=await self.runner.read())


def folder_poller(service: Service, stream: str, folder: Path, **options: Any) -> Poller:
    return Poller(service, stream, SourceSettings(folder=folder, **options))


def run(
    folder: Path,
    test: Callable[[Service, Poller, Site], Awaitable[None]],
    profile: str | None = "rss",
    *,
    host: str = "127.0.0.1",
    query: str = "",
    clock: SimulatedClock | None = None,
    **options: Any,
) -> None:
    """Call `test` with a reader of the site's `/feed` into the stream `s`; `options` are those of the source."""

    async def go() -> None:
        async with serving() as site:
            source = SourceSettings(feed=f"{site.url.replace('127.0.0.1', host)}/feed{query}", **options)
            settings = ServiceSettings(data=folder, streams={"s": {"profile": profile, "sources": [source]}})
            service = Service(settings, clock)
            try:
                async with aclosing(service.stages.supervisor.shared):
                    await test(service, Poller(service, "s", source), site)
            finally:
                await service.close()

    asyncio.run(go())
