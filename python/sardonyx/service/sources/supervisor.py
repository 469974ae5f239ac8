"""Sources: feeds, folders and Kafka topics whose documents the service publishes by itself."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import aclosing

from sardonyx.service.connectors.feed.fetching import FeedPool, origin
from sardonyx.service.connectors.feed.source import FeedReader
from sardonyx.service.connectors.folder import FolderReader
from sardonyx.service.service import Service
from sardonyx.service.settings import ServiceSettings, SourceSettings
from sardonyx.service.sources.memory import Memory
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.sources import set_followed

__all__ = ["retire_others", "run"]

_logger = logging.getLogger("sardonyx")
_START_GAP_SECONDS = 0.02
_HOST_START_GAP_SECONDS = 0.1


async def run(service: Service) -> None:
    """Follow all sources of the settings until it is cancelled."""
    sources = list(_configured(service.settings))
    delays = _start_delays([source for _, _, source in sources])
    async with aclosing(FeedPool(service.settings)) as pool, asyncio.TaskGroup() as readers:
        for (name, stream, source), delay in zip(sources, delays, strict=True):
            if source.kafka is not None:
                from sardonyx.service.connectors.kafka.source import follow_topic  # needs the extra `kafka`

                readers.create_task(follow_topic(service, stream, source))
            else:
                readers.create_task(_follow(service, pool, stream, source, name, delay))


def retire_others(service: Service) -> None:
    """Take the sources of earlier runs off the overview and the metrics, unless the settings still have them."""
    followed = {(name, stream) for name, stream, _ in _configured(service.settings)}
    site = service.site

    def is_followed(name: str, stream: str) -> bool:
        is_link = site is not None and not stream and name.startswith(f"site {site.settings.site}: ")
        return is_link or (name, stream) in followed

    try:
        ended = set_followed(service.store, is_followed, service.clock.now())
    except DisplacedError:
        return  # its successor's settings count
    except DATABASE_ERRORS as error:  # the service has to start on a full disk too
        _logger.error("the list of sources is outdated until the next start: %s", getattr(error, "orig", error))
        return
    for name, stream in ended:
        into = f" (stream {stream})" if stream else ""
        _logger.warning("%s%s is no longer followed, since the settings and options do not name it", name, into)


def _configured(settings: ServiceSettings) -> Iterator[tuple[str, str, SourceSettings]]:
    """Each source after its id in the store and its stream."""
    for stream, each in settings.streams.items():
        names: Counter[str] = Counter()
        for source in each.sources:
            # One URL may serve different feeds to different accounts.
            names[source.name] += 1
            count = names[source.name]
            yield f"{source.name} ({count})" if source.feed and count > 1 else source.name, stream, source


def _start_delays(sources: Sequence[SourceSettings]) -> Iterator[float]:
    """Seconds until each source's first poll: few feeds start at once, many are spread over their interval.

    >>> list(_start_delays([SourceSettings(feed=f"https://{host}.example/") for host in "aaba"]))
    [0.0, 0.1, 0.04, 0.2]
    """
    hosts = [origin(source.name) for source in sources]
    totals, started = Counter(hosts), Counter(hosts[:0])
    for number, (source, host) in enumerate(zip(sources, hosts, strict=True)):
        overall = number * min(_START_GAP_SECONDS, source.seconds / len(sources))
        at_host = started[host] * min(_HOST_START_GAP_SECONDS, source.seconds / totals[host])
        started[host] += 1
        yield 0 if host is None else max(overall, at_host)


async def _follow(
    service: Service, pool: FeedPool, stream: str, source: SourceSettings, name: str, delay: float
) -> None:
    """Read one source until this is cancelled.

    If it fails, it begins anew with what the store remembers: a disk that was full for a moment must not end it.
    """
    while True:
        try:
            async with pool.workers:
                memory = await asyncio.to_thread(Memory, service, name, stream)
            await asyncio.sleep(delay)
            if source.feed is None:
                await FolderReader(service, memory, source.seconds, source.record).run()
            else:
                await FeedReader(service, pool, memory, source).run()
        except Exception:
            _logger.exception("reading %s failed; retrying in %g s", name, source.seconds)
        await asyncio.sleep(source.seconds)
