"""What is known of particular services beyond the attributes of their Apprise plugins."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

__all__ = ["Traits", "traits_of"]


@dataclass(frozen=True, slots=True)
class Traits:
    """How a service differs from the default, which is Apprise's `body_maxlen` counted in bytes of UTF-8.

    Bytes are the safe unit: no text has more characters or UTF-16 units than bytes.
    """

    size: int | None = None
    """The default size of a message, where Apprise's is too large."""
    cut_at: int | None = None
    """The size beyond which text is lost although the request succeeds. No setting raises it."""
    counts_utf16: bool = False
    """Whether the service counts characters or UTF-16 units, and not bytes."""
    json_size: int | None = None
    """The most bytes of title and body as ASCII-only JSON."""
    added: int = 0
    """The size of the text that the plugin adds while it sends."""
    escapes_html: bool = False
    """Whether the plugin escapes HTML while it sends."""
    is_verbatim: bool = False
    """Whether to bypass the plugin's conversion of Markdown."""
    html_line_break: str = "<br/>"
    """What ends a line in the service's HTML."""
    sends_mail_page: bool = False
    """Whether it is a mail provider's API that gets the HTML page in place of the text.

    Providers whose plugin derives a text part from the page get the text, since the conversion drops every link.
    """
    refusal: Callable[[Any], str] | None = None
    """Given the JSON of a response of status 200, why the message was refused; empty if it was not.

    For services whose plugin looks only at the status.
    """


def _errcode_refusal(fields: Any) -> str:
    return f"{fields['errcode']} {fields.get('errmsg', '')}" if int(fields["errcode"]) else ""


def _vonage_refusal(fields: Any) -> str:
    refused = (part for part in fields["messages"] if int(part["status"]))
    return next((f"{part['status']} {part.get('error-text', '')}" for part in refused), "")


def _clicksend_refusal(fields: Any) -> str:
    statuses = [each["status"] for each in fields["data"]["messages"]]
    # A batch cannot be sent again in part.
    return "" if "SUCCESS" in statuses else ", ".join(dict.fromkeys(statuses))


def _smtp2go_refusal(fields: Any) -> str:
    return "" if fields["data"]["succeeded"] else ", ".join(fields["data"]["failures"])


_CHARACTERS = Traits(counts_utf16=True)
_MAIL_API = Traits(sends_mail_page=True)
_BY_NAME = {
    "AWS Simple Email Service (SES)": _MAIL_API,
    "Azure Communication Services": _MAIL_API,
    # Apple's push service takes 4 KiB, with the other fields.
    "Bark": Traits(size=3500),
    "ClickSend": Traits(refusal=_clicksend_refusal),
    "DingTalk": Traits(refusal=_errcode_refusal),
    "Discord": _CHARACTERS,
    "Flock": Traits(added=40, escapes_html=True),
    # The conversion would write the & of a link as an HTML entity.
    "Google Chat": Traits(is_verbatim=True),
    "Line": _CHARACTERS,
    "Mailgun": _MAIL_API,
    "Mattermost": _CHARACTERS,
    "Notifico": Traits(added=40),
    # By default the server turns more than 4 KiB into an attachment, and Apprise more than 8,000 bytes of JSON.
    "ntfy": Traits(size=4000, json_size=7500),
    "Office 365": _MAIL_API,
    "Postmark": _MAIL_API,
    "Pushover": _CHARACTERS,
    "Resend": _MAIL_API,
    "Rocket.Chat": _CHARACTERS,
    "Ryver": Traits(escapes_html=True),
    "SendGrid": _MAIL_API,
    # Apprise sends the text as an attachment, which Slack cuts at 8,000.
    "Slack": Traits(cut_at=7900),
    "SMTP2Go": Traits(sends_mail_page=True, refusal=_smtp2go_refusal),
    "SparkPost": _MAIL_API,
    "Streamlabs": Traits(cut_at=254),
    "Telegram": Traits(counts_utf16=True, html_line_break="\n"),
    "Trigv": Traits(cut_at=1000),
    "Vonage": Traits(refusal=_vonage_refusal),
    "WeCom Bot": Traits(refusal=_errcode_refusal),
    "Zulip": _CHARACTERS,
}


def traits_of(service_name: str) -> Traits:
    """The traits of the service that an Apprise plugin names.

    >>> traits_of("Discord").counts_utf16, traits_of("Gotify") == Traits()
    (True, True)
    """
    return _BY_NAME.get(service_name, Traits())
