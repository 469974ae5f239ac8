"""HTTP for feeds and links: shared connections, redirects, credentials, proxies and a bound for each host."""

from __future__ import annotations

import asyncio
import base64
import ssl
import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path
from urllib.parse import unquote, urljoin, urlsplit
from weakref import WeakValueDictionary

import aiohttp

from sardonyx.errors import SettingsError
from sardonyx.inputs.feeds.links import split_credentials
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service import outgoing
from sardonyx.service.resolver import Resolver
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.sources.validators import Validators
from sardonyx.system.tls import ClientCertificate

__all__ = ["ACCEPT_XML", "FeedPool", "FetchError", "Fetcher", "Response", "origin", "own_network"]

ACCEPT_XML = "application/cap+xml, application/xml;q=0.9, text/xml;q=0.9, */*;q=0.5"
"""For links. Some servers have an alert in several forms, and send JSON unless they are told."""
REQUESTS_PER_HOST = 8
_START_GAP_SECONDS = 0.02
_HOST_START_GAP_SECONDS = 0.1
_START_SECONDS = 5.0
"""Feeds that start within this time are spread out together."""
_TIMEOUT = aiohttp.ClientTimeout(total=120, sock_connect=20, sock_read=30)
_MAX_REDIRECTS = 5
_ANYWHERE = (IPv4Network("0.0.0.0/0"), IPv6Network("::/0"))

Origin = tuple[str, str, int]
_ALL: Origin = ("", "", 0)
"""The key under which the feeds of all hosts are counted."""


class FetchError(Exception):
    """Why a URL gave nothing usable, with the response's `Retry-After` and status."""

    def __init__(
        self, message: str, retry_after: str | None = None, status: int | None = None, *, is_permanent: bool = False
    ) -> None:
        """An error `is_permanent` if a rule or a limit of the service has refused the URL or its response."""
        super().__init__(message)
        self.retry_after, self.status, self.is_permanent = retry_after, status, is_permanent


@dataclass(frozen=True, slots=True)
class Response:
    """A response with the status 200 or 203, or the range that was asked for."""

    url: str
    """After redirects, without credentials."""
    payload: bytes
    headers: Mapping[str, str]


def origin(url: str) -> Origin | None:
    """Scheme, host and port; None unless it is a valid HTTP URL."""
    with suppress(ValueError, KeyError):
        parts = urlsplit(split_credentials(url)[0])
        default_port = {"http": 80, "https": 443}[parts.scheme]
        if parts.hostname:
            return parts.scheme, parts.hostname, parts.port or default_port
    return None


def own_network(url: str) -> tuple[IPv4Network | IPv6Network, ...]:
    """The address that the settings name in the URL of a feed: whoever writes it there allows it for this feed.

    >>> own_network("http://127.0.0.1:8000/alerts.rss"), own_network("https://example.org/alerts.rss")
    ((IPv4Network('127.0.0.1/32'),), ())
    """
    with suppress(ValueError):
        if found := origin(url):
            return (ip_network("127.0.0.1" if found[1] == "localhost" else found[1]),)
    return ()


class FeedPool:
    """What all feeds share. Use it on one event loop, and close it."""

    def __init__(self, settings: ServiceSettings) -> None:
        self.settings = settings
        self.resolver = Resolver()
        feeds = [each for stream in settings.streams.values() for each in stream.sources if each.connector == "feed"]
        self._feeds_by_host = Counter(host for each in feeds for host in (_ALL, origin(each.name)))
        self._started: Counter[Origin | None] = Counter()
        self._starting_until = 0.0
        self._hosts: WeakValueDictionary[tuple[str, Origin], asyncio.Semaphore] = WeakValueDictionary()
        self._connectors: dict[object, aiohttp.TCPConnector] = {}

    def start_delay(self, url: str, seconds: float) -> float:
        """Seconds until the next feed's first poll: few feeds start at once, many are spread over their interval.

        >>> urls = [f"https://{host}.example/" for host in "aaba"]
        >>> pool = FeedPool(ServiceSettings(streams={"news": {"sources": [{"feed": url} for url in urls]}}))
        >>> [pool.start_delay(url, 60) for url in urls]
        [0.0, 0.1, 0.04, 0.2]
        """
        host, started, now = origin(url), self._started, time.monotonic()
        if now > self._starting_until:  # a feed that is added later waits for none of the earlier ones
            started.clear()
        overall = started[_ALL] * min(_START_GAP_SECONDS, seconds / max(self._feeds_by_host[_ALL], 1))
        at_host = started[host] * min(_HOST_START_GAP_SECONDS, seconds / max(self._feeds_by_host[host], 1))
        started.update((_ALL, host))
        delay = max(overall, at_host) % seconds
        self._starting_until = max(self._starting_until, now + delay + _START_SECONDS)
        return delay

    def slot(self, host: Origin, tenant: str = "") -> asyncio.Semaphore:
        """Held during a request. A tenant's slow requests hold up no others."""
        return self._hosts.setdefault((tenant, host), asyncio.Semaphore(REQUESTS_PER_HOST))

    def connector(
        self, networks: outgoing.Networks, ca_file: Path | None, certificate: ClientCertificate | None, setting: str
    ) -> aiohttp.TCPConnector:
        """Connections are checked when they are opened, so only feeds with equal permissions share them."""
        key = (networks, ca_file, certificate, setting)
        if key not in self._connectors:
            tls = _tls_context(ca_file, certificate) if ca_file or certificate else None
            self._connectors[key] = outgoing.connector(networks, self.resolver, tls, setting=setting)
        return self._connectors[key]

    async def aclose(self) -> None:
        """Close all connections."""
        await asyncio.gather(*(connector.close() for connector in self._connectors.values()))


class Fetcher:
    """Fetches one source's feed and the links in it."""

    def __init__(
        self,
        pool: FeedPool,
        feed: str,
        headers: Mapping[str, str] | None = None,
        proxy: str | None = None,
        ca_file: Path | None = None,
        certificate: ClientCertificate | None = None,
        *,
        tenant: str = "",
    ) -> None:
        """`tenant` is the prefix of the feed's owner. Only the operator allows an internal address by naming it."""
        self._pool, self._tenant = pool, tenant
        self._proxy, self._ca_file, self._certificate = proxy, ca_file, certificate
        self._origin = origin(feed)
        networks, self._setting = outgoing.networks_of(pool.settings, is_tenant=bool(tenant))
        self._networks = (*networks, *(() if tenant else own_network(feed)))
        self._private_headers = _basic_auth(feed) | {name.title(): each for name, each in (headers or {}).items()}
        # Some servers set a cookie and redirect to themselves.
        self._cookies = aiohttp.CookieJar()

    async def get(
        self,
        url: str,
        headers: Mapping[str, str],
        check: Callable[[str], object] = lambda _: None,
        validators: Validators | None = None,
        name: str | None = None,
    ) -> Response | None:
        """None if it is not modified. Raises `FetchError`, as `check` does to refuse the target of a redirect.

        Redirects are followed here, not by aiohttp, which would pass the source's headers on to other origins.
        Only a request for the URL of the `validators` is conditional. Errors show the URL masked, unless it has a
        `name`, as a link does.
        """
        name = name or shown_url(split_credentials(url)[0])
        requested = name
        try:
            for _ in range(_MAX_REDIRECTS + 1):
                conditions = {} if validators is None else validators.conditions(split_credentials(url)[0])
                outcome = await self._request(url, requested, {**headers, **conditions})
                if not isinstance(outcome, str):
                    return outcome
                check(url := urljoin(url, outcome))
                requested = shown_url(split_credentials(url)[0])
        except TimeoutError:
            raise FetchError(f"{name} did not respond in time") from None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            route = "" if self._proxy is None else f" through {split_credentials(self._proxy)[0]}"
            is_refused = isinstance(getattr(error, "os_error", error), PermissionError | aiohttp.InvalidURL)
            raise FetchError(f"{name}{route}: {outgoing.reason(error)}", is_permanent=is_refused) from None
        raise FetchError(f"{name} redirects more than {_MAX_REDIRECTS} times", is_permanent=True)

    async def _request(self, target: str, name: str, headers: Mapping[str, str]) -> Response | str | None:
        """A redirect gives its `Location`."""
        url, host, proxy = split_credentials(target)[0], origin(target), self._proxy
        if host is None:
            raise FetchError(f"{name!r} is not an http or https URL")
        if proxy is not None:
            await outgoing.check_proxied(url, self._networks, self._pool.resolver)
        headers = {**headers, **(self._private_headers if host == self._origin else {}), **_basic_auth(target)}
        # With a proxy, the only peer is the one that the settings name.
        networks = self._networks if proxy is None else _ANYWHERE
        certificate = self._certificate if host == self._origin else None
        connector = self._pool.connector(networks, self._ca_file, certificate, self._setting)
        sent_url = outgoing.exact_url(url)
        async with (
            self._pool.slot(host, self._tenant),
            outgoing.session(connector, connector_owner=False, cookie_jar=self._cookies) as session,
            session.get(sent_url, headers=headers, proxy=proxy, timeout=_TIMEOUT, allow_redirects=False) as response,
        ):
            if response.status in (301, 302, 303, 307, 308) and "Location" in response.headers:
                return response.headers["Location"]
            if response.status == 304:
                return None
            if response.status not in (200, 203) and not (response.status == 206 and "Range" in headers):
                reason = f"{name} returned {response.status} {response.reason or ''}".rstrip()
                raise FetchError(reason, response.headers.get("Retry-After"), response.status)
            payload, limit = bytearray(), self._pool.settings.broker.limits.document_bytes
            async for chunk in response.content.iter_chunked(65_536):
                payload += chunk
                if len(payload) > limit:
                    reason = f"{name} has more than {limit:,} bytes; raise broker.limits.document_bytes"
                    raise FetchError(reason, is_permanent=True)
            return Response(url, bytes(payload), response.headers)


def _tls_context(ca_file: Path | None, certificate: ClientCertificate | None) -> ssl.SSLContext:
    context = ssl.create_default_context()
    try:
        if ca_file is not None:
            context.load_verify_locations(ca_file)
        if certificate is not None:
            certificate.load_into(context)
    except SettingsError as error:
        raise FetchError(error.message) from None
    except OSError as error:
        raise FetchError(f"ca_file {ca_file} must hold PEM certificates: {error.strerror}") from None
    return context


def _basic_auth(url: str) -> dict[str, str]:
    credentials = split_credentials(url)[1]
    if not credentials:
        return {}
    text = unquote(credentials if ":" in credentials else f"{credentials}:")
    encoded = text.encode("latin-1" if max(text) <= "\xff" else "utf-8")
    return {"Authorization": f"Basic {base64.b64encode(encoded).decode()}"}
