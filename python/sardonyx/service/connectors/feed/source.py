"""`FeedReader`: polls a URL, and publishes its new entries, the documents that they lead to, or its documents."""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import NamedTuple, ParamSpec, TypeVar

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.feeds import Entry
from sardonyx.inputs.feeds.links import first_link, mask_tokens, public_url, split_credentials
from sardonyx.inputs.feeds.repair import FORBIDDEN_CHARACTERS
from sardonyx.model import Document, in_utc
from sardonyx.profiles import Profile
from sardonyx.service.connectors.feed.contents import Contents, ContentsReader
from sardonyx.service.connectors.feed.fetching import REQUESTS_PER_HOST, FeedPool, Fetcher, FetchError, Response
from sardonyx.service.connectors.feed.losses import Losses
from sardonyx.service.intake.deduplication import document_of, embedded, last_number, publish
from sardonyx.service.publishing.identity import Incoming
from sardonyx.service.service import Service
from sardonyx.service.settings import SourceSettings
from sardonyx.service.sources.error_log import ErrorLog
from sardonyx.service.sources.memory import Memory
from sardonyx.service.sources.upgrade import not_published_whole, published_before, warn_of_old_prefixes
from sardonyx.store import sources

__all__ = ["FeedReader"]

_logger = logging.getLogger("sardonyx")
_LONGEST_WAIT = timedelta(hours=1)
_ACCEPTED = "application/cap+xml, application/xml;q=0.9, text/xml;q=0.9, */*;q=0.5"
"""Some servers have an alert in several forms, and send JSON unless they are told."""
_ENTRIES_AT_A_TIME = 100
_REPAIRS = 8
"""So often a document that cannot be read is fetched again, in some hours; then it becomes a dead letter."""
_ERROR_CHARACTERS = 400
_PUBLISHED = "published"
"""The mark of an item that is named by its fingerprint."""

_P = ParamSpec("_P")
_T = TypeVar("_T")
_Entries = Sequence[tuple[Entry, Profile]]
_Target = list[Document] | str | Exception
"""An entry's inline documents, its link, or why it has neither."""


class _Retry(NamedTuple):
    """The backoff of an entry whose link failed."""

    failures: int = 0
    polls_to_skip: int = 0
    error: str = ""


class FeedReader:
    """Polls one source.

    If the stream's format is that of a feed, each entry is a document, with the elements of the feed around it.
    Otherwise the entries carry the documents or link to them, as those of public alerts do.
    """

    def __init__(self, service: Service, pool: FeedPool, memory: Memory, source: SourceSettings) -> None:
        self._service = service
        self._workers = pool.workers
        self._memory = memory
        self._name = source.name
        self._url = source.feed or ""
        self._has_checked_version = False
        self._every = timedelta(seconds=source.seconds)
        self._fetcher = Fetcher(pool, source)
        self._contents = ContentsReader(service, memory.stream, source)
        self._errors = ErrorLog(memory.source_id, memory.stream, service.clock)
        self._losses = Losses(memory.source_id, memory.stream, service.clock)
        self._retries: dict[str, _Retry] = {}
        self._not_before: dict[str, datetime] = {}
        """Links that sent `Retry-After`."""

    async def run(self) -> None:
        """Poll until this is cancelled."""
        due_at, checked_at = self._memory.due_at, self._memory.checked_at
        if self._memory.failures and due_at is not None:
            # A restart is no reason to bother a server that is in trouble. If the clock was set back meanwhile, this
            # waits no longer than was meant.
            now = self._service.clock.now()
            await asyncio.sleep(max((due_at - max(now, checked_at or now)).total_seconds(), 0))
        while True:
            began = time.monotonic()
            wait = (await self.look()).total_seconds()
            # Counted from the start of a poll: feeds that finish together after a backlog stay spread out.
            await asyncio.sleep(wait if self._memory.failures else wait - (time.monotonic() - began) % wait)

    async def look(self) -> timedelta:
        """Poll once and publish what is new; returns how long to wait for the next time."""
        items: Mapping[str, str] = self._memory.present
        wait, has_failed = self._backoff(), True
        try:
            items, error = await self._read()
            wait, has_failed = self._every, False
        except FetchError as failure:
            error, wait = str(failure), self._retry_after(failure) or wait
        except DocumentError as failure:
            error = f"the feed cannot be read: {failure}"
        except OSError as failure:
            error = str(failure)
        except Exception as failure:
            # Whatever it is, the next poll may go well.
            _logger.exception("reading the feed %s failed", self._memory.source_id)
            error = f"{type(failure).__name__}: {failure}"
        error = error and FORBIDDEN_CHARACTERS.sub("\ufffd", mask_tokens(error)[:_ERROR_CHARACTERS])
        self._errors.note(error, is_partial=not has_failed)
        await self._work(self._memory.keep, items, error, wait, is_partial=not has_failed)
        return wait

    def _backoff(self) -> timedelta:
        """Twice as long after each failure, and never all feeds of a server at once."""
        seconds = self._every.total_seconds() * (1 << min(self._memory.failures + 1, 20))
        longest = max(_LONGEST_WAIT, self._every).total_seconds()
        return timedelta(seconds=min(seconds, longest) * random.uniform(0.8, 1.2))  # noqa: S311  no secret

    def _retry_after(self, failure: FetchError) -> timedelta | None:
        value = failure.retry_after or ""
        try:
            if value.isdecimal():
                wait = timedelta(seconds=int(value))
            else:
                wait = in_utc(parsedate_to_datetime(value)) - self._service.clock.now()
        except (ValueError, OverflowError):
            return None
        return min(max(wait, self._every), timedelta(days=1))

    async def _work(self, blocking: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
        async with self._workers:
            return await asyncio.to_thread(blocking, *args, **kwargs)

    async def _publish(self, documents: list[Document], since: Sequence[int] = (), has_final_ids: bool = False) -> None:
        if not documents:
            return
        async with self._workers:
            await publish(self._service, documents, since=since, has_final_ids=has_final_ids)

    async def _read(self) -> tuple[Mapping[str, str], str | None]:
        """The items that are published now, and what went wrong with the others."""
        memory = self._memory
        conditions = {"If-None-Match": memory.etag, "If-Modified-Since": memory.last_modified}
        url = split_credentials(self._url)[0]
        response = await self._fetcher.get(url, {name: value for name, value in conditions.items() if value})
        if response is None:
            return memory.present, None
        contents, known = await self._work(self._parse, response)
        repairs = " ".join(sorted(contents.repairs)) or None
        if repairs not in (None, memory.repairs):
            _logger.warning("the feed %s is not well-formed and was repaired: %s", memory.source_id, repairs)
        memory.repairs = repairs
        if contents.is_document:
            items = await self._publish_whole(contents)
        else:
            items = await self._publish_parts(contents, known | memory.items.keys(), response.url)
            if known.isdisjoint(contents.entries):  # otherwise an earlier release had other fingerprints for them
                self._losses.check_overlap(memory.present, contents.entries)
        errors = contents.errors
        # A conditional request would hide the entries that failed.
        validators = (response.headers.get(name, "") for name in ("ETag", "Last-Modified"))
        memory.etag, memory.last_modified = (
            each if each and each.isprintable() and not errors else None for each in validators
        )
        others = f" (and {len(errors) - 1} more)" if len(errors) > 1 else ""
        return items, f"{errors[0]}{others}" if errors else None

    def _parse(self, response: Response) -> tuple[Contents, set[str]]:
        """What a response holds, and what an earlier release published of it."""
        contents = self._contents.of_source(response, self._memory.source_id)
        if contents.is_document:
            return contents, set()
        if contents.entries and self._contents.linked_format is None and not self._has_checked_version:
            warn_of_old_prefixes(self._service, self._memory, *next(iter(contents.entries.values())))
            self._has_checked_version = True
        return contents, published_before(self._service, self._memory, self._url, self._contents, response, contents)

    async def _publish_whole(self, contents: Contents) -> Mapping[str, str]:
        """A URL that leads to a document itself, which changes now and then."""
        ((now, document),) = contents.documents.items()
        name = self._memory.source_id
        # The hash of what it said, and the last number of a document when that was published.
        before, _, number = self._memory.items.get(name, "").partition(" ")
        if before == now:
            return {name: self._memory.items[name]}
        await self._publish([document], since=[int(number or 0)])
        return {name: f"{now} {await self._work(last_number, self._service)}"}

    async def _publish_parts(self, contents: Contents, known: set[str], url: str) -> Mapping[str, str]:
        """Publish the unknown entries and documents; failed links are added to `contents.errors`."""
        await self._publish(_oldest_first([each for key, each in contents.documents.items() if key not in known]))
        # Feeds begin with the newest entry.
        new = [each for key, each in reversed(contents.entries.items()) if key not in known]
        failed: dict[str, str] = {}
        if self._contents.linked_format is None:
            for start in range(0, len(new), _ENTRIES_AT_A_TIME):
                documents = await self._work(self._as_documents, new[start : start + _ENTRIES_AT_A_TIME])
                await self._publish(documents, has_final_ids=True)
        else:
            failed = await self._publish_linked(await self._work(_by_date, new), url)
        contents.errors += failed.values()
        return {key: _PUBLISHED for key in (*contents.documents, *contents.entries) if key not in failed}

    def _as_documents(self, entries: _Entries) -> list[Document]:
        documents: list[Document] = []
        stream = self._memory.stream
        for entry, profile in entries:
            facts = profile.facts(payload := entry.payload)
            name = f"{document_of(payload, facts, self._name, stream).document_id}#{entry.fingerprint[:8]}"
            fields = (name, payload, stream, facts.timestamp)
            is_own = profile is self._service.profile(stream)  # then publishing need not read it again
            documents.append(Incoming(*fields, facts) if is_own else Document(*fields))
        return documents

    async def _publish_linked(self, entries: _Entries, url: str) -> dict[str, str]:
        """Returns the error of each entry that failed."""
        now = self._service.clock.now()
        self._not_before = {link: moment for link, moment in self._not_before.items() if moment > now}
        failed: dict[str, str] = {}
        links: dict[str, str] = {}
        for start in range(0, len(entries), REQUESTS_PER_HOST):
            batch = entries[start : start + REQUESTS_PER_HOST]
            targets = await self._work(self._targets, batch, url)
            links |= {
                entry.fingerprint: to for (entry, _), to in zip(batch, targets, strict=True) if isinstance(to, str)
            }
            outcomes = await asyncio.gather(*map(self._linked, (entry for entry, _ in batch), targets))
            documents: list[Document] = []
            for (entry, _), outcome in zip(batch, outcomes, strict=True):
                if isinstance(outcome, str):
                    failed[entry.fingerprint] = outcome
                else:
                    documents += _oldest_first(outcome)
            await self._publish(documents)
        self._retries = {key: retry for key, retry in self._retries.items() if key in failed}
        if letters := self._losses.abandoned(set(links.values())):
            await self._work(sources.refuse, self._service.store, self._memory.stream, letters)
        self._losses.note_failing({links[key]: error for key, error in failed.items() if key in links})
        return failed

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
            return f"{public_url(target)} asked to wait until {moment:%H:%M} UTC"
        try:
            return await self._fetch_link(target, is_last_attempt=retry.failures >= _REPAIRS)
        except FetchError as failure:
            if wait := self._retry_after(failure):
                self._not_before[target] = self._service.clock.now() + wait
            else:
                self._retries[entry.fingerprint] = _Retry(retry.failures + 1, min(2**retry.failures, 60), str(failure))
            return str(failure)

    def _targets(self, entries: _Entries, url: str) -> list[_Target]:
        return [self._target(entry.payload, profile, url) for entry, profile in entries]

    def _target(self, entry: bytes | str, profile: Profile, url: str) -> _Target:
        try:
            if inline := embedded(self._service, self._memory.stream, entry, self._name):
                return inline
            if link := first_link(_core.Document.parse(entry), profile.document.link, url, profile.prefixes()):
                return link
        except (DocumentError, ValueError) as error:
            return error
        facts = profile.facts(entry)
        return DocumentError(f"an entry has no link: {facts.title or facts.document_id}")

    async def _fetch_link(self, link: str, *, is_last_attempt: bool) -> list[Document]:
        """Raises `FetchError`, also for a broken document that its publisher may still correct."""
        name = public_url(link)
        response = await self._fetcher.get(link, {"Accept": _ACCEPTED})
        if response is None:
            raise FetchError(f"{name} returned 304 to an unconditional request")
        try:
            found = await self._work(self._contents.of_link, response, name)
        except DocumentError as error:
            if not is_last_attempt:
                raise FetchError(f"{name} cannot be read, and is fetched again: {error}") from None
            # Publishing it makes a dead letter, with the reason.
            return [document_of(response.payload, None, name, self._memory.stream)]
        return await self._work(not_published_whole, self._service, self._memory.stream, link, response.payload, found)


def _by_date(entries: _Entries) -> _Entries:
    """Oldest first, if all have a date: some feeds of alerts append."""
    dates = {entry.fingerprint: date for entry, profile in entries if (date := profile.facts(entry.payload).timestamp)}
    return sorted(entries, key=lambda each: dates[each[0].fingerprint]) if len(dates) == len(entries) else entries


def _oldest_first(documents: list[Document]) -> list[Document]:
    """An archive has no order of its own, and a cancellation must follow its alert."""
    return sorted(documents, key=lambda each: each.timestamp.timestamp() if each.timestamp else float("inf"))
