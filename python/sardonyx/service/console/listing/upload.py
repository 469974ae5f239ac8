"""The form that uploads documents, and the removal of samples."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, Literal, NamedTuple

from fastapi import APIRouter, Form, Request, UploadFile
from fastapi.responses import RedirectResponse, Response

from sardonyx import _core
from sardonyx.errors import DocumentError, EvaluationError, SardonyxError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import Incoming, causal_order, content_id, has_stated_id, shortened
from sardonyx.publishing.intake.deduplication import with_final_ids
from sardonyx.publishing.intake.policy import FILES
from sardonyx.publishing.references import References
from sardonyx.service.access.rules import Caller
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import make_streams, open_streams, stream_of_upload
from sardonyx.service.api.models import Number
from sardonyx.service.api.uploads import FormUpload
from sardonyx.service.console.rendering import Pages, place, route_class
from sardonyx.service.intake.publisher import BusyError
from sardonyx.service.problems import Problem, problem_of
from sardonyx.service.rules import RuleWatch
from sardonyx.service.service import Service
from sardonyx.store import samples
from sardonyx.store.charsets import charset_of
from sardonyx.store.documents import is_storable
from sardonyx.store.joins import included_samples, join_rebuilds
from sardonyx.store.lookup import Lookup
from sardonyx.store.service import activity
from sardonyx.store.subscriptions import next_version

__all__ = ["router"]

_SAMPLES_AT_A_TIME = 200
"""Documents are published between two transactions."""


class _File(NamedTuple):
    name: str
    payload: bytes
    profile: Profile | None


@dataclass(slots=True)
class _Stored:
    """The result of an upload for one stream."""

    example: int
    new: int = 0
    known: int = 0
    matched: int = 0


@dataclass(slots=True)
class _Report:
    streams: dict[str, _Stored] = field(default_factory=dict)
    refused: list[tuple[str, str]] = field(default_factory=list)
    """The name of each file that was not stored, and why."""
    revised: list[tuple[str, int]] = field(default_factory=list)
    """The file name and the number of each document that was stored beside an earlier version."""
    unread: list[tuple[str, int, str]] = field(default_factory=list)
    """The file name and the number of each published document that no rule can read, with the reason."""
    warnings: list[str] = field(default_factory=list)
    profiles: dict[str, dict[str, Profile]] = field(default_factory=dict)
    """By stream and name, the formats that were recognised."""

    def count(self, stream: str, number: int, *, is_known: bool, has_matched: bool = False) -> None:
        stored = self.streams.setdefault(stream, _Stored(number))
        stored.known += is_known
        stored.new += not is_known
        stored.matched += has_matched and not is_known


class _Uploading:
    """One upload. Nothing is stored until all files are unpacked, so an upload beyond a limit stores nothing."""

    def __init__(self, account: Account, upload: FormUpload) -> None:
        self._account, self._upload = account, upload
        self.report = _Report(warnings=upload.warnings)

    def read(self, files: Sequence[UploadFile], stream: str) -> dict[str, list[_File]]:
        """The well-formed documents in some files, by their stream."""
        account, by_stream, streams = self._account, dict[str, list[_File]](), dict[str | None, str]()
        own = [profile for name in open_streams(account) if (profile := account.profile(name))]
        custom = [profile for profile in own if profile.name not in Profile.names()]
        limits = account.settings.broker.limits.for_core()
        with account.metered():
            unpacked = [member for file in files for member in self._unpack(file)]
            for name, payload in unpacked:
                try:
                    _core.Document.parse(payload, limits)
                except DocumentError as error:
                    self.report.refused.append((name, f"it cannot be read as XML ({error})"))
                    continue
                profile = _format_of(payload, custom)
                if (kind := profile.name if profile else None) not in streams:
                    streams[kind] = stream_of_upload(account, stream, profile)
                by_stream.setdefault(streams[kind], []).append(_File(name, payload, profile))
        return by_stream

    def _unpack(self, file: UploadFile) -> list[tuple[str, bytes]]:
        name = (file.filename or "")[:200]
        try:
            return self._upload.unpack(name, file.file.read())
        except Problem as problem:
            if problem.status_code != 422:
                raise
            self.report.refused.append((name, problem.detail.removeprefix("the body: ")))
            return []

    def documents(self, by_stream: dict[str, list[_File]]) -> list[tuple[str, Document]]:
        """Make the new streams. Returns each document with the name of its file."""
        make_streams(self._account, {stream: [file.profile for file in files] for stream, files in by_stream.items()})
        named = []
        for stream, files in by_stream.items():
            profile = self._account.profile(stream)
            self.report.profiles[stream] = {file.profile.name: file.profile for file in files if file.profile}
            for file in files:
                if profile is not None and profile is not file.profile and (warning := profile.mismatch(file.payload)):
                    self.report.warnings.append(f"{file.name}: {warning}")
                named += [(file.name, document) for document in self._upload.documents(stream, file.payload)]
        return named

    def store_samples(self, named: Sequence[tuple[str, Document]]) -> None:
        account = self._account
        account.stages.publishing.check_room()
        for start in range(0, len(named), _SAMPLES_AT_A_TIME):
            rows = [self._sample(*pair) for pair in named[start : start + _SAMPLES_AT_A_TIME]]
            results = samples.add(account.store, account.scope, rows, account.clock.now())
            for row, (number, is_known) in zip(rows, results, strict=True):
                self.report.count(row.stream, number, is_known=is_known)

    def _sample(self, file_name: str, document: Document) -> samples.Sample:
        stream, payload = document.stream or "", bytes(as_bytes(document.payload))
        name = self._as_id(document.document_id if has_stated_id(document) else file_name)
        search_key, day = self._account.stages.document_index.keys_of(stream, payload)
        return samples.Sample(stream, content_id(payload), name, search_key, day, payload)

    def _as_id(self, name: str) -> str:
        return shortened(charset_of(self._account.store.engine.dialect).escaped(name))

    async def publish(self, named: Sequence[tuple[str, Document]], rules: RuleWatch) -> None:
        ordered = [named[position] for position in causal_order([document for _, document in named])]
        revisions = await asyncio.to_thread(self._revisions, [document for _, document in ordered])
        renamed = revisions | await asyncio.to_thread(self._named_after_files, ordered)
        documents = [renamed.get(position, document) for position, (_, document) in enumerate(ordered)]
        reasons = await rules.why_unread(self._account, documents)
        results = await self._account.publish_many(documents)
        for position, ((name, _), result) in enumerate(zip(ordered, results, strict=True)):
            if result.refused is not None:
                self.report.refused.append((name, result.refused.message))
            else:
                stream, number, has_matched = result.stream or "", result.number or 0, bool(result.subscriptions)
                self.report.count(stream, number, is_known=result.is_duplicate, has_matched=has_matched)
                if position in revisions and not result.is_duplicate:
                    self.report.revised.append((name, number))
                if position in reasons and not (has_matched or result.is_duplicate):
                    self.report.unread.append((name, number, reasons[position]))

    def _named_after_files(self, named: Sequence[tuple[str, Document]]) -> dict[int, Document]:
        """By position, each document whose id is only a hash, with the name of its file as its id.

        A file with a known name and content is a duplicate. In a stream without events, a copy under another name gets
        the id of its original, so that it is a duplicate too.
        """
        stages, lookup = self._account.stages, Lookup(self._account.store)
        unnamed, keys = dict[int, tuple[Document, int]](), []
        for position, (name, document) in enumerate(named):
            digest, stream = content_id(document.payload or b""), document.stream or ""
            is_hashed = bool(name) and document.document_id == digest
            if is_hashed and (stages.intake.has_events(stream) or not lookup.known_ids(stream, [digest])):
                keys.append(samples.upload_key(digest, stream))
                read = document if isinstance(document, Incoming) else Incoming(name, document.payload, stream)
                unnamed[position] = replace(read, document_id=self._as_id(name), repeat_key=keys[-1]), 0
        ids, references = lookup.repeated_ids(keys), References(stages.publishing.population.streams, lookup)
        renamed = dict[int, Document]()
        identified = with_final_ids([*unnamed.values()], FILES, references)
        for position, key, (document, _, _) in zip(unnamed, keys, identified, strict=True):
            if key in ids and isinstance(document, Incoming) and stages.intake.has_events(document.stream):
                renamed[position] = replace(document, repeat_key=None)
            else:
                renamed[position] = replace(document, document_id=ids.setdefault(key, document.document_id))
        return renamed

    def _revisions(self, documents: Sequence[Document]) -> dict[int, Document]:
        """By position, each document whose stated id is taken, with the longer id that a folder source would give it.

        Unlike a program, a person cannot send a corrected invoice again under another id.
        """
        stating = {position: (document, 0) for position, document in enumerate(documents) if has_stated_id(document)}
        # `Account.references` lacks the profile of a stream that a tenant may publish to but not read.
        references = References(self._account.stages.publishing.population.streams, Lookup(self._account.store))
        with self._account.metered():
            identified = zip(stating, with_final_ids([*stating.values()], FILES, references), strict=True)
            return {position: final.document for position, final in identified if final.is_revision}


def _format_of(payload: bytes, custom: Sequence[Profile]) -> Profile | None:
    with suppress(DocumentError, EvaluationError):  # profiles may read with lower limits
        recognising = (profile for profile in custom if profile.facts(payload, brief=True).is_recognised)
        return next(recognising, None) or Profile.of_document(payload)
    return None


def _rebuild_joins(connection: Any, removed_samples: Sequence[int]) -> None:
    """Let the joins that include some samples start again without these."""
    if names := included_samples.joins_with(connection, removed_samples):
        next_version(connection)  # so that a replay which is running starts again
        join_rebuilds.request(connection, names)


def router(service: Service, pages: Pages) -> APIRouter:
    """The routes of uploads."""
    routes = APIRouter(route_class=route_class(pages), include_in_schema=False)

    def page(account: Account, request: Request, status: int = 200, **values: object) -> Response:
        limit = account.settings.broker.limits.document_bytes
        stream = str(values["stream"]).strip()
        is_read = activity.has_reader(account, stream if stream and is_storable(stream) else None)
        defaults = {
            "report": None,
            "error": None,
            "mode": None,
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
        mode: Annotated[Literal["samples", "publish"], Form()] = "samples",
    ) -> Response:
        uploading, error = _Uploading(account, FormUpload(service, request)), None
        try:
            async with request.state.memory.budget.large_request:
                by_stream = await asyncio.to_thread(uploading.read, files, stream.strip())
                async with account.stages.feeds.changing:  # a new feed may make the same stream
                    named = await asyncio.to_thread(uploading.documents, by_stream)
                if mode == "samples":
                    await asyncio.to_thread(uploading.store_samples, named)
                elif named:
                    await uploading.publish(named, service._rule_watch)
            status = 200 if uploading.report.streams else 422
        except (Problem, SardonyxError, BusyError, OSError) as failure:
            problem = problem_of(failure)
            status, error = problem.status_code, problem.detail
        keep_days = account.stages.publishing.population.keep_days
        values = {"report": uploading.report, "error": error, "stream": stream, "mode": mode, "keep_days": keep_days}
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
