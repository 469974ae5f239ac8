"""Access tokens for a mail server, from the client credentials grant of OAuth 2.0 (RFC 6749, section 4.4).

oauthlib sends no request, and requests-oauthlib would bypass the check of addresses. Its parser cannot replace
`_token_in` either: it accepts a token with control characters, which separate the fields of XOAUTH2.
"""

from __future__ import annotations

import asyncio
import json
import math
import re
import ssl
import threading
from base64 import b64encode
from contextlib import suppress
from ipaddress import ip_address
from time import monotonic
from typing import Any
from urllib.parse import quote_plus

import aiohttp
from pydantic import Field
from yarl import URL

from sardonyx.errors import SettingsError
from sardonyx.service import outgoing
from sardonyx.service.resolver import Resolver
from sardonyx.settings import Settings
from sardonyx.system.redaction import redact
from sardonyx.system.variables import expand

__all__ = ["AccessTokens", "OAuthSettings", "TokenError", "is_loopback"]

_DEFAULT_LIFETIME_SECONDS = 3600.0
_EXPIRY_MARGIN_SECONDS = 60.0
_REPLACEMENT_SECONDS = 60.0
"""The age from which a refused token is replaced. Otherwise a missing permission would cost a token for each mail."""
_FAILURE_SECONDS = 10.0
"""How long a failed request answers for all endpoints of the channel."""
_RESPONSE_BYTES = 2**18
_CLIENT_ERRORS = ("invalid_client", "invalid_request", "unauthorized_client")
"""The answers of servers that expect the client's secret in another part of the request."""


class OAuthSettings(Settings, frozen=True):
    """The OAuth client with which a channel logs in to its mail server."""

    token_url: str = Field(
        repr=False, description="The token endpoint, with `https://`. An internal address needs `allowed_networks`."
    )
    client_id: str = Field(description="The id of the application that is registered with the provider.")
    client_secret: str = Field(repr=False, description="The secret of that application.")
    scope: str = Field(default="", description="The scopes to ask for, with spaces between them.")


class TokenError(Exception):
    """No access token could be fetched. The message holds no secret."""


class AccessTokens:
    """Fetches the access token of one channel, and keeps it in memory until shortly before it expires. Thread-safe."""

    def __init__(self, settings: OAuthSettings, networks: outgoing.Networks, timeout_seconds: float) -> None:
        """Expands environment variables, and connects to nothing. Raises `SettingsError`, which quotes no secret."""
        values = {name: expand(f"oauth.{name}", value).strip() for name, value in settings}
        for name in ("client_id", "client_secret"):
            if not values[name]:
                raise SettingsError(f"oauth.{name} is empty")
        self._url = _checked_url(values["token_url"], networks)
        self._networks, self._timeout_seconds = networks, timeout_seconds
        self._grant = {"grant_type": "client_credentials"} | ({"scope": values["scope"]} if values["scope"] else {})
        self._client_id, self._secret = values["client_id"], values["client_secret"]
        self._basic = b64encode(f"{quote_plus(self._client_id)}:{quote_plus(self._secret)}".encode()).decode()
        self._uses_basic = True
        """Whether the secret goes into the Authorization header. Some servers take it only from the form."""
        self._lock = threading.Lock()
        self._token = self._failure = ""
        self._fetched_at = self._renew_at = self._retry_at = -math.inf

    def get(self, refused: str | None = None) -> str:
        """A valid token. `refused` is one that the mail server has rejected; it is replaced unless it is new.

        It blocks, so call it in a thread without an event loop. Raises `TokenError`.
        """
        with self._lock:
            now = monotonic()
            must_replace = refused == self._token and now >= self._fetched_at + _REPLACEMENT_SECONDS
            if now < self._renew_at and not must_replace:
                return self._token
            if now >= self._retry_at:
                try:
                    self._token, lifetime = asyncio.run(self._fetch())
                except TokenError as error:
                    self._failure = redact(str(error), (self._secret, quote_plus(self._secret), self._basic))
                    self._retry_at = monotonic() + _FAILURE_SECONDS
                else:
                    self._fetched_at, self._renew_at = now, now + lifetime - min(_EXPIRY_MARGIN_SECONDS, lifetime / 2)
                    return self._token
            raise TokenError(f"no access token from oauth.token_url: {self._failure}")

    async def _fetch(self) -> tuple[str, float]:
        """A new token with its lifetime in seconds."""
        connector = outgoing.connector(self._networks, Resolver(), ssl.create_default_context())
        try:
            async with outgoing.session(connector) as session, asyncio.timeout(self._timeout_seconds):
                status, fields = await self._request(session, uses_basic=self._uses_basic)
                if status == 401 or fields.get("error") in _CLIENT_ERRORS:
                    status, fields = await self._request(session, uses_basic=not self._uses_basic)
                    if status == 200:
                        self._uses_basic = not self._uses_basic
        except TimeoutError:
            raise TokenError(f"no response within {self._timeout_seconds:g} s") from None
        except aiohttp.ClientResponseError:  # its text quotes the response, which may hold a token
            raise TokenError("the response is not valid HTTP") from None
        except (aiohttp.ClientError, OSError, UnicodeError) as error:
            raise TokenError(outgoing.reason(error)) from None
        return _token_in(status, fields), _lifetime_in(fields)

    async def _request(self, session: aiohttp.ClientSession, *, uses_basic: bool) -> tuple[int, dict[str, Any]]:
        """The status of the response, and its fields if it is a JSON object."""
        headers, form, body = {"Accept": "application/json"}, dict(self._grant), bytearray()
        if uses_basic:
            headers["Authorization"] = f"Basic {self._basic}"
        else:
            form |= {"client_id": self._client_id, "client_secret": self._secret}
        async with session.post(self._url, data=form, headers=headers, allow_redirects=False) as response:
            async for chunk in response.content.iter_any():
                body += chunk
                if len(body) > _RESPONSE_BYTES:
                    raise TokenError(f"the response has more than {_RESPONSE_BYTES:,} bytes")
        with suppress(ValueError, RecursionError):
            if isinstance(fields := json.loads(body), dict):
                return response.status, fields
        return response.status, {}


def is_loopback(host: str) -> bool:
    """Whether a host is evidently this machine, so that nobody else sees the traffic to it."""
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host.lower() == "localhost"


def _checked_url(text: str, networks: outgoing.Networks) -> URL:
    try:
        url = URL(text)
    except ValueError:
        url = URL()
    if not (host := url.raw_host) or not (url.scheme == "https" or (url.scheme == "http" and is_loopback(host))):
        raise SettingsError("oauth.token_url must be a URL that starts with https://")
    if url.user or url.password or "client_secret" in url.query:
        raise SettingsError("oauth.token_url must have no credentials; use client_id and client_secret")
    try:
        ip_address(host)
    except ValueError:
        return url  # the addresses of a name are checked for each connection
    try:
        outgoing.check_url(str(url.origin()), networks)
    except SettingsError as error:
        raise SettingsError(f"oauth.token_url: {error}") from None
    return url


def _token_in(status: int, fields: dict[str, Any]) -> str:
    if 300 <= status < 400:
        raise TokenError(f"HTTP {status}: the client's secret is not sent along a redirect; give the final URL")
    if status != 200 or fields.get("error"):
        reasons = [text for name in ("error", "error_description") if isinstance(text := fields.get(name), str)]
        raise TokenError(": ".join([f"HTTP {status}", *reasons]))
    token = fields.get("access_token")
    if not isinstance(token, str) or not re.fullmatch(r"[!-~]+", token):
        raise TokenError("the response is not JSON with a valid access_token")
    if str(fields.get("token_type", "bearer")).lower() != "bearer":
        raise TokenError("the token_type of the response is not Bearer")
    return token


def _lifetime_in(fields: dict[str, Any]) -> float:
    """`expires_in` is optional, and some servers give it as a string."""
    with suppress(KeyError, TypeError, ValueError, OverflowError):
        if 0 < (seconds := float(fields["expires_in"])) < math.inf:
            return seconds
    return _DEFAULT_LIFETIME_SECONDS
