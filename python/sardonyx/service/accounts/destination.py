"""An endpoint's destination: checked, and as the columns that change. Both functions block, and take stored ids."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.inputs.shown_urls import whole_url
from sardonyx.service.accounts import consent
from sardonyx.service.contracts.transports import Destination
from sardonyx.service.wiring import Stages
from sardonyx.store.records import EndpointState
from sardonyx.store.scope import tenant_of

__all__ = ["Destination", "check_destination", "columns_of"]


def check_destination(stages: Stages, endpoint_id: str, wanted: Destination) -> None:
    """Raise `SettingsError` unless the endpoint may send there."""
    if wanted.channel is None and (wanted.url is None or wanted.recipient is not None):
        raise SettingsError("an endpoint needs either a url, or a channel and its recipient")
    if wanted.channel is not None and (wanted.url is not None or wanted.secret is not None or wanted.headers):
        raise SettingsError("an endpoint with a channel has no url, secret or headers")
    transport = stages.channels.find(wanted.channel, tenant_of(endpoint_id)).transport
    if (wanted.recipient is not None) != transport.takes_recipient:
        rule = "needs a" if transport.takes_recipient else "takes no"
        raise SettingsError(f"the channel {wanted.channel!r} {rule} recipient")
    transport.check(replace(wanted, tenant=tenant_of(endpoint_id)))


def columns_of(stages: Stages, endpoint_id: str, wanted: Destination, known: EndpointState | None) -> dict[str, Any]:
    """What to write for a new or `known` endpoint. Raises `SettingsError`, and as `consent.check_rate`."""
    tenant = tenant_of(endpoint_id)
    wanted = replace(wanted, url=whole_url(wanted.url, None if known is None else known.url))
    channel = stages.channels.find(wanted.channel, tenant)
    values: dict[str, Any] = {"url": wanted.url or "", "channel": wanted.channel, "recipient": wanted.recipient}
    if known is None or (known.url, known.channel, known.recipient) != (wanted.url, wanted.channel, wanted.recipient):
        # Neither failures nor consent at the former destination say anything of this one.
        values |= dict.fromkeys(("failing_since", "due_at", "confirmation", "unsubscribe_token")) | {"attempts": 0}
        values["link_secret"] = None if wanted.channel is None else consent.new_token()
        if channel.transport.needs_confirmation(tenant, wanted.recipient):
            values |= {"confirmation": "unsent", "unsubscribe_token": consent.new_token()}
    if wanted.recipient and values.get("confirmation", known and known.confirmation) == "unsent":
        consent.check_rate(stages, channel, tenant, wanted.recipient)
    return values | channel.transport.credentials(wanted, known)
