"""What the links of a site would carry of a document, by the tables in its Kafka."""

from __future__ import annotations

from sardonyx.broker import Broker
from sardonyx.model import Document
from sardonyx.routing.interests import Interests
from sardonyx.routing.kafka import status
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.parts import Cargo
from sardonyx.routing.router import Router
from sardonyx.settings import BrokerSettings

__all__ = ["cargo"]


def cargo(settings: SiteSettings, document: Document) -> list[Cargo]:
    """`Router.explain` as a worker that starts now would say it. Raises `KafkaException`."""
    known = status.interests(settings)
    if (tables := status.link_tables(settings, known)) is not None:
        return status.link_router(settings, tables).explain(document)
    router = Router(settings.site, settings.sites, Broker(BrokerSettings(limits=settings.limits)))
    for site, announced in known.by_site.items():
        if site != settings.site and site in settings.sites.neighbours:
            router.learn(Interests(site, announced.generation, known.queries(site)))
    return router.explain(document)
