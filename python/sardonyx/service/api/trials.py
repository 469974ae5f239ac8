"""Trying a query before it is registered."""

from __future__ import annotations

import json
from dataclasses import asdict
from datetime import datetime
from functools import cache
from typing import Any

from fastapi import APIRouter, Request
from fastapi.concurrency import run_in_threadpool

from sardonyx.errors import InvalidFieldError
from sardonyx.model import Document
from sardonyx.service.access.rules import Caller
from sardonyx.service.access.stored import turn
from sardonyx.service.api.description import operation_id
from sardonyx.service.api.models import (
    BacktestState,
    DeadlinesState,
    ExplanationState,
    OtherDocument,
    Question,
    Test,
    TimedExplanationState,
    UnreadableState,
)
from sardonyx.service.problems import documented
from sardonyx.subscriptions.unreadable import Unreadable

__all__ = ["router"]


@cache  # the routes hold no state, so all applications of a process share them
def router() -> APIRouter:
    """The routes of trials."""
    routes = APIRouter(prefix="/v1", tags=["trials"], generate_unique_id_function=operation_id)

    @routes.post("/explain", response_model=TimedExplanationState | ExplanationState, responses=documented(404))
    async def explain(account: Caller, request: Request, question: Question) -> Any:
        """Why a document does or does not satisfy a subscription, part by part. Nothing changes."""
        area = _area(question.area)
        documents = [_document(question, "document", question.arrival)]
        documents += (_document(each, f"document {place}") for place, each in enumerate(question.others, 2))
        async with turn(request, account.stored_bytes, documents):
            said = await run_in_threadpool(lambda: account.explain(question.asked(), *documents, area=area))
        name = question.subscription_id
        pending = None if name is None else await run_in_threadpool(account.pending, name)
        return {
            **({} if pending is None else {"deadlines": DeadlinesState.of(pending)}),
            "matched": said.matched,
            "query": said.query,
            "parts": [
                {"text": part.text, "depth": part.depth, "held": part.held, "reason": part.reason,
                 "nodes": [asdict(node) for node in part.nodes]}
                for part in said.parts
            ],
            "result": said.result,
            "error": said.error,
            "hints": said.hints,
        }  # fmt: skip

    @routes.post(
        "/backtest", response_model=BacktestState, response_model_exclude_defaults=True, responses=documented()
    )
    def backtest(account: Caller, test: Test) -> Any:
        """Which of the newest stored documents an unregistered subscription would have matched. Nothing changes."""
        draft = test.draft.subscription("draft")
        found = account.backtest(draft, documents=test.documents, area=_area(test.area), payloads=False)
        days = [{"day": day, "tried": tried, "matched": matched} for day, (tried, matched) in found.per_day.items()]
        fields = {name: getattr(found, name) for name in BacktestState.model_fields}
        fields["blocks"] = list(found.blocks)
        return {**fields, "per_day": days, "unreadable": [_unreadable(each) for each in found.unreadable]}

    return routes


def _unreadable(found: Unreadable) -> dict[str, Any]:
    """In a backtest, the id of a document is its number."""
    examples = [
        {"value": each.value, "path": each.path, "document": each.document_id, "advice": each.advice}
        for each in found.examples
    ]
    return {**{name: getattr(found, name) for name in UnreadableState.model_fields}, "examples": examples}


def _document(given: Question | OtherDocument, name: str, arrival: datetime | None = None) -> Document | int:
    """A document of a question, or the number of a stored one."""
    if (given.document is None) == (given.payload is None):
        raise InvalidFieldError("give either `document` or `payload`")
    if given.payload is None:
        return given.document or 0
    return Document(name, given.payload, given.stream, given.timestamp, arrival=arrival)


def _area(area: dict[str, Any] | None) -> str | None:
    return None if area is None else json.dumps(area)
