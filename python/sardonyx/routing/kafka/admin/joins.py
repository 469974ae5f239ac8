"""Joins at a site of workers. Their state needs one process, so only a site on Spark runs them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from sardonyx.kafka import clients
from sardonyx.model import DeadLetter, Subscription
from sardonyx.routing.kafka.admin.propagation import last_heartbeat
from sardonyx.routing.kafka.control.registrations import Registration
from sardonyx.routing.kafka.control.subscriptions import joins_need_spark
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["check_joins", "refused_joins", "runs_on_workers"]


def refused_joins(settings: SiteSettings, hosts: Mapping[str, str]) -> list[DeadLetter]:
    """The refusal of each join whose host runs on workers; `hosts` has the site of each join, by id.

    A site that has never run refuses nothing, since it may start on Spark. Raises `SettingsError` and `KafkaException`.
    """
    refusing = {site for site in set(hosts.values()) if runs_on_workers(settings.at(site))}
    reason = "{} runs on workers, which cannot run joins. Start it with `sardonyx route run --spark` first"
    return [
        DeadLetter("unsupported", reason.format(site), subscription_id=name)
        for name, site in hosts.items()
        if site in refusing
    ]


def check_joins(settings: SiteSettings) -> Iterator[str]:
    """The problem of a site of workers that has joins from its time on Spark, or from before its first start."""
    if not runs_on_workers(settings):
        return
    joins: dict[bytes, str] = {}
    for key, value in clients.read_all(settings.cluster(), settings.topic("registrations"), settings.group):
        joins.pop(key, None)
        if value is not None and b'"xscl"' in value:  # parsing millions of filters would take minutes
            registered = Registration.of(key, value).registered
            if isinstance(registered, Subscription) and registered.language == "xscl":
                joins[key] = registered.subscription_id
    if joins:
        yield joins_need_spark(settings.site, list(joins.values()))


def runs_on_workers(settings: SiteSettings) -> bool:
    """Whether workers run the site, or ran it last. A heartbeat without watermarks does not say."""
    if (heartbeat := last_heartbeat(settings)) is not None and heartbeat.watermarks:
        return not heartbeat.on_spark
    return bool(clients.group_members(settings.cluster(), settings.group))
