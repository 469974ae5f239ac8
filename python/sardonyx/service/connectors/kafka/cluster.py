"""The Kafka clusters that the service's settings name, and its site."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from sardonyx.errors import SettingsError
from sardonyx.kafka.cluster import Cluster
from sardonyx.service.settings import ServiceSettings

if TYPE_CHECKING:
    from sardonyx.routing.kafka import SiteSettings

__all__ = ["InForce", "Site", "clusters_of", "site_of"]


def clusters_of(settings: ServiceSettings) -> dict[str, Cluster]:
    """The clusters of the setting `kafka`. Raises as `Cluster`."""
    return {name: Cluster(f"kafka.{name}", each) for name, each in settings.kafka.items()}


class Site(NamedTuple):
    """The site of a service, and its Kafka."""

    settings: SiteSettings
    cluster: Cluster

    @staticmethod
    def prefix(identity: str) -> str:
        """What the ids of a service's filters begin with."""
        from sardonyx.routing.router import SERVICE_PREFIX  # slow to import, and rarely needed

        return f"{SERVICE_PREFIX}{identity}:"


class InForce(NamedTuple):
    """Where the subscriptions that the service had at some moment are in force."""

    checked_at: float = 0.0
    """That moment, by `time.monotonic`."""
    waiting: tuple[str, ...] = ()
    """The sites that have not acknowledged them."""
    problem: str | None = "the service has not registered them at its site yet"
    """Why nothing is known."""


def site_of(settings: ServiceSettings) -> Site | None:
    """The site of the setting `site`. Raises as `Cluster`."""
    if settings.site is None:
        return None
    from sardonyx.routing.kafka import SiteSettings  # slow to import, and rarely needed

    try:
        site = SiteSettings.read(settings.site)
    except SettingsError as error:
        raise SettingsError(f"site: {error.message}") from None
    return Site(site, Cluster(f"{settings.site}: clusters.{site.site}", site.clusters[site.site]))
