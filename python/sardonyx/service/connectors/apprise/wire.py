"""The HTTP requests that a plugin sends. Apprise does not show their responses.

So `requests.Session.send` is wrapped, once. Outside `observing`, and in other threads, the wrapper only passes the
call on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache, wraps
from typing import Any

__all__ = ["Exchange", "install", "observing"]

_current: ContextVar[Exchange | None] = ContextVar("exchange", default=None)


@dataclass(slots=True)
class Exchange:
    """One attempt to send a message. Its responses may hold secrets."""

    allows_get_redirect: bool = False
    """Whether a redirect that repeats the request without its body counts as success."""
    find_refusal: Callable[[Any], str] | None = None
    """The service's `Traits.refusal`."""
    refusal: str = ""
    """What `find_refusal` last found."""
    response: Any = None
    """The last HTTP response with an error status, or else the last response; None after a network error."""
    is_before_mail: bool = False
    """Whether this is an SMTP session that has not begun to send the text of a mail."""

    def begin_mail(self) -> None:
        """From now on, the mail may arrive although the session fails."""
        self.is_before_mail = False


@contextmanager
def observing(exchange: Exchange) -> Iterator[None]:
    """Apply an exchange to what this thread sends, after `install`."""
    token = _current.set(exchange)
    try:
        yield
    finally:
        _current.reset(token)


@cache
def install() -> None:
    """Wrap `requests.Session.send`."""
    import requests

    send = requests.Session.send

    @wraps(send)
    def observed(session: Any, request: Any, **options: Any) -> Any:
        exchange = _current.get()
        if exchange is None:
            return send(session, request, **options)
        earlier = exchange.response
        if earlier is None or earlier.status_code != 429:
            exchange.response = None
            response = send(session, request, **options)
            exchange.response = earlier if response.ok and earlier is not None and not earlier.ok else response
            if request.method != "GET" and not exchange.allows_get_redirect:
                # After these statuses, `requests` fetches the new address with GET, and the message is not sent.
                for redirect in response.history:
                    if redirect.status_code in (301, 302):
                        exchange.response = redirect
                        raise requests.RequestException("redirected")
            if refusal := _refusal(exchange, response):
                exchange.refusal = refusal
                raise requests.RequestException("refused")  # or else the plugin would note the target as reached
            if response.status_code != 429:
                return response
        # Some plugins would sleep and try again, beyond the timeout. The endpoint's worker does the waiting.
        raise requests.RequestException("rate limited")

    requests.Session.send = observed  # type: ignore[method-assign,assignment]


def _refusal(exchange: Exchange, response: Any) -> str:
    if exchange.find_refusal is not None and response.status_code == 200:
        with suppress(ValueError, LookupError, TypeError):  # a response of another form leaves the status to decide
            return exchange.find_refusal(response.json()).strip()
    return ""
