"""Requests to other machines: only to addresses that are allowed.

People choose the URLs of endpoints and feeds. None of them may lead to a machine that only this one can reach, by its
address, by a name that stands for it, or by a redirect.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import re
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Any
from urllib.parse import quote, urlsplit

import aiohttp
from yarl import URL

from sardonyx import __version__
from sardonyx.errors import SettingsError
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.resolver import Resolver

__all__ = [
    "REFUSES_CONTENT",
    "Networks",
    "check_proxied",
    "check_url",
    "client",
    "connector",
    "exact_url",
    "is_allowed",
    "network_of",
    "networks_of",
    "reason",
    "refused_addresses",
    "session",
]

Networks = Sequence[IPv4Network | IPv6Network]

_OF_OPERATOR = "allowed_networks"

REFUSES_CONTENT = {400, 413, 415, 422}
"""The statuses which say that something is wrong with this message, and not with its receiver."""
_NAT64 = IPv6Network("64:ff9b::/96")
_HIDING = (IPv6Network("::/96"), IPv6Network("64:ff9b:1::/48"))
"""Addresses that may stand for internal ones of IPv4, and that Python takes for public ones."""
_HEADER_BYTES = 65_536
_STRAY_PERCENT = re.compile("%(?![0-9A-Fa-f]{2})")
_KEPT_IN_URLS = "%/?:@!$&'()*+,;="


def networks_of(settings: Any, *, is_tenant: bool) -> tuple[Networks, str]:
    """The internal networks that `ServiceSettings` allow the operator or a tenant, and the name of that setting."""
    return (settings.tenant_networks, "tenant_networks") if is_tenant else (settings.allowed_networks, _OF_OPERATOR)


def is_allowed(address: str, networks: Networks = ()) -> bool:
    """Whether requests may go to an address: a public one, or one of these networks.

    >>> is_allowed("93.184.215.14"), is_allowed("10.1.2.3"), is_allowed("::ffff:127.0.0.1")
    (True, False, False)
    >>> is_allowed("fec0::1"), is_allowed("::127.0.0.1"), is_allowed("64:ff9b:1::a00:1")
    (False, False, False)
    >>> is_allowed("10.1.2.3", [IPv4Network("10.1.0.0/16")])
    True
    """
    found = _meant(ipaddress.ip_address(address.partition("%")[0]))
    if any(found.version == network.version and found in network for network in networks):
        return True
    if isinstance(found, IPv6Address) and (found.is_site_local or any(found in network for network in _HIDING)):
        return False
    return found.is_global and not found.is_multicast


def _meant(address: IPv4Address | IPv6Address) -> IPv4Address | IPv6Address:
    """The address that packets reach in the end: some of IPv6 stand for one of IPv4."""
    if isinstance(address, IPv4Address):
        return address
    if address in _NAT64:
        return IPv4Address(int(address) & 0xFFFFFFFF)
    return address.ipv4_mapped or address.sixtofour or address


def exact_url(url: str) -> URL:
    """The URL to give to aiohttp, which would otherwise rewrite the escapes that a signature covers.

    Only what a request cannot contain is escaped. Raises `ValueError` for an invalid URL.

    >>> str(exact_url("https://bücher.example/a%40b/ü 100%?type=text%2fxml&to=%7E#top"))
    'https://xn--bcher-kva.example/a%40b/%C3%BC%20100%25?type=text%2fxml&to=%7E'
    >>> str(exact_url("https://example.org/feeds/../news"))
    'https://example.org/news'
    """
    normal, parts = URL(url), urlsplit(url)
    path, query = (
        quote(_STRAY_PERCENT.sub("%25", text), _KEPT_IN_URLS, errors="surrogateescape")
        for text in (parts.path, parts.query)
    )
    if not {".", ".."}.isdisjoint(path.split("/")):
        path = normal.raw_path
    return URL.build(scheme=normal.scheme, authority=normal.raw_authority, path=path, query_string=query, encoded=True)


def client(networks: Networks = (), setting: str = _OF_OPERATOR) -> aiohttp.ClientSession:
    """A client without cookies that connects to allowed addresses only. Create it on a running loop, and close it."""
    return session(connector(networks, Resolver(), setting=setting), cookie_jar=aiohttp.DummyCookieJar())


def session(connections: aiohttp.TCPConnector, **options: Any) -> aiohttp.ClientSession:
    """A session that accepts response headers as long as real servers send; `options` are those of aiohttp."""
    headers = {"User-Agent": f"Sardonyx/{__version__}"}
    return aiohttp.ClientSession(
        connector=connections, headers=headers, max_line_size=_HEADER_BYTES, max_field_size=_HEADER_BYTES, **options
    )


def connector(
    networks: Networks, resolver: Resolver, tls: ssl.SSLContext | None = None, *, setting: str = _OF_OPERATOR
) -> aiohttp.TCPConnector:
    """Connections to allowed addresses only.

    The address is checked when the connection is made, so a name cannot stand for another one a moment later. A proxy
    would connect unchecked: see `check_proxied`. A refusal names the `setting` that would allow the address.
    """

    def connect(address: Any) -> socket.socket:
        family, kind, protocol, _, place = address
        _check_address(place[0], networks, setting)
        return socket.socket(family, kind, protocol)

    return aiohttp.TCPConnector(resolver=resolver, socket_factory=connect, limit=0, ttl_dns_cache=60, ssl=tls or True)


async def check_proxied(url: str, networks: Networks, resolver: Resolver) -> None:
    """Raise `PermissionError` if a URL's host is internal. A name that does not resolve here is left to the proxy."""
    host = (URL(url).raw_host or "").rstrip(".")
    with suppress(OSError):
        host = socket.inet_ntoa(socket.inet_aton(host))  # resolvers disagree on forms such as 0177.1
    try:
        addresses = [str(ipaddress.ip_address("127.0.0.1" if f".{host}".endswith(".localhost") else host))]
    except ValueError:
        try:
            addresses = [each["host"] for each in await resolver.resolve(host)]
        except socket.gaierror:
            return
    for address in addresses:
        _check_address(address, networks, _OF_OPERATOR)


def _check_address(address: str, networks: Networks, setting: str) -> None:
    if not is_allowed(address, networks):
        raise PermissionError(errno.EACCES, f"{address} is an internal address; {_how_to_allow(address, setting)}")


def reason(error: Exception) -> str:
    """Why a request failed, in words; the system's own reason lies below the client's.

    >>> reason(TimeoutError())
    'TimeoutError'
    """
    # The text of these has the URL, which may hold a password.
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return f"the proxy responded with {error.status} {error.message}"
    if isinstance(error, aiohttp.ClientResponseError):
        return f"the response is not valid HTTP: {' '.join(error.message.split())}"
    if isinstance(error, aiohttp.InvalidURL):
        return "the URL is not valid"
    if type(error) is aiohttp.ClientOSError and "://" in str(error):
        return os.strerror(error.errno) if error.errno else "the connection was lost during the request"
    if isinstance(error, aiohttp.ServerDisconnectedError):  # it quotes the headers that have arrived
        return "Server disconnected"
    below = getattr(error, "os_error", error)
    # OpenSSL and the resolver have error numbers of their own.
    if isinstance(below, ssl.SSLCertVerificationError):
        return f"the TLS certificate is not trusted: {below.verify_message}"
    if isinstance(below, ssl.SSLError):
        return f"TLS failed: {(below.reason or str(below)).replace('_', ' ').lower()}; does this port serve https?"
    if isinstance(below, socket.gaierror):
        return f"the DNS lookup failed: {below.strerror or below}"
    if below is not error and isinstance(below, OSError) and below.errno and not isinstance(below, PermissionError):
        return os.strerror(below.errno)
    return getattr(below, "strerror", None) or str(below) or type(below).__name__


def check_url(url: str, networks: Networks = (), setting: str = _OF_OPERATOR) -> None:
    """Raise `SettingsError` for what no request can go to; names are looked up, which may take a while.

    >>> check_url("http://127.0.0.1/hook")
    Traceback (most recent call last):
        ...
    sardonyx.errors.SettingsError: http://127.0.0.1/***... leads to 127.0.0.1, an internal address; ...
    """
    try:
        parts = urlsplit(url)
        host = parts.hostname
        _ = parts.port  # reading it checks it
    except ValueError:  # its text may quote a password
        raise SettingsError("the url is not a valid URL; check its host and port") from None
    if parts.scheme not in ("http", "https") or not host:
        raise SettingsError("the url is not a valid URL; it must start with https:// or http:// and name a host")
    if refused := refused_addresses(host, networks):
        advice = _how_to_allow(refused[0], setting)
        raise SettingsError(f"{shown_url(url)} leads to {refused[0]}, an internal address; {advice}")


def refused_addresses(host: str, networks: Networks) -> list[str]:
    """The addresses of a host that requests may not go to. The look-up may take a while."""
    try:
        found = socket.getaddrinfo(host, None, 0, socket.SOCK_STREAM)
    except OSError, UnicodeError:
        # It may be there later.
        return []
    return [str(place[0]) for *_, place in found if not is_allowed(str(place[0]), networks)]


def network_of(address: str) -> str:
    """The smallest network that allows an address.

    >>> network_of("::ffff:10.1.2.3")
    '10.1.2.3/32'
    """
    return str(ipaddress.ip_network(_meant(ipaddress.ip_address(address.partition("%")[0]))))


def _how_to_allow(address: str, setting: str) -> str:
    """What to write into the settings.

    >>> _how_to_allow("127.0.0.1", "allowed_networks")
    'to allow it, add this line to the file of `sardonyx serve --config`: allowed_networks: ["127.0.0.0/8"]'
    """
    network = network_of(address)
    if setting == _OF_OPERATOR and network.startswith("127."):
        network = "127.0.0.0/8"
    return f'to allow it, add this line to the file of `sardonyx serve --config`: {setting}: ["{network}"]'
