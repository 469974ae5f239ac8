"""Errors as answers: problem details (RFC 9457), with the kind, line and column that Python's errors have."""

from __future__ import annotations

import errno
import logging
from typing import Any

from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from pydantic import BaseModel, ConfigDict, Field
from pydantic_core import to_json
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect

from sardonyx.errors import (
    DocumentError,
    QuotaError,
    SardonyxError,
    SettingsError,
    SubscriptionError,
    SubscriptionFileError,
)
from sardonyx.model import DeadLetter
from sardonyx.service.accounts.account import ForbiddenStreamError
from sardonyx.service.accounts.channels import ChannelConflictError
from sardonyx.service.accounts.sources import SourceConflictError, UnknownSourceError
from sardonyx.service.intake.publisher import BusyError
from sardonyx.service.tenants.throttle import ThrottledError
from sardonyx.store.db.failures import DATABASE_ERRORS, VALUE_ERRORS, failure_of, is_refused_value
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.service.delivery.endpoints import BacklogError

__all__ = ["Problem", "ProblemDetails", "add_handlers", "documented", "of_letter", "problem_of"]

_log = logging.getLogger("sardonyx")

_TITLES = {
    400: "Bad request",
    401: "Unauthorized",
    403: "Forbidden",
    404: "Not found",
    405: "Method not allowed",
    408: "Request timeout",
    409: "Conflict",
    413: "Content too large",
    415: "Unsupported media type",
    422: "Unprocessable content",
    429: "Too many requests",
    500: "Internal server error",
    503: "Service unavailable",
    507: "Insufficient storage",
}


class ProblemDetails(BaseModel):
    """An error response (RFC 9457)."""

    model_config = ConfigDict(extra="allow")

    type: str = Field(description="The kind of the problem, as a URN.")
    title: str = Field(description="A short summary of the HTTP status.")
    status: int = Field(description="The HTTP status.")
    detail: str = Field(description="The error message.")
    line: int | None = Field(None, description="Line of the error in the document or query, from 1.")
    column: int | None = Field(None, description="Column of the error, from 1.")
    dead_letter: int | None = Field(None, description="The number of the dead letter that keeps the document.")


class Problem(HTTPException):
    """An answer that says what is wrong."""

    def __init__(self, status: int, kind: str, detail: str, headers: dict[str, str] | None = None, **more: Any) -> None:
        """`more` are further members of the answer; those that are None are left out."""
        super().__init__(status, detail, headers)
        self.kind = kind
        self.more = more

    def fields(self) -> dict[str, Any]:
        """The members of the answer."""
        fields = {
            "type": f"urn:sardonyx:{self.kind}",
            "title": _TITLES.get(self.status_code, "The request failed"),
            "status": self.status_code,
            "detail": self.detail,
        }
        return {**fields, **{name: value for name, value in self.more.items() if value is not None}}

    def response(self) -> Response:
        """The answer."""
        return Response(to_json(self.fields()), self.status_code, self.headers, "application/problem+json")


def documented(*statuses: int) -> dict[int | str, dict[str, Any]]:
    """What a route says of its problems in the description of the API; each may need a key, or be malformed."""
    content = {"application/problem+json": {"schema": {"$ref": "#/components/schemas/ProblemDetails"}}}
    return {
        status: {"description": _TITLES[status], "content": content}
        for status in sorted({400, 401, 403, 408, 413, 415, 422, 429, 503, *statuses})
    }


def of_letter(letter: DeadLetter, number: int | None = None) -> Problem:
    """The problem that a dead letter is about."""
    status = 409 if letter.kind == "document_differs" else 422
    return Problem(status, letter.kind, letter.message, line=letter.line, column=letter.column, dead_letter=number)


def problem_of(error: Exception) -> Problem:
    """The answer for an error; what nobody expects is logged."""
    match error:
        case Problem():
            return error
        case HTTPException():
            return Problem(error.status_code, "http", str(error.detail), dict(error.headers or {}))
        case RequestValidationError():
            first = error.errors()[0]
            place = ".".join(str(part) for part in first["loc"][1:])
            return Problem(422, "invalid_request", f"{place}: {first['msg']}" if place else str(first["msg"]))
        case BusyError():
            return Problem(429, "busy", str(error), {"Retry-After": "1"})
        case ThrottledError():
            return Problem(429, error.kind, error.message, {"Retry-After": str(error.retry_after)})
        case ForbiddenStreamError():
            return Problem(403, "scope", error.message)
        case ChannelConflictError() | BacklogError():
            return Problem(409, error.kind, error.message)
        case UnknownSourceError():
            return Problem(404, "unknown_source", error.message)
        case SourceConflictError():
            return Problem(409, "source_conflict", error.message)
        case DisplacedError():
            return Problem(503, "not_active", error.message, {"Retry-After": "1"})
        case SardonyxError():
            known = (DocumentError, QuotaError, SubscriptionError, SettingsError, SubscriptionFileError)
            status = 404 if error.kind == "unknown_subscription" else 422 if isinstance(error, known) else 500
            return Problem(status, error.kind, error.message, line=error.line, column=error.column)
    failure = failure_of(error)
    if failure == "disk_full" or (isinstance(error, OSError) and error.errno == errno.ENOSPC):
        return Problem(507, "disk_full", "nothing can be stored; delivery continues", {"Retry-After": "60"})
    if failure == "out_of_range":
        return Problem(422, "invalid_field", "a number or time in the request is out of range")
    if is_refused_value(error):
        cause = str(getattr(error, "orig", error)).partition("\n")[0]
        return Problem(422, "invalid_field", f"the database refuses a value: {cause}")
    if failure == "io_error":
        _log.error("writing to the store's disk failed", exc_info=error)
        said = "writing to the disk failed: it is full or damaged, or a file limit is reached"
        return Problem(507, "disk_refuses", said, {"Retry-After": "60"})
    if isinstance(error, OSError) and error.errno == errno.ESTALE:
        return Problem(503, "store_moved", str(error.strerror))
    if failure == "unavailable":
        said = "the database is unavailable; retry, and nothing is stored twice"
        return Problem(503, "store_away", said, {"Retry-After": "1"})
    if not isinstance(error, ClientDisconnect):
        _log.error("a request failed", exc_info=error)
    return Problem(500, "internal", "see the service's log for details")


def add_handlers(app: FastAPI) -> None:
    """Answer every error as a problem."""

    async def answer(_request: Request, error: Exception) -> Response:
        return problem_of(error).response()

    expected = (HTTPException, RequestValidationError, BusyError, SardonyxError, ClientDisconnect, OSError)
    for kind in (*expected, *DATABASE_ERRORS, *VALUE_ERRORS, Exception):
        app.add_exception_handler(kind, answer)
