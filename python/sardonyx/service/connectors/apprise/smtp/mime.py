"""Builds the MIME message for each target of a mail URL, with PGP if the URL asks for it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from email.charset import QP, Charset
from email.header import Header
from email.message import Message
from email.mime.base import MIMEBase
from email.mime.multipart import MIMEMultipart
from email.utils import format_datetime, formataddr
from typing import Any

from sardonyx.errors import SettingsError

__all__ = ["Content", "Envelope", "build_envelope"]

_PGP_PACKAGES = "the packages PGPy and standard-imghdr"
"""PGPy imports the module `imghdr`, which Python no longer has."""
_UTF8 = Charset("utf-8")
_UTF8.header_encoding = _UTF8.body_encoding = QP
_CHAT_SUBJECT_CHARACTERS = 50


@dataclass(frozen=True, slots=True)
class Content:
    """The parts of a mail that do not come from the channel's URL."""

    subject: str
    text: str
    html: str
    """Empty for a mail of plain text."""
    headers: Mapping[str, str]
    message_id: str
    """The part of the Message-ID before the `@`."""


@dataclass(frozen=True, slots=True)
class Envelope:
    """A finished mail with the addresses for the SMTP transaction."""

    sender: str
    recipient: str
    copies: list[str]
    """The Cc and Bcc addresses."""
    data: bytes


def build_envelope(options: Any, content: Content, recipient_name: str | None, recipient: str) -> Envelope:
    """The mail for one recipient. `options` is Apprise's mail plugin, which holds the options of the URL.

    Raises `SettingsError` if the URL asks for PGP, and the mail cannot be signed or encrypted.
    """

    def address_list(addresses: set[str]) -> str:
        named = ((options.names.get(address), address) for address in sorted(addresses - {recipient}))
        return ",\n ".join(formataddr(pair, _UTF8) for pair in named)

    if options.protocol == "deltachat":
        content = _as_chat_message(content, options.pgp_mode)
    sender, mail = options.from_addr[1], _text_part(content.text, "plain")
    if content.html:
        mail = MIMEMultipart("alternative", None, [mail, _text_part(content.html, "html")])
    if options.pgp_mode != "no":
        mail = _protect(mail, options, content.subject, recipient)
    extra_headers = {"X-Application": options.app_id, **options.headers, **content.headers}
    headers = {
        "Subject": _header_value("Subject", content.subject),
        "From": formataddr(options.from_addr, _UTF8),
        "To": formataddr((recipient_name, recipient), _UTF8),
        "Cc": address_list(options.cc - options.bcc),
        "Reply-To": address_list(options.reply_to),
        "Message-ID": f"<{content.message_id}@{sender.rpartition('@')[2]}>",
        "Date": format_datetime(datetime.now(options.tzinfo)),
    }
    for name, value in headers.items():
        if value:
            mail[name] = value
    for name, value in reversed(extra_headers.items()):
        if name not in mail:  # servers refuse a mail that has a header such as From twice
            mail[name] = _header_value(name, value)
    return Envelope(sender, recipient, sorted((options.cc | options.bcc) - {recipient}), _serialise(mail).encode())


def _as_chat_message(content: Content, pgp_mode: str) -> Content:
    """Delta Chat recognises its messages by a header. The subject must not reveal text that PGP may encrypt."""
    start = " ".join(content.text.split())
    if len(start) > _CHAT_SUBJECT_CHARACTERS:
        start = f"{start[:_CHAT_SUBJECT_CHARACTERS]}..."
    subject = {"no": start, "encrypt": "Encrypted message"}.get(pgp_mode, "")
    return replace(content, subject=f"Chat: {subject}", headers={"Chat-Version": "1.0"})


def _text_part(text: str, subtype: str) -> Message:
    part = MIMEBase("text", subtype)
    part.set_payload(text, _UTF8)
    return part


def _header_value(name: str, text: str) -> str:
    """ASCII stays on one line, since folding would break the URL in List-Unsubscribe."""
    text = " ".join(text.split())
    looks_encoded = name == "Subject" and "=?" in text
    return text if text.isascii() and not looks_encoded else Header(text, _UTF8, header_name=name).encode()


def _serialise(part: Message) -> str:
    """With the line ends of SMTP, which a PGP signature covers too."""
    return part.as_string(policy=part.policy.clone(linesep="\r\n"))


def _protect(body: Message, options: Any, subject: str, recipient: str) -> Message:
    """Sign or encrypt as in RFC 3156. A signed mail is also encrypted if the recipient's key is known."""
    keys, sender, must_encrypt = options.pgp, options.from_addr[1], options.pgp_mode == "encrypt"
    if must_encrypt:
        body["From"], body["To"], body["Subject"] = sender, recipient, _header_value("Subject", subject)
    elif signed := keys.sign(_serialise(body)):
        signature, algorithm = signed
        attachment = _application_part("pgp-signature", signature)
        attachment.add_header("Content-Disposition", "attachment", filename="signature.asc")
        body = MIMEMultipart("signed", None, [body, attachment], micalg=algorithm, protocol="application/pgp-signature")
    else:
        raise SettingsError(f"the mail cannot be signed: that needs {_PGP_PACKAGES}, and a private key in pgpprv=")
    if ciphertext := keys.encrypt(_serialise(body), recipient, autogen=False):
        parts = [_application_part("pgp-encrypted", "Version: 1"), _application_part("octet-stream", ciphertext)]
        body = MIMEMultipart("encrypted", None, parts, protocol="application/pgp-encrypted")
    elif must_encrypt:
        raise SettingsError(f"the mail cannot be protected: PGP needs {_PGP_PACKAGES}, and a public key in pgppub=")
    if autocrypt := keys.autocrypt_header():
        body["Autocrypt"] = autocrypt
    return body


def _application_part(subtype: str, payload: str) -> Message:
    part = MIMEBase("application", subtype)
    part.set_payload(payload)
    return part
