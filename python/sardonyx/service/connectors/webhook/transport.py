"""Webhooks: signed requests to the endpoints of subscribers, as https://www.standardwebhooks.com describes."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import secrets
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Any

import aiohttp
from pydantic_core import to_json
from standardwebhooks import Webhook

from sardonyx.model import in_utc
from sardonyx.service import outgoing
from sardonyx.service.clock import Clock
from sardonyx.service.connectors.webhook.headers import redact
from sardonyx.service.connectors.webhook.limiter import Limiter
from sardonyx.service.delivery.log import Entry
from sardonyx.store.scope import prefix_in

__all__ = ["REFUSES_CONTENT", "Answer", "Message", "Sender", "new_secret", "retry_after"]

_ANSWER_BYTES = 2048
_ANSWER_SECONDS = 15.0
_SLOW = timedelta(seconds=2)
_TEXT_SECONDS = 1.0
"""The status says all; what follows is only shown to people."""
REFUSES_CONTENT = {400, 413, 415, 422}
"""What says that something is wrong with this message, and not with the endpoint."""


def new_secret() -> str:
    """A secret to sign with.

    >>> new_secret().startswith("whsec_")
    True
    """
    return "whsec_" + base64.b64encode(secrets.token_bytes(24)).decode()


@dataclass(frozen=True, slots=True)
class Message:
    """The body of a request, with the name that it keeps when it is sent again."""

    message_id: str
    """The same for the same content."""
    body: bytes
    """JSON; for a channel, text."""
    first: int
    """The number of the first notification in it."""
    last: int
    """The number of the last one."""
    title: str = ""
    """For a channel."""

    @classmethod
    def of(cls, entries: Sequence[Entry]) -> Message:
        """The message with some notifications."""
        names = [entry.notification.notification_id for entry in entries]
        name = names[0] if len(names) == 1 else hashlib.blake2b("".join(names).encode(), digest_size=16).hexdigest()
        moment = to_json(entries[-1].notification.notified_at)
        data = b",".join(entry.json for entry in entries)
        body = b'{"type":"notifications","timestamp":' + moment + b',"data":[' + data + b"]}"
        return cls(name, body, entries[0].number, entries[-1].number)

    @classmethod
    def saying(cls, kind: str, name: str, moment: datetime, place: int = 0) -> Message:
        """A message without notifications: a `test`, or a `gap` up to some place in the log."""
        fields = {"type": kind, "timestamp": moment, "data": [], **({"up_to": place} if kind == "gap" else {})}
        # Dots separate the parts of the signed content.
        return cls(name.replace(".", "_"), to_json(fields), place, place)


@dataclass(frozen=True, slots=True)
class Answer:
    """What came of a request."""

    status: int | None
    """The HTTP or SMTP status; None if there was no answer."""
    text: str
    """The start of the answer, or why there was none."""
    started: datetime
    """When the request was made."""
    duration: timedelta
    """How long it took."""
    wait: timedelta | None = None
    """How long the endpoint wants to be left alone."""
    is_channel_fault: bool = False
    """Whether the operator's channel may be at fault, so that pausing the endpoint would not help."""

    @property
    def is_taken(self) -> bool:
        """Whether the endpoint has the message now."""
        return self.status is not None and 200 <= self.status < 300

    @property
    def refuses_content(self) -> bool:
        """Whether the endpoint works, but not with this message."""
        return self.status in REFUSES_CONTENT

    @property
    def is_gone(self) -> bool:
        """Whether the endpoint says that it does not exist."""
        return self.status == 410

    def __str__(self) -> str:
        """Status and text in one line."""
        return self.text if self.status is None else f"HTTP {self.status} {self.text[:200]}".rstrip()


class Sender:
    """Posts messages to one endpoint, given as its row."""

    batch_bytes: int | None = 256 * 1024

    def __init__(self, client: aiohttp.ClientSession, limiter: Limiter, clock: Clock, endpoint: Any) -> None:
        self._client = client
        self._limiter = limiter
        self._clock = clock
        self._endpoint = endpoint
        self._is_slow: bool = endpoint.attempts > 0
        self._timeout = aiohttp.ClientTimeout(total=_ANSWER_SECONDS)
        self._headers: dict[str, str] = json.loads(endpoint.headers or "{}")
        # A receiver may quote what it refuses, also without a scheme such as Bearer.
        self._secrets = [each for value in self._headers.values() for each in (value, *value.split()[-1:]) if each[3:]]

    async def compose(self, entries: Sequence[Entry]) -> Message:
        """The message with all of some notifications."""
        return Message.of(entries)

    async def saying(self, kind: str, place: int = 0) -> Message:
        """A `test`, or a `gap` up to some place in the log."""
        now, name = self._clock.now(), self._endpoint.endpoint_id
        mark = place if kind == "gap" else f"{now.timestamp():.6f}"
        return Message.saying(kind, f"{kind}-{name.removeprefix(prefix_in(name))}-{mark}", now, place)

    async def post(self, message: Message) -> Answer:
        """Send a message when the limiter allows; the timeout starts then. Whatever goes wrong is in the answer."""
        async with self._limiter.slot(self._endpoint.url, is_slow=self._is_slow):
            answer = await self._post(self._endpoint.url, message)
        self._is_slow = answer.status is None or answer.duration > _SLOW
        return answer

    async def _post(self, url: str, message: Message) -> Answer:
        moment = self._clock.now()
        keys, expiry = [self._endpoint.secret], self._endpoint.former_secret_expires_at
        if self._endpoint.former_secret and (expiry is None or moment < expiry):
            keys.append(self._endpoint.former_secret)
        headers = {
            **self._headers,
            "Content-Type": "application/json",
            "webhook-id": message.message_id,
            "webhook-timestamp": str(int(moment.timestamp())),
            "webhook-signature": " ".join(Webhook(key).sign(message.message_id, moment, message.body) for key in keys),
        }
        began = time.monotonic()

        def answer(status: int | None, text: str, wait: timedelta | None = None) -> Answer:
            # A header may have bytes that are no UTF-8; no database would take the text.
            said = redact(text, self._secrets).encode("utf-8", "replace").decode().replace("\0", "\ufffd")
            return Answer(status, said, moment, timedelta(seconds=time.monotonic() - began), wait)

        try:
            # A redirect could lead anywhere, and change what is sent.
            async with self._client.post(
                url, data=message.body, headers=headers, allow_redirects=False, timeout=self._timeout
            ) as response:
                start = await _start(response)
                if 300 <= response.status < 400:
                    start = f"redirects are not followed; it leads to {response.headers.get('Location', 'nowhere')}"
                return answer(response.status, start, retry_after(response.headers.get("Retry-After"), moment))
        except TimeoutError:
            return answer(None, f"no response within {self._timeout.total:g} s")
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return answer(None, outgoing.reason(error))


async def _start(response: aiohttp.ClientResponse) -> str:
    """The first bytes of an answer; the rest is not waited for."""
    data = b""
    try:
        async with asyncio.timeout(_TEXT_SECONDS):
            while len(data) < _ANSWER_BYTES and (more := await response.content.read(_ANSWER_BYTES - len(data))):
                data += more
    except (aiohttp.ClientError, OSError):
        response.close()
    if len(data) == _ANSWER_BYTES:
        response.close()
    return data.decode("utf-8", "replace").replace("\0", "\ufffd")


def retry_after(value: str | None, now: datetime) -> timedelta | None:
    """What `Retry-After` asks for: seconds or a date, at most a day.

    >>> retry_after("120", datetime(2026, 5, 1))
    datetime.timedelta(seconds=120)
    """
    if value is None:
        return None
    try:
        if value.strip().replace(".", "", 1).isdecimal():  # Discord gives fractions
            wait = timedelta(seconds=float(value))
        else:
            wait = in_utc(parsedate_to_datetime(value)) - now  # the asctime format names no zone
    except (ValueError, OverflowError, TypeError):
        return None
    return min(max(wait, timedelta()), timedelta(days=1))
