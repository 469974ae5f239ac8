"""The settings of channels. No error here quotes a value: URLs hold credentials."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Annotated
from urllib.parse import quote

from pydantic import BeforeValidator, Field

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.kafka.settings import is_topic
from sardonyx.settings import Settings

__all__ = ["TENANT", "ChannelSettings", "ChannelsByName"]

TENANT = "{tenant}"
_VARIABLE = re.compile(r"\$\{(\w+)\}")


class ChannelSettings(Settings, frozen=True):
    """A mail server, chat, push service or Kafka topic that endpoints can name.

    >>> "secret" in repr(ChannelSettings(url="ntfys://user:secret@push.example.org/{recipient}"))
    False
    """

    url: str = Field(
        default="",
        repr=False,
        description="An Apprise URL. `{recipient}`, in its path or after `to=`, stands for an endpoint's recipient; "
        "`mailtos://` needs none. `${NAME}` is an environment variable.",
    )
    kafka: str | None = Field(default=None, description="Instead of `url`: the name of a cluster in `kafka`.")
    topic: str | None = Field(default=None, description="The Kafka topic. `{tenant}` gives each tenant its own.")
    tenants: tuple[str, ...] | None = Field(
        default=None,
        description="The tenants that may use it. `null`: all if it has a recipient or `{tenant}`, else none.",
    )
    confirm_all: bool = Field(
        default=False, description="Whether every recipient must confirm, and not only the mail addresses of tenants."
    )
    confirmations_per_day: int = Field(default=100, ge=1, description="Unanswered confirmation requests of one tenant.")
    message_bytes: int | None = Field(
        default=None,
        ge=100,
        description="The size of a message. `null`: the service's limit; for mail 200,000, without its headers.",
    )
    concurrency: int = Field(default=8, ge=1, le=256, description="Notification messages in flight, a thread each.")
    timeout_seconds: float = Field(default=60, gt=0, description="How long an attempt waits for the service.")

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


def _check_shape(channels: object) -> object:
    """Refuse what pydantic would refuse by quoting it."""
    if not isinstance(channels, Mapping):
        raise SettingsError("channels must be a mapping, such as {mail: {url: ...}}")
    for name, channel in channels.items():
        if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z0-9._-]{1,100}", name):
            raise SettingsError("channels: a name may have letters, digits, '.', '_', '-'")
        given = channel.model_dump(exclude_defaults=True) if isinstance(channel, ChannelSettings) else channel
        if isinstance(given, Mapping) and ("kafka" in given or "topic" in given):
            if not isinstance(given.get("kafka"), str) or given.keys() - {"kafka", "topic", "tenants"}:
                raise SettingsError(f"channels.{name}: a Kafka channel has kafka (a cluster), topic and tenants")
            if not is_topic(str(given.get("topic") or "").replace(TENANT, "x")):
                raise SettingsError(f"channels.{name} needs a topic of letters, digits, '.', '_', '-' and {TENANT}")
        elif not isinstance(given, Mapping) or not isinstance(given.get("url"), str):
            raise SettingsError(f'channels.{name} must be a mapping with a url, such as {{url: "mailtos://..."}}')
    return channels


ChannelsByName = Annotated[Mapping[str, ChannelSettings], BeforeValidator(_check_shape)]
