"""Import and export of subscriptions over HTTP."""

from __future__ import annotations

import asyncio
import json
import os
import tempfile
from itertools import chain
from pathlib import Path
from typing import Annotated, Any

from fastapi import APIRouter, Query, Request
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import StreamingResponse

from sardonyx.errors import MissingExtraError, SubscriptionFileError
from sardonyx.inputs.charsets import header_codec
from sardonyx.reports import RegisterReport
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.imports import with_options
from sardonyx.service.api.models import ImportState, Refusal
from sardonyx.service.problems import Problem, documented
from sardonyx.store import Delivery
from sardonyx.store.keys import Key
from sardonyx.store.records import StoredSubscription
from sardonyx.subscriptions.columnar import read_arrow_stream
from sardonyx.subscriptions.columns import SERVICE_FIELDS
from sardonyx.subscriptions.options import TOO_LARGE, FileLimits, Limit, ReadOptions
from sardonyx.subscriptions.readers import READERS
from sardonyx.subscriptions.sources import read_file
from sardonyx.subscriptions.tabular import FIELDS, Defaults
from sardonyx.system.memory import release_memory

__all__ = ["router"]

_JSON_LINES = "application/x-ndjson"
_SUFFIXES = {
    "text/csv": ".csv",
    "text/tab-separated-values": ".tsv",
    "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet": ".xlsx",
    "application/json": ".json",
    _JSON_LINES: ".jsonl",
    "application/jsonl": ".jsonl",
    "application/yaml": ".yaml",
    "application/vnd.apache.parquet": ".parquet",
    "application/vnd.apache.arrow.stream": ".arrow",
}
_SHOWN = 1000
_SMALL_BYTES = 128 << 10
_RATIO_FLOOR_BYTES = 32 << 20
"""`limits.import_ratio` does not apply below this size."""


def router() -> APIRouter:
    """The routes of import and export."""
    routes = APIRouter(prefix="/v1", tags=["subscriptions"])
    # Imports take turns, so that their memory does not add up; small ones do not wait for large ones.
    small, large = asyncio.Lock(), asyncio.Lock()

    @routes.post(
        "/subscriptions",
        response_model=ImportState,
        responses=documented(415),
        openapi_extra={
            "requestBody": {"required": True, "content": {kind: {"schema": {"type": "string"}} for kind in _SUFFIXES}}
        },
    )
    async def register_many(
        account: Caller,
        request: Request,
        stream: Annotated[str | None, Query(description="The default stream of the rows.")] = None,
        endpoint: Annotated[str | None, Query(description="The default endpoint of the rows.")] = None,
    ) -> Any:
        """Import subscriptions from CSV, TSV, Excel, JSON, JSON lines, YAML, Parquet or an Arrow stream.

        A row has the fields of a PUT. If it lacks a delivery option, such as `endpoint`, `area` or `once_per`, the
        stored value stays. Publishing continues meanwhile. Refused rows are in the response, and stop nothing.
        """
        suffix, charset = _format(request.headers.get("content-type", ""))
        with tempfile.TemporaryDirectory(prefix="sardonyx-import-") as folder:
            path, private = Path(folder, f"subscriptions{suffix}"), f"{Path(folder)}{os.sep}"
            try:
                limits = await _receive(request, path, account)
                options = ReadOptions(Defaults(stream=stream), for_service=True, charset=charset, limits=limits)
                is_large = path.stat().st_size > _SMALL_BYTES
                async with large if is_large else small:
                    try:
                        report = await run_in_threadpool(_register, account, path, options, endpoint, request.state.key)
                    finally:
                        if is_large:
                            await run_in_threadpool(release_memory)
            except (SubscriptionFileError, MissingExtraError) as error:
                status = {TOO_LARGE: 413, "missing_extra": 415}.get(error.kind, 422)
                raise Problem(status, error.kind, _public(error.message, private)) from None
        return {
            "registered": report.registered,
            "refused_count": len(report.refused),
            "refused": [
                {name: _public(getattr(letter, name), private) for name in Refusal.model_fields}
                for letter in report.refused[:_SHOWN]
            ],
            "warnings": [_public(warning, private) for warning in _shown(report.warnings)],
            "version": report.generation,
        }

    @routes.get(
        "/subscriptions.jsonl",
        response_class=StreamingResponse,
        responses={**documented(), 200: {"content": {_JSON_LINES: {}}}},
    )
    def export(
        account: Caller, stream: Annotated[str | None, Query(description="Only those of this stream.")] = None
    ) -> Any:
        """Export subscriptions as JSON lines, the oldest first; `POST /v1/subscriptions` imports them again.

        It is not a snapshot: a concurrent change may or may not be included.
        """
        lines = (b"".join(map(_line, part)) for part, _ in account.subscription_parts(stream=stream, limit=None))
        # The first part is read now, while a failure can still set the status.
        return StreamingResponse(chain([next(lines)], lines), media_type=_JSON_LINES)

    return routes


def _format(content_type: str) -> tuple[str, str | None]:
    """The suffix for a media type, and its charset unless that is UTF-8, which clients state without knowing."""
    kind = content_type.partition(";")[0].strip().lower()
    if kind not in _SUFFIXES:
        raise Problem(415, "unknown_type", f"the content type is {kind or 'missing'}; known are {', '.join(_SUFFIXES)}")
    codec = header_codec(content_type)
    return _SUFFIXES[kind], None if codec == "utf-8" else codec


def _limits(account: Account, uploaded: int) -> FileLimits:
    limits = account.owner.limits
    by_ratio = Limit(max(_RATIO_FLOOR_BYTES, uploaded * limits.import_ratio), "limits.import_ratio")
    return FileLimits(
        rows=Limit(limits.import_rows, "limits.import_rows"),
        size=min(by_ratio, Limit(limits.import_unpacked_bytes, "limits.import_unpacked_bytes")),
        # An exported row has more than the PUT that made it: its id, every field, and the profile's prefixes.
        row_size=Limit(
            max(limits.body_bytes, account.settings.broker.limits.query_bytes) + (1 << 16), "limits.body_bytes"
        ),
    )


async def _receive(request: Request, path: Path, account: Account) -> FileLimits:
    """Write the body to a file; returns the limits for its size before any `Content-Encoding` was decoded."""
    limits = _limits(account, 0)
    with open(path, "wb") as file:
        async for part in request.stream():
            if part:
                limits = _limits(account, request.state.body.received)
                ReadOptions(limits=limits).check(path, size=file.tell() + len(part))
                await run_in_threadpool(file.write, part)
    return limits


def _register(account: Account, path: Path, options: ReadOptions, endpoint: str | None, key: Key) -> RegisterReport:
    batches = read_file(READERS.get(path.suffix, read_arrow_stream), path, options)
    return account.register_many(
        with_options(batches),
        Delivery(endpoint=endpoint),
        max_refused=account.owner.limits.import_refusals,
        may_publish=key.allows("publish"),
    )


def _public(value: Any, private: str) -> Any:
    """A value for a response: without the server's temporary folder, and without lone surrogates."""
    if value is None or type(value) is int:
        return value
    return str(value).replace(private, "").encode(errors="backslashreplace").decode()


def _shown(warnings: tuple[str, ...]) -> tuple[str, ...]:
    """Both ends of a long list: the warnings about the whole file come first and last."""
    if len(warnings) <= _SHOWN:
        return warnings
    return (*warnings[: _SHOWN - 11], f"{len(warnings) - _SHOWN + 1:,} more warnings", *warnings[-10:])


def _line(stored: StoredSubscription) -> bytes:
    row = {name: getattr(stored.subscription, name) for name in FIELDS}
    row |= {name: getattr(stored, name) for name in SERVICE_FIELDS}
    row["area"] = stored.area and json.loads(stored.area)
    return json.dumps(row, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace") + b"\n"
