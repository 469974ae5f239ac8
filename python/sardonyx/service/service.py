"""`Service`: publish, register, explain and deliver, over one store."""

from __future__ import annotations

import asyncio
import errno
import hashlib
import logging
import os
import shutil
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cache
from typing import Any
from xml.sax.saxutils import escape, quoteattr

from sardonyx.broker import Broker
from sardonyx.errors import (
    DocumentError,
    InvalidFieldError,
    SardonyxError,
    SettingsError,
    UnknownSubscriptionError,
    from_core,
)
from sardonyx.explanation import Explanation
from sardonyx.model import DeadLetter, Document, Subscription, notification_id
from sardonyx.profiles import Profile
from sardonyx.reports import RegisterReport
from sardonyx.service import backtesting
from sardonyx.service.access.keys import Keys, read_key_file
from sardonyx.service.areas.geometry import read_area
from sardonyx.service.clock import Clock
from sardonyx.service.delivery.dispatcher import Dispatcher
from sardonyx.service.delivery.log import Log
from sardonyx.service.formats.intake import Intake
from sardonyx.service.formats.recipients import DraftRecipient, Recipients
from sardonyx.service.formats.references import UNSTORED, References
from sardonyx.service.formats.upgrade import adopt_stored
from sardonyx.service.imports import with_options
from sardonyx.service.operations.metrics import Metrics
from sardonyx.service.publishing import Publisher
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.subscriptions import LiveSubscriptions
from sardonyx.store import Delivery as Wishes
from sardonyx.store import match_waiting, notifications
from sardonyx.store.delivery.claim import Claim
from sardonyx.store.join_state import JoinMemory
from sardonyx.store.lookup import Lookup
from sardonyx.store.maintenance import retention
from sardonyx.store.maintenance.counting import NOTICES, count_matches, mark_reported, silent
from sardonyx.store.maintenance.opening import open_store, start_id_rule
from sardonyx.store.reading import search
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Backtest, Published, Registered
from sardonyx.store.subscriptions import Registration, RegistrationPolicy
from sardonyx.store.waiting import catch_up
from sardonyx.subscriptions import read
from sardonyx.subscriptions.tabular import Defaults

__all__ = ["Service"]

_ROOM_BYTES = 100 * 1024 * 1024
"""With less room on the disk nothing is published."""
_RESULT_COPIES_BYTES = 64 * 1024 * 1024
_TICK = timedelta(microseconds=1)
_LONGEST_PAUSE_SECONDS = 30.0
_PART_ROWS = 5_000
"""Subscriptions of an import that are written at a time; documents are published in between."""
_logger = logging.getLogger("sardonyx")


class Service(Queries):
    """One store with its subscriptions in memory. Its synchronous methods are thread-safe.

    >>> import tempfile
    >>> async def example(folder):
    ...     service = Service(ServiceSettings(data=folder))
    ...     _ = service.register(Subscription("big", "/order[@total > 100]"))
    ...     published = await service.publish(Document("m1", "<order total='250'/>", "orders"))
    ...     await service.close()
    ...     return published.subscriptions
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     asyncio.run(example(folder))
    ('big',)
    """

    def __init__(self, settings: ServiceSettings | None = None, clock: Clock | None = None) -> None:
        """Open the store, or make it. Raises `SettingsError`."""
        self.settings = settings or ServiceSettings()
        self.clock = clock or Clock()
        read_key_file(self.settings.data / "key")  # refuses the user's own file before the first write
        self.settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        url, schema = self.settings.store_url, self.settings.schema_name
        is_own, limit = self.settings.store is None, self.settings.result_copies_bytes
        store = open_store(
            url, schema, is_in_data_folder=is_own, notification_ids=self.settings.broker.notification_ids
        )
        super().__init__(store, self.settings.broker)
        # Recorded once it delivers or publishes: another process may be serving, with another rule.
        self._has_new_rule = start_id_rule(store, records=False)
        self._copies_bytes = _RESULT_COPIES_BYTES if limit is None and is_own else limit
        self._last_arrival = self.clock.now() - _TICK
        search.prepare(self.store)
        self.population = LiveSubscriptions(self.store, self.settings)
        self.intake = Intake(self, self.population, self.settings)
        self.references = References(self.population.streams, Lookup(self.store))
        self.keys = Keys(self.store, self.settings, self.clock)
        self.metrics = Metrics(self, self.settings.streams, lambda: self.broker)
        self.metrics.gauge("sardonyx_event_streams", "Event streams that are open.", lambda: self.open_streams)
        self.metrics.gauge("sardonyx_disk_free_bytes", "Free space on the disk of the data folder.", self.free_bytes)
        self.log = Log(self.store)
        held_back = "For how long an open PostgreSQL transaction has held notifications back."
        self.metrics.gauge("sardonyx_log_held_back_seconds", held_back, self.log.held_seconds)
        self.delivery = Dispatcher(self.store, self.log, self.clock, self.settings, self._tell, self.metrics.answered)
        self.joins = JoinMemory(self.store, self.population.index, self.settings.data / "joins")
        self.joins.restore()
        self._publisher = Publisher(
            self.store,
            self.population,
            self.joins,
            self._committed,
            self.metrics.publishing.observe,
            lambda: self._delayed(catch_up),
            self._copies_bytes,
        )
        self.open_streams = 0
        self._free, self._free_until = 0, 0.0
        self.changing_endpoints = asyncio.Lock()
        self._counting = asyncio.Lock()
        self._claim: Claim | None = None
        self._is_displaced = False
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def broker(self) -> Broker:
        """The subscriptions as they are now."""
        return self.population.broker

    def claim(self) -> None:
        """Keep other processes from delivering what this one will. Raises `SettingsError` if one does so already."""
        if self._claim is None:
            self._claim = Claim(self.store, self.settings.data)
            self._has_new_rule = start_id_rule(self.store, records=True)

    async def keep_claim(self) -> None:
        """Stop delivering if another process took over, as it can after a restart of the database."""
        if self._claim is not None and not self._is_displaced and not await asyncio.to_thread(self._claim.holds):
            self._is_displaced = True
            _logger.error(
                "another process serves this store now; this one delivers nothing any more, and should be stopped"
            )
            await self.delivery.stop()

    async def start(self) -> None:
        """Begin to deliver. Raises `SettingsError` as `claim` does."""
        await asyncio.to_thread(self.claim)
        await asyncio.to_thread(adopt_stored, self.references)
        await self.log.start()
        await self.delivery.start()
        self._tasks = [
            asyncio.create_task(self.log.run()),
            asyncio.create_task(_every(0.2, self.write_batches)),
            asyncio.create_task(_every(1, lambda: asyncio.to_thread(self.store.checkpoint))),
            asyncio.create_task(_every(1, lambda: asyncio.to_thread(self._follow))),
            asyncio.create_task(_every(5, self.match_waiting)),
            asyncio.create_task(_every(5, self.keep_claim)),
            asyncio.create_task(_every(60, self.watch)),
            asyncio.create_task(_every(600, self.tidy)),
        ]

    async def close(self) -> None:
        """Finish what is being written, and save the index for the next start."""
        self.log.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for end in (self._publisher.close, self.delivery.stop, lambda: asyncio.to_thread(self.population.save)):
            try:
                await end()
            except Exception:
                _logger.exception("the service ends, and could not write everything; it is done at the next start")
        if self._claim is not None:
            self._claim.release()
        self.store.close()

    async def publish(self, document: Document) -> Published:
        """Store a document, match it and log its notifications, in one transaction.

        When the answer comes, all of it is on the disk. A document that cannot be read is refused, not raised. Raises
        `OSError` when the disk is nearly full, and `InvalidFieldError` for the stream `notices`.
        """
        (published,) = await self.publish_many([document])
        return published

    async def publish_many(self, documents: Sequence[Document]) -> list[Published]:
        """As `publish`, for several documents in one transaction."""
        if any(document.stream == NOTICES for document in documents):
            raise InvalidFieldError(f"only the service publishes to the stream {NOTICES!r}; take another name")
        if self.free_bytes() < _ROOM_BYTES:
            await asyncio.to_thread(self._check_room)
        if self._has_new_rule:
            self._has_new_rule = start_id_rule(self.store, records=True)
        return await self._publisher.publish(self._dated(documents) if self.joins.is_used else documents)

    def _committed(self, published: Sequence[Published]) -> None:
        self.log.look()
        self.metrics.published(published)
        self.intake.count(published)

    def _dated(self, documents: Sequence[Document]) -> list[Document]:
        """Documents with the time of their arrival, if they say none: after a restart joins need it again."""
        said, now = self.settings.broker.joins.timestamps or {}, self.clock.now()
        if self._last_arrival - now > self.settings.broker.joins.ahead:
            self._last_arrival = now - _TICK  # the clock was wrong, and has been set back
        dated = list(documents)
        for place, each in enumerate(dated):
            if each.timestamp is None and each.stream not in said:
                # FOLLOWED BY needs a strictly later time.
                self._last_arrival = max(now, self._last_arrival + _TICK)
                dated[place] = replace(each, timestamp=self._last_arrival)
        return dated

    async def replay(self, dead_letter: int) -> Published | None:
        """Publish the document of a dead letter again; None if it holds none. If it is accepted, the letter is gone."""
        known = await asyncio.to_thread(self.dead_letter_payload, dead_letter)
        if known is None:
            return None
        name, stream, payload = known
        # A name that the store cannot hold is not kept.
        name = name or hashlib.blake2b(payload, digest_size=16).hexdigest()
        published = await self.publish(await asyncio.to_thread(self.intake.again, Document(name, payload, stream)))
        if published.refused is None:
            await asyncio.to_thread(retention.delete_dead_letter, self.store, dead_letter)
        return published

    def check(self) -> None:
        """Raise an error if no document can be published, or another process delivers."""
        if self._is_displaced:
            raise SettingsError("another process serves this store")
        _ = self.store.version
        self._check_room()

    def _check_room(self) -> None:
        # What is left is for those who wait for their notifications. The file of SQLite never becomes smaller: where
        # old documents were deleted, new ones have room.
        free = self.free_bytes()
        if free < _ROOM_BYTES and free + self.store.reusable_bytes() < _ROOM_BYTES:
            raise OSError(errno.ENOSPC, f"the disk of {self.settings.data} is nearly full")

    def free_bytes(self) -> int:
        """Free space on the disk of the data folder, at most 20 ms old: every publish request asks."""
        if (now := time.monotonic()) >= self._free_until:
            self._free, self._free_until = shutil.disk_usage(self.settings.data).free, now + 0.02
        return self._free

    def register(
        self,
        subscription: Subscription,
        wishes: Wishes | None = None,
        delay: timedelta | None = None,
        *,
        may_publish: bool = True,
    ) -> Registered:
        """Register a subscription, or replace the one of its id; documents published from now on are matched with it.

        Raises `SubscriptionError` with line and column. Warns of a filter that no stored document matches. A join
        with `PUBLISH` is refused unless `may_publish`, and always if it names the stream `notices`.
        """
        subscription = self.population.complete(subscription)
        known = self.subscription(subscription.subscription_id)
        if known is not None and known.is_the_same(subscription, wishes or Wishes(), delay):
            return Registered(subscription.subscription_id, self.population.index.version, is_new=False)
        if known is not None and known.delay_seconds is not None and delay is None:
            self._delayed(catch_up)  # or the next publisher would wait for that
        report = self._registration(wishes, delay, may_publish).run([subscription])
        for letter in report.refused:
            raise _error(self._hinted(letter, subscription))
        self._refresh()
        area = None if wishes is None else wishes.area
        lag = self.population.update_database()
        warnings = (
            *dict.fromkeys((*report.warnings, *self.population.cautions(subscription.subscription_id))),
            *lag,
            *self.population.undecidable(subscription.subscription_id),
            *backtesting.warnings(self, self.settings.limits, subscription, area, self.references),
        )
        if delay is not None or subscription.language == "xscl":
            warnings += tuple(self.intake.deferred_warnings(subscription))
        return Registered(subscription.subscription_id, report.generation, known is None, warnings)

    def _hinted(self, letter: DeadLetter, subscription: Subscription) -> DeadLetter:
        """Say where a prefix comes from that only subscriptions of some stream know."""
        streams = [name for name, stream in self.settings.streams.items() if stream.profile is not None]
        if letter.kind != "unbound_prefix" or not streams or self.profile(subscription.stream) is not None:
            return letter
        known = " or ".join(map(repr, streams))
        return replace(
            letter, message=f"{letter.message}; set `stream` to {known}, whose profile has some, or `namespaces`"
        )

    def register_many(
        self,
        subscriptions: Any,
        wishes: Wishes | None = None,
        delay: timedelta | None = None,
        defaults: Defaults | None = None,
        *,
        max_refused: int | None = None,
        may_publish: bool = True,
    ) -> RegisterReport:
        """Register many subscriptions, from everything that `Broker.register_many` takes; publishing goes on meanwhile.

        Those that are refused are in the report, and stop nothing, unless they are more than `max_refused`: that
        raises `SubscriptionFileError` before anything is written. Rows of files may have every field of a PUT.
        `may_publish` is that of `register`.
        """
        if isinstance(subscriptions, str | os.PathLike):
            subscriptions = with_options(read(subscriptions, defaults, for_service=True))
        report = self._registration(wishes, delay, may_publish).run(
            subscriptions, defaults, _PART_ROWS, max_refused=max_refused
        )
        self._refresh()
        lag = self.population.update_database()
        return replace(report, warnings=(*report.warnings, *lag, *self.population.undecidable()))

    def _registration(self, wishes: Wishes | None, delay: timedelta | None, may_publish: bool) -> Registration:
        def publish_refusal(stream: str) -> str | None:
            if stream == NOTICES:
                return f"only the service publishes to the stream {NOTICES!r}; take another name"
            return None if may_publish else f"PUBLISH {stream} needs an API key that also has the scope 'publish'"

        policy = RegistrationPolicy(
            lambda: Broker(self.settings.broker).index,
            checks_references=True,
            row_options=True,
            check_area=read_area,
            publish_refusal=publish_refusal,
            stream_warning=self.intake.stream_warning,
            namespaces={name: profile.prefixes for name in self.settings.streams if (profile := self.profile(name))},
        )
        return Registration(self.store, policy, wishes, delay)

    def unregister(self, subscription_id: str) -> None:
        """Remove a subscription. Raises `UnknownSubscriptionError`."""
        if self.store.unregister(subscription_id):
            raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription_id)
        self.keys.forget(subscription_id)
        self._refresh()
        self.population.update_database()

    def _refresh(self) -> None:
        """Match with the subscriptions as they are now; joins that are new have met no earlier document."""
        self.population.refresh()
        self._save_changed_joins()

    def _follow(self) -> None:
        self.population.follow()
        self._save_changed_joins()

    def _save_changed_joins(self) -> None:
        if self.joins.is_outdated:
            self._publisher.between(self.joins.save)

    def explain(
        self, subscription: Subscription | str, document: Document | int, *, area: str | None = None
    ) -> Explanation:
        """Why a document does or does not satisfy a subscription; nothing changes.

        `subscription` is the id of a registered one, whose area counts too, or a draft, for which `area` is GeoJSON.
        `document` is the number of a stored one or any. Raises `SubscriptionError` and `DocumentError`.
        """
        number, by_log = document if isinstance(document, int) else UNSTORED, False
        if isinstance(document, int):
            stored = self.document(document)
            if stored is None:
                raise DocumentError(f"there is no document of number {document}")
            document = Document(
                stored.document_id, stored.payload, stored.stream, stored.timestamp, arrival=stored.received_at
            )
        if isinstance(subscription, str):
            known = self.subscription(subscription)
            if known is None:
                raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription)
            subscription, area = known.subscription, known.area
            by_log = known.delay_seconds is None  # the log lacks what still waits
        subscription = self.population.complete(subscription)
        said = self.broker.explain(subscription, document)
        return backtesting.with_recipient(said, self.recipient(subscription, area, by_log), document, number)

    def recipient(self, draft: Subscription, area: str | None, by_log: bool = False) -> DraftRecipient:
        """Applies areas and references to one subscription, as publishing does."""
        return DraftRecipient(self.references, draft, area, lambda: backtesting.broker_of(self, draft), by_log)

    def backtest(
        self, draft: Subscription, *, documents: int = 1000, area: str | None = None, payloads: bool = True
    ) -> Backtest:
        """Which of the newest stored documents a draft would have matched, within `settings.limits`.

        With `payloads` the matches in the result have their bytes. Raises `SubscriptionError`.
        """
        draft = self.population.complete(draft)
        found = backtesting.backtest(self, self.settings.limits, draft, documents, self.recipient(draft, area).select)
        if payloads:
            return replace(found, documents=tuple(self.document(each.number) or each for each in found.documents))
        return found

    def profile(self, stream: str | None) -> Profile | None:
        """The format of a stream, if it has one."""
        return self.population.profile(stream)

    async def write_batches(self) -> None:
        """Make rows of the notifications of documents that very many subscriptions match."""
        while await asyncio.to_thread(notifications.flush_next, self.store):
            self.log.look()

    async def match_waiting(self) -> None:
        """Make the notifications of subscriptions that accept a delay, when it is over."""
        await asyncio.to_thread(self._delayed, match_waiting)
        self.log.look()

    def _delayed(self, match: Callable[..., object]) -> None:
        """Call `match_waiting` or `catch_up` with this service's rules."""
        delayed = cache(self.all_delayed)  # most calls need none
        recipients = Recipients(self.references, self.population.areas, lambda name: delayed().get(name))
        match(
            self.store,
            recipients.select,
            self.settings.broker,
            result_copies_bytes=self._copies_bytes,
            before_commit=lambda transaction, last: recipients.forward(Lookup(transaction), last),
        )

    async def watch(self, *, learnt: bool = False) -> None:
        """Count matches, and tell the owners of subscriptions that nothing matches any more."""
        if self._is_displaced:
            return
        # A second count would take the first for one that was interrupted, and add the same matches again.
        async with self._counting:
            while await asyncio.to_thread(count_matches, self.store, self.log.end, can_wait=not learnt):
                pass
        now = self.clock.now()
        for silence in await asyncio.to_thread(silent, self.store, now, learnt=learnt):
            name, since = silence.subscription_id, silence.since
            text = f"No document has matched the subscription {name} since {since:%Y-%m-%d %H:%M} UTC."
            await self._say("subscription-silent", {"subscription": name}, since, text, [name])
            await asyncio.to_thread(mark_reported, self.store, silence, now)

    async def tidy(self) -> None:
        """Delete what is too old, look for unusual silence, and save the index."""
        gaps: dict[str, int] = {}
        keep_days = {name: stream.keep_days for name, stream in self.settings.streams.items()}
        try:
            await asyncio.to_thread(retention.delete_old, self.store, keep_days, self.clock.now(), gaps)
        finally:
            for name in gaps:
                await self.delivery.change(name)
        await self.watch(learnt=True)
        await asyncio.to_thread(self.population.save)
        await asyncio.to_thread(self._publisher.between, self.joins.save)

    async def _tell(self, kind: str, endpoint_id: str, since: datetime, answer: str) -> None:
        text = f"The endpoint {endpoint_id} has not taken its notifications since {since:%Y-%m-%d %H:%M} UTC: {answer}"
        await self._say(kind, {"endpoint": endpoint_id}, since, text, [])

    async def _say(
        self, kind: str, about: dict[str, str], since: datetime, text: str, subscription_ids: Sequence[str]
    ) -> None:
        """Publish a notice, once however often it is said; `subscription_ids` get it whatever they ask for."""
        attributes = {"kind": kind, **about, "since": since.isoformat()}
        given = " ".join(f"{name}={quoteattr(_printable(value))}" for name, value in attributes.items())
        payload = f"<notice {given}>{escape(_printable(text))}</notice>".encode("utf-8", "replace")
        name = notification_id(kind, "\n".join(attributes.values()))
        known = await asyncio.to_thread(self.document_number, NOTICES, name)
        if known is None:
            notice = Document(name, payload, NOTICES)
            await self._publisher.publish([notice], {name: subscription_ids})


def _error(letter: DeadLetter) -> SardonyxError:
    said = {"message": letter.message, "subscription_id": letter.subscription_id}
    return from_core(letter.kind, {**said, "line": letter.line, "column": letter.column, "offset": letter.offset})


def _printable(text: str) -> str:
    """Text that XML can hold."""
    return "".join(character if character.isprintable() else " " for character in text)


async def _every(seconds: float, work: Callable[[], Awaitable[object]]) -> None:
    """Do something again and again; an error is logged, and the next time comes, later after each further error."""
    wait, is_first = seconds, True
    while True:
        await asyncio.sleep(wait)
        try:
            await work()
        except Exception as error:
            wait = max(seconds, min(2 * wait, _LONGEST_PAUSE_SECONDS))
            # A database may be away for a night: only the first time says where it happened.
            _logger.error("upkeep failed, and is tried again in %g s: %s", wait, error, exc_info=is_first)
            is_first = False
        else:
            wait, is_first = seconds, True
