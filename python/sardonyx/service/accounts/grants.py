"""Pauses the endpoints of tenants that the settings do not allow, and tells the operator which lines allow them."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any
from urllib.parse import urlsplit

from sardonyx.inputs.feeds.links import split_credentials
from sardonyx.service import outgoing
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.wiring import Stages
from sardonyx.store import feeds
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.delivery import endpoints

__all__ = ["NO_GRANT", "pause_ungranted"]

NO_GRANT = "the operator's settings do not allow its network or its channel for tenants"
"""The `paused_reason` of an endpoint that lacks a grant."""
_KIND = "grants-missing"
_RESOLVING_THREADS = 32
_ADVICE = "Add this to the file of `sardonyx serve --config`, and restart; their notifications wait until then."
_log = logging.getLogger("sardonyx")


def pause_ungranted(stages: Stages) -> None:
    """Pause the tenants' endpoints that lack a grant, and resume the endpoints that have got their grant.

    Call it before delivery starts. It blocks.
    """
    store = stages.store
    rows = [row for row in endpoints.load(store) if tenant_of(row.endpoint_id)] if len(stages.tenants) else []
    urls = {row.endpoint_id: row.url for row in rows if row.channel is None}
    feed_urls = [feed.url for feed, _ in feeds.listed(store, None) if feed.tenant]
    networks = _missing_networks(stages.settings, [*urls.values(), *feed_urls])
    closed = [row for row in rows if _lacks_channel(stages, row)]
    lacking = {row.endpoint_id for row in closed} | {name for name, url in urls.items() if _host(url) in networks}

    paused = {"paused_at": stages.clock.now(), "paused_reason": NO_GRANT}
    changes = {row.endpoint_id: paused for row in rows if row.endpoint_id in lacking and row.paused_at is None}
    if changes:
        endpoints.write(store, {}, changes)
    for row in rows:
        if row.paused_reason == NO_GRANT and row.endpoint_id not in lacking:
            endpoints.resume(store, row.endpoint_id)

    texts = _channel_texts(stages, closed)
    if networks:
        listed = ", ".join(f'"{each}"' for each in _networks_to_state(stages.settings, networks))
        texts["networks"] = (
            f"Webhooks or feeds of tenants are in internal networks. {_ADVICE} tenant_networks: [{listed}]"
        )
    reporter = stages.publishing.conditions.about()
    reporter.end_each(lambda key: key.kind == _KIND and key.cause not in texts)
    for cause, text in texts.items():
        reporter.begin(_KIND, text, cause=cause, after=timedelta())
        _log.warning("%s", text)


def _host(url: str) -> str:
    return urlsplit(split_credentials(url)[0]).hostname or ""


def _missing_networks(settings: ServiceSettings, urls: Iterable[str]) -> dict[str, list[str]]:
    """By host, the addresses that the operator may reach and tenants may not.

    No tenant has ever reached another internal address. A tenant can point a name at any address, so the notice must
    not advise the operator to open such an address.
    """

    def missing(host: str) -> list[str]:
        refused = outgoing.refused_addresses(host, settings.tenant_networks)
        return [address for address in refused if outgoing.is_allowed(address, settings.allowed_networks)]

    hosts = sorted(set(map(_host, urls))) if settings.allowed_networks else []
    with ThreadPoolExecutor(_RESOLVING_THREADS, "sardonyx-grants") as pool:
        return {host: addresses for host, addresses in zip(hosts, pool.map(missing, hosts), strict=True) if addresses}


def _networks_to_state(settings: ServiceSettings, missing: Mapping[str, Sequence[str]]) -> list[str]:
    added = sorted({outgoing.network_of(address) for addresses in missing.values() for address in addresses})
    return [*map(str, settings.tenant_networks), *added]


def _lacks_channel(stages: Stages, row: Any) -> bool:
    """Whether an endpoint's channel is in the settings, and closed to the endpoint's tenant."""
    channel = stages.channels.get(row.channel) if row.channel in stages.settings.channels else None
    return channel is not None and not channel.allows(tenant_of(row.endpoint_id))


def _channel_texts(stages: Stages, rows: Iterable[Any]) -> dict[str, str]:
    """For each channel of some endpoints, the notice with the line that opens it to their tenants."""
    tenants: dict[str, set[str]] = {}
    for row in rows:
        granted = stages.settings.channels[row.channel].tenants or ()
        tenants.setdefault(row.channel, set(granted)).add(tenant_of(row.endpoint_id) or "")
    return {
        f"channel {name}": f"Endpoints of tenants use the channel {name}, which is not open to them. {_ADVICE} "
        f"Under channels.{name}, tenants: [{', '.join(f'"{each}"' for each in sorted(names))}]"
        for name, names in tenants.items()
    }
