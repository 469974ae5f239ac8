"""Subscriptions over HTTP: one by one, in bulk, and searched."""

from __future__ import annotations

import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path as FilePath
from typing import Annotated, Any

import pyarrow as pa
from fastapi import APIRouter, Path, Query, Request, Response
from fastapi.concurrency import run_in_threadpool

from sardonyx.errors import SubscriptionFileError
from sardonyx.service.api.models import ImportState, Number, RegisteredState, SubscriptionFields, SubscriptionState
from sardonyx.service.problems import Problem, documented
from sardonyx.service.service import Service
from sardonyx.store import Delivery
from sardonyx.subscriptions.tabular import Defaults

__all__ = ["router"]

_SUFFIXES = {
    "text/csv": ".csv",
    "application/x-ndjson": ".jsonl",
    "application/jsonl": ".jsonl",
    "application/yaml": ".yaml",
    "application/vnd.apache.parquet": ".parquet",
    "application/vnd.apache.arrow.stream": ".arrow",
}
_SHOWN = 1000

Name = Annotated[str, Path(min_length=1, max_length=1000, description="The id of the subscription.")]


def router(service: Service) -> APIRouter:
    """The routes of subscriptions."""
    routes = APIRouter(prefix="/v1", tags=["subscriptions"])

    @routes.put(
        "/subscriptions/{subscription_id:text}",
        response_model=RegisteredState,
        responses={**documented(), 201: {"model": RegisteredState, "description": "It is new"}},
    )
    def register(subscription_id: Name, fields: SubscriptionFields, response: Response) -> Any:
        """Register a subscription, or replace the one of this id.

        Documents that are published after the answer are matched with it. A query that is refused is a problem with
        line and column. `warnings` says if no stored document would have matched.
        """
        made = service.register(fields.subscription(subscription_id), fields.wishes(), fields.delay)
        response.status_code = 201 if made.is_new else 200
        return {"subscription_id": made.subscription_id, "version": made.version, "warnings": made.warnings}

    @routes.get("/subscriptions/{subscription_id:text}", response_model=SubscriptionState, responses=documented(404))
    def read(subscription_id: Name) -> Any:
        """A subscription."""
        found = service.subscription(subscription_id)
        if found is None:
            raise Problem(404, "unknown_subscription", f"there is no subscription {subscription_id!r}")
        return SubscriptionState.of(found)

    @routes.delete(
        "/subscriptions/{subscription_id:text}", status_code=204, response_class=Response, responses=documented(404)
    )
    def unregister(subscription_id: Name) -> None:
        """Remove a subscription; what it was notified of is still delivered."""
        service.unregister(subscription_id)

    @routes.get("/subscriptions", response_model=list[SubscriptionState], responses=documented())
    def search(
        search: Annotated[str, Query(description="A text that the id or the query contains.", max_length=500)] = "",
        stream: str | None = None,
        after: Annotated[Number, Query(description="The last number of the page before.")] = 0,
        limit: Annotated[int, Query(ge=1, le=1000)] = 50,
    ) -> Any:
        """Subscriptions, the oldest first."""
        return [
            SubscriptionState.of(each)
            for each in service.subscriptions(search, stream=stream, after=after, limit=limit)
        ]

    @routes.post(
        "/subscriptions",
        response_model=ImportState,
        responses=documented(415),
        openapi_extra={
            "requestBody": {"required": True, "content": {kind: {"schema": {"type": "string"}} for kind in _SUFFIXES}}
        },
    )
    async def register_many(
        request: Request,
        stream: Annotated[str | None, Query(description="The stream of those that name none.")] = None,
        endpoint: Annotated[str | None, Query(description="The endpoint that gets their notifications.")] = None,
    ) -> Any:
        """Register many subscriptions, as CSV, JSON lines, YAML, Parquet or an Arrow stream.

        Publishing goes on meanwhile. Those that are refused are in the answer, and stop nothing.
        """
        kind = request.headers.get("content-type", "").partition(";")[0].strip().lower()
        if kind not in _SUFFIXES:
            raise Problem(
                415, "unknown_type", f"the content type is {kind or 'missing'}; known are {', '.join(_SUFFIXES)}"
            )
        async with _received(request, _SUFFIXES[kind]) as path:
            defaults = None if stream is None else Defaults(stream=stream)
            report = await run_in_threadpool(_register, service, path, Delivery(endpoint=endpoint), defaults)
        place = f"{path.parent}{os.sep}"
        refused = [
            replace(each, source=(each.source or "").removeprefix(place) or None) for each in report.refused[:_SHOWN]
        ]
        return {
            "registered": report.registered,
            "refused_count": len(report.refused),
            "refused": [{name: getattr(each, name) for name in _REFUSAL} for each in refused],
            "warnings": [warning.replace(place, "") for warning in report.warnings[:_SHOWN]],
            "version": report.generation,
        }

    return routes


_REFUSAL = ("kind", "message", "document_id", "subscription_id", "line", "column", "source")


def _register(service: Service, path: FilePath, wishes: Delivery, defaults: Defaults | None) -> Any:
    if path.suffix != ".arrow":
        return service.register_many(path, wishes, defaults=defaults)
    try:
        with pa.memory_map(str(path)) as file, pa.ipc.open_stream(file) as reader:
            return service.register_many(reader, wishes, defaults=defaults)
    except pa.ArrowInvalid as error:
        raise SubscriptionFileError(f"the Arrow stream cannot be read: {error}") from None


@asynccontextmanager
async def _received(request: Request, suffix: str) -> AsyncIterator[FilePath]:
    """The body of a request as a file: it may be larger than the memory."""
    with tempfile.TemporaryDirectory(prefix="sardonyx-import-") as folder:
        path = FilePath(folder, f"subscriptions{suffix}")
        with open(path, "wb") as file:
            async for part in request.stream():
                await run_in_threadpool(file.write, part)
        yield path
