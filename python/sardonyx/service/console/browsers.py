"""Signing in with another browser."""

from __future__ import annotations

from fastapi import APIRouter, Request
from fastapi.responses import Response

from sardonyx.service.console.rendering import Pages, is_only_here, route_class
from sardonyx.service.service import Service

__all__ = ["router"]


def router(service: Service, pages: Pages) -> APIRouter:
    """The route that makes a link."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    # No GET: keys that can only read must not get a link with which one can do everything.
    @routes.post("/another-browser")
    def another(request: Request) -> Response:
        link = f"{request.base_url}sign-in?code={service.keys.sign_in_code(request.state.key)}"
        return pages(request, "another-browser.html", link=link, is_only_here=is_only_here(request))

    return routes
