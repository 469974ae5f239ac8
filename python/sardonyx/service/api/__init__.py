"""The HTTP API: everything under `/v1`, and what monitoring asks."""

from __future__ import annotations

from starlette.routing import BaseRoute

from sardonyx.service.api import (
    bulk,
    channels,
    documents,
    endpoints,
    keys,
    matches,
    notices,
    notifications,
    operations,
    site,
    sources,
    subscriptions,
    tenants,
    trials,
)
from sardonyx.service.service import Service

__all__ = ["routes"]


def routes(service: Service) -> list[BaseRoute]:
    """All routes of the API."""
    routers = (
        documents.router(service),
        subscriptions.router(),
        trials.router(),
        notifications.router(service),
        notices.router(),
        matches.router(),
        channels.router(),
        endpoints.router(),
        bulk.router(),
        sources.router(),
        site.router(service),
        keys.router(),
        tenants.router(service),
        operations.router(service),
    )
    return [route for router in routers for route in router.routes]
