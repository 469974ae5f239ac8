"""What monitoring asks."""

from __future__ import annotations

import errno
from collections.abc import Iterator

from fastapi import APIRouter, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import PlainTextResponse

from sardonyx.service.access.rules import Caller
from sardonyx.service.service import Service
from sardonyx.store.db.causes import cause_of
from sardonyx.store.db.fence import DisplacedError

__all__ = ["router"]


def router(service: Service) -> APIRouter:
    """The routes outside of `/v1`."""
    routes = APIRouter(include_in_schema=False)

    @routes.get("/healthz")
    async def healthz() -> Response:
        """Whether the process answers."""
        return PlainTextResponse("ok\n")

    @routes.get("/readyz")
    async def readyz(strict: bool = False) -> Response:
        """Whether documents can be published and delivered. With `strict`, lesser faults count too."""
        # This comes first, and needs no thread: the store may be holding all of them up.
        if (reason := service.log.stalls.reason() or await run_in_threadpool(_obstacle, service)) is not None:
            return PlainTextResponse(f"not ready: {reason}\n", 503)
        # In spite of these, a load balancer should keep sending requests: a standby would fare no better.
        if said := "; ".join(_lesser_faults(service)):
            return PlainTextResponse(f"{'not ready:' if strict else 'ready, but'} {said}\n", 503 if strict else 200)
        return PlainTextResponse("ready\n")

    @routes.get("/metrics")
    def metrics(account: Caller) -> Response:
        """Metrics for Prometheus."""
        return Response(service.metrics.text(account.scope), media_type="text/plain; version=0.0.4")

    return routes


def _obstacle(service: Service) -> str | None:
    """Why no document can be published, in words that anybody may read."""
    try:
        service.check()
    except DisplacedError as error:
        return error.message
    except Exception as error:  # noqa: BLE001  whatever it is, it is not ready
        if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.ESTALE, errno.EROFS):
            return error.strerror
        return cause_of(error) or f"checking the store failed with {type(error).__name__}"
    return None


def _lesser_faults(service: Service) -> Iterator[str]:
    yield from service.stages.supervisor.faults()
    yield from map(str, service.log.stalls.stuck())
    if (seconds := service.log.held_seconds()) >= service.log.stalls.limit_seconds:
        yield f"an open transaction has held notifications back for {seconds:.0f} s; the log names its process"
