"""`Downloader`: fetches the files that a source's messages link to, from the places that the settings list."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from urllib.parse import unquote

from yarl import URL

from sardonyx.inputs.bodies import served
from sardonyx.inputs.extraction import Link
from sardonyx.inputs.feeds.links import public_url
from sardonyx.inputs.messages import Message
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.outgoing import exact_url
from sardonyx.service.sources.context import Shared
from sardonyx.service.sources.fetching import ACCEPT_XML, FeedPool, Fetcher, FetchError, origin
from sardonyx.system.backoff import Backoff, retry_after

__all__ = ["Downloader", "OnRetry"]

OnRetry = Callable[[str], Awaitable[None]]
"""Gets the cause before each wait."""

_BACKOFF = Backoff(1, 30)
_FEW_ATTEMPTS = 3
"""For a file that is missing or differs, since a message may overtake its file; and for a server that was given up."""
_PASSING_STATUSES = {408, 425, 429, *range(500, 600)}


class Downloader:
    """Of one source. For one event loop."""

    def __init__(self, shared: Shared, source: SourceSettings) -> None:
        self._shared, self._source = shared, source
        self._fetchers: dict[str, Fetcher] = {}
        self._given_up_at: dict[str, float] = {}
        """By prefix, when a download that might have succeeded later was last given up."""

    async def download(self, link: Link, on_retry: OnRetry | None) -> Message:
        """The file; without `on_retry` it is tried once. Raises `FetchError` when it is given up.

        The source waits meanwhile. So that a server which stays away does not hold it up at every link, its links get
        only a few attempts for a while after one of them was given up.
        """
        prefix, patience = self._prefix(link.url), self._source.link_retry_seconds
        began, failures = time.monotonic(), 0
        while True:
            try:
                return await self._attempt(link, prefix)
            except FetchError as error:
                failures, now = failures + 1, time.monotonic()
                may_pass = error.status is None or error.status in _PASSING_STATUSES
                if on_retry is None or error.is_permanent or not (may_pass or error.status in (200, 404)):
                    raise
                is_patient = may_pass and now >= self._given_up_at.get(prefix, float("-inf")) + patience
                if (left := began + patience - now) <= 0 or (not is_patient and failures >= _FEW_ATTEMPTS):
                    if may_pass:
                        self._given_up_at[prefix] = now
                    raise
                asked = retry_after(error.retry_after, self._shared.clock.now()) if is_patient else None
                await on_retry(str(error))
                await asyncio.sleep(min(max(asked.total_seconds() if asked else 0, _BACKOFF.seconds(failures)), left))

    async def _attempt(self, link: Link, prefix: str) -> Message:
        if prefix not in self._fetchers:
            # The source's headers and client certificate are for its own server alone.
            proxy, ca_file = (getattr(self._source, name, None) for name in ("proxy", "ca_file"))
            self._fetchers[prefix] = Fetcher(self._shared.pool(FeedPool), prefix, proxy=proxy, ca_file=ca_file)
        response = await self._fetchers[prefix].get(
            link.url, {"Accept": ACCEPT_XML}, check=self._prefix, name=public_url(link.url)
        )
        if response is None:
            raise FetchError(f"{public_url(link.url)} returned 304 to an unconditional request", status=304)
        payload, checksum = response.payload, link.checksum
        if checksum is not None and not await asyncio.to_thread(checksum.fits, payload):
            reason = f"{public_url(link.url)} does not have the {checksum.method} checksum that its message states"
            raise FetchError(reason, status=200)
        return await asyncio.to_thread(served, payload, response.headers.get("Content-Type"))

    def _prefix(self, url: str) -> str:
        """The prefix that allows a URL; raises `FetchError` if none does."""
        for prefix in self._source.link_prefixes:
            if _is_below(url, prefix):
                return prefix
        raise FetchError(f"{public_url(url)} is not below any of the source's link_prefixes", is_permanent=True)


def _is_below(url: str, prefix: str) -> bool:
    """Whether a URL has the origin of a prefix, and lies in its folder as the server may read the path.

    >>> urls = ["a.example/data/1", "a.example/database", "a.example/data/..%2Fx", "a.example.org/data/1"]
    >>> [_is_below(f"https://{url}", "https://a.example/data") for url in urls]
    [True, False, False, False]
    >>> _is_below("https://a.example/private/%2E%2E/data/1", "https://a.example/data")
    False
    """
    with suppress(ValueError):
        given, folder = exact_url(url), URL(prefix).path.rstrip("/")
        steps = unquote(given.path).replace("\\", "/").split("/")
        is_plain = "@" not in given.raw_authority and not any(step.partition(";")[0] == ".." for step in steps)
        return is_plain and origin(url) == origin(prefix) and f"{given.path}/".startswith(f"{folder}/")
    return False
