"""`Destination`: where an endpoint's messages go, checked, and as the columns that change."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any
from urllib.parse import urlsplit

from sardonyx.errors import SettingsError
from sardonyx.service import outgoing
from sardonyx.service.accounts import consent
from sardonyx.service.connectors.kafka.channel import TopicChannel
from sardonyx.service.connectors.webhook.headers import check_headers
from sardonyx.service.connectors.webhook.transport import new_secret
from sardonyx.service.wiring import Stages
from sardonyx.store.records import EndpointState
from sardonyx.store.scope import tenant_of

__all__ = ["Destination"]


@dataclass(frozen=True, slots=True)
class Destination:
    """A webhook, or a recipient on a channel. Its methods block, and take the endpoint's stored id."""

    url: str | None
    secret: str | None = field(repr=False)
    headers: Mapping[str, str] | None = field(repr=False)
    channel: str | None
    recipient: str | None

    def check(self, stages: Stages, endpoint_id: str) -> None:
        """Raise `SettingsError` unless the endpoint may send there."""
        if self.channel is not None:
            if self.url is not None or self.secret is not None or self.headers:
                raise SettingsError("an endpoint with a channel has no url, secret or headers")
            stages.channels.find(self.channel, tenant_of(endpoint_id)).check(self.recipient)
        elif self.url is None or self.recipient is not None:
            raise SettingsError("an endpoint needs either a url, or a channel and its recipient")
        else:
            outgoing.check_url(self.url, stages.settings.allowed_networks)
            check_headers(self.headers or {}, self.url)

    def columns(self, stages: Stages, endpoint_id: str, known: EndpointState | None) -> dict[str, Any]:
        """What to write for a new or `known` endpoint. Raises `SettingsError`, and as `consent.check_rate`."""
        values: dict[str, Any] = {"url": self.url or "", "channel": self.channel, "recipient": self.recipient}
        is_moved = known is None or (known.url, known.channel, known.recipient) != (
            self.url, self.channel, self.recipient,
        )  # fmt: skip
        if is_moved:
            # Neither failures nor consent at the former destination say anything of this one.
            values |= dict.fromkeys(("failing_since", "due_at", "confirmation", "unsubscribe_token")) | {"attempts": 0}
        if self.channel is None:
            return values | self._signing(stages, known) | self._headers(known)
        tenant = tenant_of(endpoint_id)
        channel = stages.channels.find(self.channel, tenant)
        values |= {"secret": "", "former_secret": None, "headers": None}
        if isinstance(channel, TopicChannel):
            return values
        if is_moved and channel.needs_confirmation(tenant, self.recipient):
            values |= {"confirmation": "unsent", "unsubscribe_token": consent.new_token()}
        if self.recipient and values.get("confirmation", known and known.confirmation) == "unsent":
            consent.check_rate(stages, channel, tenant, self.recipient)
        return values

    def _signing(self, stages: Stages, known: EndpointState | None) -> dict[str, Any]:
        if known is None or known.secret is None:
            return {"secret": self.secret or new_secret()}
        if self.secret in (None, known.secret):
            return {}
        days = stages.settings.webhooks.former_secret_days
        expiry = None if days is None else stages.clock.now() + timedelta(days=days)
        return {"secret": self.secret, "former_secret": known.secret, "former_secret_expires_at": expiry}

    def _headers(self, known: EndpointState | None) -> dict[str, Any]:
        if self.headers is not None:
            return {"headers": json.dumps(dict(self.headers))}
        # Otherwise whoever may change the URL could read the values at a server of their own.
        if known is not None and known.header_names and urlsplit(known.url or "")[:2] != urlsplit(self.url or "")[:2]:
            raise SettingsError("headers do not move to another host; give them again, or remove them")
        return {}
