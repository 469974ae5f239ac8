"""`Store`: subscriptions, documents and notifications in one database."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from datetime import datetime, timedelta
from types import MappingProxyType
from typing import Any, Protocol

import sqlalchemy as sa

from sardonyx import _core
from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import MissingExtraError, UnknownSubscriptionError
from sardonyx.explanation import Explanation
from sardonyx.inputs import payloads
from sardonyx.losses import LossLog
from sardonyx.model import DeadLetter, Document, GivenId, Notification, Subscription, checked_id, checked_ids
from sardonyx.notification_ids import IdRule, NotificationIds
from sardonyx.reports import PublishReport, RegisterReport
from sardonyx.settings import BrokerSettings
from sardonyx.store import tables
from sardonyx.store.changes import Changes, committed_changes, load, subscription_count
from sardonyx.store.charsets import charset_of
from sardonyx.store.contents import as_notifications
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.database import Database, is_matching_installed, may_drain, version_of
from sardonyx.store.documents import arrived, key, refusal, runs, stored
from sardonyx.store.log_pages import LogPages
from sardonyx.store.matching import Matches
from sardonyx.store.publishing import PublishPolicy, PublishTransaction
from sardonyx.store.read_batches import read_batches
from sardonyx.store.reference_data.alone import Alone
from sardonyx.store.reference_data.following import StoredLookups
from sardonyx.store.reference_data.lookups import Declared, Lookups
from sardonyx.store.reference_data.matcher import LookupMatcher
from sardonyx.store.reference_data.matcher import notifications as notifications_of
from sardonyx.store.restricted import read_restricted, withhold
from sardonyx.store.revisions import revisions_among
from sardonyx.store.subscriptions import Delivery, Registration, RegistrationPolicy, unregister
from sardonyx.store.unstorable import storable_notifications
from sardonyx.store.waiting import is_overtaken, notify_overtaken
from sardonyx.subscriptions.logged import LoggedWarning
from sardonyx.subscriptions.tabular import FIELDS, Defaults

__all__ = ["Publisher", "Store"]


class Publisher(Protocol):
    """Whatever tells which subscriptions documents satisfy: a `Broker`, or a matcher in SQL."""

    def publish_many(self, documents: Iterable[Document]) -> PublishReport:
        """Match documents and make the notifications."""


class Store(Database):
    """Subscriptions, documents and notifications in SQLite or PostgreSQL.

    `url` is a file, or a URL such as `postgresql://user@host/database`; without one the store is a temporary file that
    `close` removes. Opening it creates and migrates the tables. Its methods are thread-safe, and several processes may
    share a store.

    If the store of an earlier release cannot be migrated, `SettingsError` names the cause and the remedy. If it is a
    read-only SQLite file, a private copy in the temporary folder is migrated instead, and `close` removes that copy.
    Writing then fails, and later changes of the file are not seen.

    `schema` is the PostgreSQL schema for everything that Sardonyx creates; it is created if need be. By default an
    existing store is found on the search path or in `sardonyx` or `public`, and a new one goes into `sardonyx`.
    `precheck` is called with the database's catalog before anything is written, and may raise.
    Raises `SettingsError`, and writes nothing, if an object of the user's has a name that the store needs.
    `notification_ids` is that of `BrokerSettings`, for all notifications that are published or read through it.
    `lookups` declares what filters may read with `sx:lookup`: by name, a `LookupSettings` or only its query.

    >>> from sardonyx import Broker, Document
    >>> with Store() as store:
    ...     _ = store.register_many([("big", "/order[@total > 100]"), ("books", "//book")])
    ...     broker = store.broker()
    ...     _ = store.publish([Document("m1", "<order total='250'/>")], broker)
    ...     [(found.document_id, found.subscription_id) for _, found in store.notifications()]
    [('m1', 'big')]
    """

    _caught_up = 0
    """Subscriptions that lost their delay up to this version have got the documents that waited."""
    _restricted: Mapping[str, str] = MappingProxyType({})
    """The result of `read_restricted` at that version."""

    def __init__(
        self,
        url: str | os.PathLike[str] | None = None,
        *,
        schema: str | None = None,
        precheck: Callable[[Catalog], object] | None = None,
        notification_ids: IdRule | None = None,
        lookups: Declared | None = None,
    ) -> None:
        self.lookups, self._losses = Lookups(), LossLog(is_on=True)
        self._with_lookups: StoredLookups | None = None
        self._has_stated_ids: Callable[[str | None], bool] = lambda _: False
        """Whether the documents of a stream give their ids themselves. The service sets it."""
        super().__init__(url, schema=schema, precheck=precheck, notification_ids=notification_ids)
        self._log_pages = LogPages(self)
        try:
            self.declare(lookups or {})
        except BaseException:
            self.close()
            raise

    def declare(self, lookups: Declared) -> None:
        """Replace the look-ups of this object; they are not stored. Raises `SettingsError`. Not thread-safe."""
        former, self.lookups = self.lookups, Lookups(lookups, self.engine.url.render_as_string(hide_password=False))
        self._with_lookups = None
        former.close()

    def close(self) -> None:
        """Close all connections, and remove a temporary store."""
        self.lookups.close()
        super().close()

    def __len__(self) -> int:
        """How many subscriptions there are."""
        return subscription_count(self)

    def register_many(
        self,
        subscriptions: Any,
        *,
        defaults: Defaults | None = None,
        delay: timedelta | None = None,
        delivery: Delivery | None = None,
        part_rows: int | None = None,
        judge: Callable[[], _core.Index] = lambda: QuietBroker().index,
        on_progress: Callable[[int], None] | None = None,
    ) -> RegisterReport:
        """Register subscriptions, all in one transaction, from everything that `Broker.register_many` takes.

        All are read and checked before the first is written, so that a slow source blocks no other writer. On SQLite
        others then wait for 30 s at most, which millions of subscriptions may exceed. With `part_rows`, they are
        written in batches of that size, one transaction each, and other writers can run in between.

        Those that the core refuses are in the report, and stop nothing: a former subscription of the same id stays.
        `judge` makes the index that refuses them, by default with the limits of the environment.
        `generation` is the new version.
        `delay` delays their notifications: `match_waiting` creates them in batches. Joins are refused with a delay.
        `delivery` holds their delivery options in the service. Raises `SettingsError` for a delay that is not positive,
        or longer than 36,500 days. A column such as `enabled` pauses and resumes subscriptions.

        A row of a file or folder keeps the stored value of each field that it lacks, and without `delivery`, the
        stored delivery options. Any other row replaces its subscription.

        >>> with Store() as store:
        ...     report = store.register_many([("1", "/a"), ("2", "/b[")])
        ...     len(store), [letter.subscription_id for letter in report.refused]
        (1, ['2'])
        """
        with self._updating_matching() as update:
            policy = RegistrationPolicy(judge, row_options=True, lookups=self.lookups, before_commit=update)
            batches = read_batches(self, subscriptions, defaults, keeps_delivery=delivery is None)
            report = Registration(self, policy, delivery, delay).run(batches, None, part_rows, on_progress)
        left_out = [warning for warning in report.warnings if type(warning) is LoggedWarning]
        doubtful = [warning for warning in report.warnings if not isinstance(warning, LoggedWarning)]
        self._losses.register_report(report, {"left_out": left_out, "doubtful": doubtful})
        return report

    def unregister(self, subscription_ids: GivenId | Iterable[GivenId]) -> list[str]:
        """Remove subscriptions, all in one transaction; returns the ids that were not there.

        An absence or a total that loses the last join that publishes to its stream gets a dead letter.

        >>> with Store() as store:
        ...     _ = store.register_many([("1", "/a")])
        ...     store.unregister(["1", "2"])
        ['2']
        """
        with self._updating_matching() as update:
            return unregister(self, checked_ids(subscription_ids), update)

    def _updating_matching(self) -> AbstractContextManager[Callable[[sa.Connection], None] | None]:
        """With in-database matching, the function that applies a change of subscriptions before it is committed."""
        if not is_matching_installed(self):
            return nullcontext()
        try:
            from sardonyx.relational.population import updating
        except MissingExtraError as error:
            logging.getLogger("sardonyx").warning("this change waits for sardonyx.relational.update, since %s", error)
            return nullcontext()
        return updating(self)

    @contextmanager
    def changes(self, since: int = 0) -> Iterator[Changes]:
        """The changes after a version, from one snapshot; apply `unregistered` before `registered`.

        >>> with Store() as store:
        ...     _ = store.register_many([("1", "/a"), ("2", "/b")])
        ...     version = store.version
        ...     _ = store.register_many([("3", "/c")])
        ...     _ = store.unregister("1")
        ...     with store.changes(version) as changes:
        ...         gone = [name for _, name in changes.unregistered]
        ...         gone, [table["query"].to_pylist() for table in changes.registered]
        (['1'], [['/c']])
        """
        with committed_changes(self, since) as changes:
            yield changes

    def broker(self, settings: BrokerSettings | None = None) -> Broker:
        """A new broker with the subscriptions as they are now; `SavedIndex` keeps one current. Refusals are logged."""
        broker = Broker(settings or BrokerSettings.from_environment(notification_ids=self.notification_ids.rule))
        with self.changes() as changes:
            load(broker, changes.registered)
        return broker

    def publish(self, documents: Iterable[Document | bytes | str], publisher: Publisher) -> PublishReport:
        """Match documents, and write them with their notifications and dead letters in one transaction.

        Those that are bytes or text alone get a new id, as in `Broker.publish_many`. The arrival of each, by default
        now, is stored as `received_at`; delayed matching uses it, and retention counts from it.

        A duplicate, by stream, id and payload, changes nothing and counts in `repetitions`. Other content under a
        stored id is a revision, whose id gets `#` and a hash. So is a document of another file with the same name. A
        document whose id or stream the store cannot hold is a dead letter of kind `invalid_field`.

        `publisher` should know the subscriptions as they are now: a `Matcher` does, and
        `SavedIndex.broker` after `refresh`. Those with look-ups are matched by the store itself. Areas and
        `once_per` need the service, so the match of a subscription with either is a dead letter. The log gets no
        notification of a subscription that has been removed from the store.

        Join state is in the broker, not in the store, and is not rolled back if writing fails. A new
        broker gets it from `Broker.restore_state`; publishing the documents again does not bring it back.
        """
        given: Sequence[Document] = arrived(payloads.published(documents))
        charset = charset_of(self.engine.dialect)
        if (repairer := getattr(publisher, "_repairer", None)) is not None and repairer.is_on:
            given = arrived(list(map(repairer.document, given)))  # store the same payloads that are matched
        # Matching comes first, so that no lock is held meanwhile. Joins must not meet a duplicate.
        with self.reading() as connection:
            version = version_of(connection)
            storable = [document for document in given if refusal(document, charset) is None]
            taken = stored(connection, storable)
            if revised := revisions_among(connection, storable, taken, self.notification_ids.rule == "with_stream"):
                given = arrived([revised.get(id(each), each) for each in given])
                storable = [revised.get(id(each), each) for each in storable]
                taken |= stored(connection, list(revised.values()))
            unseen = set(map(key, storable)) - taken
            is_behind = (
                version != self._caught_up
                and may_drain(connection, tables.waiting_document)
                and is_overtaken(connection, self._caught_up)
            )
            if version != self._caught_up:
                self._restricted = read_restricted(connection)
        if is_behind:
            notify_overtaken(self, getattr(publisher, "settings", None))
        self._caught_up = version
        matched = []
        with_lookups = self._lookup_matcher(getattr(publisher, "settings", None), version)
        for run in runs(given):
            new = [document for document in run if key(document) in unseen and refusal(document, charset) is None]
            unseen.difference_update(map(key, new))
            found = _Prematched(new, publisher, self.notification_ids, with_lookups)
            self._losses.unstored(withhold(found.matches, self._restricted))
            matched.append((run, found))
        notifications: list[Notification] = []
        letters: list[DeadLetter] = []
        repetitions = 0
        with self.writing(publishes=True) as connection:
            publishing = PublishTransaction(connection, PublishPolicy(), version)
            for run, found in matched:
                answers = publishing.publish(run, found.narrow)
                refused = [each.refused for each in answers if each.refused is not None]
                written, unstorable = storable_notifications(charset, found.matches.notifications)
                notifications += written
                letters += (*found.matches.letters, *unstorable, *refused)
                self._losses.unstored((*unstorable, *refused))
                repetitions += sum(each.is_duplicate for each in answers)
        letters.sort(key=lambda letter: letter.kind != "invalid_field")
        return PublishReport(tuple(notifications), tuple(letters), len(given), repetitions)

    def advance(self, time: datetime | timedelta, broker: Broker) -> PublishReport:
        """Call `Broker.advance`, and write the notifications and dead letters in one transaction.

        As in `publish`, the join state is in the broker, and is not rolled back if writing fails. Do not call it for
        the store of a running service, which lets time pass itself.
        """
        version = self.version
        matches = Matches.of(report := broker.advance(time))
        if matches.notifications or matches.letters:
            if with_lookups := self._lookup_matcher(broker.settings, version):
                with_lookups.add_to(matches, [], broker.notification_ids)
            with self.reading() as connection:
                self._losses.unstored(withhold(matches, read_restricted(connection)))
            with self.writing(publishes=True) as connection:
                PublishTransaction(connection, PublishPolicy(), version).advance(matches)
        written, unstorable = storable_notifications(charset_of(self.engine.dialect), matches.notifications)
        self._losses.unstored(unstorable)
        return PublishReport(tuple(written), (*matches.letters, *unstorable), 0, derived=report.derived)

    def _lookup_matcher(self, settings: BrokerSettings | None, version: int) -> StoredLookups:
        found = self._with_lookups
        if found is None or settings not in (None, found.broker.settings):
            found = self._with_lookups = StoredLookups(self, self.lookups, settings)
        if found.is_behind(version):
            found.refresh()
        return found

    def explain(
        self,
        subscription: Subscription | GivenId,
        document: Document | bytes | str,
        settings: BrokerSettings | None = None,
    ) -> Explanation:
        """As `Broker.explain` for one document, of a stored or unregistered subscription; it shows looked-up values.

        Raises `UnknownSubscriptionError`, `DocumentError`, and `SubscriptionError` for an invalid query.
        """
        if not isinstance(subscription, Subscription):
            subscription = checked_id(subscription)
            known = tables.subscription.c
            asked = sa.select(*(known[name] for name in FIELDS)).where(known.subscription_id == subscription)
            with self.reading() as connection:
                row = connection.execute(asked).mappings().first()
            if row is None:
                raise UnknownSubscriptionError("no such subscription is registered", subscription_id=subscription)
            subscription = Subscription(**{**row, "namespaces": json.loads(row["namespaces"] or "null")})
        given = document if isinstance(document, Document) else Document("document", document)
        return Alone(subscription, settings, self.lookups).explain(given)

    def notifications(self, after: int = 0, limit: int = 1000) -> list[tuple[int, Notification]]:
        """Up to `limit` notifications after the cursor `after`, each with its number, in ascending order.

        On PostgreSQL, the list ends before a number that an open transaction may still commit, so a cursor skips
        nothing.
        """
        columns = tables.notification.c
        fields = (
            columns.document,
            columns.document_id,
            columns.subscription_id,
            columns.result,
            columns.notification_id,
            columns.details,
        )
        with self._log_pages.read(sa.select(columns.number, *fields), after, limit) as (connection, rows):
            found = as_notifications(connection, self.notification_ids, rows)
        return [(row.number, each) for row, each in zip(rows, found, strict=True)]


class WritableStore(Store):
    """A store that never connects to a replica, whose outdated rows the service would take for lost commits.

    Nor does it take a temporary copy in place of a read-only SQLite file.
    """

    _purpose = "writing"


class _Prematched:
    """The matches of documents that were new before the transaction."""

    def __init__(
        self, documents: Sequence[Document], publisher: Publisher, ids: NotificationIds, with_lookups: LookupMatcher
    ) -> None:
        self._names = {document.document_id for document in documents}
        # The store matches the look-ups that a broker of its subscriptions would warn of.
        with getattr(publisher, "_without_warning_on_use", nullcontext)():
            self.matches = Matches.of(publisher.publish_many(documents))
        if with_lookups:
            self._add([*documents, *self.matches.derived], with_lookups, getattr(publisher, "notification_ids", ids))
        if ids.is_chosen:
            streams = {each.document_id: each.stream for each in (*documents, *self.matches.derived)}

            def by_rule(each: Notification) -> Notification:
                about = (each.document_id, each.subscription_id, streams.get(each.document_id))
                return replace(each, notification_id=ids.of_stored(each.notification_id, *about))

            self.matches.notifications = list(map(by_rule, self.matches.notifications))

    def _add(self, documents: Sequence[Document], matcher: LookupMatcher, ids: NotificationIds) -> None:
        """Add the notifications of filters with look-ups, in the order that `PublishReport` has."""
        found, places = matcher(documents), {each.document_id: at for at, each in enumerate(documents)}
        own = [each for document in documents for each in notifications_of(found, document, ids)]
        self.matches.extend(Matches(notifications=own, letters=found.letters))
        self.matches.notifications = sorted(
            self.matches.notifications,
            key=lambda each: (len(places), "") if each.documents else (places[each.document_id], each.subscription_id),
        )

    def narrow(self, new: Sequence[Document]) -> Matches:
        """Drop the documents that another process has stored since."""
        if lost := self._names.difference(document.document_id for document in new):
            self.matches.notifications = [each for each in self.matches.notifications if each.document_id not in lost]
            self.matches.letters = [each for each in self.matches.letters if each.document_id not in lost]
        return self.matches
