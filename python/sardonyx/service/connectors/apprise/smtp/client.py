"""`Mailer`: connects to a mail server, logs in with a password or XOAUTH2, and submits mail."""

from __future__ import annotations

import smtplib
import ssl
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.apprise.smtp.mime import Content, Envelope, build_envelope
from sardonyx.service.connectors.apprise.smtp.oauth import AccessTokens, is_loopback
from sardonyx.system.redaction import redact

__all__ = ["Mailer"]

_CLOSING = 421
"""The status with which a server ends the connection."""
_COMMAND_BYTES = 512
"""The longest command that every server accepts (RFC 5321)."""


class Mailer:
    """Sends the mail of one channel, over a new connection for each message. Thread-safe.

    In all methods, `options` is Apprise's mail plugin, which holds the options of the channel's URL.
    """

    def __init__(self, url: str, options: Any, tokens: AccessTokens | None, warn: Callable[[str], None]) -> None:
        """`warn` is told of each refused copy. Raises `SettingsError` if the URL does not suit a login with tokens."""
        self._tokens, self._warn = tokens, warn
        # For some providers, Apprise makes up a user if the URL has none.
        self._oauth_user: str = options.user if options.parse_url(url)["user"] else options.from_addr[1]
        if tokens is None:
            return
        if options.password:
            raise SettingsError("a channel with oauth must have no password")
        if options.secure_mode == "insecure" and not is_loopback(options.smtp_host):
            raise SettingsError("OAuth needs STARTTLS or TLS (mailtos://), or others could read the access token")
        if not (self._oauth_user.isascii() and self._oauth_user.isprintable()):
            raise SettingsError("the user may have only printable ASCII characters")

    def send(self, options: Any, content: Content, reached: set[str], on_data: Callable[[], None]) -> None:
        """Send a mail to each target that is not in `reached`, and add the targets that the server accepts. It blocks.

        `on_data` is called before the text of a mail is sent. Until then, nothing can have arrived.
        Raises `OSError`, which includes the errors of smtplib, `TokenError` and `SettingsError`. A refusal is raised
        only after the other targets were tried.
        """
        if not options.targets:
            raise SettingsError("the channel's URL has no valid recipient")
        refusal: Exception | None = None
        with self._session(options) as client:
            for name, address in options.targets:
                if address in reached:
                    continue
                try:
                    self._submit(client, build_envelope(options, content, name, address), on_data)
                    reached.add(address)
                except (smtplib.SMTPResponseException, smtplib.SMTPRecipientsRefused, SettingsError) as error:
                    refusal = error
                    try:
                        client.rset()
                    except OSError:  # the server has disconnected, and its refusal says why
                        break
        if refusal is not None:
            raise refusal

    @contextmanager
    def _session(self, options: Any) -> Iterator[smtplib.SMTP]:
        """A connection that is logged in. A refused token may have been revoked, so a new one is tried once."""
        token = None if self._tokens is None else self._tokens.get()
        client = None
        try:
            client = self._connect(options, token)
        except smtplib.SMTPAuthenticationError as error:
            if self._tokens is None or error.smtp_code < 500 or (renewed := self._tokens.get(refused=token)) == token:
                raise
        if client is None:  # outside the handler, or the refusal would be reported as the cause of a network error
            client = self._connect(options, renewed)
        with closing(client):
            yield client
            with suppress(OSError):  # a failure here must not make an accepted mail go out again
                client.quit()

    def _connect(self, options: Any, token: str | None) -> smtplib.SMTP:
        host, port, timeout = options.smtp_host, options.port, options.socket_connect_timeout
        client: smtplib.SMTP
        if options.secure_mode == "ssl":
            client = smtplib.SMTP_SSL(host, port, timeout=timeout, context=_tls_context(options))
        else:
            client = smtplib.SMTP(host, port, timeout=timeout)
        with ExitStack() as on_failure:
            on_failure.callback(client.close)
            if options.secure_mode == "starttls":
                client.starttls(context=_tls_context(options))
            client.ehlo_or_helo_if_needed()
            if token is not None:
                _log_in_with_token(client, self._oauth_user, token)
            elif options.user and options.password:
                _log_in_with_password(client, options.user, options.password)
            on_failure.pop_all()
        return client

    def _submit(self, client: smtplib.SMTP, envelope: Envelope, on_data: Callable[[], None]) -> None:
        """Unlike `SMTP.sendmail`, stop if the recipient is refused: each retry would send another Cc and Bcc."""
        code, text = client.mail(envelope.sender, [f"SIZE={len(envelope.data)}"] if client.has_extn("size") else [])
        if code != 250:
            raise smtplib.SMTPSenderRefused(code, text, envelope.sender)
        refused_copies = []
        for address in (envelope.recipient, *envelope.copies):
            code, text = client.rcpt(address)
            if code not in (250, 251):
                if address == envelope.recipient or code == _CLOSING:
                    raise smtplib.SMTPRecipientsRefused({address: (code, text)})
                refused_copies.append(f"{code} {text.decode(errors='replace')}")
        on_data()
        code, text = client.data(envelope.data)
        if code != 250:
            raise smtplib.SMTPDataError(code, text)
        for reply in refused_copies:
            self._warn(reply)


def _tls_context(options: Any) -> ssl.SSLContext:
    context = ssl.create_default_context()
    if not options.verify_certificate:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _log_in_with_password(client: smtplib.SMTP, user: str, password: str) -> None:
    """`SMTP.login` sends only ASCII, so other credentials are sent here, in UTF-8 (RFC 4616)."""
    if (user + password).isascii() or not client.has_extn("auth"):
        client.login(user, password)
        return
    responses = {"PLAIN": [f"\0{user}\0{password}"], "LOGIN": [user, password]}
    offered = client.esmtp_features["auth"].upper().split()
    if (mechanism := next((name for name in responses if name in offered), None)) is None:
        raise smtplib.SMTPNotSupportedError("a login beyond ASCII needs PLAIN or LOGIN, but the server offers neither")
    code, text = client.docmd("AUTH", mechanism)
    for response in responses[mechanism]:
        if code == 334:  # the server asks for the next response
            code, text = client.docmd(b64encode(response.encode()).decode())
    if code != 235:
        raise smtplib.SMTPAuthenticationError(code, text)


def _log_in_with_token(client: smtplib.SMTP, user: str, token: str) -> None:
    if "XOAUTH2" not in client.esmtp_features.get("auth", "").upper().split():
        raise smtplib.SMTPNotSupportedError("the mail server does not offer a login with XOAUTH2")
    credentials = f"user={user}\x01auth=Bearer {token}\x01\x01"
    encoded = b64encode(credentials.encode()).decode()
    # A further challenge reports an error. The server gives its status after an empty response.
    responses = iter([credentials])
    fits_command = len(f"AUTH XOAUTH2 {encoded}\r\n") <= _COMMAND_BYTES
    try:
        client.auth("XOAUTH2", lambda _=None: next(responses, ""), initial_response_ok=fits_command)
    except smtplib.SMTPAuthenticationError as error:
        text = error.smtp_error if isinstance(error.smtp_error, str) else error.smtp_error.decode(errors="replace")
        raise smtplib.SMTPAuthenticationError(error.smtp_code, redact(text, (token, encoded))) from None
