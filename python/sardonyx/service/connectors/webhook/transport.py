"""Webhooks: signed requests to the endpoints of subscribers, as https://www.standardwebhooks.com describes."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import secrets
import time
from datetime import timedelta
from functools import partial
from typing import Any
from urllib.parse import urljoin, urlsplit

import aiohttp
from pydantic_core import to_json
from standardwebhooks import Webhook

from sardonyx.errors import SettingsError
from sardonyx.inputs.shown_urls import secret_parts, shown_url
from sardonyx.service import outgoing
from sardonyx.service.connectors.webhook.headers import check_headers
from sardonyx.service.connectors.webhook.limiter import Limiter, host_of
from sardonyx.service.contracts.transports import (
    Destination,
    Endpoint,
    Outcome,
    OutgoingMessage,
    Transport,
    TransportContext,
    Verdict,
)
from sardonyx.service.settings import WebhookSettings
from sardonyx.store.records import EndpointState
from sardonyx.store.scope import prefix_in
from sardonyx.system.backoff import retry_after
from sardonyx.system.redaction import redact

__all__ = ["WebhookTransport", "new_secret"]

_ANSWER_BYTES = 2048
_ANSWER_SECONDS = 15.0
_SLOW_SECONDS = 2.0
_CHECKED_SECONDS = 5.0
"""For so long a host that is allowed is not looked up again, as in an import. Each connection is checked anyway."""
_CHECKED_HOSTS = 10_000
_TEXT_SECONDS = 1.0
"""The status says all; what follows is only shown to people."""


def new_secret() -> str:
    """A secret to sign with.

    >>> new_secret().startswith("whsec_")
    True
    """
    return "whsec_" + base64.b64encode(secrets.token_bytes(24)).decode()


class WebhookTransport(Transport):
    """Posts each message to its endpoint's own URL."""

    timeout_seconds = None  # the wait for the limiter must not count

    def __init__(self, context: TransportContext) -> None:
        settings: WebhookSettings = context.settings.webhooks
        self._settings = settings
        self._clock = context.clock
        self._networks_of = partial(outgoing.networks_of, context.settings)
        self._limiter = Limiter(settings.concurrency)
        self._clients: dict[bool, aiohttp.ClientSession] = {}
        """One client for tenants and one for the operator, since a connection is checked only when it is made."""
        self._timeout = aiohttp.ClientTimeout(total=_ANSWER_SECONDS)
        self._checked: dict[tuple[object, ...], float] = {}

    def check(self, destination: Destination) -> None:
        """Raise `SettingsError` for an address or a header that is not allowed."""
        url = destination.url or ""
        is_tenant = destination.tenant is not None
        origin = (is_tenant, *_origin(url))
        now = time.monotonic()
        if now >= self._checked.get(origin, now):
            outgoing.check_url(url, *self._networks_of(is_tenant=is_tenant))
            if len(self._checked) >= _CHECKED_HOSTS:
                self._checked.clear()
            self._checked[origin] = now + _CHECKED_SECONDS
        check_headers(destination.headers or {}, url)

    def _queue_of(self, endpoint: Endpoint) -> str | None:
        """Slow endpoints wait in a bulkhead of their own."""
        return None if endpoint.state.get("is_slow", endpoint.row.attempts > 0) else host_of(endpoint.row.url)

    def credentials(self, destination: Destination, known: EndpointState | None) -> dict[str, Any]:
        """The secrets and headers that change. Raises `SettingsError` if headers would move to another host."""
        values = self._signing(destination.secret, known)
        if destination.headers is not None:
            check_headers(destination.headers, destination.url or "")  # `check` may have got the masked URL
            return values | {"headers": json.dumps(dict(destination.headers))}
        # Otherwise whoever may change the URL could read the values at a server of their own.
        if known and known.header_names and urlsplit(known.url or "")[:2] != urlsplit(destination.url or "")[:2]:
            raise SettingsError("headers do not move to another host; give them again, or remove them")
        return values

    def _signing(self, secret: str | None, known: EndpointState | None) -> dict[str, Any]:
        if known is None or known.secret is None:
            return {"secret": secret or new_secret()}
        if secret in (None, known.secret):
            return {}
        days = self._settings.former_secret_days
        expiry = None if days is None else self._clock.now() + timedelta(days=days)
        return {"secret": secret, "former_secret": known.secret, "former_secret_expires_at": expiry}

    async def send(self, message: OutgoingMessage) -> Outcome:
        """Post a message when the limiter allows; the timeout starts then."""
        row, state = message.endpoint.row, message.endpoint.state
        if not state:
            headers = json.loads(row.headers or "{}")
            # A receiver may quote what it refuses, also without a scheme such as Bearer.
            hidden = [each for value in headers.values() for each in (value, *value.split()[-1:]) if each[3:]]
            hidden += secret_parts(row.url)
            signers = [Webhook(key) for key in (row.secret, row.former_secret) if key]
            state.update(headers=headers, hidden=hidden, signers=signers, is_slow=row.attempts > 0)
        async with self._limiter.slot(row.url, is_slow=state["is_slow"]):
            began = time.monotonic()
            status, text, wait = await self._post(message)
            seconds = time.monotonic() - began
        state["is_slow"] = status is None or seconds > _SLOW_SECONDS
        text = redact(text, state["hidden"])
        return Outcome(_verdict(message, status), text, wait, status, "HTTP", seconds=seconds)

    async def _post(self, message: OutgoingMessage) -> tuple[int | None, str, timedelta | None]:
        """The status, the start of the response or why there was none, and the wait that it asks for."""
        row, state = message.endpoint.row, message.endpoint.state
        moment, name, body = self._clock.now(), _message_id(message), _body(message)
        expiry = row.former_secret_expires_at
        signers = state["signers"] if expiry is None or moment < expiry else state["signers"][:1]
        headers = {
            **state["headers"],
            "Content-Type": "application/json",
            "webhook-id": name,
            "webhook-timestamp": str(int(moment.timestamp())),
            "webhook-signature": " ".join(each.sign(name, moment, body) for each in signers),
        }
        if (is_tenant := message.endpoint.tenant is not None) not in self._clients:
            self._clients[is_tenant] = outgoing.client(*self._networks_of(is_tenant=is_tenant))
        try:
            # A redirect could lead anywhere, and change what is sent.
            async with self._clients[is_tenant].post(
                outgoing.exact_url(row.url), data=body, headers=headers, allow_redirects=False, timeout=self._timeout
            ) as response:
                start = "" if response.content.at_eof() else await _start(response)
                if 300 <= response.status < 400:
                    location = response.headers.get("Location")
                    target = shown_url(urljoin(row.url, location)) if location else "nowhere"
                    start = f"redirects are not followed; it leads to {target}"
                return response.status, start, retry_after(response.headers.get("Retry-After"), moment)
        except TimeoutError:
            return None, f"no response within {self._timeout.total:g} s", None
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return None, outgoing.reason(error), None

    async def close(self) -> None:
        """Close all connections."""
        while self._clients:
            await self._clients.popitem()[1].close()


def _origin(url: str) -> tuple[object, ...]:
    """All of a URL that `check_url` judges."""
    try:
        parts = urlsplit(url)
        return parts.scheme, parts.hostname, parts.port
    except ValueError:
        return ()


def _message_id(message: OutgoingMessage) -> str:
    """The same for the same content, so that the receiver recognises a retry."""
    if names := [entry.shown.notification_id for entry in message.notifications]:
        return names[0] if len(names) == 1 else hashlib.blake2b("".join(names).encode(), digest_size=16).hexdigest()
    name = message.endpoint.endpoint_id
    mark = message.up_to if message.kind == "gap" else f"{message.created_at.timestamp():.6f}"
    # Dots separate the parts of the signed content.
    return f"{message.kind}-{name.removeprefix(prefix_in(name))}-{mark}".replace(".", "_")


def _body(message: OutgoingMessage) -> bytes:
    data = b",".join(message.records)
    if not message.notifications:
        return data
    moment = to_json(message.notifications[-1].shown.notified_at)
    return b'{"type":"notifications","timestamp":' + moment + b',"data":[' + data + b"]}"


def _verdict(message: OutgoingMessage, status: int | None) -> Verdict:
    if status is None or status == 429:
        return "retry"
    if 200 <= status < 300:
        return "accepted"
    if status == 410:
        return "gone"
    # A receiver that was written without gaps in mind fails on them with any status.
    return "refused" if status in outgoing.REFUSES_CONTENT or message.kind == "gap" else "retry"


async def _start(response: aiohttp.ClientResponse) -> str:
    """The first bytes of an answer; the rest is not waited for."""
    data = b""
    try:
        async with asyncio.timeout(_TEXT_SECONDS):
            while len(data) < _ANSWER_BYTES and (more := await response.content.read(_ANSWER_BYTES - len(data))):
                data += more
    except aiohttp.ClientError, OSError:
        response.close()
    if len(data) == _ANSWER_BYTES:
        response.close()
    return data.decode("utf-8", "replace")
