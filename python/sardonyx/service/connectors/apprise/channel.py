"""`Channel`: one Apprise URL, with its recipients, limits and threads."""

from __future__ import annotations

import asyncio
import logging
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from typing import Any
from urllib.parse import quote, unquote
from uuid import uuid4

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.service.connectors.apprise import wire
from sardonyx.service.connectors.apprise.failures import capturing
from sardonyx.service.connectors.apprise.messages import Layout, Message
from sardonyx.service.connectors.apprise.outcomes import Fault, Reply, failure_of, seconds_until_reset
from sardonyx.service.connectors.apprise.pacing import Holds, Throttle
from sardonyx.service.connectors.apprise.rendering import Rendering
from sardonyx.service.connectors.apprise.services import traits_of
from sardonyx.service.connectors.apprise.smtp.client import Mailer
from sardonyx.service.connectors.apprise.smtp.mime import Content
from sardonyx.service.connectors.apprise.smtp.oauth import AccessTokens, OAuthSettings, TokenError
from sardonyx.service.delivery.text import one_line
from sardonyx.service.outgoing import Networks
from sardonyx.system.redaction import redact
from sardonyx.system.threads import in_daemon_thread

__all__ = ["Channel", "Shipment", "is_mail_address"]

_PLACEHOLDER = "{recipient}"
_PLACED = re.compile(r"\w+://[^/?]+(/[^?]*\{recipient\}.*|[^?]*\?(.*&)?to=[^&]*\{recipient\}.*)")
# Neither has a character that separates targets or parts of a URL, or that routes mail (% and !).
_ADDRESS = re.compile(
    r"\w[\w+'-]*(\.[\w+'-]+)*@([a-z0-9][a-z0-9-]*\.)+[a-z][a-z0-9-]*[a-z0-9]", re.ASCII | re.IGNORECASE
)
_NAME = re.compile(r"[+#@-]?\w[\w.-]{0,99}", re.ASCII)
_UNREAD = re.compile(r"(do[-_.]?not|no)[-_.]?reply", re.IGNORECASE)
_SAMPLES = ("recipient", "+12025550123", "recipient@example.org")
_MAIL_PROTOCOLS = ("mailto", "deltachat")
"""The Apprise plugins whose messages go over SMTP."""
_SENDER_NAME = "Sardonyx"
_URGENT = 2
"""Threads for tests and confirmations, which a user waits for, and which must not queue behind notifications."""
_LONGEST_INTERVAL = 10.0
"""Seconds that a message waits for a rate limit to reset. After that, the service's `Retry-After` takes over."""
_OVERLOADED = (421, 429)
"""The statuses with which SMTP and HTTP servers limit a sender's rate."""

_log = logging.getLogger("sardonyx")


def is_mail_address(text: str) -> bool:
    """Whether a text is one plain mail address.

    >>> is_mail_address("ana+storms@example.org"), is_mail_address("ana@example.org,bo@example.org")
    (True, False)
    """
    return len(text) <= 254 and _ADDRESS.fullmatch(text) is not None


@dataclass(slots=True)
class Shipment:
    """What the attempts to send one message share, so that no target gets the message twice."""

    message_id: str = field(default_factory=lambda: uuid4().hex)
    """The part of a mail's Message-ID before the `@`."""
    reached: set[Any] = field(default_factory=set)
    """The URL's targets that have the message."""
    memo: dict[Any, Any] = field(default_factory=dict)
    """What Apprise remembers of these targets."""
    overdue: asyncio.Future[Reply] | None = None
    """The attempt that was still running at its timeout."""
    failed_at: float | None = None
    """The monotonic time of the last failure."""
    failed_status: int | None = None
    """The status of the last failure."""
    may_have_arrived: bool = False
    """Whether any failed attempt may have delivered the message."""


class Channel:
    """A configured channel. `check` and `layout` are thread-safe; `send` belongs to one event loop."""

    def __init__(self, name: str, settings: Any, networks: Networks = ()) -> None:
        """Takes `AppriseSettings`, and the internal networks that an OAuth token server may be in.

        Raises `SettingsError` for a URL or OAuth client that cannot be used, or `MissingExtraError`.
        """
        try:
            import apprise
        except ModuleNotFoundError as error:
            raise MissingExtraError(
                f"channels need {error.name}, which is not installed: pip install 'sardonyx[channels]'"
            ) from error
        self.name = name
        self.settings = settings
        self._apprise: Any = apprise
        # Without images: they would be loaded from Apprise's site.
        self._asset = apprise.AppriseAsset(
            app_id="Sardonyx", app_desc="Sardonyx", app_url="", image_url_mask="", image_url_logo="",
            image_path_mask="", interpret_emojis=False,
        )  # fmt: skip
        self._slots, self._urgent_slots = asyncio.Semaphore(settings.concurrency), asyncio.Semaphore(_URGENT)
        self._throttle = Throttle()
        self.holds = Holds()
        self._accepted_at = float("-inf")
        """The monotonic time at which the last accepted attempt began."""
        tokens = self._access_tokens(networks)
        self._mailer: Mailer | None = None
        try:
            self._url = settings.expanded_url()
            self._secrets = _secrets(self._url)
            self.is_smtp = self._url.lower().startswith(("mailto://", "mailtos://"))
            if self.is_smtp and not re.search(r"://[^/?]*/[^?]|[?&]to=|\{recipient\}", self._url):
                self._url += f"{'&' if '?' in self._url else '?'}to={_PLACEHOLDER}"
            self.takes_recipient = _PLACEHOLDER in self._url
            plugin = self._sample_plugin()
            if plugin.protocol in _MAIL_PROTOCOLS:
                self._mailer = Mailer(self._url, plugin, tokens, self._warn_of_refused_copy)
            elif tokens is not None:
                raise SettingsError("oauth is only for SMTP, so the URL must start with mailtos://")
            else:
                wire.install()
        except SettingsError as error:
            raise SettingsError(f"channels.{name}.url: {error}") from None
        self.service_name = str(plugin.service_name)
        self._interval: float = plugin.request_rate_per_sec  # despite its name, in seconds
        self._warn_of_ignored_settings(plugin)
        if self.is_smtp:
            self._warn_of_unread_bounces(plugin.from_addr[1])

    def _access_tokens(self, networks: Networks) -> AccessTokens | None:
        if self.settings.oauth is None:
            return None
        try:
            # With half of the attempt's time, a token server that hangs is named as the cause.
            return AccessTokens(OAuthSettings(**dict(self.settings.oauth)), networks, self.settings.timeout_seconds / 2)
        except SettingsError as error:
            raise SettingsError(f"channels.{self.name}.{error}") from None

    def _warn_of_refused_copy(self, reply: str) -> None:
        """The outcome leaves this out, since a tenant may read it."""
        _log.warning("the channel %s sent a mail, but a copy was refused: %s", self.name, self._redacted(reply))

    def _warn_of_unread_bounces(self, sender: str) -> None:
        """Bounces go to the envelope's sender, which Apprise takes from `from=`, or makes up from user and host."""
        if sender.lower() not in unquote(self._url).lower().partition("?")[2] or _UNREAD.match(sender):
            advice = "Sardonyx does not read them, so set from= to an address that somebody reads"
            _log.warning("channels.%s.url: bounces of undeliverable mail go to %s; %s", self.name, sender, advice)

    def _warn_of_ignored_settings(self, plugin: Any) -> None:
        if (size := self._rendering(plugin).size) < (self.settings.message_bytes or 0):
            _log.warning("channels.%s.message_bytes is lowered to %d: the service cuts off the rest", self.name, size)
        for option in re.findall(r"[?&](overflow|retry|wait|emojis|optional)=", self._url):
            _log.warning("channels.%s.url: %s= is ignored, since Sardonyx fits and retries messages", self.name, option)

    def _sample_plugin(self) -> Any:
        if self.takes_recipient and (self._url.count(_PLACEHOLDER) > 1 or not _PLACED.fullmatch(self._url)):
            raise SettingsError("{recipient} may appear only once, in the path or after to=")
        errors = []
        for sample in _SAMPLES if self.takes_recipient else (None,):
            try:
                return self._plugin(sample)
            except SettingsError as error:
                errors.append(error)
        raise errors[0]

    def check(self, recipient: str | None) -> None:
        """Raise `SettingsError` unless the channel can send to this recipient, and to nobody else."""
        self._checked_plugin(recipient)

    def _checked_plugin(self, recipient: str | None) -> Any:
        if (recipient is not None) != self.takes_recipient:
            raise SettingsError(
                f"the channel {self.name!r} {'needs a' if self.takes_recipient else 'takes no'} recipient"
            )
        if recipient is not None and not is_mail_address(recipient):
            if self.is_smtp:
                raise SettingsError("the recipient must be one mail address, such as ana@example.org")
            if not _NAME.fullmatch(recipient):
                raise SettingsError("the recipient must be one name, number or mail address, without spaces")
        elif recipient is not None and not self.is_smtp:
            from apprise.utils.parse import is_email

            # Apprise reads o'brien@example.org as a name, and the address brien@example.org.
            parsed = is_email(recipient)  # type: ignore[no-untyped-call]
            if not parsed or parsed["full_email"] != recipient:
                raise SettingsError(f"the channel {self.name!r} cannot send to this recipient: Apprise misreads it")
        try:
            return self._plugin(recipient)
        except SettingsError as error:
            raise SettingsError(f"the channel {self.name!r} cannot send to this recipient: {error}") from None

    def _plugin(self, recipient: str | None) -> Any:
        """A new Apprise plugin: they are not thread-safe."""
        # Apprise's parser misreads some valid addresses, such as those with an apostrophe.
        target = _SAMPLES[-1] if self.is_smtp else recipient or ""
        url = self._url.replace(_PLACEHOLDER, quote(target, safe=""))
        with capturing() as report:
            try:
                plugin = self._apprise.Apprise.instantiate(url, self._asset, suppress_exceptions=False)
            except Exception as error:  # noqa: BLE001  plugins raise anything, and quote the URL
                raise SettingsError(self._redacted(str(error))) from None
        if plugin is None and url.lower().startswith(("http://", "https://")):
            raise SettingsError(
                "Apprise knows no service with such a URL; a self-hosted chat needs its Apprise URL, such as "
                "mmosts://HOST/TOKEN for Mattermost's https://HOST/hooks/TOKEN"
            )
        if plugin is None:
            raise SettingsError("Apprise knows no service with such a URL, or lacks a package that the service needs")
        if recipient is not None:
            # Plugins warn of an invalid target, drop it, and then send to a default one.
            if dropped := [text for text in report.warnings if target in text]:
                raise SettingsError(self._redacted(dropped[0]))
            if len(plugin) != plugin.retry + 1:
                raise SettingsError("with a recipient, the URL must have exactly one target")
            if self.is_smtp:
                plugin.targets = [(False, recipient)]
        # The plugin has these attributes of its own only if the URL sets `cto` or `rto`.
        for timeout in {"socket_connect_timeout", "socket_read_timeout"} - vars(plugin).keys():
            setattr(plugin, timeout, self.settings.timeout_seconds)
        return plugin

    def layout(self, recipient: str | None) -> Layout:
        """What a message to a recipient can hold. Raises `SettingsError` as `check` does."""
        return self._rendering(self._checked_plugin(recipient)).layout()

    def _rendering(self, plugin: Any) -> Rendering:
        return Rendering(plugin, self.settings.message_bytes, is_smtp=self.is_smtp)

    async def send(
        self, recipient: str | None, title: str, body: str, headers: Mapping[str, str], *, is_urgent: bool = False,
        shipment: Shipment | None = None, html: str = "",
    ) -> Reply:  # fmt: skip
        """Send plain text when a thread is free; `headers` and `html` are for mail. Every failure is in the reply.

        The reply holds no secret. Pass the same `shipment` when a message is sent again. Cancelling returns at once.
        The thread then keeps its slot until it ends, but never delays the process's exit.
        """
        shipment = shipment or Shipment()
        running, shipment.overdue = shipment.overdue, None
        if running is None or (running.done() and not running.result().is_accepted):
            running = await self._start(recipient, Message(title, body, html), headers, shipment, is_urgent=is_urgent)
        seconds = self.settings.timeout_seconds
        if (await asyncio.wait([running], timeout=seconds))[0]:
            reply = running.result()
        else:
            shipment.overdue = running
            reply = Reply("retry", f"no response within {seconds:g} s", seconds=seconds)
        if reply.is_accepted:
            return replace(reply, is_only_copy=shipment.failed_at is not None and not shipment.may_have_arrived)
        return self._attributed(reply, shipment)

    def _attributed(self, reply: Reply, shipment: Shipment) -> Reply:
        """Blame the recipient for an unclear failure only if it came twice, and the channel served another between."""
        serves_others = shipment.failed_at is not None and self._accepted_at > shipment.failed_at
        fails_alone = serves_others and reply.status == shipment.failed_status and reply.status not in _OVERLOADED
        shipment.failed_at = time.monotonic()
        shipment.failed_status = reply.status
        if reply.fault is Fault.RECIPIENT or (reply.fault is Fault.NOT_FOUND and fails_alone):
            return replace(reply, verdict="gone", fault=Fault.RECIPIENT)
        cause = "" if serves_others else f"{reply.status or ''} {reply.text}".strip()
        return replace(reply, is_channel_fault=self.takes_recipient and not fails_alone, cause=cause)

    async def _start(
        self, recipient: str | None, message: Message, headers: Mapping[str, str], shipment: Shipment,
        *, is_urgent: bool,
    ) -> asyncio.Future[Reply]:  # fmt: skip
        """Wait for the throttle and a free slot, and start an attempt in a thread."""
        loop, slots = asyncio.get_running_loop(), self._urgent_slots if is_urgent else self._slots
        done: asyncio.Future[Reply] = loop.create_future()

        def finish(running: asyncio.Future[Reply]) -> None:
            reply = Reply("retry", str(error), is_unsent=True) if (error := running.exception()) else running.result()
            shipment.may_have_arrived |= reply.may_have_arrived
            if reply.is_accepted:
                self._accepted_at = max(self._accepted_at, began)
                self._throttle.delay(recipient, reply.wait.total_seconds() if reply.wait else 0)
                reply = replace(reply, wait=None)
            done.set_result(replace(reply, text=self._redacted(reply.text), seconds=time.monotonic() - began))

        if not is_urgent:
            await self._throttle.wait(recipient)
            self._throttle.delay(recipient, self._interval)
        seconds = self.settings.timeout_seconds
        try:
            async with asyncio.timeout(seconds if is_urgent else None):
                await slots.acquire()
        except TimeoutError:
            done.set_result(Reply("retry", f"the channel was busy for {seconds:g} s", is_unsent=True))
            return done
        began = time.monotonic()
        self._throttle.delay(recipient, self._interval)  # the wait for a slot may have used up the interval
        work = partial(self._send, recipient, message, headers, shipment)
        in_daemon_thread(f"channel {self.name}", slots, work).add_done_callback(finish)
        return done

    def _send(self, recipient: str | None, message: Message, headers: Mapping[str, str], shipment: Shipment) -> Reply:
        """One attempt, in a thread of its own. The reply's text may hold secrets."""
        exchange = wire.Exchange(bool(re.search(r"[?&]redirect=", self._url)), is_before_mail=self._mailer is not None)
        with capturing() as report, wire.observing(exchange):
            try:
                plugin = self._checked_plugin(recipient)
                exchange.find_refusal = traits_of(str(plugin.service_name)).refusal
                rendering = self._rendering(plugin)
                if not rendering.fits(*message):
                    reason = f"the message cannot be shortened to the channel's size of {rendering.size}"
                    return Reply("retry", f"{reason}; raise message_bytes, or shorten public_url", is_unsent=True)
                if self._mailer is not None:
                    if self.is_smtp:
                        name, address = plugin.from_addr
                        plugin.from_addr = (self.settings.sender_name or name or _SENDER_NAME, address)
                    content = Content(*rendering.mail_parts(*message), headers, shipment.message_id)
                    self._mailer.send(plugin, content, shipment.reached, exchange.begin_mail)
                    return self._success(exchange)
                # Apprise sets these for its own retries, which bypass the targets that have the message.
                self._apprise.plugins.base._delivery_tracker.set(shipment.reached)
                self._apprise.plugins.base._delivery_memo.set(shipment.memo)
                if plugin.notify(**rendering.arguments(*message)):
                    return self._success(exchange)
            except TokenError as error:
                return Reply("retry", str(error), is_unsent=True)
            except Exception as error:  # noqa: BLE001  a traceback could show the URL
                report.error = error
        return failure_of(report, exchange, self._url, takes_recipient=self.takes_recipient)

    def _success(self, exchange: wire.Exchange) -> Reply:
        wait = timedelta(seconds=min(seconds_until_reset(exchange.response), _LONGEST_INTERVAL))
        return Reply("accepted", wait=wait, status=250 if self.is_smtp else 200)

    def _redacted(self, text: str) -> str:
        return one_line(redact(text, self._secrets))[:500]


def _secrets(url: str) -> set[str]:
    """Every part of a URL that could be a credential: services keep tokens in host, path and query alike."""
    address, _, query = url.partition("://")[2].partition("?")
    parts = {*re.split(r"[/:@]", address), *(pair.partition("=")[2] for pair in query.split("&"))}
    password = address.partition("/")[0].rpartition("@")[0].partition(":")[2]
    parts = {part for part in parts if len(part) >= 5} | {password}
    return {form for part in parts for form in (part, unquote(part), quote(unquote(part), safe=""))}
