"""The requests and mails that a plugin sends. Apprise neither shows responses nor lets a caller set a Message-ID.

So `requests.Session.send` and `smtplib.SMTP.sendmail` are wrapped, once, and so is the function with which Apprise
derives a mail's text part from its HTML. Outside `observing`, and in other threads, the wrappers only pass the call on.
"""

from __future__ import annotations

import re
import smtplib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from email.header import Header, decode_header, make_header
from functools import cache, wraps
from importlib import import_module
from typing import Any

__all__ = ["Exchange", "install", "observing"]

_current: ContextVar[Exchange | None] = ContextVar("exchange", default=None)


@dataclass(slots=True)
class Exchange:
    """One attempt to send a message. Its responses may hold secrets."""

    message_id: str
    """The part of a mail's Message-ID before the `@`."""
    allows_get_redirect: bool = False
    """Whether a redirect that repeats the request without its body counts as success."""
    text_part: str | None = None
    """The text beside a mail's HTML."""
    find_refusal: Callable[[Any], str] | None = None
    """The service's `Traits.refusal`."""
    refusal: str = ""
    """What `find_refusal` last found."""
    response: Any = None
    """The last HTTP response with an error status, or else the last response; None after a network error."""
    refused_copies: dict[str, tuple[int, bytes]] = field(default_factory=dict)
    """The Cc and Bcc addresses that the mail server refused, with its replies."""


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
    """Wrap both transports."""
    _wrap_http()
    _wrap_smtp()
    _wrap_text_part()


def _wrap_http() -> None:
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


def _wrap_text_part() -> None:
    """Before the mail is built, and not on the wire: PGP may sign or encrypt it."""
    mail: Any = import_module("apprise.plugins.email.base")
    convert = mail.convert_between

    @wraps(convert)
    def observed(*given: Any, **options: Any) -> Any:
        exchange = _current.get()
        return convert(*given, **options) if exchange is None or exchange.text_part is None else exchange.text_part

    mail.convert_between = observed


def _wrap_smtp() -> None:
    sendmail = smtplib.SMTP.sendmail

    @wraps(sendmail)
    def observed(client: smtplib.SMTP, from_addr: str, to_addrs: Any, msg: Any, *more: Any, **options: Any) -> Any:
        exchange = _current.get()
        if exchange is None:
            return sendmail(client, from_addr, to_addrs, msg, *more, **options)
        message_id = f"<{exchange.message_id}@{from_addr.rpartition('@')[2].encode('idna').decode()}>"
        with _requiring(client, to_addrs[0]):  # Apprise names the recipient first
            refused = sendmail(client, from_addr, to_addrs, _with_headers(msg, message_id), *more, **options)
        # A refused copy must not make the recipient get the mail again.
        exchange.refused_copies.update(refused)
        return {}

    smtplib.SMTP.sendmail = observed  # type: ignore[method-assign,assignment]


@contextmanager
def _requiring(client: Any, recipient: str) -> Iterator[None]:
    """Abort a mail if its recipient is refused. Otherwise each attempt would send another copy to Cc and Bcc."""
    rcpt = client.rcpt

    def checked(address: str, *options: Any) -> Any:
        reply = rcpt(address, *options)
        if address == recipient and reply[0] not in (250, 251):
            with suppress(OSError):  # the server may have closed the connection
                client.rset()
            raise smtplib.SMTPRecipientsRefused({address: reply})
        return reply

    client.rcpt = checked
    try:
        yield
    finally:
        del client.rcpt


def _with_headers(mail: str, message_id: str) -> str:
    """A mail with another Message-ID, and with its subject folded: Apprise writes each header as one line."""

    def folded(found: re.Match[str]) -> str:
        subject = str(make_header(decode_header(found[1])))
        return f"Subject: {Header(subject, 'utf-8', header_name='Subject').encode()}"

    head, separator, body = mail.partition("\n\n")
    head = re.sub(r"(?m)^Message-ID: .*", lambda _: f"Message-ID: {message_id}", head)
    return re.sub(r"(?m)^Subject: (=\?utf-8\?.*(\n .*)*)", folded, head) + separator + body
