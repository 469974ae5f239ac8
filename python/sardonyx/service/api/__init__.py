"""The HTTP API: everything under `/v1`, and what monitoring asks."""

from __future__ import annotations

from starlette.routing import BaseRoute

from sardonyx.service.api import documents, endpoints, keys, notifications, operations, subscriptions, trials
from sardonyx.service.service import Service

__all__ = ["routes"]


def routes(service: Service) -> list[BaseRoute]:
    """All routes of the API."""
    parts = (documents, subscriptions, trials, notifications, endpoints, keys, operations)
    return [route for part in parts for route in part.router(service).routes]
