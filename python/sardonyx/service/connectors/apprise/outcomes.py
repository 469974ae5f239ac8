"""`Reply`: what came of sending a message, and whose fault a failure is."""

from __future__ import annotations

import re
import smtplib
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from typing import Any
from urllib.parse import urlsplit

from sardonyx.service.connectors.apprise.failures import Report
from sardonyx.service.connectors.apprise.wire import Exchange
from sardonyx.service.contracts.transports import Outcome, Verdict
from sardonyx.service.outgoing import REFUSES_CONTENT
from sardonyx.system.backoff import retry_after

__all__ = ["Fault", "Reply", "failure_of", "seconds_until_reset"]

_NO_MAILBOX_CODE = re.compile(r"5\.(1\.(1|2|3|6|10)|2\.1)\b")
"""RFC 3463 and 7505: no such mailbox or domain, a bad address, moved, a domain without mail, disabled."""
_VAGUE_CODE = re.compile(r"(?!\d\.\d+\.\d)|5\.[015]\.0\b")
_NO_MAILBOX_WORDS = re.compile(
    r"unknown|unroute?able|no such|not exist|not found|no mailbox|mailbox (is )?(unavailable|disabled)|invalid",
    re.IGNORECASE,
)
_ABOUT_THE_CLIENT = re.compile(
    r"relay|auth|client|helo|ehlo|host ?name|\bdns\b|\bptr\b|spam|block|listed|policy", re.IGNORECASE
)
_FOR_NOW = re.compile(
    r"\A5\.4\.5\b|quota|throttl|ratelimit|too many (messages|e?-?mails|recipients)|(send|sending|relay) limit"
    r"|\b(rate|full|temporar(y|ily)|daily|hourly|per (day|hour|minute))\b",
    re.IGNORECASE,
)
"""A quota of the sender or of the mailbox. Servers report it under any code, even that of a disabled mailbox."""
_LIMIT = re.compile(r"limit|exceed|too (many|much|fast|often)|\b(later|credits?)\b", re.IGNORECASE)
"""After DATA, these words mean a quota too, unless the limit is one `_OF_THE_MESSAGE`."""
_OF_THE_MESSAGE = re.compile(
    r"\A5\.(2\.3|3\.4|6\.\d+)\b|too (large|big|long)|\b(size|length|content|score|attachments?|urls?|links)\b",
    re.IGNORECASE,
)
"""The codes of RFC 3463 for size and content, and the words for a message's measured properties."""
_NO_CHAT = re.compile(
    r"channel_not_found|is_archived|\busers?_not_found"  # Slack
    r"|chat not found|bot was (blocked|kicked)|user is deactivated|chat was (deleted|upgraded)"  # Telegram
    r"|Unknown Channel|invalid-channel|room-not-found"  # Discord, Rocket.Chat
    r"|user identifier is not a valid|unsubscribed recipient"  # Pushover, Twilio
)
_NO_WEBHOOK = re.compile(r"Unknown Webhook|\bno_service\b|\bno_team\b|team_disabled")  # Discord, Slack
_BAD_CONTENT = re.compile(
    r"msg_too_long|msg_blocks_too_long|invalid_blocks|invalid_attachments"  # Slack
    r"|keywords not in content"  # DingTalk
)
_REASON_FIELDS = ("error", "errors", "description", "message", "errmsg", "detail", "reason")


class Fault(Enum):
    """What a failure is about."""

    UNKNOWN = auto()
    """The channel, the network or the recipient, perhaps only for now."""
    CONTENT = auto()
    """This message."""
    RECIPIENT = auto()
    """The mailbox or chat does not exist, or takes no more messages from this sender."""
    NOT_FOUND = auto()
    """Either the recipient does not exist, or the channel's URL is wrong."""


@dataclass(frozen=True, slots=True)
class Reply(Outcome):
    """An outcome with its `fault`. It has no status without a response, or for an error in a response of status 200."""

    fault: Fault = Fault.UNKNOWN
    may_have_arrived: bool = False
    """Whether the attempt has ended without an answer, after the message was sent."""


def _failure(status: int | None, text: str, fault: Fault, **more: Any) -> Reply:
    verdict: Verdict = "refused" if fault is Fault.CONTENT else "gone" if fault is Fault.RECIPIENT else "retry"
    return Reply(verdict, text, status=status, fault=fault, **more)


def failure_of(report: Report, exchange: Exchange, url: str, *, takes_recipient: bool) -> Reply:
    """The reply of a failed attempt on the channel of some URL. Its text may hold secrets."""
    if (reply := report.smtp_reply()) is not None:
        is_unsent = isinstance(report.error, smtplib.SMTPConnectError | smtplib.SMTPAuthenticationError)
        is_unsent |= 400 <= reply[0] < 500  # as in greylisting
        return _failure(*reply, _smtp_fault(report.error, *reply), is_unsent=is_unsent)
    if (response := exchange.response) is None:
        is_unsent = exchange.is_before_mail or report.is_unconnected()
        return Reply("retry", report.reason(), is_unsent=is_unsent, may_have_arrived=not is_unsent)
    status: int = response.status_code
    if response.is_redirect:
        target = urlsplit(response.headers["Location"])
        place = f"{target.scheme}://{target.hostname}" if target.hostname else "another path"
        return _failure(
            status, f"a redirect to {place} would drop the message; correct the channel's url", Fault.UNKNOWN
        )
    fields = _json(response)
    reason = ": ".join(dict.fromkeys(_reasons(fields))) or _plain_reason(response)
    if response.ok:
        reason = exchange.refusal or reason
    # A self-hosted service may be behind a proxy that answers 404 during a restart.
    is_vendors_host = (urlsplit(response.url or "").hostname or "") not in url.lower()
    is_url_dead = _NO_WEBHOOK.search(reason) or (status == 404 and is_vendors_host)
    if status == 410 or (status < 500 and _NO_CHAT.search(reason)) or (is_url_dead and not takes_recipient):
        fault = Fault.RECIPIENT
    elif status in REFUSES_CONTENT or _BAD_CONTENT.search(reason):
        fault = Fault.CONTENT
    else:
        fault = Fault.NOT_FOUND if status == 404 else Fault.UNKNOWN
    if status < 300:
        return _failure(None, f"the service refused: {reason}" if reason else report.reason(), fault)
    return _failure(
        status, reason or response.reason or "", fault, is_unsent=status == 429, wait=_wait(response, fields)
    )


def _smtp_fault(error: BaseException | None, code: int, text: str) -> Fault:
    words = re.sub(r"\S+@\S+", "", text)
    if code < 500 or _FOR_NOW.search(words):
        return Fault.UNKNOWN
    # Servers also report a bad sender, or a refusal to relay, in their reply to the recipient.
    may_be_recipient = "sender" not in words.lower()
    if isinstance(error, smtplib.SMTPDataError):
        if may_be_recipient and _NO_MAILBOX_CODE.match(text):
            return Fault.RECIPIENT
        return Fault.UNKNOWN if _LIMIT.search(words) and not _OF_THE_MESSAGE.search(words) else Fault.CONTENT
    if isinstance(error, smtplib.SMTPRecipientsRefused) and may_be_recipient:
        is_described = _VAGUE_CODE.match(text) and _NO_MAILBOX_WORDS.search(words)
        if _NO_MAILBOX_CODE.match(text) or (is_described and not _ABOUT_THE_CLIENT.search(words)):
            return Fault.RECIPIENT
    return Fault.UNKNOWN


def _json(response: Any) -> Any:
    try:
        return response.json()
    except ValueError, RecursionError:
        return None


def _reasons(value: Any, depth: int = 3) -> Iterator[str]:
    """The error texts in JSON. Other fields are left out, since the response to a login has a token."""
    if isinstance(value, str) and value:
        yield value
    elif depth and isinstance(value, list | dict):
        for each in value if isinstance(value, list) else map(value.get, _REASON_FIELDS):
            yield from _reasons(each, depth - 1)


def _plain_reason(response: Any) -> str:
    """The body of an error response, unless it is a page or JSON."""
    text: str = (response.content or b"")[:2000].decode(errors="replace").strip()
    return "" if response.ok or text.startswith(("<", "{", "[")) else text


def _wait(response: Any, fields: Any) -> timedelta | None:
    """`Retry-After`, or what Telegram, Discord and Matrix put into the body instead."""
    value = response.headers.get("Retry-After")
    if value is None and isinstance(fields, dict):
        inner = fields.get("parameters")
        value = (inner if isinstance(inner, dict) else fields).get("retry_after")
        if isinstance(milliseconds := fields.get("retry_after_ms"), int):
            value = milliseconds / 1000
    if value is None and response.status_code == 429:
        value = seconds_until_reset(response) or None
    return None if value is None else retry_after(str(value), datetime.now(UTC))


def seconds_until_reset(response: Any) -> float:
    """How long until the rate limit allows a request, if a response says that none remains; otherwise 0."""
    if response is None or response.headers.get("X-RateLimit-Remaining") != "0":
        return 0
    try:
        seconds = float(response.headers.get("X-RateLimit-Reset-After") or response.headers["X-RateLimit-Reset"])
    except KeyError, ValueError:
        return 0
    return max(0, seconds - time.time() if seconds > 1e9 else seconds)  # a Unix time, or a duration
