"""The form that uploads documents, and the removal of samples."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

from fastapi import APIRouter, Form, Request, UploadFile
from fastapi.responses import RedirectResponse, Response

from sardonyx.errors import SardonyxError
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import StreamChoiceError, open_streams
from sardonyx.service.api.models import Number
from sardonyx.service.console.listing.uploading import Mode, Uploading
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.intake.publisher import BusyError
from sardonyx.service.problems import Problem, problem_of
from sardonyx.service.service import Service
from sardonyx.store import samples
from sardonyx.store.documents import is_storable
from sardonyx.store.joins import included_samples, join_rebuilds
from sardonyx.store.service import activity
from sardonyx.store.service.ledgers import heads
from sardonyx.store.subscriptions import next_version

__all__ = ["router"]

_CHOICE = "stream_of:"
"""With the name of a format, the field that chooses its stream."""


def _rebuild_joins(connection: Any, removed_samples: Sequence[int]) -> None:
    """Let the joins and ledgers that include some samples start again without these."""
    if names := included_samples.joins_with(connection, removed_samples):
        next_version(connection)  # so that a replay which is running starts again
        join_rebuilds.request(connection, names)
    if heads.forget_samples(connection, removed_samples):
        next_version(connection)


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of uploads."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def page(account: Account, request: Request, status: int = 200, **values: object) -> Response:
        limit = account.settings.broker.limits.document_bytes
        stream = str(values["stream"]).strip()
        is_read = activity.has_reader(account, stream if stream and is_storable(stream) else None)
        defaults: dict[str, object] = {
            "report": None,
            "error": None,
            "mode": None,
            "questions": {},
            "is_finished": True,
            "streams": open_streams(account),
            "limit": limit,
            "is_read": is_read,
        }
        return pages(request, "upload.html", status=status, **defaults | values)

    @routes.get("/upload")
    def form(account: Caller, request: Request, stream: str = "") -> Response:
        return page(account, request, stream=stream)

    @routes.post("/upload")
    async def upload(
        account: Caller,
        request: Request,
        files: list[UploadFile],
        stream: Annotated[str, Form()] = "",
        mode: Annotated[Mode, Form()] = "samples",
    ) -> Response:
        uploading = Uploading(service, request, account, mode)
        named = (((file.filename or "")[:200], file.file.read()) for file in files)
        form = await request.form()
        chosen = {name.removeprefix(_CHOICE): str(value) for name, value in form.items() if name.startswith(_CHOICE)}
        error = None
        questions: Mapping[str, Sequence[str]] = {}
        try:
            async with request.state.memory.budget.large_request:
                await uploading.store(named, stream.strip(), chosen)
                await asyncio.to_thread(uploading.keep_broken, stream.strip())
            status = 200 if uploading.report.streams else 422
        except StreamChoiceError as question:
            status = 422
            questions = question.options
        except (Problem, SardonyxError, BusyError, OSError) as failure:
            problem = problem_of(failure)
            status, error = problem.status_code, problem.detail
        keep_days = account.stages.publishing.population.keep_days
        values: dict[str, object] = {
            "report": uploading.report,
            "error": error,
            "stream": stream,
            "mode": mode,
            "keep_days": keep_days,
            "questions": questions,
            "chosen": chosen,
            "is_finished": error is None and not questions,
        }
        return await asyncio.to_thread(page, account, request, status, **values)

    @routes.post("/remove-samples")
    def remove_samples(
        account: Caller, document: Annotated[Number | None, Form()] = None, stream: Annotated[str, Form()] = ""
    ) -> Response:
        samples.remove(
            account.store, account.scope, number=document, stream=stream or None, before_delete=_rebuild_joins
        )
        account.stages.joins.rebuild(after_registration=True)
        return RedirectResponse(place("documents", show="samples"), 303)

    return routes
