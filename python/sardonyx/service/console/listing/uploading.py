"""Stores the files of an upload in their streams, and its broken files as dead letters."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from fastapi import Request

from sardonyx import _core
from sardonyx.errors import DocumentError, EvaluationError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.messages import Message
from sardonyx.model import DeadLetter, Document
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import Incoming, causal_order, content_id, has_stated_id, shortened
from sardonyx.publishing.intake.deduplication import with_final_ids
from sardonyx.publishing.intake.policy import FILES
from sardonyx.publishing.references import References
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import UPLOADS, make_streams, open_streams, streams_of_upload
from sardonyx.service.api.uploads import FormUpload
from sardonyx.service.rules import RuleWatch
from sardonyx.service.service import Service
from sardonyx.store import samples
from sardonyx.store.charsets import charset_of
from sardonyx.store.documents import Uploader
from sardonyx.store.lookup import Lookup

__all__ = ["Mode", "Uploading"]

_SAMPLES_AT_A_TIME = 200
"""Documents are published between two transactions."""

Mode = Literal["samples", "publish"]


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
    refused: list[tuple[str, DeadLetter]] = field(default_factory=list)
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


class Uploading:
    """One upload. Nothing is stored until all files are unpacked, so an upload beyond a limit stores nothing."""

    def __init__(self, service: Service, request: Request, account: Account, mode: Mode) -> None:
        self._service = service
        self._account = account
        self._mode = mode
        self._upload = FormUpload(service, request)
        self._broken: list[tuple[Message, DeadLetter]] = []
        self.report = _Report(warnings=self._upload.warnings)

    async def store(self, files: Iterable[tuple[str, bytes]], stream: str, chosen: Mapping[str, str]) -> None:
        """Store the readable documents in some named files. `stream` and `chosen` are as in `streams_of_upload`."""
        by_stream = await asyncio.to_thread(self._read, files, stream, chosen)
        async with self._account.stages.feeds.changing:  # a new feed may make the same stream
            named = await asyncio.to_thread(self._place, by_stream)
        if self._mode == "samples":
            await asyncio.to_thread(self._store_samples, named)
        elif named:
            await self._publish(named, self._service._rule_watch)

    def keep_broken(self, stream: str) -> None:
        """After `store`, write a dead letter for each file that could not be read. It blocks.

        A tenant's samples are private, so their dead letters are the tenant's.
        """
        if self._broken:
            account = self._account
            account.stages.publishing.check_room()
            uploader = Uploader(account.scope.prefix, self._mode == "samples")
            owner = uploader.prefix if uploader.is_sample and uploader.prefix else None
            broken = [(message, replace(letter, subscription_id=owner)) for message, letter in self._broken]
            with account.store.writing() as connection:
                account.stages.intake.quarantine(connection, broken, stream or UPLOADS, uploader.source_id)

    def _read(
        self, files: Iterable[tuple[str, bytes]], stream: str, chosen: Mapping[str, str]
    ) -> dict[str, list[_File]]:
        """The well-formed documents in some files, by their stream."""
        account = self._account
        own = [profile for name in open_streams(account) if (profile := account.profile(name))]
        custom = [profile for profile in own if profile.name not in Profile.names()]
        limits = account.settings.broker.limits.for_core()
        readable = []
        with account.metered():
            for name, payload in [member for file in files for member in self._unpack(*file)]:
                try:
                    _core.Document.parse(payload, limits)
                except DocumentError as error:
                    self._refuse(name, payload, [DeadLetter.of(error)])
                else:
                    readable.append(_File(name, payload, _format_of(payload, custom)))
            streams = streams_of_upload(account, stream, [(file.profile, file.payload) for file in readable], chosen)
        by_stream: dict[str, list[_File]] = {}
        for target, file in zip(streams, readable, strict=True):
            by_stream.setdefault(target, []).append(file)
        return by_stream

    def _unpack(self, name: str, body: bytes) -> list[tuple[str, bytes]]:
        members, faults = self._upload.unpack(name, body)
        if faults:
            self._refuse(name, body, faults)
        return members

    def _refuse(self, name: str, payload: bytes, faults: Sequence[DeadLetter]) -> None:
        """An archive with several damaged members is kept once."""
        self.report.refused += [(name, fault) for fault in faults]
        self._broken.append((Message(payload, self._as_id(name), fault=faults[0]), faults[0]))

    def _place(self, by_stream: dict[str, list[_File]]) -> list[tuple[str, Document]]:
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

    def _store_samples(self, named: Sequence[tuple[str, Document]]) -> None:
        account = self._account
        account.stages.publishing.check_room()
        for start in range(0, len(named), _SAMPLES_AT_A_TIME):
            rows = [self._sample(*pair) for pair in named[start : start + _SAMPLES_AT_A_TIME]]
            results = samples.add(account.store, account.scope, rows, account.clock.now())
            for row, (number, is_known) in zip(rows, results, strict=True):
                self.report.count(row.stream, number, is_known=is_known)

    def _sample(self, file_name: str, document: Document) -> samples.Sample:
        stream = document.stream or ""
        payload = bytes(as_bytes(document.payload))
        name = self._as_id(document.document_id if has_stated_id(document) else file_name)
        search_key, day = self._account.stages.document_index.keys_of(stream, payload)
        return samples.Sample(stream, content_id(payload), name, search_key, day, payload)

    def _as_id(self, name: str) -> str:
        return shortened(charset_of(self._account.store.engine.dialect).escaped(name))

    async def _publish(self, named: Sequence[tuple[str, Document]], rules: RuleWatch) -> None:
        ordered = [named[position] for position in causal_order([document for _, document in named])]
        revisions = await asyncio.to_thread(self._revisions, [document for _, document in ordered])
        renamed = revisions | await asyncio.to_thread(self._named_after_files, ordered)
        documents = [renamed.get(position, document) for position, (_, document) in enumerate(ordered)]
        reasons = await rules.why_unread(self._account, documents)
        results = await self._account.publish_many(documents)
        for position, ((name, _), result) in enumerate(zip(ordered, results, strict=True)):
            if result.refused is not None:
                self.report.refused.append((name, result.refused))
            else:
                stream = result.stream or ""
                number = result.number or 0
                has_matched = bool(result.subscriptions)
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
        stages = self._account.stages
        lookup = Lookup(self._account.store)
        unnamed = dict[int, tuple[Document, int]]()
        keys = []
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
