"""Import and export of subscriptions and endpoints over HTTP."""

from __future__ import annotations

import asyncio
import json
import os
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Annotated, Any, TypeVar

from fastapi import APIRouter, Query, Request
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import StreamingResponse

from sardonyx.errors import MissingExtraError, SubscriptionFileError
from sardonyx.inputs.charsets import header_codec
from sardonyx.reports import RegisterReport
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.endpoint_imports import EndpointRow, Imported, put_many
from sardonyx.service.accounts.imports import with_options
from sardonyx.service.api.description import downloadable, operation_id
from sardonyx.service.api.endpoint_rows import ENDPOINTS, line_of, read_rows
from sardonyx.service.api.models import EndpointImportState, EndpointRefusal, ImportState, Refusal, Replay
from sardonyx.service.problems import Problem, documented
from sardonyx.service.settings import RequestLimits
from sardonyx.store import Delivery
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.delivery import readers
from sardonyx.subscriptions.columnar import read_arrow_stream
from sardonyx.subscriptions.kinds import SERVICE_FIELDS
from sardonyx.subscriptions.options import TOO_LARGE, FileLimits, Limit, ReadOptions
from sardonyx.subscriptions.readers import READERS
from sardonyx.subscriptions.sources import read_file
from sardonyx.subscriptions.tabular import FIELDS, Defaults, SubscriptionBatch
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
_ROWS = {"application/json": {"schema": {"type": "array", "items": {"type": "object", "additionalProperties": True}}}}
_FILE = {
    "requestBody": {"required": True, "content": {kind: {"schema": {"type": "string"}} for kind in _SUFFIXES} | _ROWS}
}
_LINES: dict[int | str, dict[str, Any]] = {**documented(), 200: downloadable("JSON lines", {_JSON_LINES: {}})}
_Made = TypeVar("_Made")


class _Files:
    """Receives files. They are read in turns, so that their memory does not add up; small ones have their own turns."""

    def __init__(self) -> None:
        self._small, self._large = asyncio.Lock(), asyncio.Lock()

    async def read(
        self, request: Request, account: Account, options: ReadOptions,
        use: Callable[[Iterator[SubscriptionBatch]], _Made],
    ) -> tuple[_Made, str]:  # fmt: skip
        """What `use` makes of a request's file, on a thread, and the folder that no response may show."""
        suffix, charset = _format(request.headers.get("content-type", ""))
        limits = account.owner.endpoint_limits if options.kind is ENDPOINTS else account.owner.limits
        with tempfile.TemporaryDirectory(prefix="sardonyx-import-") as folder:
            path, private = Path(folder, f"{options.kind.plural}{suffix}"), f"{Path(folder)}{os.sep}"
            try:
                bounds = await _receive(request, path, account, limits)
                options = replace(options, for_service=True, charset=charset, limits=bounds)
                batches = read_file(READERS.get(suffix, read_arrow_stream), path, options)
                is_large = path.stat().st_size > _SMALL_BYTES
                async with self._large if is_large else self._small:
                    try:
                        return await run_in_threadpool(use, batches), private
                    finally:
                        if is_large:
                            await run_in_threadpool(release_memory)
            except (SubscriptionFileError, MissingExtraError) as error:
                status = {TOO_LARGE: 413, "missing_extra": 415}.get(error.kind, 422)
                raise Problem(status, error.kind, _public(error.message, private)) from None


def router() -> APIRouter:
    """The routes of import and export."""
    routes = APIRouter(prefix="/v1", generate_unique_id_function=operation_id)
    files = _Files()

    @routes.post(
        "/subscriptions",
        response_model=ImportState,
        responses=documented(415),
        openapi_extra=_FILE,
        tags=["subscriptions"],
    )
    async def import_subscriptions(
        account: Caller,
        request: Request,
        stream: Annotated[str | None, Query(description="The default stream of the rows.")] = None,
        endpoint: Annotated[str | None, Query(description="The default endpoint of the rows.")] = None,
        replay: Replay = None,
    ) -> Any:
        """Import subscriptions from CSV, TSV, Excel, JSON, JSON lines, YAML, Parquet or an Arrow stream.

        A row has the fields of a PUT. If it lacks one, the stored value stays; null or an empty cell clears it.
        Publishing continues meanwhile. Refused rows are in the response, and stop nothing.
        """

        def register(batches: Iterator[SubscriptionBatch]) -> RegisterReport:
            return account.register_many(
                with_options(batches),
                Delivery(endpoint=endpoint),
                max_refused=account.owner.limits.import_refusals,
                may_publish=request.state.key.allows("publish"),
                replay=replay,
            )

        report, private = await files.read(request, account, ReadOptions(Defaults(stream=stream)), register)
        return {
            "registered": report.registered,
            **_complaints(report, Refusal, private),
            "version": report.generation,
        }

    @routes.get("/subscriptions.jsonl", response_class=StreamingResponse, responses=_LINES, tags=["subscriptions"])
    def export_subscriptions(
        account: Caller, stream: Annotated[str | None, Query(description="Only those of this stream.")] = None
    ) -> Any:
        """Export subscriptions as JSON lines, the oldest first; `POST /v1/subscriptions` imports them again.

        An alert with links for its reader has the field `reader_links`, which only an import and the console can set.
        It is not a snapshot: a concurrent change may or may not be included.
        """
        return _lines(_exported(account, part) for part, _ in account.subscription_parts(stream=stream, limit=None))

    @routes.post(
        "/endpoints",
        response_model=EndpointImportState,
        responses=documented(415),
        openapi_extra=_FILE,
        tags=["endpoints"],
    )
    async def import_endpoints(account: Caller, request: Request) -> Any:
        """Import endpoints, in any of the formats of `POST /v1/subscriptions`.

        A row has `endpoint_id` and the fields of a PUT. If it lacks `owner` or a field of the schedule, the stored
        value stays. Refused rows are in the response, and stop nothing.
        """

        def read(batches: Iterator[SubscriptionBatch]) -> tuple[dict[str, EndpointRow], Imported]:
            with account.metered():
                return read_rows(batches, account.owner.limits.import_refusals)

        (rows, report), private = await files.read(request, account, ReadOptions(kind=ENDPOINTS), read)
        await put_many(account, rows, report)
        return {
            "imported": report.count,
            **_complaints(report, EndpointRefusal, private),
            "secrets": report.secrets,
        }

    @routes.get("/endpoints.jsonl", response_class=StreamingResponse, responses=_LINES, tags=["endpoints"])
    def export_endpoints(account: Caller, request: Request) -> Any:
        """Export endpoints as JSON lines, without secrets and header values; `POST /v1/endpoints` imports them.

        Only a key with the scope `admin` gets whole URLs.
        It is not a snapshot: a concurrent change may or may not be included.
        """
        line = partial(line_of, has_whole_url=request.state.key.allows("admin"))
        return _lines(b"".join(map(line, part)) for part, _ in account.endpoint_parts())

    return routes


def _lines(parts: Iterator[bytes]) -> StreamingResponse:
    """The first part is read now, while a failure can still set the status."""
    return StreamingResponse(chain([next(parts)], parts), media_type=_JSON_LINES)


def _format(content_type: str) -> tuple[str, str | None]:
    """The suffix for a media type, and its charset unless that is UTF-8, which clients state without knowing."""
    kind = content_type.partition(";")[0].strip().lower()
    if kind not in _SUFFIXES:
        raise Problem(415, "unknown_type", f"the content type is {kind or 'missing'}; known are {', '.join(_SUFFIXES)}")
    codec = header_codec(content_type)
    return _SUFFIXES[kind], None if codec == "utf-8" else codec


def _limits(account: Account, limits: RequestLimits, uploaded: int) -> FileLimits:
    by_ratio = Limit(max(_RATIO_FLOOR_BYTES, uploaded * limits.import_ratio), "limits.import_ratio")
    return FileLimits(
        rows=Limit(limits.import_rows, "limits.import_rows"),
        size=min(by_ratio, Limit(limits.import_unpacked_bytes, "limits.import_unpacked_bytes")),
        # An exported row has more than the PUT that made it: its id, every field, and the profile's prefixes.
        row_size=Limit(
            max(limits.body_bytes, account.settings.broker.limits.query_bytes) + (1 << 16), "limits.body_bytes"
        ),
    )


async def _receive(request: Request, path: Path, account: Account, allowed: RequestLimits) -> FileLimits:
    """Write the body to a file; returns the limits for its size before any `Content-Encoding` was decoded."""
    limits = _limits(account, allowed, 0)
    with open(path, "wb") as file:
        async for part in request.stream():
            if part:
                limits = _limits(account, allowed, request.state.body.received)
                ReadOptions(limits=limits).check(path, size=file.tell() + len(part))
                await run_in_threadpool(file.write, part)
    return limits


def _complaints(
    report: RegisterReport | Imported, model: type[Refusal | EndpointRefusal], private: str
) -> dict[str, Any]:
    """The refusals and warnings of an import, for its response. Each refusal has the fields of `model`."""
    return {
        "refused_count": len(report.refused),
        "refused": [
            {name: _public(getattr(each, name), private) for name in model.model_fields}
            for each in report.refused[:_SHOWN]
        ],
        "warnings": [_public(warning, private) for warning in _shown(tuple(report.warnings))],
    }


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


def _exported(account: Account, part: list[StoredSubscription]) -> bytes:
    linked = readers.with_links(account.store, (stored.number for stored in part if stored.endpoint is not None))
    return b"".join(_line(stored, has_links=stored.number in linked) for stored in part)


def _line(stored: StoredSubscription, *, has_links: bool) -> bytes:
    row = {name: getattr(stored.subscription, name) for name in FIELDS}
    row |= {name: getattr(stored, name) for name in SERVICE_FIELDS if name != "reader_links"}
    row |= {"reader_links": True} if has_links else {}
    row["area"] = stored.area and json.loads(stored.area)
    return json.dumps(row, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace") + b"\n"
