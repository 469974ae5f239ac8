"""The console: what the service does, in the browser.

Pages are made on the server and can be read without JavaScript. With it they answer while somebody types.

Jinja2 and htmx need no build step, whereas a JavaScript application would be a second project. `htmx.min.js` and
`hx-sse.min.js` are vendored from `htmx.org` 4.0.1 (Zero-Clause BSD).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from fastapi import Request, Response
from starlette.routing import BaseRoute

from sardonyx.service.console import (
    alert_list,
    alerts,
    channels,
    consent,
    dead_letters,
    digests,
    documents,
    endpoints,
    health,
    keys,
    sessions,
    sources,
    subscriptions,
    tenants,
    trial,
)
from sardonyx.service.console.listing import routes as listing
from sardonyx.service.console.listing import upload
from sardonyx.service.console.rendering import Pages, not_found, static_files
from sardonyx.service.problems import Problem
from sardonyx.service.service import Service

__all__ = ["refusal_page", "routes"]


def refusal_page(service: Service) -> Callable[[Request, Problem], Response]:
    """Renders the gate's refusals for browsers."""
    return partial(sessions.refusal_page, Pages(service))


def routes(service: Service) -> list[BaseRoute]:
    """All pages, and the files that they need."""
    pages = Pages(service)
    parts = [
        part.router(service, pages)
        for part in (documents, upload, subscriptions, sessions, tenants, consent, digests, dead_letters)
    ]
    parts += [part.router(pages) for part in (alerts, listing, trial, channels, endpoints, sources)]
    parts += [part.router(pages) for part in (keys, health)]
    parts += [alert_list.router(service, pages)]
    return [route for part in (*parts, static_files(), not_found(pages)) for route in part.routes]
