"""The log of notifications: read once for everybody who follows it, and from any place for those who come later."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import suppress
from datetime import datetime
from functools import cached_property, partial
from typing import Any

from pydantic_core import to_json

from sardonyx._core import decode, is_json
from sardonyx.errors import EncodingError
from sardonyx.inputs.encoding import without_former_encoding
from sardonyx.service.delivery.failure_log import FailureLog
from sardonyx.service.delivery.stalls import Stalls
from sardonyx.service.delivery.timed import fields_of
from sardonyx.service.tenants.buffers import FREE_BYTES, Buffer, Buffers, Lease
from sardonyx.store import Store
from sardonyx.store.reading.chosen_results import without_document
from sardonyx.store.reading.pages import Page
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import EVERYTHING, Scope, prefix_in, without_prefix
from sardonyx.store.service.delivery import log
from sardonyx.store.service.delivery.log import Filter
from sardonyx.store.service.delivery.log_end import LogEnd

__all__ = ["Entry", "Follower", "Log", "as_fields", "filter_of"]

_AT_A_TIME = 1000
_INBOX = 1000
"""A follower that is further behind reads the store instead."""
_TAKEN_BYTES = 5 * 2**19
"""The most that a follower takes at a time, or has in its inbox: a hundred notifications with their payloads."""
_SHARED_BYTES = 4 * 2**20
"""The most that is read at a time for all followers."""
_LONGEST_SHARED = 256 * 1024
"""A larger notification is read by each of its followers, within the buffer of the follower's owner."""
_OTHER_DOCUMENTS = 100
_LOOK_SECONDS = 1.0
"""Other processes write too, and nobody says when."""
_START_POLLS = 25

_log = logging.getLogger("sardonyx")


class Entry:
    """A notification with its place in the log, and as JSON, which all who are told share."""

    def __init__(
        self,
        notification: StoredNotification,
        prefix: str = "",
        size: int = 0,
        timestamp: datetime | None = None,
        is_chosen: bool = False,
    ) -> None:
        """`prefix` is that of the tenant who reads it, and `size` what it counts in a `Buffer`. See `Page.chosen`."""
        self.size, self.timestamp = size, timestamp
        self._is_chosen = is_chosen
        self._hidden: StoredNotification | None = None
        """The notification without its document, if its reader gets it so."""
        self.notification = notification
        self.number = notification.number
        self._prefix = prefix

    @cached_property
    def shown(self) -> StoredNotification:
        """The notification with its ids as its reader writes them."""
        return without_prefix(self._hidden or self.notification, self._prefix)

    def read_by(self, prefix: str, with_document: bool, store: Store) -> Entry:
        """The entry for the tenant of a prefix, or else for the operator. A chosen result needs `with_document`."""
        hides_document = self._is_chosen and not with_document
        if not (prefix or hides_document):
            return self
        entry = Entry(self.notification, prefix, self.size, None if hides_document else self.timestamp)
        if hides_document:
            entry._hidden = without_document(self.notification, store._has_stated_ids)
        return entry

    @cached_property
    def json(self) -> bytes:
        """What endpoints and event streams receive."""
        return to_json(as_fields(self.shown))


def as_fields(notification: StoredNotification) -> dict[str, Any]:
    """A notification as people receive it, with its payload as text."""
    fields = {
        "number": notification.number,
        "notification_id": notification.notification_id,
        "subscription_id": notification.subscription_id,
        "document_id": notification.document_id,
        "stream": notification.stream,
        "document": notification.document,
        "notified_at": notification.notified_at,
    }
    if notification.result is not None:
        fields["result"] = notification.result
    if notification.details is not None:
        fields |= fields_of(notification.details)
    if notification.payload is not None:
        with suppress(EncodingError):  # SQL and `Store` can put any bytes into the store
            # Receivers hand the text to their parsers as UTF-8, so it must not declare its former encoding.
            fields["payload"] = without_former_encoding(decode(notification.payload))
            if is_json(notification.payload):
                fields["content_type"] = "application/json"
    return fields


def filter_of(scope: Scope, subscription_id: str | None) -> Filter:
    """Selects the notifications of one subscription of a scope, or of all."""
    if subscription_id is not None:
        return "subscription_id", scope.stored(subscription_id)
    return None if scope.is_everything else ("prefix", scope.prefix)


class Follower:
    """Reads the log from some place on, and waits at its end.

    Its inbox counts in its owner's buffer, and so does what it has taken, until the next `take`, `rest` or `close`.
    """

    def __init__(self, log: Log, key: Filter, after: int, deleted: int, prefix: str, buffer: Buffer) -> None:
        self._queued, self._taken = Lease(buffer), Lease(buffer)
        self._prefix = prefix
        self.position = after
        """The number of the last notification that was taken."""
        self.gap: int | None = None
        """Old notifications up to this number were deleted before they were taken; whoever tells that sets it back."""
        self.needs_documents = False
        """Whether notifications come with their payloads, however large. Set it before the first `take`."""
        self.with_document = True
        """Whether the results of transformations and of joins with `SELECT` come with their documents."""
        self._deleted = deleted
        self._log = log
        self._key = key
        self._inbox: list[Entry] = []
        self._is_behind = after < log.end
        self._on_news: Callable[[], object] | None = None

    def on_news(self, call: Callable[[], object]) -> None:
        """Call something once, when `take` may have something or the log is closed. That may be now."""
        self._on_news = call
        if self._is_behind or self._inbox:
            self.wake()

    def offer(self, entries: Sequence[Entry], size: int | None) -> None:
        """Take what is new in the log, of `size` bytes; None if some entries lack their result or payload."""
        if size is None or (self.needs_documents and any(map(_lacks_body, entries))):
            self.fall_behind()
        elif not self._is_behind:
            if entries[0].number <= self.position:
                entries = [entry for entry in entries if entry.number > self.position]
                size = sum(entry.size for entry in entries)
            self._inbox.extend(entries)
            size += self._queued.size
            if len(self._inbox) > _INBOX or size > _TAKEN_BYTES or not self._queued.try_resize(size):
                self.fall_behind()
        self.wake()

    def wake(self) -> None:
        """Tell whoever waits to look again."""
        call, self._on_news = self._on_news, None
        if call is not None:
            call()

    def fall_behind(self) -> None:
        """Read the store next."""
        self._is_behind = True
        self._inbox.clear()
        self._queued.release()
        self.wake()

    def rest(self, before: int | None = None) -> None:
        """Hold nothing until the next `take`, which begins again with the notification of the number `before`."""
        if before is not None:
            self.position = min(self.position, before - 1)
        self._taken.release()
        self.fall_behind()

    def skip_to(self, number: int) -> None:
        """Hold nothing until the next `take`, which begins after a number."""
        self.position = number
        self.rest()

    async def take(
        self, limit: int = 100, *, waits: bool = True, on_delay: Callable[[], object] | None = None
    ) -> list[Entry]:
        """The next notifications; waits for one if there is none. Empty at the end of the service.

        They may be fewer than `limit` although more follow, since they are bounded in bytes too. `on_delay` is called
        if the buffer has no room for them soon.
        """
        self._taken.release()
        while not self._log.is_closed:
            if self._is_behind:
                found = await self._read(limit, on_delay)
            else:
                found, self._inbox = self._inbox[:limit], self._inbox[limit:]
                self._taken.resize(sum(entry.size for entry in found))
                self._queued.resize(self._queued.size - self._taken.size)
            if found:
                self.position = found[-1].number
                return list(map(self._as_read, found))
            if self._is_behind or self._inbox:
                # That came while the store was read.
                continue
            if not waits:
                return []
            if not self._log.is_closed:
                news = asyncio.Event()
                self.on_news(news.set)
                await news.wait()
        return []

    def _as_read(self, entry: Entry) -> Entry:
        return entry.read_by(self._prefix, self.with_document, self._log._store)

    async def _page(self, after: int, limit: int, most_bytes: int) -> Page:
        return await self._log.read(after, limit, self._key, most_bytes, all_payloads=self.needs_documents)

    async def _read(self, limit: int, on_delay: Callable[[], object] | None) -> list[Entry]:
        async def read(most_bytes: int) -> Page:
            # What comes from now on is offered, and goes on where this ends.
            self._is_behind = False
            page = await self._page(self.position, limit, most_bytes)
            if page.next_bytes or len(page.notifications) == limit:
                self.fall_behind()
            return page

        rewinds = self._log.rewinds
        try:
            page = await self._taken.read(read, _TAKEN_BYTES, on_delay)
        except BaseException:
            self.fall_behind()
            raise
        if rewinds != self._log.rewinds:
            self.rest()
            return []
        if page.deleted_up_to > max(self._deleted, self.position):
            self._deleted = self.gap = page.deleted_up_to
        return _entries(page)

    async def another(
        self, after: int, document: tuple[int | None, str] | None, known: Collection[int], refusals: Mapping[int, int]
    ) -> Entry | None:
        """The first notification of a document other than `document` (its number and id), out of order.

        It is the earliest after the number `after` among those with the fewest `refusals`, which are counted by number.
        The `known` numbers are passed over. None if there is none, or the buffer has no room for it now.
        """
        firsts = await self._log.firsts_of_documents(after, self._key)
        numbers = [number for number, its in firsts if its != document and number not in known]
        if not numbers:
            return None
        before = min(numbers, key=lambda number: refusals.get(number, 0)) - 1
        page = await self._page(before, 1, FREE_BYTES)
        if page.next_bytes:
            # Waiting for room while holding some could wait for ever.
            self.fall_behind()
            size = self._taken.size + page.next_bytes
            if not (self._taken.is_alone or self._taken.try_resize(size)):
                return None
            self._taken.resize(size)
            page = await self._page(before, 1, page.next_bytes)
        return next(map(self._as_read, _entries(page)), None)

    def close(self) -> None:
        """Stop following."""
        self._on_news = None
        self.rest()
        self._log.forget(self, self._key)


class Log:
    """The log of one store."""

    def __init__(self, store: Store, buffers_of: Callable[[str], Buffers]) -> None:
        """`buffers_of` gives the buffers of the tenant of a prefix, or else those of the operator."""
        self._buffers_of = buffers_of
        self.end = 0
        """Up to this number all notifications are there for good, and were offered to all followers."""
        self.last_at_start = 0
        """The highest committed number at start-up; an open transaction may keep `end` far below it."""
        self.rewound_to = self.rewinds = 0
        """How often the database was found to have lost commits."""
        self.on_rewind: Callable[[int], Awaitable[None]] | None = None
        """Moves stored cursors back to the last surviving number; called again if it raises."""
        self.is_closed = False
        self.stalls = Stalls()
        """Times what delivery asks of the store."""
        self.failures = FailureLog(store)
        self.releasing = asyncio.Lock()
        """Held while delayed notifications are written, which takes many transactions."""
        self._store = store
        self._followers: dict[Filter, set[Follower]] = {}
        self._written = asyncio.Event()
        self._stream_filters: set[Filter] = set()
        self._newcomers: set[Follower] = set()
        self._log_end = LogEnd(store)
        self._reading = asyncio.Lock()

    def held_seconds(self) -> float:
        """For how long an open PostgreSQL transaction has held notifications back."""
        return self._log_end.horizon.held_seconds

    def follow(
        self,
        *,
        endpoint: str | None = None,
        subscription_id: str | None = None,
        after: int = 0,
        deleted: int = 0,
        scope: Scope = EVERYTHING,
    ) -> Follower:
        """Follow the notifications of an endpoint, or of one or all subscriptions of a scope, behind a number.

        The follower knows that old ones were `deleted` up to a number; of later ones it tells.
        """
        key = filter_of(scope, subscription_id) if endpoint is None else ("endpoint", endpoint)
        prefix = scope.prefix or prefix_in(endpoint)
        buffers = self._buffers_of(prefix)
        buffer = buffers.responses if endpoint is None else buffers.deliveries
        follower = Follower(self, key, after, deleted, prefix, buffer)
        if endpoint is None or not self._followers:  # without followers, `look` has done nothing
            self._written.set()
        self._followers.setdefault(key, set()).add(follower)
        self._newcomers.add(follower)
        if endpoint is None:
            self._stream_filters.add(key)
        return follower

    def forget(self, follower: Follower, key: Filter) -> None:
        """Offer nothing more to a follower."""
        others = self._followers.get(key, set())
        others.discard(follower)
        self._newcomers.discard(follower)
        if not others:
            self._followers.pop(key, None)
            self._stream_filters.discard(key)

    def look(self) -> None:
        """Something was written."""
        if self._followers:
            self._written.set()

    def close(self) -> None:
        """Let all followers end."""
        self.is_closed = True
        for followers in self._followers.values():
            for follower in followers:
                follower.wake()

    async def start(self) -> None:
        """Find the end of the log as it is."""
        self.last_at_start = await asyncio.to_thread(log.number_before, self._store, None)
        self.end = await asyncio.to_thread(self._log_end.advance)
        for _ in range(_START_POLLS):
            if not self._log_end.horizon.is_waiting:
                return
            # A short wait for open transactions saves scanning old notifications when they end.
            await asyncio.sleep(0.02)
            self.end = await asyncio.to_thread(self._log_end.advance)

    async def run(self) -> None:
        """Offer what is new to those who follow, until it is cancelled."""
        while True:
            try:
                async with asyncio.timeout(_LOOK_SECONDS):
                    await self._written.wait()
            except TimeoutError:
                pass
            self._written.clear()
            try:
                await self.catch_up()
            except Exception as error:  # noqa: BLE001  the database may be restarted
                self.failures.report(error, "the notification log cannot be read; retrying")
                await asyncio.sleep(_LOOK_SECONDS)
                self._written.set()

    async def catch_up(self) -> None:
        """Offer what is new now."""
        async with self._reading:
            await self._catch_up()

    async def settled_end(self) -> int:
        """The end of the log, once it has all the delayed notifications that are being written now."""
        async with self.releasing:
            pass
        # A rewind within this call would wait for the worker that makes it.
        await asyncio.shield(self.catch_up())
        return self.end

    async def reach(self, number: int) -> None:
        """Wait until `end` is at a committed number; on PostgreSQL an open transaction may hold it back."""
        while self.end < number and not self.is_closed:
            self.look()
            await asyncio.sleep(0.1)

    async def _catch_up(self) -> None:
        up_to = await self.stalls.run("finding the end of the log", self._log_end.advance)
        while self._log_end.rewound_to is not None:
            await self._rewind(up_to)
            up_to = await self.stalls.run("finding the end of the log", self._log_end.advance)
        while self.end < up_to:
            self._newcomers.clear()
            filters = set(self._stream_filters)
            page = Page()
            if self._followers:
                page = await self.stalls.run("reading the log", self._read_followed, self.end, up_to, filters)
            found = _entries(page)
            by_key: dict[Filter, list[Entry]] = {}
            for entry in found:
                endpoint, name = entry.notification.endpoint or "", entry.notification.subscription_id
                for key in (("endpoint", endpoint), ("subscription_id", name), ("prefix", prefix_in(name)), None):
                    if key in self._followers:
                        by_key.setdefault(key, []).append(entry)
            # Nothing may come between these: a follower that reads the store reads up to the end.
            for key, entries in by_key.items():
                sizes = [entry.size for entry in entries]
                size = sum(sizes) if max(sizes) <= _LONGEST_SHARED else None
                for follower in self._followers.get(key, ()):
                    follower.offer(entries, size)
            # Those who came during the read, and whose notifications are perhaps not among these.
            for follower in self._newcomers:
                follower.fall_behind()
            self.end = found[-1].number if len(found) == _AT_A_TIME or page.next_bytes else up_to

    async def _rewind(self, number: int) -> None:
        _log.error(
            "PostgreSQL lost the notifications after number %d, as in a failover or restore; delivery continues from "
            "there. Restart the service to reload subscriptions, joins and API keys as well",
            number,
        )
        self.end, self.last_at_start = min(self.end, number), min(self.last_at_start, number)
        self.rewinds, self.rewound_to = self.rewinds + 1, number
        for followers in self._followers.values():
            for follower in followers:
                follower.position = min(follower.position, number)
                follower.fall_behind()
        if self.on_rewind is not None:
            await self.on_rewind(number)
        self._log_end.rewound_to = None

    def _read_followed(self, after: int, up_to: int, followed: AbstractSet[Filter]) -> Page:
        """The next notifications that somebody follows, and perhaps others."""
        return log.read_any(
            self._store, after, up_to, followed, limit=_AT_A_TIME, most_bytes=_SHARED_BYTES, longest=_LONGEST_SHARED
        )

    async def read(self, after: int, limit: int, key: Filter, most_bytes: int, *, all_payloads: bool = False) -> Page:
        """The next notifications up to `end` that fit into a number of bytes."""
        # A client's slow search for its notifications holds up no endpoint.
        work = partial(log.read, self._store, after, self.end, limit, key, most_bytes, all_payloads=all_payloads)
        is_delivery = key is not None and key[0] == "endpoint"
        return await (
            self.stalls.run("reading an endpoint's backlog", work) if is_delivery else asyncio.to_thread(work)
        )

    async def firsts_of_documents(self, after: int, key: Filter) -> list[tuple[int, Any]]:
        """For each of the next documents, the number of its first notification, and the document's number and id."""
        arguments = (self._store, after, self.end, _OTHER_DOCUMENTS, key)
        return await self.stalls.run("reading an endpoint's backlog", log.firsts_of_documents, *arguments)


def _lacks_body(entry: Entry) -> bool:
    return entry.notification.payload is None and entry.notification.result is None


def _entries(page: Page) -> list[Entry]:
    sized = zip(page.notifications, page.sizes, strict=True)
    return [Entry(each, "", size, page.timestamps.get(each.number), each.number in page.chosen) for each, size in sized]
