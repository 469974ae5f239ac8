"""`FeedSource`: polls a URL, and yields its new entries, the documents that they lead to, or its documents."""

from __future__ import annotations

import asyncio
import io
import logging
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, NamedTuple, Self

from pydantic import Field, model_validator

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.extraction import Extracted, Link, extracted
from sardonyx.inputs.feeds import Entry
from sardonyx.inputs.feeds.links import first_link, public_url, split_credentials
from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import shortened
from sardonyx.publishing.intake.deduplication import with_returning_ids
from sardonyx.publishing.intake.events import numbered
from sardonyx.publishing.intake.policy import ENTRIES, FILES
from sardonyx.publishing.intake.seen_records import ListedRecords, digest_without_formatting, root_digest
from sardonyx.service.connectors.feed.articles import ENTRY
from sardonyx.service.connectors.feed.contents import Contents, ContentsReader
from sardonyx.service.connectors.feed.losses import Losses, abandoned, failing_marks
from sardonyx.service.connectors.feed.settings import PolledSettings
from sardonyx.service.connectors.feed.snapshots import Snapshots
from sardonyx.service.connectors.feed.sorting import PENDING, Sorted, Sorter
from sardonyx.service.connectors.feed.upgrade import published_before, warn_of_old_prefixes
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceError
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.fetching import ACCEPT_XML, REQUESTS_PER_HOST, FeedPool, FetchError, Response
from sardonyx.service.sources.links import Downloader
from sardonyx.service.sources.record_notices import note_records, record_source, report_reformatted, watch
from sardonyx.service.sources.validators import Validators
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.system.backoff import Backoff, retry_after

__all__ = ["FeedSettings", "FeedSource"]

_logger = logging.getLogger("sardonyx")
_LONGEST_WAIT_SECONDS = 3600
_POLLS_TO_SKIP = Backoff(1, 60)
"""For a link that fails."""
_ENTRIES_AT_A_TIME = 100
_REPAIRS = 8
"""So often a document that cannot be read is fetched again, in some hours; then it becomes a dead letter."""
_PUBLISHED = "published"
"""The mark of a document or a message that is named by its fingerprint. That of a record goes on with another hash."""

_Entries = Sequence[tuple[Entry, Profile]]
_Target = list[Document] | str | Exception
"""An entry's inline documents, its link, or why it has neither."""


class FeedSettings(PolledSettings, frozen=True):
    """A URL that is polled."""

    equal_names = "numbered"
    is_decoded_by_connector = True

    feed: str = Field(repr=False, description="The URL of a feed, a document or an archive.")
    repair: bool = Field(default=True, description="Whether a feed that is not well-formed is repaired.")
    ignore_counters: bool = Field(
        default=True, description="Whether an entry stays the same when only its views, ratings or comments change."
    )

    @model_validator(mode="after")
    def _check_records(self) -> Self:
        if self.skip_repeated_records is False and self.record is None:
            raise self._refusal("skip_repeated_records needs a record")
        return self

    @property
    def name(self) -> str:
        """The URL without credentials."""
        return public_url(self.feed)

    def source(self, context: Any) -> Source:
        """The source that polls the URL."""
        return FeedSource(self, context)


class _Retry(NamedTuple):
    """The backoff of an entry whose link failed."""

    failures: int = 0
    polls_to_skip: int = 0
    error: str = ""


class FeedSource(Source):
    """Polls one source.

    If the stream's format is that of a feed, each entry is a document, with the elements of the feed around it.
    Otherwise the entries carry the documents or link to them, as those of public alerts do.
    """

    timeout_seconds = None  # each request has a timeout, and waiting for a host or a worker is no fault

    def __init__(self, settings: FeedSettings, context: Context) -> None:
        pool, seconds = context.shared.pool(FeedPool), settings.poll_seconds
        # Twice as long after each failure, and never all feeds of a server at once.
        self.backoff = Backoff(2 * seconds, max(_LONGEST_WAIT_SECONDS, seconds), jitter=(0.8, 1.2))
        self.delay_seconds = pool.start_delay(settings.feed, seconds)
        self._context, self._memory, self._stream = context, context.memory, context.stream
        self._intake, self._clock, self._work = context.shared.intake, context.shared.clock, context.work
        self._name = shown_url(settings.name)
        if settings.headers or settings.name != settings.feed:
            # The name omits the account, and with another account's validators the server would hide new entries.
            self._memory.keep_validators_private()
        self._url, self._extract = settings.feed, settings.extract
        self._downloader, self._linked_version = Downloader(context.shared, settings), ("", "")
        """The hash of the last response that was one message with a link, and what `_version` made of it."""
        self._has_checked_version, self._was_polled = False, self._memory.was_polled
        self._record, self._ignores_formatting = settings.record, settings.ignore_formatting
        self._repeats_records = settings.skip_repeated_records is False
        self._has_events = self._intake.has_events(context.stream)
        self._every = timedelta(seconds=seconds)
        tenant = "" if context.tenancy is None else context.tenancy.prefix
        self._fetcher = settings.fetcher(pool, settings.feed, tenant)
        self._id = self._memory.source_id.removeprefix(tenant)
        """The key of the mark of a whole response."""
        self._label = shown_url(self._id)
        """Names its documents, whose readers must learn neither the tenant nor the URL."""
        decoder = self._intake.decoder(settings.name, settings.record, settings.skip_repeated_records)
        decoder.mask = self._mask = context.masker
        watch(decoder, context.reporter)
        self._warn, self._mask_error = decoder.warn, context.masker.secrets.mask
        self._contents = ContentsReader(
            context, decoder, repair=settings.repair, ignore_counters=settings.ignore_counters
        )
        self._sorter = Sorter(
            context,
            notify_backlog=settings.notify_backlog,
            ignore_counters=settings.ignore_counters,
            has_links=self._contents.linked_format is not None,
        )
        self._snapshots = Snapshots(context)
        records = record_source(context, ignore_formatting=settings.ignore_formatting)
        self._listed_records = ListedRecords(records, decoder.record_key, has_events=self._has_events)
        """The records or the linked files of a list of JSON messages."""
        self._losses = Losses(context.reporter)
        self._retries: dict[str, _Retry] = {}
        self._not_before: dict[str, datetime] = {}
        """Links that sent `Retry-After`."""

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """Poll once. The last batches have the marks of what is published, and what went wrong with the rest."""
        self.delay_seconds, memory = 0, self._memory
        url = split_credentials(self._url)[0]
        validators = Validators(memory.redirected_to or url, memory.etag, memory.last_modified)
        asked_at = self._clock.now()
        try:
            response = await self._fetcher.get(url, {}, validators=validators)
            if response is None:
                self._losses.note_overlap()
                return
            if self._extract is None:
                contents, known = await self._work(self._parse, response)
                steps, errors = self._steps(response, contents, known), contents.errors
            else:
                steps, errors = self._messages(await self._work(self._parse_json, response, self._extract)), []
        except FetchError as failure:
            raise SourceError(self._mask_error(str(failure)), self._retry_after(failure)) from None
        except DocumentError as failure:
            raise SourceError(self._mask_error(f"the feed cannot be read: {failure}")) from None
        async with aclosing(steps):
            async for batch in steps:
                yield batch
        # A conditional request would hide the entries that failed.
        validators = Validators.of(response.url, {} if errors else response.headers, asked_at)
        memory.etag = validators.etag
        memory.last_modified = validators.last_modified
        memory.redirected_to = None if response.url == url else response.url
        if errors:
            more = f" (and {len(errors) - 1} more)" if len(errors) > 1 else ""
            yield MessageBatch(problem=self._mask_error(errors[0]) + more)

    def _steps(self, response: Response, contents: Contents, known: set[str]) -> AsyncGenerator[MessageBatch]:
        """The batches for what a response holds."""
        memory, repairs = self._memory, " ".join(sorted(contents.repairs)) or None
        if repairs not in (None, memory.repairs):
            _logger.warning("the feed %s is not well-formed and was repaired: %s", shown_url(memory.source_id), repairs)
        memory.repairs = repairs
        if self._record is not None and not (contents.entries or contents.errors):
            note_records(self._context.reporter, self._record, bool(contents.documents))
        if contents.is_document:
            if any(mark.startswith(ENTRY) for mark in memory.items.values()):
                contents.errors.append(f"{self._name} was a feed, and now serves another document, perhaps an error")
                memory.retain(())  # once the entries are forgotten, the URL counts as that of a document
                return _empty_batch()
            ((version, document),) = contents.documents.items()
            return self._whole(version, {self._label: document.payload})
        if self._repeats_records and not contents.entries:
            records = {f"{self._label}#{key}": each.payload for key, each in contents.documents.items()}
            return self._whole(fingerprint(response.payload), records)
        return self._parts(contents, known, response.url)

    def _parse_json(self, response: Response, extract: str) -> dict[str, Extracted]:
        """The JSON messages of a response, by their hashes. Without events, only their documents count."""

        def skip(suffix: str, reason: str) -> None:
            self._warn(f"{self._name + suffix!r} is skipped: {reason}")

        limits = self._contents.limits
        found = list(extracted(io.BytesIO(response.payload), extract, limits, skip))
        for each in found:
            if isinstance(each.content, DocumentError) and not (each.suffix and each.message):
                raise each.content
        # The rest of a message, or its place, may be all that tells two events apart.
        if self._has_events and all(each.suffix for each in found):
            return dict(zip(numbered(fingerprint(each.message or b"") for each in found), found, strict=True))
        return {_content_key(each): each for each in found}

    async def _messages(self, found: Mapping[str, Extracted]) -> AsyncGenerator[MessageBatch]:
        """The JSON messages that are new. The runner extracts their documents."""
        name = self._label
        if alone := [(key, each) for key, each in found.items() if not each.suffix]:
            key, only = alone[0]
            # In a stream of events, releases up to 0.7.0 took the hash of the whole message for its version.
            former = fingerprint(only.message or b"")
            async for batch in self._whole(await self._version(key, only), {name: only.message}, former):
                yield batch
        else:
            async with aclosing(self._list(found)) as batches:
                async for batch in batches:
                    yield batch

    async def _list(self, found: Mapping[str, Extracted]) -> AsyncGenerator[MessageBatch]:
        """The messages of a list that are new, or all of them if their inline records are one snapshot."""
        has_links = any(isinstance(each.content, Link) for each in found.values())
        has_records = self._record is not None
        # If no message has stayed, the links may be signed anew at every poll, and lead to the same files.
        has_stable_links = self._has_events and not self._memory.present.keys().isdisjoint(found)
        repeats = None if self._repeats_records or has_stable_links else f"a file of {self._id}"
        former_keys = {key: _content_key(each) for key, each in found.items()}
        unseen = await self._work(self._snapshots.unseen, found, former_keys)
        is_snapshot = self._has_events and not self._repeats_records and (has_records or has_links or not found)
        records = self._listed_records if is_snapshot else None

        def message(key: str, since: int) -> Message:
            each = found[key]
            is_distinct = each.name or (self._has_events and not isinstance(each.content, Link))
            retry_key = None if is_distinct else repeats
            listed_as = key if is_snapshot and (has_records or not is_distinct) else None
            return Message(
                each.message, f"{self._label}#{key}", since=since, idempotency_key=retry_key, listed_as=listed_as
            )

        if records is not None and self._snapshots.has_changed:
            unchanged = [key for key in found if key not in unseen]
            if unchanged and not self._snapshots.has_previous:  # the store lacks the hashes of their records or files
                old = [each for key in unchanged if (each := message(key, 0)).listed_as]
                records.only_remembers = True
                yield MessageBatch(old, policy=FILES, is_backlog=True, records=records, is_whole_snapshot=False)
            records.unchanged = unchanged if has_links else ()
            if not has_links:
                unseen = {key: unseen.get(key, 0) for key in found}
            if not unseen:
                await self._work(records.save_without_messages)
        self._listed_records.only_remembers = False
        yield MessageBatch(
            [message(key, since) for key, since in unseen.items()],
            marks=dict.fromkeys(found, _PUBLISHED),
            policy=FILES,
            is_backlog=self._is_backlog(found),
            records=records,
            is_whole_snapshot=is_snapshot,
        )
        self._memory.retain(found)
        await self._work(self._snapshots.complete)

    async def _version(self, key: str, message: Extracted) -> str:
        """The hash of the file that a changed message links to, or else `key`: a link may be new at every poll."""
        if message.name or not isinstance(message.content, Link):
            return key
        if self._linked_version[0] != key:
            self._linked_version = key, key
            with suppress(FetchError):  # the runner tries again, and reports it
                file = await self._downloader.download(message.content, None)
                self._linked_version = key, fingerprint(file.payload or b"")
        return self._linked_version[1]

    def _is_backlog(self, keys: Collection[str]) -> bool | None:
        """For the first batch of a poll. If a source has moved and has any known item, its unknown items are news."""
        has_moved = self._memory.backlog_since is not None and any(key in self._memory.items for key in keys)
        return False if has_moved else None

    def _retry_after(self, failure: FetchError) -> timedelta | None:
        wait = retry_after(failure.retry_after, self._clock.now())
        return None if wait is None else min(max(wait, self._every), timedelta(days=1))

    def _parse(self, response: Response) -> tuple[Contents, set[str]]:
        """What a response holds, and what an earlier release published of it."""
        contents = self._contents.of_source(response, self._label)
        if contents.is_document or (self._repeats_records and not contents.entries):
            return contents, set()
        if self._record is not None and not contents.entries:
            root = root_digest(response.payload, self._contents.limits)
            contents.is_error_page = self._snapshots.is_error_page(root, has_records=bool(contents.documents))
        if contents.entries and self._contents.linked_format is None and not self._has_checked_version:
            warn_of_old_prefixes(self._context, *next(iter(contents.entries.values())))
            self._has_checked_version = True
        published = published_before(self._context, self._url, self._contents, response, contents)
        for name, (envelope, documents) in contents.envelopes.items():
            new = [each for key, each in documents.items() if key not in published and key not in self._memory.items]
            self._intake.repeats.check_unwrapped(self._stream, name, envelope, new)
        return contents, published

    async def _whole(
        self, now: str, payloads: Mapping[str, bytes | str | None], former: str | None = None
    ) -> AsyncGenerator[MessageBatch]:
        """All documents of a response, by their names, whenever its hash `now`, or a `former` one, has changed."""
        name = self._id
        # The hash of what it said, and the last number of a document when that was published.
        before, _, number = (mark := self._memory.items.get(name, "")).partition(" ")
        if before == former:
            mark = f"{now} {number}"
        elif before != now:
            since = int(number or 0)
            # After a change of address, the mark of the last response has another name.
            earlier = [key for key, each in self._memory.present.items() if not each.startswith((ENTRY, PENDING))]
            has_changed = len(earlier) == 1 and not self._memory.items[earlier[0]].startswith(f"{now} ")
            messages = [Message(payload, own, since=since) for own, payload in payloads.items()]
            yield MessageBatch(messages, policy=FILES, is_backlog=self._is_backlog(earlier if has_changed else ()))
            mark = f"{now} {await self._work(self._intake.last_number)}"
        yield MessageBatch(marks={name: mark})
        self._memory.retain({name})

    async def _parts(self, contents: Contents, published: set[str], url: str) -> AsyncGenerator[MessageBatch]:
        """The unknown entries and documents, without those that an earlier release has `published`.

        Failed links are added to `contents.errors`.
        """
        memory, resumed_since = self._memory, self._memory.backlog_since
        is_damaged = contents.is_error_page or (bool(contents.errors) and not contents.entries)
        marks, documents, reformatted = await self._work(self._documents, contents, published)
        yield MessageBatch(_oldest_first(documents), policy=FILES, is_backlog=self._is_backlog(contents.documents))
        report_reformatted(self._context.reporter, reformatted)
        is_first = memory.backlog_since is not None
        entries = await self._work(self._sorter.sort, contents, published, resumed_since)
        if is_first and entries.backlog:  # whatever interrupts this poll, the next one knows what was there
            yield MessageBatch(marks=dict.fromkeys(entries.backlog, PENDING))
            await self._work(memory.save_items)
        # Feeds begin with the newest entry.
        new = [each for key, each in reversed(contents.entries.items()) if key not in entries.known]
        failed: dict[str, str] = {}
        if self._contents.linked_format is None:
            steps = self._entries(new, entries)
        else:
            steps = self._follow_links(await self._work(_by_date, new), entries, url, failed, marks)
        async with aclosing(steps):
            async for batch in steps:
                yield batch
        contents.errors += failed.values()
        if entries.overlaps or not published.isdisjoint(contents.entries) or is_first:
            self._losses.note_overlap()
            has_lost = False
        else:
            has_lost = self._losses.check_overlap(memory.present, contents.entries)
        marks |= {key: mark for key, mark in entries.marks.items() if key not in failed}
        marks |= dict.fromkeys(entries.backlog.intersection(failed), PENDING)
        yield MessageBatch(marks=marks, follows_loss=has_lost)
        self._was_polled = True
        # The items that a damaged response lacks have not left the source.
        if forgotten := memory.retain({*marks, *memory.present} if is_damaged else marks):
            await self._work(self._sorter.remember, forgotten)
        if not (contents.entries or is_damaged):
            await self._work(self._snapshots.complete)

    def _documents(self, contents: Contents, published: set[str]) -> tuple[dict[str, str | None], list[Document], int]:
        """The marks of a response's documents, the new documents, and how many of these are only reformatted."""
        known, documents = self._memory.items, contents.documents
        if contents.entries:
            since = {key: 0 for key in documents if key not in known}
        else:
            since = self._snapshots.unseen(documents)
        new = {key: documents[key] for key in since if key not in published}
        if self._record is None:
            return dict.fromkeys(documents, _PUBLISHED), self._snapshots.named(new, since), 0
        marks: dict[str, str | None] = {
            key: known[key]
            if " " in known.get(key, "")
            else f"{_PUBLISHED} {digest_without_formatting(it.payload or b'')}"
            for key, it in documents.items()
        }
        earlier = self._memory.present if self._has_events else known
        former = {mark for key, mark in earlier.items() if key not in documents} if new else set()
        reformatted = {key for key in new if marks[key] in former}
        if self._ignores_formatting:
            new = {key: each for key, each in new.items() if key not in reformatted}
        return marks, self._snapshots.named(new, since), 0 if self._ignores_formatting else len(reformatted)

    async def _entries(self, new: _Entries, entries: Sorted) -> AsyncGenerator[MessageBatch]:
        """Entries as documents, the backlog first."""
        count = max(len(new), 1) if self._intake.orders_polls else _ENTRIES_AT_A_TIME
        for is_backlog in (True, False):
            own = [each for each in new if (each[0].fingerprint in entries.backlog) == is_backlog]
            for start in range(0, len(own), count):
                some = own[start : start + count]
                documents = await self._work(self._as_documents, some, entries.restored, is_backlog=is_backlog)
                yield MessageBatch(documents, policy=ENTRIES, is_backlog=is_backlog)

    def _as_documents(self, entries: _Entries, restored: Mapping[str, int], *, is_backlog: bool) -> list[Document]:
        """An entry gets a longer id if it is `restored`, or if another feed's first poll has withheld it."""
        masked = ((replace(entry, parts=(self._mask(entry.payload),)), profile) for entry, profile in entries)
        documents = [self._intake.read_entry(entry, profile, self._name, self._stream) for entry, profile in masked]
        for at, (entry, _) in enumerate(entries):
            if (number := restored.get(entry.fingerprint)) is not None:
                documents[at] = replace(documents[at], document_id=shortened(f"{documents[at].document_id}~{number}"))
        if is_backlog or not self._was_polled:
            return documents
        lookup = self._intake.references.lookup
        stored = lookup.by_ids(self._stream, [each.document_id for each in documents])
        withheld = (
            DocumentOutcomes(lookup.source).withheld([each.number for each in stored.values()]) if stored else set()
        )
        for at, (document, (entry, _)) in enumerate(zip(documents, entries, strict=True)):
            is_withheld = document.document_id in stored and stored[document.document_id].number in withheld
            if is_withheld and entry.fingerprint not in self._memory.items:
                documents[at] = replace(document, document_id=document.document_id + entry.fingerprint[8:])
        return documents

    async def _follow_links(
        self,
        entries: _Entries,
        sorting: Sorted,
        url: str,
        failed: dict[str, str],
        marks: dict[str, str | None],
    ) -> AsyncGenerator[MessageBatch]:
        """The documents that entries carry or link to.

        The error of each entry that fails is added to `failed`, and the changes to the marks of links to `marks`.
        """
        now = self._clock.now()
        self._not_before = {link: moment for link, moment in self._not_before.items() if moment > now}
        links: dict[str, str] = {}
        for start in range(0, len(entries), REQUESTS_PER_HOST):
            batch = entries[start : start + REQUESTS_PER_HOST]
            targets = await self._work(self._targets, batch, url)
            links |= {
                entry.fingerprint: to for (entry, _), to in zip(batch, targets, strict=True) if isinstance(to, str)
            }
            outcomes = await asyncio.gather(*map(self._linked, (entry for entry, _ in batch), targets, strict=False))
            documents: dict[bool, list[Document]] = {True: [], False: []}
            for (entry, _), outcome in zip(batch, outcomes, strict=True):
                if isinstance(outcome, str):
                    failed[entry.fingerprint] = outcome
                    continue
                linked = _oldest_first(outcome)
                if entry.fingerprint in sorting.edited:
                    linked = await self._work(with_returning_ids, linked, self._intake.references)
                documents[entry.fingerprint in sorting.backlog] += linked
            for is_backlog, own in documents.items():
                yield MessageBatch(own, policy=FILES, is_backlog=is_backlog)
        self._retries = {key: retry for key, retry in self._retries.items() if key in failed}
        errors = {links[key]: failed[key] for key in failed if key in links}
        marks.update(failing_marks(self._memory.items, errors, self._mask.secrets))
        yield MessageBatch(abandoned(self._memory.items, links.values()), policy=FILES)

    async def _linked(self, entry: Entry, target: _Target) -> list[Document] | str:
        """The documents that an entry carries or links to, or why there are none."""
        retry = self._retries.get(entry.fingerprint, _Retry())
        if retry.polls_to_skip:
            self._retries[entry.fingerprint] = retry._replace(polls_to_skip=retry.polls_to_skip - 1)
            return retry.error
        if isinstance(target, Exception):
            return str(target)
        if not isinstance(target, str):
            return target
        if (moment := self._not_before.get(target)) is not None:
            return f"{self._mask.secrets.name_of(target)} asked to wait until {moment:%H:%M} UTC"
        try:
            return await self._fetch_link(target, is_last_attempt=retry.failures >= _REPAIRS)
        except FetchError as failure:
            if wait := self._retry_after(failure):
                self._not_before[target] = self._clock.now() + wait
            else:
                failures = retry.failures + 1
                self._retries[entry.fingerprint] = _Retry(failures, int(_POLLS_TO_SKIP.seconds(failures)), str(failure))
            return str(failure)

    def _targets(self, entries: _Entries, url: str) -> list[_Target]:
        return [self._target(entry.payload, profile, url) for entry, profile in entries]

    def _target(self, entry: bytes | str, profile: Profile, url: str) -> _Target:
        try:
            if inline := self._intake.read_embedded(self._mask(entry), self._name, self._stream):
                return inline
            if link := first_link(_core.Document.parse(entry), profile.document.link, url, profile.prefixes()):
                return link
        except (DocumentError, ValueError) as error:
            return error
        facts = profile.facts(entry)
        return DocumentError(f"an entry has no link: {facts.title or facts.document_id}")

    async def _fetch_link(self, link: str, *, is_last_attempt: bool) -> list[Document]:
        """Raises `FetchError`, also for a broken document that its publisher may still correct."""
        name = self._mask(self._mask.secrets.name_of(link))
        response = await self._fetcher.get(link, {"Accept": ACCEPT_XML}, name=name)
        if response is None:
            raise FetchError(f"{name} returned 304 to an unconditional request")
        try:
            found = await self._work(self._contents.of_link, response, name)
        except DocumentError as error:
            if not is_last_attempt:
                raise FetchError(f"{name} cannot be read, and is fetched again: {error}") from None
            # Publishing it makes a dead letter, with the reason.
            return [Document(shortened(name), self._mask(response.payload), self._stream)]
        return await self._work(self._intake.not_published_whole, self._stream, link, response.payload, found)


async def _empty_batch() -> AsyncGenerator[MessageBatch]:
    yield MessageBatch()


def _content_key(message: Extracted) -> str:
    """The hash of the document of a JSON message, or else of the message."""
    return fingerprint(message.content if isinstance(message.content, bytes) else message.message or b"")


def _by_date(entries: _Entries) -> _Entries:
    """Oldest first, if all have a date: some feeds of alerts append."""
    dates = {entry.fingerprint: date for entry, profile in entries if (date := profile.facts(entry.payload).timestamp)}
    return sorted(entries, key=lambda each: dates[each[0].fingerprint]) if len(dates) == len(entries) else entries


def _oldest_first(documents: list[Document]) -> list[Document]:
    """An archive has no order of its own, and a cancellation must follow its alert."""
    return sorted(documents, key=lambda each: each.timestamp.timestamp() if each.timestamp else float("inf"))
