"""What monitoring asks, and signing in."""

from __future__ import annotations

import errno

from fastapi import APIRouter, Request, Response
from fastapi.responses import PlainTextResponse, RedirectResponse

from sardonyx.service.access.gate import COOKIE
from sardonyx.service.service import Service

__all__ = ["router"]


def router(service: Service) -> APIRouter:
    """The routes outside of `/v1`."""
    routes = APIRouter(include_in_schema=False)

    @routes.get("/healthz")
    async def healthz() -> Response:
        """Whether the process answers."""
        return PlainTextResponse("ok\n")

    @routes.get("/readyz")
    def readyz() -> Response:
        """Whether documents can be published: the store answers, and the disk has room."""
        try:
            service.check()
        except Exception as error:  # noqa: BLE001  whatever it is, it is not ready
            is_told = isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.ESTALE)
            said = error.strerror if isinstance(error, OSError) and is_told else type(error).__name__
            return PlainTextResponse(f"not ready: {said}\n", 503)
        return PlainTextResponse("ready\n")

    @routes.get("/metrics")
    def metrics() -> Response:
        """Metrics for Prometheus."""
        return Response(service.metrics.text(), media_type="text/plain; version=0.0.4")

    @routes.get("/sign-in")
    def sign_in(request: Request, code: str = "") -> Response:
        """Let a browser in that has the link which `sardonyx serve` prints; it works once."""
        response = RedirectResponse("/", 303)
        if request.scope.get("is_head") and service.keys.has_code(code):
            return response  # a link checker must not use up the code
        found = service.keys.sign_in(code)
        if found is None:
            return PlainTextResponse(
                "This link was used already, or is not complete. A browser that is signed in can make another.", 403
            )
        secret, lasts = found
        response.set_cookie(
            COOKIE, secret, max_age=int(lasts.total_seconds()), path=service.settings.root_path or "/",
            secure=request.scope["scheme"] == "https", httponly=True, samesite="lax",
        )  # fmt: skip
        return response

    return routes
