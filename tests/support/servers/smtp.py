"""A real SMTP server on loopback."""

from __future__ import annotations

import asyncio
import email
import email.policy
import re
import socket
import ssl
import threading
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager

from aiosmtpd.smtp import SMTP, AuthResult

from tests.support.servers.closing import stream_server


class Mailbox:
    """What the server accepted, and what it refuses."""

    def __init__(self) -> None:
        self.port = 0
        self.mails = []
        """Parsed messages; each has the attributes `recipients`, of its envelope, `text`, `html` and `raw`."""
        self.logins = []
        self.refuse_recipient = lambda address: None
        self.refuse_mail = lambda mail: None
        """Both return an SMTP reply, or None to accept."""
        self.accepts_token = lambda token: False
        """Decides a login with XOAUTH2."""

    def url(self, credentials: str = "") -> str:
        return f"mailto://{credentials}127.0.0.1:{self.port}?from=alerts@example.org"

    def subjects(self) -> list[str]:
        return [str(mail["Subject"]) for mail in self.mails]

    def link(self, kind: str) -> str:
        """The last link to confirm or unsubscribe."""
        return re.findall(rf"http\S+/{kind}/\w+", "\n".join(mail.text for mail in self.mails))[-1]

    async def handle_RCPT(self, server, session, envelope, address, options):
        if reply := self.refuse_recipient(address):
            return reply
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        mail.recipients, mail.raw = envelope.rcpt_tos, envelope.content
        mail.text = mail.get_body(("plain",)).get_content().replace("\r\n", "\n").rstrip()
        mail.html = part.get_content() if (part := mail.get_body(("html",))) else None
        if reply := self.refuse_mail(mail):
            return reply
        self.mails.append(mail)
        return "250 OK"

    async def auth_XOAUTH2(self, server, arguments):
        response = b64decode(arguments[1]) if arguments[1:] else await server.challenge_auth("")
        user, token = re.fullmatch("user=(.+)\x01auth=Bearer (.+)\x01\x01", response.decode()).groups()
        self.logins.append((user, token))
        if self.accepts_token(token):
            return AuthResult(success=True)
        assert await server.challenge_auth('{"status": "401"}') == b""
        return AuthResult(success=False, handled=False, message=f"535 5.7.3 {token} is refused")

    def authenticate(self, server, session, envelope, mechanism, login):
        self.logins.append((login.login.decode(), login.password.decode()))
        if login.password.startswith(b"wrong"):
            return AuthResult(success=False, handled=False, message=f"535 5.7.8 {login.password.decode()} is refused")
        return AuthResult(success=True)


class _LongLines(SMTP):
    line_length_limit = 12_288  # for the response in a login (RFC 4954); commands keep their limit of 512 bytes


@contextmanager
def mail_server(*, tls: ssl.SSLContext | None = None, long_lines: bool = False, **options) -> Iterator[Mailbox]:
    """A server on a free port, in a thread of its own. `tls` is for implicit TLS; `options` are aiosmtpd's."""
    mailbox, stop = Mailbox(), threading.Event()
    options.setdefault("auth_require_tls", False)

    def session() -> SMTP:
        protocol = _LongLines if long_lines else SMTP
        return protocol(mailbox, hostname="localhost", authenticator=mailbox.authenticate, **options)

    async def serve(listener: socket.socket) -> None:
        async with stream_server(await asyncio.get_running_loop().create_server(session, sock=listener, ssl=tls)):
            await asyncio.to_thread(stop.wait)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        mailbox.port = listener.getsockname()[1]
        thread = threading.Thread(target=asyncio.run, args=(serve(listener),))
        thread.start()
        try:
            yield mailbox
        finally:
            stop.set()
            thread.join()
