"""`Account`: the service as one tenant has it, with that tenant's ids and quotas.

Most routes and pages reach stored data through it. One that passes `Account.store` to a function of the store must
pass `Account.scope` too, or use the scope's stored ids.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import QuietBroker
from sardonyx.errors import (
    DocumentError,
    InvalidFieldError,
    QuotaError,
    SardonyxError,
    SettingsError,
    UnknownSubscriptionError,
    from_core,
)
from sardonyx.explanation import Explanation, Part
from sardonyx.inputs.batch import as_batch
from sardonyx.joins.extraction import stated_times
from sardonyx.joins.outline import outline_of
from sardonyx.model import DeadLetter, Document, Subscription, from_microseconds
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.geometry import read_area
from sardonyx.publishing.identity import content_id
from sardonyx.publishing.intake.envelopes import deferred_warnings
from sardonyx.publishing.intake.policy import REPLAYS
from sardonyx.publishing.once import KeyReader
from sardonyx.publishing.quotas import exceeded
from sardonyx.publishing.recipients import DraftRecipient
from sardonyx.publishing.references import UNSTORED, References
from sardonyx.publishing.tenants.meter import Meter
from sardonyx.registering import Refuses
from sardonyx.reports import RegisterReport
from sardonyx.service.accounts import backtesting, join_backtests, retries
from sardonyx.service.accounts.changes import Change, ChangedMeanwhileError, Definition, existing, written_state
from sardonyx.service.accounts.imports import with_options
from sardonyx.service.accounts.moving import Mover
from sardonyx.service.accounts.names import name_after_edit
from sardonyx.service.accounts.plain_words import misunderstanding
from sardonyx.service.accounts.registration_warnings import (
    interruption_warnings,
    stream_warning,
)
from sardonyx.service.accounts.suppression import suppression
from sardonyx.service.joins import OpenDeadlines
from sardonyx.service.settings import StreamSettings
from sardonyx.service.tenants import admission
from sardonyx.service.tenants.buffers import Buffer
from sardonyx.service.tenants.registry import Owner
from sardonyx.service.tenants.sizes import too_long_to_explain
from sardonyx.service.wiring import Stages
from sardonyx.store import Delivery as Wishes
from sardonyx.store import suspension
from sardonyx.store.columns import PublishedColumns, concatenated, parts_of
from sardonyx.store.interests import PAYMENT_RULE_QUERY
from sardonyx.store.joins import included_samples, join_rebuilds
from sardonyx.store.lookup import Lookup
from sardonyx.store.outcomes import DocumentOutcomes
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Backtest, Published, Registered, SourceState, StoredSubscription
from sardonyx.store.reference_data.admission import NO_AREA
from sardonyx.store.scope import NOTICES, Scope
from sardonyx.store.service.delivery import backlog
from sardonyx.store.service.keys import Key
from sardonyx.store.service.maintenance import retention
from sardonyx.store.status import Status, rename, set_links
from sardonyx.store.subscriptions import Registration, RegistrationPolicy, lock_subscriptions
from sardonyx.store.tenants import Holdings
from sardonyx.subscriptions import read
from sardonyx.subscriptions.cautions import REASONS_TOLD, caution
from sardonyx.subscriptions.lookups import has_lookup
from sardonyx.subscriptions.tabular import Defaults, row_of

__all__ = ["Account", "ForbiddenStreamError"]

_PART_ROWS = 5_000
"""Subscriptions of an import that are written at a time; documents are published in between."""


class ForbiddenStreamError(InvalidFieldError):
    """A tenant tries to publish to a stream that is not among its `publish_streams`."""


class Account(Queries):
    """Takes and returns ids as its tenant writes them, and sees nothing of other tenants. Thread-safe.

    `Service.account` returns a tenant's. The service itself is the operator's account: it has no quotas, and sees
    everything under its stored id, such as `@acme:big`. A tenant's costly operations raise `QuotaError` while its CPU
    time is used up.
    """

    def __init__(self, stages: Stages, owner: Owner, scope: Scope | None = None) -> None:
        """A `scope` restricts what the owner sees."""
        super().__init__(stages.store, owner.budget(), scope or owner.scope)
        self.stages, self.owner, self._publishing = stages, owner, stages.publishing
        self.settings, self.clock = stages.settings, stages.clock
        self.tenant_id, self.quotas, self.throttle = owner.tenant_id, owner.quotas, owner.throttle

    def account_of(self, stored_id: str) -> Account:
        """The account that a subscription or endpoint belongs to. It has that owner's rights, whoever asks."""
        owner = self.stages.tenants.owner_of(stored_id)
        return self if owner is self.owner else Account(self.stages, owner)

    @property
    def streams(self) -> Mapping[str, StreamSettings]:
        """The streams of the settings and of added feeds; for a tenant, the shared ones that it may read."""
        tenant, streams = self.scope.tenant, self._publishing.population.streams
        known = {
            name: self.settings.streams.get(name) or StreamSettings(**dict(it)) for name, it in streams.known.items()
        }
        if tenant is None:
            return known
        return {each: known.get(each) or self.settings.stream(each) for each in tenant.streams}

    @property
    def references(self) -> References:
        """Resolves updates and cancellations, in the streams that it may read."""
        streams = self._publishing.population.streams._replace(listeners=[])  # a trial causes no notice
        return References(
            streams if self.scope.tenant is None else streams._replace(profile=self.profile), Lookup(self.store)
        )

    @property
    def buffer(self) -> Buffer:
        """Bounds the notifications that its responses hold in memory."""
        return self.stages.tenants.buffers_of(self.scope.prefix).responses

    def metered(self) -> AbstractContextManager[None]:
        """Charge a tenant for this thread's CPU time in the block. Raises `QuotaError` while it is used up."""
        return nullcontext() if self.throttle is None else self.throttle.metered()

    def profile(self, stream: str | None) -> Profile | None:
        """The format of a stream, if it has one."""
        is_visible = self.scope.tenant is None or stream in self.scope.tenant.streams
        return self._publishing.population.profile(stream) if is_visible else None

    def subscription_count(self) -> int:
        """How many subscriptions a tenant has; for the operator, how many are matched, at once or delayed."""
        if self.scope.tenant is None:
            at_once = self._publishing.population.count + self.stages.joins.status.tenant_subscription_count()
            return at_once + self.delayed_count()
        return Holdings(self.store).subscriptions(self.scope.prefix)

    def require_publishing(self, stream: str | None) -> None:
        """Raise `InvalidFieldError` unless it may publish to a stream."""
        tenant = self.scope.tenant
        if tenant is not None and stream not in tenant.publish_streams:
            own = ", ".join(map(repr, tenant.publish_streams)) or "none"
            raise ForbiddenStreamError(f"you may not publish to the stream {stream!r}; you may to: {own}")
        self.stages.tenants.require_open(stream)

    async def publish(self, document: Document) -> Published:
        """Store a document, match it and log its notifications, in one transaction.

        When the answer comes, all of it is on the disk. A document that cannot be read is refused, not raised. Raises
        `OSError` when the disk is nearly full, and `InvalidFieldError` for a stream that is not open to it.
        """
        (published,) = await self.publish_many([document])
        return published

    async def publish_many(self, documents: Sequence[Document]) -> Sequence[Published]:
        """As `publish`, for several documents in one transaction."""
        documents = as_batch(documents)
        for stream in documents.streams():
            self.require_publishing(stream)
        published = await self.stages.intake.accept(documents)
        return published if self.scope.is_everything else concatenated(map(self._own_part, parts_of(published)))

    def _own_part(self, published: Sequence[Published]) -> Sequence[Published]:
        if isinstance(published, PublishedColumns):
            return replace(published, fan_outs=published.fan_outs.within(self.scope.prefix))
        return list(map(self._own, published))

    def _own(self, published: Published) -> Published:
        """Without other tenants' subscriptions. The dead letter of a refused document is the operator's."""
        scope = self.scope
        ids = tuple(scope.shown(name) for name in published.subscriptions if scope.has(name))
        letters = (each for each in published.undecided if scope.has(each.subscription_id))
        number = published.dead_letter if scope.tenant is None else None
        return replace(published, subscriptions=ids, undecided=tuple(map(scope.record, letters)), dead_letter=number)

    async def replay(self, dead_letter: int) -> Published | None:
        """Publish the document of a dead letter again, or match its undecided subscription again.

        None if the letter is about neither. If it succeeds, the letter is gone. Raises `InvalidFieldError` if the
        subscription is a join, paused, suspended or removed.
        """
        known = await asyncio.to_thread(retries.refused_message, self, dead_letter, self.settings.broker.limits)
        if known is None:
            published = await asyncio.to_thread(self._retry, dead_letter)
            self.stages.log.look()
            return published
        (message, source_id), supervisor = known, self.stages.supervisor
        # A name that the store cannot hold is not kept.
        name, stream = message.name or content_id(message.payload or b""), message.stream
        named = message._replace(document_id=name)
        letter = await asyncio.to_thread(self.dead_letter, dead_letter)
        result: Published | DeadLetter | None = message.fault
        if result is None and letter is not None and (source := supervisor.extracting(stream, letter.message)):
            result = await source.publish_again(message, extracts=True)
        elif result is None and (source := supervisor.unpacking(source_id, message)):
            result = await source.publish_again(named, extracts=False)
        if isinstance(result, DeadLetter):
            generation = self._publishing.population.broker.generation
            return Published(name, stream, generation, refused=result, dead_letter=dead_letter)
        if result is not None:
            await asyncio.to_thread(self.discard, dead_letter)  # a refused document has its own dead letter
            return self._own(result)
        (again,) = await asyncio.to_thread(self.stages.intake.documents, named, stream, REPLAYS)
        published = await self.publish(again)
        if published.refused is None:
            await asyncio.to_thread(self.discard, dead_letter)
        return published

    def _retry(self, dead_letter: int) -> Published | None:
        with self.metered():
            meter, generation = Meter(self.stages.tenants), self._publishing.population.broker.generation
            return retries.retry(self, self.owner, meter, self.references.streams, dead_letter, generation)

    def discard(self, dead_letter: int) -> bool:
        """Delete a dead letter; False if there is none."""
        if is_known := self.dead_letter(dead_letter) is not None:
            retention.delete_dead_letter(self.store, dead_letter)
        return is_known

    def complete(self, subscription: Subscription) -> Subscription:
        """A subscription with a tenant's only stream, and the prefixes of its stream's profile, if it brings none.

        Raises `QuotaError` if a tenant may not have it compiled, because of its size.
        """
        if subscription.stream is None and self._default_stream is not None:
            subscription = replace(subscription, stream=self._default_stream)
        profile = self.profile(subscription.stream)
        if profile is not None and subscription.namespaces is None:
            subscription = replace(subscription, namespaces=profile.prefixes(subscription.language))
        if (screen := self._screen()) is not None and (error := screen.refusal(row_of(subscription))) is not None:
            raise error
        return subscription

    def _screen(self) -> admission.Screen | None:
        return None if self.quotas is None else admission.Screen(Holdings(self.store), self.scope, self.quotas)

    @property
    def _default_stream(self) -> str | None:
        tenant = self.scope.tenant
        return tenant.streams[0] if tenant is not None and len(tenant.streams) == 1 else None

    def register(
        self,
        subscription: Subscription,
        wishes: Wishes | None = None,
        delay: timedelta | None = None,
        *,
        may_publish: bool = True,
        display_name: str | None = None,
        paused: bool | None = None,
        replay: bool | None = None,
        with_samples: bool = False,
    ) -> Registered:
        """Register a subscription, or replace the one of its id; documents published from now on are matched with it.

        That ends a suspension. Raises `SubscriptionError` with line and column, and `QuotaError`. Warns of a filter
        or a join's block that no stored document matches. A join with `PUBLISH` is refused unless `may_publish`, and
        always if it names the stream `notices`. None keeps the `display_name` and whether it is `paused`, except
        that a search which is named after its words gets the name of its new words. An empty name is none.
        An edited join starts from the stored documents. So does a new join with `replay=True`, and by default one that
        looks back.
        With `replay=True`, `with_samples` adds the samples of its streams, if a backtest counts them.
        """
        definition = Definition(subscription, wishes or Wishes(), delay, Status(display_name, paused))
        name = subscription.subscription_id
        return self.edit(name, lambda _: definition, may_publish=may_publish, replay=replay, with_samples=with_samples)

    def edit(
        self,
        subscription_id: str,
        change: Change,
        *,
        may_publish: bool = True,
        replay: bool | None = None,
        with_samples: bool = False,
    ) -> Registered:
        """Make, change, pause, resume or remove a subscription, in one transaction. The options are as for `register`.

        Queries are compiled and tried before the transaction, which then checks that the subscription is still the one
        that `change` got. If it is not, the edit starts again. So concurrent edits act as in some serial order.

        A new endpoint also gets the notifications that have not reached the former one. That waits for the event loop;
        see `moving.on_new_thread`. Raises as `register`, and `UnknownSubscriptionError`.
        """
        while True:
            known = self.subscription(subscription_id)
            unchanged = partial(self._require_unchanged, subscription_id, known)
            with suppress(ChangedMeanwhileError):
                match change(known):
                    case Definition() as definition:
                        with self.metered():
                            return self._register(known, definition, unchanged, may_publish, replay, with_samples)
                    case Status() as status:
                        return self._set_status(existing(known, subscription_id), status, unchanged)
                    case None:
                        return self._remove(subscription_id)

    def _require_unchanged(self, subscription_id: str, known: StoredSubscription | None, connection: Any) -> None:
        if written_state(self.subscription_in(connection, subscription_id)) != written_state(known):
            raise ChangedMeanwhileError

    def _set_status(self, known: StoredSubscription, status: Status, unchanged: Callable[[Any], None]) -> Registered:
        """Rename or pause a subscription, or set its reader links."""
        subscription_id = known.subscription.subscription_id
        name = self.scope.stored(subscription_id)
        is_renamed = status.display_name not in (None, known.display_name or "")
        pauses = bool(status.paused) and not known.paused
        if is_renamed or pauses or status.reader_links is not None:
            with self.store.writing() as connection:
                lock_subscriptions(connection)
                unchanged(connection)
                if is_renamed:
                    rename(connection, name, status.display_name or "")
                if pauses:
                    suspension.pause(connection, name, self.clock.now())
                if status.reader_links is not None:
                    set_links(connection, [name], has_links=status.reader_links)
        warnings: list[str] = []
        if pauses:
            self._publishing.refresh()
            warnings += self._publishing.population.update_database()
        return Registered(subscription_id, self._publishing.population.index.version, False, tuple(warnings))

    def _remove(self, subscription_id: str) -> Registered:
        name = self.scope.stored(subscription_id)
        if self.store.unregister(name):
            raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription_id)
        self.stages.keys.forget(name)
        self.stages.tenants.strikes.forgive(name)
        self._publishing.refresh()
        self._publishing.population.update_database()
        return Registered(subscription_id, self._publishing.population.index.version, is_new=False)

    def _including_samples(self, known: StoredSubscription | None, join: Subscription) -> Callable[[Any], None] | None:
        """The function that includes the samples in a join, if that is new."""
        if join.language != "xscl" or (known is not None and known.subscription.language == "xscl"):
            return None
        name = self.scope.stored(join.subscription_id)
        streams = join_backtests.sampled_streams(self, self.settings.limits, join)
        return lambda connection: included_samples.include(connection, self.scope, name, streams)

    def _register(
        self,
        known: StoredSubscription | None,
        definition: Definition,
        unchanged: Callable[[Any], None],
        may_publish: bool,
        replay: bool | None,
        with_samples: bool,
    ) -> Registered:
        subscription = self.complete(definition.subscription)
        name = subscription.subscription_id
        wishes = definition.wishes
        delay = definition.delay
        status = replace(definition.status, at=self.clock.now())
        if known is not None and status.display_name is None:
            status = replace(status, display_name=name_after_edit(self, known, subscription))
        keeps_state = known is not None and status.paused in (None, known.paused)
        if known is not None and keeps_state and known.is_the_same(subscription, wishes, delay):
            return self._set_status(known, status, unchanged)
        opens_ledger = self.stages.ledgers.opening(self.scope, known, subscription, replay, with_samples)
        before_commit = opens_ledger or (
            self._including_samples(known, subscription) if replay and with_samples else None
        )
        if self.quotas is not None and (documents := backtesting.over_budget(self, subscription)):
            raise exceeded("cost_limit", self.quotas.cost_limit, f"it costs too much on {documents} recent documents")
        loses_delay = known is not None and known.delay_seconds is not None and delay is None
        if loses_delay:
            self._publishing.delayed.catch_up()  # or the next publisher would wait for that
        is_replayed = known is not None and subscription.language == "xscl" and self.keeps_state_in_pause(known)
        mover = Mover(self.stages)
        registration = self._registration(
            wishes, delay, may_publish, status, mover, replay, "wrong", unchanged, before_commit
        )
        report = registration.run([subscription], part_rows=_PART_ROWS)
        for letter in report.refused:
            raise _error(self._hinted(letter, subscription))
        self.stages.tenants.strikes.forgive(self.scope.stored(name))
        self._publishing.refresh()
        mover.finish()
        if loses_delay:
            backlog.release(self.store, self.scope.stored(name))
        warnings = [*report.warnings]
        if opens_ledger is not None:  # its query matches nothing, and a pause loses nothing
            warnings += self._publishing.population.update_database()
            return Registered(name, report.generation, known is None, tuple(warnings))
        if known is not None and not (is_replayed and self.awaits_replies(subscription)):
            if subscription.language == "xscl" and not (is_replayed or known.is_active):
                with self.store.reading() as connection:
                    is_replayed = join_rebuilds.beginning(connection, self.scope.stored(name)) == from_microseconds(0)
            warnings += interruption_warnings(known, subscription, status.paused, is_replayed=is_replayed)
        warnings += (caution(name, reason) for reason in self.unindexed_reasons(name))
        warnings += self._publishing.population.update_database()
        warnings += self._publishing.population.undecidable(self.scope.stored(name), self.scope)
        if subscription.language == "xscl":
            self.stages.joins.rebuild(after_registration=True)
            warnings += join_backtests.warnings(self, self.settings.limits, subscription)
            joins = self.stages.joins.status
            if (running := joins.find(self.scope.stored(name))) is not None:
                warnings += joins.absence_warnings(running.owner, running.outline)
            if status.paused or (keeps_state and known is not None and known.paused):
                index = backtesting.alone(self, subscription).index
                warnings += joins.paused_order_warnings(self.scope.prefix, name, index)
            else:
                warnings += joins.order_warnings(self.scope.prefix, [name])
        else:
            has_key = None if wishes.once_per is None else self._has_key(name)
            limits = self.settings.limits
            warnings += backtesting.warnings(self, limits, subscription, wishes.area, self.references, has_key)
        if (
            delay is not None
            or subscription.language == "xscl"
            or has_lookup(subscription.query, subscription.language)
        ):
            warnings += deferred_warnings(self._publishing.population.streams, subscription, self.streams)
        return Registered(name, report.generation, known is None, tuple(warnings))

    def _has_key(self, subscription_id: str) -> Callable[[Document], bool]:
        name, references = self.scope.stored(subscription_id), self.references
        rule = DocumentOutcomes(references.lookup.source).rule(name)
        reader = KeyReader({name: rule} if rule else {}, references, self.stages.tenants.budget)
        return lambda document: bool(reader(document, [name]).digests)

    def _hinted(self, letter: DeadLetter, subscription: Subscription) -> DeadLetter:
        """Say how to search for words, and where a prefix comes from that only subscriptions of some stream know."""
        if letter.kind == "query_syntax" and (warning := misunderstanding(subscription, has_matches=False)):
            return replace(letter, message=f"{letter.message}; {warning}")
        streams = [name for name, stream in self.streams.items() if stream.profile is not None]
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
        replay: bool | None = None,
    ) -> RegisterReport:
        """Register many subscriptions, from everything that `Broker.register_many` takes; publishing goes on meanwhile.

        Those that are refused are in the report, and stop nothing, unless they are more than `max_refused`: that
        raises `SubscriptionFileError` before anything is written. Rows of files may have every field of a PUT, and
        keep the stored value of each field that they lack. Each part of the rows is written by the transaction of
        `edit`. `may_publish` and `replay` are those of `register`.
        """
        mover = Mover(self.stages)
        with self.metered():
            if isinstance(subscriptions, str | os.PathLike):
                subscriptions = with_options(read(subscriptions, defaults, for_service=True))
            registration = self._registration(
                wishes, delay, may_publish, Status(at=self.clock.now()), mover, replay, "useless"
            )
            report = registration.run(subscriptions, defaults, _PART_ROWS, max_refused=max_refused)
        self.stages.tenants.strikes.forgive_all(self.scope.prefix)
        self._publishing.refresh()
        mover.finish()
        self.stages.joins.rebuild(after_registration=True)
        population = self._publishing.population
        lag = population.update_database()
        undecidable = population.undecidable(None, self.scope)
        crowded = population.unindexed(registration.ids(), self.scope)
        unindexed = (caution(name, reason) for name, reason in crowded[:REASONS_TOLD])
        unordered = self.stages.joins.status.order_warnings(self.scope.prefix, self._joins_among(registration.ids()))
        return replace(report, warnings=(*report.warnings, *unindexed, *lag, *undecidable, *unordered))

    def _joins_among(self, ids: pa.ChunkedArray) -> Iterator[str]:
        joins = pa.array([join.subscription_id for join in self.all_joins()], pa.string())
        yield from ids.filter(pc.is_in(ids, joins)).to_pylist()

    def unindexed_reasons(self, subscription_id: str) -> list[str]:
        """Why a subscription is tried one by one with many others of this account; empty if it is not."""
        ids = pa.chunked_array([[subscription_id]], pa.string())
        return [reason for _, reason in self._publishing.population.unindexed(ids, self.scope)]

    def _registration(
        self, wishes: Wishes | None, delay: timedelta | None, may_publish: bool, status: Status, mover: Mover,
        replay: bool | None, refuses: Refuses, precondition: Callable[[Any], None] | None = None,
        before_commit: Callable[[Any], None] | None = None,
    ) -> Registration:  # fmt: skip
        def publish_refusal(stream: str) -> str | None:
            is_tenants = self.tenant_id is None and self.stages.tenants.owner_of(stream).tenant_id is not None
            if stream == NOTICES or is_tenants:
                return f"only the service publishes to the stream {stream!r}; choose another name"
            return None if may_publish else f"PUBLISH {stream} needs an API key that also has the scope 'publish'"

        policy = RegistrationPolicy(
            lambda: QuietBroker(self.settings.broker).index,
            refuses=refuses,
            checks_references=True,
            row_options=True,
            check_area=read_area,
            area_refusal=self.area_refusal,
            publish_refusal=publish_refusal,
            stream_warning=self._stream_warning,
            warns_of_unindexed=False,
            has_parts=any(profile.document.part for profile in map(self.profile, self.streams) if profile),
            namespaces={name: profile.prefixes for name in self.streams if (profile := self.profile(name))},
            scope=self.scope,
            default_stream=self._default_stream,
            admit=partial(admission.refusals, self.settings, self.scope),
            screen=self._screen(),
            measure=admission.measure,
            lookups=self.store.lookups,
            precondition=precondition,
            follower=mover,
            before_commit=before_commit,
            rebuilds_joins=True,
            replays_new_joins=replay,
        )
        return Registration(self.store, policy, wishes, delay, status)

    def _stream_warning(self, stream: str | None) -> str | None:
        if self.scope.tenant is not None or self.stages.tenants.owner_of(stream).tenant_id is not None:
            return None  # admission refuses a wrong name
        return stream_warning(self._publishing.population.streams, self, stream)

    def draft_area_refusal(self, draft: Subscription) -> str | None:
        """Why no area can apply to a draft. The blocks of a join may name other streams than the join does."""
        stream = None if draft.language == "xscl" else draft.stream
        return self.area_refusal(stream and self.scope.stored_stream(stream))

    def area_refusal(self, stream: str | None) -> str | None:
        """Why no area can apply to the documents of a stream, given as it is stored; None stands for every stream."""
        streams = self._publishing.population.streams
        profiles = map(streams.profile, [stream] if stream else streams.known)
        if any(each and (each.document.area or each.document.geocode) for each in profiles):
            return None
        cause = f"the stream {self.scope.shown(stream)!r} has no" if stream else "no stream has a"
        return f"an area cannot apply, since {cause} profile with areas; set one such as cap, or remove the area"

    def unregister(self, subscription_id: str) -> None:
        """Remove a subscription. Raises `UnknownSubscriptionError`."""
        self.edit(subscription_id, lambda _: None)

    def explain(
        self,
        subscription: Subscription | str,
        document: Document | int,
        *others: Document | int,
        area: str | None = None,
    ) -> Explanation:
        """Why a document does or does not satisfy a subscription; nothing changes.

        `subscription` is the id of a registered one, whose area and `once_per` count too, or a draft, for which `area`
        is GeoJSON. `document` is the number of a stored one or any, and so are the `others` that a join takes, see
        `Broker.explain`. Raises `SubscriptionError`, `DocumentError`, `InvalidFieldError` and `QuotaError`.
        """
        number, by_log = document if isinstance(document, int) else UNSTORED, False
        limit = self.owner.budget().limits.document_bytes
        if others and (size := self.stored_bytes([document, *others])) > limit:
            raise InvalidFieldError(
                f"the documents have {size:,} bytes, more than document_bytes = {limit:,}: give fewer"
            )
        document, *further = map(self._to_explain, (document, *others))
        is_registered = isinstance(subscription, str)
        unindexed = self.unindexed_reasons(subscription) if isinstance(subscription, str) else []
        if isinstance(subscription, str):
            known = self.subscription(subscription)
            if known is None:
                raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription)
            subscription, area = known.subscription, known.area
            by_log = known.delay_seconds is None  # the log lacks what still waits
        elif area is not None and (reason := self.draft_area_refusal(subscription)):
            raise InvalidFieldError(reason)
        subscription = self.complete(subscription)
        if (refusal := self.explanation_refusal(subscription)) is not None:
            raise refusal
        if subscription.query.startswith(PAYMENT_RULE_QUERY):
            raise InvalidFieldError(
                "a rule for missing payments is decided by the balance of each invoice, which the invoice's page in "
                "the console shows"
            )
        if subscription.language == "xscl":
            return self._explain_join(subscription, [document, *further], is_registered)
        if further:
            raise InvalidFieldError("only a join takes several documents: leave out `others`")
        with self.metered():
            budget = self.owner.budget(len(document.payload or b""))
            said = backtesting.alone(self, subscription, budget).explain(document)
            said = replace(said, hints=(*said.hints, *unindexed)) if unindexed else said
            said = backtesting.with_recipient(said, self.recipient(subscription, area, by_log), document, number)
            if is_registered and said.matched and (part := self.suppression(said.subscription_id, document, number)):
                return replace(said, matched=bool(part.held), parts=(*said.parts, part))
            return said

    def suppression(self, subscription_id: str, document: Document, number: int) -> Part | None:
        """Whether a match of a registered subscription is suppressed, and why; None if nothing could do that."""
        return suppression(self, self.references, self.stages.tenants.budget, subscription_id, document, number)

    def suppressed(self, number: int) -> list[str]:
        """Its subscriptions for which a stored document was a repeat."""
        names = DocumentOutcomes(self.store).suppressed(number)
        return sorted(self.scope.shown(name) for name in names if self.scope.has(name))

    def stored_bytes(self, documents: Iterable[Document | int]) -> int:
        """The size of those documents that are given by their numbers, without loading them."""
        return sum(self.document_size(each) for each in documents if isinstance(each, int))

    def _to_explain(self, document: Document | int) -> Document:
        """The stored document of a number, or a given one in the default stream if it names none."""
        if isinstance(document, Document):
            return replace(document, stream=self._default_stream) if document.stream is None else document
        stored = self.document(document)
        if stored is None:
            raise DocumentError(f"there is no document number {document}")
        return Document(stored.document_id, stored.payload, stored.stream, stored.timestamp, arrival=stored.received_at)

    def _explain_join(self, join: Subscription, documents: Sequence[Document], is_registered: bool) -> Explanation:
        """A registered join over time is explained by the broker that has its state, which knows what is pending."""
        name = self.scope.stored(join.subscription_id)
        running = self.stages.joins.status.find(name) if is_registered else None
        with self.metered():
            dated = [each if each.timestamp else replace(each, timestamp=self._timestamp(each)) for each in documents]
            if running is not None:
                return replace(running.broker.explain(name, *dated), subscription_id=join.subscription_id)
            budget = self.owner.budget(max(len(each.payload or b"") for each in documents))
            return backtesting.alone(self, join, budget).explain(*dated)

    def _timestamp(self, document: Document) -> datetime | None:
        """The time that a document states, where the settings say how to find it; otherwise its arrival."""
        if document.stream not in (self.settings.broker.joins.timestamps or {}):
            return document.arrival
        time_us = stated_times(self.owner.budget(len(document.payload or b"")), [document]).get(0)
        return None if time_us is None else from_microseconds(time_us)

    def deadlines(self) -> OpenDeadlines:
        """The open deadlines of the joins in its scope, and the outages for which they wait."""
        of_joins = replace(self.stages.joins.status.open_deadlines(self.scope), is_rebuilding=self.is_rebuilding())
        return of_joins.plus(self.stages.ledgers.open_deadlines(self.scope, None, 0))

    def pending(self, subscription_id: str, limit: int = 20) -> OpenDeadlines | None:
        """The open deadlines of a subscription, with the first ones; None unless it runs and needs time to pass."""
        is_rebuilding = self.is_rebuilding(subscription_id)  # asked first, since the replay may end meanwhile
        state = self.stages.joins.status.open_deadlines_of(self.scope.stored(subscription_id), limit)
        if state is None:
            return self.stages.ledgers.open_deadlines(self.scope, subscription_id, limit)
        return replace(state, is_rebuilding=is_rebuilding)

    def is_rebuilding(self, subscription_id: str | None = None) -> bool:
        """Whether a join, or else any of its joins, waits for the replay of the stored documents."""
        if not self.stages.joins.status.has_joins:
            return False
        with self.store.reading() as connection:
            names = join_rebuilds.due_ids(connection)
        if subscription_id is None:
            return any(map(self.scope.has, names))
        return self.scope.stored(subscription_id) in names

    def keeps_state_in_pause(self, known: StoredSubscription) -> bool:
        """Whether a subscription is a paused join that will read the stored documents when it is resumed."""
        if not known.paused:
            return False
        with self.store.reading() as connection:
            return join_rebuilds.is_kept(connection, self.scope.stored(known.subscription.subscription_id))

    def awaits_replies(self, join: Subscription) -> bool:
        """As `JoinOutline.awaits_replies`. Raises `SubscriptionError`."""
        outline = outline_of(backtesting.alone(self, join).index, join.subscription_id)
        return outline is not None and outline.awaits_replies

    def explanation_refusal(self, subscription: Subscription) -> QuotaError | None:
        """Why a tenant may not have a subscription explained, if it may not."""
        return None if self.quotas is None else too_long_to_explain(subscription.query, self.quotas)

    def recipient(self, draft: Subscription, area: str | None, by_log: bool = False) -> DraftRecipient:
        """Applies areas and references to one subscription, as publishing does. Raises `SubscriptionError`."""
        if area is not None and has_lookup(draft.query, draft.language):
            raise InvalidFieldError(NO_AREA)
        stored = replace(draft, subscription_id=self.scope.stored(draft.subscription_id))
        budget = self.stages.tenants.budget
        return DraftRecipient(self.references, stored, area, lambda: backtesting.alone(self, draft), budget, by_log)

    def backtest(
        self,
        draft: Subscription,
        *,
        documents: int = 1000,
        area: str | None = None,
        payloads: bool = True,
        with_samples: bool = True,
        until_now: bool = False,
    ) -> Backtest:
        """Which of the newest stored documents a draft would have matched, within `settings.limits`.

        A join gets them in their order, and matches the document of each notification. With `payloads` the matches in
        the result have their bytes. `with_samples` includes uploaded samples. With `until_now`, time goes on after the
        last document if the documents are undated. Raises `SubscriptionError`, and `InvalidFieldError`
        for an area that cannot apply.
        """
        if area is not None and (reason := self.draft_area_refusal(draft)):
            raise InvalidFieldError(reason)
        draft = self.complete(draft)
        with self.metered():
            select = self.recipient(draft, area).select
            limits, streams = self.settings.limits, self.references.streams
            if preview := self.stages.ledgers.backtest(self.scope, draft, documents, with_samples=with_samples):
                found = preview
            elif draft.language == "xscl":
                until = self.clock.now() if until_now else None
                found = join_backtests.backtest(
                    self,
                    limits,
                    draft,
                    documents,
                    select if area else None,
                    streams,
                    with_samples=with_samples,
                    until=until,
                )
            else:
                found = backtesting.backtest(self, limits, draft, documents, select, with_samples=with_samples)
        if payloads:
            return replace(found, documents=tuple(self.document(each.number) or each for each in found.documents))
        return found

    def sources(self) -> list[SourceState]:
        """All feeds and folders that were read, with the times of their last poll, also if that was not stored."""
        found = self.stages.supervisor.with_quiet_polls(super().sources())
        return [replace(each, source_id=self.scope.shown(each.source_id)) for each in found]

    def api_keys(self, after: int = 0, limit: int | None = None) -> list[Key]:
        """Its valid API keys, oldest first, after the number `after`; for the operator also those of tenants."""
        keys = self.stages.keys
        if self.tenant_id is None:
            return keys.all(after, limit)
        return [self.scope.record(key) for key in keys.of_tenant(self.tenant_id) if key.number > after][:limit]

    def make_key(
        self, name: str, scopes: Iterable[str], expires_at: datetime | None = None, tenant: str | None = None
    ) -> str:
        """Create an API key and return its secret; only the operator may name another `tenant`.

        Raises `SettingsError` and `QuotaError`.
        """
        owner = self.stages.tenants.get(tenant or self.tenant_id)
        if owner is None or self.tenant_id not in (None, owner.tenant_id):
            raise SettingsError(f"there is no tenant {tenant!r}")
        most = None if owner.quotas is None else owner.quotas.keys
        return self.stages.keys.make(name, scopes, expires_at, tenant=owner.tenant_id, most=most)

    def make_feed_key(self, subscription_id: str) -> str:
        """Create a key that reads one subscription's feed. Raises `UnknownSubscriptionError` and `QuotaError`."""
        if (known := self.subscription(subscription_id)) is None:
            raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription_id)
        name, most = self.scope.stored(subscription_id), None if self.quotas is None else self.quotas.keys
        return self.stages.keys.make(
            f"feed of {known.shown_name}", ["read"], None, name, tenant=self.tenant_id, most=most
        )

    def revoke_key(self, number: int) -> bool:
        """Revoke an API key, and the browser sessions that began with it; False if there is none."""
        keys = self.stages.keys
        is_own = self.tenant_id is None or any(key.number == number for key in keys.of_tenant(self.tenant_id))
        return is_own and keys.remove(number)


def _error(letter: DeadLetter) -> SardonyxError:
    said = {"message": letter.message, "subscription_id": letter.subscription_id}
    return from_core(letter.kind, {**said, "line": letter.line, "column": letter.column, "offset": letter.offset})
