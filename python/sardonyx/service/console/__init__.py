"""The console: what the service does, in the browser.

Pages are made on the server and can be read without JavaScript. With it they answer while somebody types.
"""

from __future__ import annotations

from starlette.routing import BaseRoute

from sardonyx.service.console import browsers, consent, dead_letters, documents, endpoints, subscriptions, trial
from sardonyx.service.console.rendering import Pages, not_found, static_files
from sardonyx.service.service import Service

__all__ = ["routes"]


def routes(service: Service) -> list[BaseRoute]:
    """All pages, and the files that they need."""
    pages = Pages(service)
    parts = [part.router(service, pages) for part in (documents, subscriptions, browsers, consent)]
    parts += [part.router(pages) for part in (trial, endpoints, dead_letters)]
    return [route for part in (*parts, static_files(), not_found(pages)) for route in part.routes]
