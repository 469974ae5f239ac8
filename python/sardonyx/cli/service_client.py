"""`ServiceClient`: publishes batches over HTTP with retries. It needs no extra, so that a bridge stays small.

It uses `http.client`, because urllib3 drops a refusal that arrives over TLS while the body is still being sent. A batch
that is too large would then be repeated instead of halved. Nor can urllib3's retries move on to the next URL.
"""

from __future__ import annotations

import http.client
import json
import secrets
import ssl
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple
from urllib.parse import quote, urlsplit

from sardonyx.errors import SardonyxError, SettingsError
from sardonyx.inputs.given_times import as_text
from sardonyx.inputs.splitting import decode
from sardonyx.inputs.trimmed import untrimmed
from sardonyx.model import Document
from sardonyx.system.backoff import Backoff, retry_after

__all__ = ["Line", "ServiceClient", "line_of"]

_BACKOFF = Backoff(0.25, 15, jitter=(0.8, 1.2))
_SCHEMES = {"http": (http.client.HTTPConnection, 80), "https": (http.client.HTTPSConnection, 443)}
_TIMEOUT_SECONDS = 300
_TRANSIENT = (408, 429, 500, 502, 503, 504, 507)


class Line(NamedTuple):
    """A document as a line of a request."""

    stream: str
    place: str
    """Where the user finds the document."""
    text: bytes


def line_of(document: Document, place: str, idempotency_key: str | None = None) -> Line:
    """The key is for a document without an id. Raises `DocumentError` if the payload cannot be decoded."""
    payload = untrimmed(document.payload)  # the service hashes what it gets
    if isinstance(payload, bytes):
        text = decode(payload)
        payload = f"\ufeff{text}" if payload.startswith(b"\xef\xbb\xbf") else text  # UTF-8 is stored as it was
    moment = document.timestamp and as_text(document.timestamp)
    identity = (
        {"idempotency_key": idempotency_key} if idempotency_key else {"document_id": document.document_id or None}
    )
    fields = {"payload": payload, **identity, "timestamp": moment}
    return Line(document.stream or "", place, json.dumps(fields, ensure_ascii=False).encode(errors="backslashreplace"))


class _UnavailableError(Exception):
    """The service cannot take a request now."""

    def __init__(self, reason: str, seconds: float = 0) -> None:
        super().__init__(reason)
        self.seconds = seconds


class ServiceClient:
    """For one thread. After a failure it tries the next of its URLs."""

    def __init__(self, urls: Sequence[str], key: str, retry_seconds: float, warn: Callable[[str], None]) -> None:
        """Raises `SettingsError` for a URL or a key that HTTP does not allow."""
        if not (key.isascii() and key.isprintable()):
            raise SettingsError("the API key must be one line of ASCII characters")
        self._nodes = deque(map(_node, urls))
        self._headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/x-ndjson"}
        self._retry_seconds, self._warn = retry_seconds, warn

    def publish(self, lines: Sequence[Line]) -> list[dict[str, Any]]:
        """The service's result for each line, all of one stream. Raises `SardonyxError` if it takes none."""
        status, answer = self._insist(lines)
        if status == 200 and isinstance(answer, list) and len(answer) == len(lines):
            return answer
        if status in (413, 422):  # one line, or their sum, is at fault
            if (half := len(lines) // 2) == 0:
                return [{"status": status, "detail": _detail(status, answer)}]
            return self.publish(lines[:half]) + self.publish(lines[half:])
        raise SardonyxError(f"{self._nodes[0].name} did not take {lines[0].place}: {_detail(status, answer)}")

    def _insist(self, lines: Sequence[Line]) -> tuple[int, Any]:
        failures, began, said = 0, time.monotonic(), set()
        self._headers["Idempotency-Key"] = secrets.token_hex(16)  # tells a retry from equal events
        while True:
            node = self._nodes[0]
            try:
                return self._post(node, lines)
            except _UnavailableError as error:
                failures += 1
                left = began + self._retry_seconds - time.monotonic()
                if left <= 0 and failures >= len(self._nodes):
                    message = f"{node.name}: {error}; {lines[0].place} and what follows it may not be published"
                    raise SardonyxError(message) from None
                if (reason := f"{node.name}: {error}") not in said:
                    said.add(reason)
                    self._warn(f"{reason}; trying again for up to {max(left, 0):,.0f} s")
                self._nodes.rotate(-1)
                if failures % len(self._nodes) == 0:
                    time.sleep(min(max(error.seconds, _BACKOFF.seconds(failures // len(self._nodes))), left))

    def _post(self, node: _Node, lines: Sequence[Line]) -> tuple[int, Any]:
        path = f"{node.path}/v1/streams/{quote(lines[0].stream, safe='', errors='replace')}/documents"
        is_reused = node.connection.sock is not None
        try:
            if not is_reused:
                node.connection.connect()
            # The service, or a proxy before it, refuses a large body before it has read all of it.
            with suppress(ConnectionError, ssl.SSLEOFError):
                node.connection.request("POST", path, b"\n".join(line.text for line in lines), self._headers)
            with node.connection.getresponse() as response:
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            node.connection.close()
            if is_reused and isinstance(error, ConnectionError):  # the service closes idle connections
                return self._post(node, lines)
            raise _UnavailableError(getattr(error, "strerror", None) or str(error) or type(error).__name__) from None
        answer = None
        with suppress(ValueError):
            answer = json.loads(body)
        if response.status != 200:
            node.connection.close()
        if response.status in _TRANSIENT:
            asked = retry_after(response.headers.get("Retry-After"), datetime.now(UTC))
            raise _UnavailableError(_detail(response.status, answer), asked.total_seconds() if asked else 0)
        return response.status, answer

    def close(self) -> None:
        """Disconnect."""
        for node in self._nodes:
            node.connection.close()


class _Node(NamedTuple):
    name: str
    path: str
    connection: http.client.HTTPConnection


def _node(url: str) -> _Node:
    with suppress(ValueError, KeyError, http.client.InvalidURL):
        parts = urlsplit(url)
        kind, port = _SCHEMES[parts.scheme]
        if parts.hostname and parts.username is None:
            path = parts.path.rstrip("/").removesuffix("/v1")
            connection = kind(parts.hostname, parts.port or port, timeout=_TIMEOUT_SECONDS)
            return _Node(f"{parts.scheme}://{parts.netloc}{path}", path, connection)
    raise SettingsError("--url must be like http://127.0.0.1:8484, without a user or a password")


def _detail(status: int, answer: Any) -> str:
    detail = answer.get("detail") if isinstance(answer, dict) else None
    return f"{detail or 'the response is not that of Sardonyx'} (status {status})"
