"""What monitoring asks."""

from __future__ import annotations

import errno

from fastapi import APIRouter, Response
from fastapi.responses import PlainTextResponse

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
    def readyz(strict: bool = False) -> Response:
        """Whether documents can be published: the store answers, and the disk has room. `strict`: and Kafka works."""
        try:
            service.check()
        except Exception as error:  # noqa: BLE001  whatever it is, it is not ready
            is_told = isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.ESTALE)
            said = error.strerror if isinstance(error, OSError) and is_told else type(error).__name__
            return PlainTextResponse(f"not ready: {said}\n", 503)
        if service.disconnected:
            # Publishing and delivery go on, so a load balancer should keep sending requests.
            said = "a link to Kafka is down or still connecting; the console's overview has the cause\n"
            return PlainTextResponse(f"not ready: {said}", 503) if strict else PlainTextResponse(f"ready, but {said}")
        return PlainTextResponse("ready\n")

    @routes.get("/metrics")
    def metrics() -> Response:
        """Metrics for Prometheus."""
        return Response(service.metrics.text(), media_type="text/plain; version=0.0.4")

    return routes
