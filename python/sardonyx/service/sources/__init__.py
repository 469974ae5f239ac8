"""Sources: feeds and folders whose documents the service publishes by itself."""

from __future__ import annotations

import asyncio
import logging
from ipaddress import IPv4Network, IPv6Network, ip_network
from urllib.parse import urlsplit

from sardonyx.service import outgoing
from sardonyx.service.service import Service
from sardonyx.service.settings import SourceSettings
from sardonyx.service.sources.feeds import FeedReader
from sardonyx.service.sources.folders import FolderReader
from sardonyx.service.sources.memory import Memory

__all__ = ["run"]

_logger = logging.getLogger("sardonyx")


async def run(service: Service) -> None:
    """Follow all sources of the settings until it is cancelled; none waits for another."""
    async with asyncio.TaskGroup() as readers:
        for stream, settings in service.settings.streams.items():
            for source in settings.sources:
                readers.create_task(_follow(service, stream, source))


async def _follow(service: Service, stream: str, source: SourceSettings) -> None:
    """Read one source until this is cancelled.

    If it fails, it begins anew with what the store remembers: a disk that was full for a moment must not end it.
    """
    while True:
        try:
            memory = await asyncio.to_thread(Memory, service, source.name, stream)
            if source.feed is None:
                await FolderReader(service, memory, source.seconds, source.record).run()
            else:
                networks = (*service.settings.allowed_networks, *own_network(source.feed))
                async with outgoing.client(networks) as client:
                    await FeedReader(service, client, memory, source.seconds).run()
        except Exception:
            _logger.exception("reading %s failed, and is tried again in %g s", source.name, source.seconds)
        await asyncio.sleep(source.seconds)


def own_network(url: str) -> tuple[IPv4Network | IPv6Network, ...]:
    """The address that the settings name in the URL of a feed: whoever writes it there allows it for this feed.

    >>> own_network("http://127.0.0.1:8000/alerts.rss"), own_network("https://example.org/alerts.rss")
    ((IPv4Network('127.0.0.1/32'),), ())
    """
    host = urlsplit(url).hostname or ""
    try:
        return (ip_network("127.0.0.1" if host == "localhost" else host),)
    except ValueError:
        return ()
