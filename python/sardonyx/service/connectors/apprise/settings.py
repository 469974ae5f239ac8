"""The settings of an Apprise channel. No error here quotes a value: URLs hold credentials."""

from __future__ import annotations

import os
import re
from urllib.parse import quote

from pydantic import Field

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.connectors.apprise.smtp.oauth import OAuthSettings
from sardonyx.service.connectors.apprise.transport import AppriseTransport
from sardonyx.service.contracts.transports import ChannelSettings, Transport, TransportContext

__all__ = ["AppriseSettings"]

_VARIABLE = re.compile(r"\$\{(\w+)\}")


class AppriseSettings(ChannelSettings, frozen=True):
    """A mail server, chat or push service."""

    url: str = Field(
        repr=False,
        description="An Apprise URL. `{recipient}`, in its path or after `to=`, stands for an endpoint's recipient; "
        "`mailtos://` needs none. `${NAME}` is an environment variable.",
    )
    sender_name: str | None = Field(
        default=None,
        pattern=r"^[^\p{Cc}\p{Zl}\p{Zp}]{1,60}$",
        description="For mail: the name beside the `from` address. `null`: the name in the URL, or else Sardonyx.",
    )
    confirm_all: bool = Field(
        default=False, description="Whether every recipient must confirm, and not only the mail addresses of tenants."
    )
    confirmations_per_day: int = Field(default=100, ge=1, description="Unanswered confirmation requests of one tenant.")
    message_bytes: int | None = Field(
        default=None,
        ge=100,
        description="The size of a message. `null`: the service's limit; for mail 200,000, text and HTML together. "
        "Lower it if your server has a smaller limit, or if `template=` in the URL adds text.",
    )
    concurrency: int = Field(default=8, ge=1, le=256, description="Notification messages in flight, a thread each.")
    timeout_seconds: float = Field(default=60, gt=0, description="How long an attempt waits for the service.")
    oauth: OAuthSettings | None = Field(
        default=None,
        description="For SMTP: log in with XOAUTH2 as the URL's user, or else as the `from` address. In each of its "
        "settings, `${NAME}` is an environment variable.",
    )

    def transport(self, name: str, context: TransportContext) -> Transport:
        """Raises `SettingsError` for a URL that Apprise cannot use, and `MissingExtraError`."""
        return AppriseTransport(Channel(name, self, context.settings.allowed_networks), context)

    def expanded_url(self) -> str:
        """The URL with its environment variables. Raises `SettingsError` for one that is not set."""

        def value(found: re.Match[str]) -> str:
            if not (text := os.environ.get(found[1], "").strip()):
                raise SettingsError(f"the environment variable {found[1]} is not set")
            is_credential = re.fullmatch(r"\w+://[^/?]*", self.url[: found.start()]) and re.match(
                r"[^/?]*@", self.url[found.end() :]
            )
            return quote(text, safe="") if is_credential else text

        return _VARIABLE.sub(value, self.url.strip())
