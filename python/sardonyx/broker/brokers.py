"""`Broker`, its kinds for the runners of Sardonyx, and the ways to make one."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, ClassVar, NoReturn, Self, Unpack
from warnings import warn

lazy import pyarrow as pa

from sardonyx import _core, model
from sardonyx.broker.matching import BrokerMatching
from sardonyx.broker.options import BrokerOptions, configured, schema_of
from sardonyx.broker.publishing import BrokerPublishing
from sardonyx.broker.registration import BrokerRegistration
from sardonyx.broker.saving import BrokerSaving
from sardonyx.errors import DocumentError, IndexFormatError, SubscriptionError
from sardonyx.inputs import payloads
from sardonyx.inputs.payloads import GivenDocument
from sardonyx.joins.file_times import MODIFICATION_TIME
from sardonyx.joins.reception import dated
from sardonyx.joins.restarts import saved_join_count
from sardonyx.joins.state_file import last_save
from sardonyx.losses import NO_LOG
from sardonyx.model import DeadLetter, GivenId, GivenNamespaces, Language, Subscription
from sardonyx.registering import Refuses
from sardonyx.reports import RegisterReport
from sardonyx.setting_values import MatcherName
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.arrays import array_of
from sardonyx.system.durations import GivenDuration
lazy from sardonyx.broker.files import configured_as_saved, state_file
lazy from sardonyx.explanation import Explanation
lazy from sardonyx.joins.extraction import Extractor
lazy from sardonyx.settings import BrokerSettings, checked
lazy from sardonyx.subscriptions import unreadable
lazy from sardonyx.subscriptions.logged import issue_warnings
lazy from sardonyx.subscriptions.saved import require_index, split_sources
lazy from sardonyx.subscriptions.sources import batches_of
lazy from sardonyx.system.locations import local_path

__all__ = ["Broker", "CheckingBroker", "LoadingBroker", "QuietBroker", "check", "load_index", "open_broker"]

_SHOWN_DEADLINES = 10
"""How many open deadlines an explanation lists."""


if TYPE_CHECKING:
    from builtins import classmethod as constructor
else:

    class constructor(classmethod):  # noqa: N801
        """A class method that makes a broker. Called on an instance, it warns that this instance stays as it is."""

        def __get__(self, broker: Broker | None, owner: type[Broker] | None = None) -> Callable[..., Broker]:
            method = super().__get__(broker, owner)

            @functools.wraps(method)
            def warn_and_call(*args: Any, **given: Any) -> Broker:
                broker._losses.mistake("on_instance", method.__name__, method.__name__)
                return method(*args, **given)

            return method if broker is None else warn_and_call


class Broker(BrokerRegistration, BrokerMatching, BrokerPublishing, BrokerSaving):
    """Holds subscriptions in memory, and finds those that a document satisfies.

    Add subscriptions with `register`, `register_many` or `Broker.open`. `match` returns the ids of those that a
    document satisfies. `publish` returns notifications and also runs joins, whose deadlines `advance` fires.
    `explain` says why a subscription does or does not match. An id may be an integer, and comes back as a string.

    A document is bytes, a string with its text, a `Path`, an open file, an element of lxml or ElementTree, or a
    `Document`, which adds an id, a stream and a timestamp. The id of a file is its path.

    - `namespaces` binds prefixes for every query that is registered here. A subscription's own prefixes override them.
    - `ignore_namespaces` makes all these queries compare local names only.
    - `json` accepts JSON too, as text or as a dict. Its root element is `/json`.
    - `hits` adds the terms that `sx:search` has found to each notification, and to each row of matches.
    - `lateness`, such as `"5 min"`, is how far the timestamps of documents may be out of order for joins.
    - `timestamp`, such as `"/*/@at"`, is the XPath of the event time in documents that have no timestamp, for joins.
      Documents without a time arrive now, but a file does not: publishing raises `SettingsError` if a join reads it.
      For files that state no time, give `"modificationTime"`, or `"fileOrder"` to let them arrive one after another.
    - `time_zone`, such as `"Europe/Berlin"`, is the zone of all times that state none, also of given ones.
    - `settings` has all other settings; without it, they come from the environment.

    Reports list what a call has lost, such as refused subscriptions and unreadable documents. The first loss of each
    kind is also a warning of the logger `sardonyx`.

    All methods are thread-safe, and matching never waits for registration. For other processes, use `save` and `load`.
    Raises `SettingsError` for a wrong value, and `TypeError` if `settings` is not a `BrokerSettings`.

    >>> broker = Broker()
    >>> broker.register("big-orders", "/order[@total > 100]")
    >>> broker.register("books", "//item[@kind = 'book']")
    >>> broker.match("<order total='250'><item kind='book'/></order>")
    ['big-orders', 'books']
    >>> broker.match("<order total='20'><item kind='pen'/></order>")
    []
    >>> len(broker), "books" in broker, list(broker)
    (2, True, ['big-orders', 'books'])
    """

    def __init__(
        self,
        settings: BrokerSettings | None = None,
        matcher: MatcherName | None = None,
        *,
        namespaces: GivenNamespaces | None = None,
        ignore_namespaces: bool = False,
        json: bool = False,
        hits: bool = False,
        lateness: GivenDuration | None = None,
        timestamp: str | None = None,
        time_zone: str | None = None,
    ) -> None:
        """Make an empty broker."""
        values, naming, declared_time, file_time = configured(
            settings,
            namespaces=namespaces,
            ignore_namespaces=ignore_namespaces,
            json=json,
            hits=hits,
            lateness=lateness,
            timestamp=timestamp,
            time_zone=time_zone,
        )
        limits = values.limits
        index = _core.Index(
            limits.for_core(), limits.cost_limit, values.xpush.for_core(), values.strategy, schema_of(values)
        )
        self._adopt(index, values, matcher, naming, declared_time, file_time)

    @constructor
    def open(cls, *sources: Any, settings: BrokerSettings | None = None, **options: Unpack[BrokerOptions]) -> Broker:
        """Make a broker from any number of the sources that `register_many` takes, and at most one saved index.

        docs/reference/subscriptions.md describes the formats. The saved index is read first, so others may replace its
        subscriptions. Those that cannot be registered are in `refused`; a Python warning names them, and files that
        were left out. Raises `SubscriptionFileError` or `IndexFormatError` for an unreadable file. `options` are the
        keywords of `Broker`. An index gives its settings of time as in `load`, but joins start with an empty state.

        >>> import pathlib, tempfile
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     file = pathlib.Path(folder, "queries.txt")
        ...     _ = file.write_text("/order\\n//item\\n")
        ...     Broker.open(file).match("<order/>")
        ['1']
        """
        broker, report = open_broker(sources, settings, **options)
        broker._refused = report.refused
        issue_warnings(report.warnings)
        if refused := report.refused:
            warn(f"refused subscriptions: {len(refused):,}, all in Broker.refused; {refused[0]}", stacklevel=2)
        return broker

    @constructor
    def load(
        cls,
        path: str | os.PathLike[str],
        settings: BrokerSettings | None = None,
        verify: bool = True,
        *,
        mapped: bool = False,
        **options: Unpack[BrokerOptions],
    ) -> Self:
        """Make a broker with the index and the join state that `save` wrote.

        The file is read into memory. With `mapped`, the filters are used in their file, so that processes share them.
        Replace that file only by `save` or by renaming: writing into it, as `cp` does, kills those processes.

        With `verify`, the hash of the whole file is checked first. If the settings have no `dtd`, the index keeps the
        one that it was saved with. Files of earlier releases open too, and are never changed; one in an older format is
        recompiled in memory. Query limits apply to later registrations only. Raises `IndexFormatError` if the file is
        not an index, is truncated, damaged or from a newer release, or cannot be opened.

        `options` are the keywords of `Broker`. The saved settings of time apply unless `options` or `settings` state
        others; no other setting is saved. The saved queries keep their namespaces.

        The join state is restored as by `restore_state`, if its file is beside the index and shares a join with it.
        `open` leaves it out.
        """
        broker = cls._of_index(path, settings, verify, mapped=mapped, **options)
        if not cls._serves_runner and broker._index.joins:
            state = state_file(local_path(path, "the index file"))
            try:
                saved = state.read_bytes()
                dropped, _ = broker._restore(state, saved)
                if dropped and dropped == saved_join_count(broker._joins, last_save(saved).state):
                    # The watermarks of another index would make the documents of this one late.
                    return cls._of_index(path, settings, verify, mapped=mapped, **options)
            except FileNotFoundError:
                pass
            except PermissionError:
                warn(f"state file '{state}': only its owner may read it, so joins start empty", stacklevel=2)
            except IndexFormatError as error:
                raise IndexFormatError(f"{error.message}; to start without it, use Broker.open") from None
        return broker

    @classmethod
    def _of_index(
        cls,
        path: str | os.PathLike[str],
        settings: BrokerSettings | None,
        verify: bool,
        *,
        mapped: bool,
        **options: Unpack[BrokerOptions],
    ) -> Self:
        settings = checked(configured(settings, json=options.get("json", False)).settings)
        limits = settings.limits
        broker = cls.__new__(cls)
        index = _core.Index.load(
            os.fspath(local_path(path, "the index file")),
            verify,
            limits.cost_limit,
            limits.for_core(),
            settings.xpush.for_core(),
            settings.strategy,
            schema_of(settings),
            mapped=mapped,
        )
        values, naming, declared_time, file_time = configured_as_saved(index.time_settings, settings, **options)
        broker._adopt(index, values, None, naming, declared_time, file_time)
        return broker

    def explain(
        self,
        subscription: Subscription | GivenId,
        document: GivenDocument | None = None,
        *others: GivenDocument,
    ) -> Explanation:
        """Explain why a document does or does not satisfy a subscription; `print` the result.

        `subscription` is an id, or a `Subscription` that need not be registered. A join needs one document for each
        block, in their order; a document without any time counts as one second after the one before. The
        block right of `NOT FOLLOWED BY` needs none. Further documents are possible partners of `NEXT` and `NOT FOLLOWED
        BY`, or members of a total. Only the given documents are judged, but the result also lists the deadlines that
        are open in this broker; for those alone, give a join no document.

        Raises `UnknownSubscriptionError`, `DocumentError`, and for an unregistered one `SubscriptionError`.

        >>> broker = Broker()
        >>> broker.register("big", "/order[@total > 100]")
        >>> broker.explain("big", "<order total='20'/>").matched
        False
        >>> broker.explain(Subscription("trial", "/order/item"), "<order><item/></order>").matched
        True
        """
        if isinstance(subscription, Subscription):
            drafts = QuietBroker(self.settings, self._matcher)
            drafts._adopt(
                drafts._index, self._settings, self._matcher, self._naming, self._declared_time, self._file_time
            )
            drafts.register(subscription)
            return drafts.explain(subscription.subscription_id, document, *others)
        subscription = model.checked_id(subscription)
        known = self[subscription]
        unindexed = tuple(reason for *_, reason in self._index.unindexed(array_of([subscription], pa.string())))
        if known.language == "xscl":
            given = [] if document is None else list(map(self._checked, (document, *others)))
            if self._file_time == MODIFICATION_TIME and document is not None:
                given = list(map(self._file_times.with_modification_time, given, (document, *others), strict=False))
            if self._declared_time is not None or self._settings.joins.timestamps or self._settings.joins.time_zone:
                limits = self._settings.limits
                given = Extractor(self._joins.settings | {"cost_limit": limits.cost_limit}).stamped(given, limits)
            joined = self._index.explain_join(subscription, dated(given))
            hints = unreadable.hints(self._index, subscription, given)
            pending = self._joins.pending(subscription, _SHOWN_DEADLINES)
            return Explanation.of_join(known, joined, hints + unindexed)._with_pending(*pending)
        if others or document is None:
            count = len(others) + (document is not None)
            raise TypeError(f"subscription {subscription!r} is not a join, so it needs one document, not {count}")
        document = payloads.converted(document, self._settings.limits)
        payload, stream, _, arrival = payloads.single(document)
        try:
            if known.language == "xquery":
                said = self._index.explain_transformation(subscription, payload, stream, arrival)
                return Explanation.of_transformation(known, stream, said, payload, unindexed)
            filtered = self._index.explain(subscription, payload, stream, arrival)
            hints = unreadable.hints(self._index, subscription, [document])
            return Explanation.of_filter(known, stream, filtered, payload, hints + unindexed)
        except DocumentError as error:
            return self.explain(subscription, self._repaired(document, error))

    def stats(self) -> dict[str, int]:
        """Counters and sizes of the index; docs/internals/how-it-works.md describes each of them.

        Names that end in `_bytes` are sizes. `index_bytes` is the index of filters: `mapped_bytes` in files and
        `heap_bytes` in the memory of this process, or the sum of all `part_..._bytes`. `tombstone_bytes` and
        `cache_bytes` come on top, and so do the estimates `compiled_transformation_bytes` and `compiled_join_bytes`.
        The others are counters, such as `subscriptions`, `rows` and `segments`, and those of the matcher `xpush` and of
        joins (docs/internals/joins.md).

        >>> broker = Broker()
        >>> broker.register("1", "/a[@b = 'c']")
        >>> stats = broker.stats()
        >>> parts = sum(size for name, size in stats.items() if name.startswith("part_"))
        >>> parts == stats["index_bytes"] == stats["heap_bytes"] + stats["mapped_bytes"]
        True
        """
        return {**self._index.stats(), **self._joins.stats()}

    @property
    def settings(self) -> BrokerSettings:
        """The settings of this broker."""
        self._settings = settings = checked(self._settings)
        return settings

    @property
    def repairs(self) -> dict[str, int]:
        """By kind of repair, how many documents have needed it under `Limits.repair`. The counts are logged too.

        >>> broker = Broker(BrokerSettings(limits={"repair": True}))
        >>> broker.match("<name>Q&A</name>"), broker.repairs
        ([], {'bare_ampersand': 1})
        """
        return dict(self._repairer.tally.kinds)

    @property
    def refused(self) -> tuple[DeadLetter, ...]:
        """The subscriptions that `open` could not register, each with its file, line and the reason."""
        return self._refused

    def __repr__(self) -> str:
        """Size, generation and matcher."""
        return f"<Broker: {len(self)} subscriptions, generation {self.generation}, matcher {self._matcher}>"

    def __reduce__(self) -> NoReturn:
        """Refuse to be pickled, and name the remedy."""
        raise TypeError(
            "a Broker cannot be pickled. To use it in other processes, call broker.save(path) once, and "
            "Broker.load(path) in each process"
        )

    def __copy__(self) -> Self:
        """Another object with the same subscriptions and state; `copy` would otherwise use `__reduce__`."""
        other = object.__new__(type(self))
        vars(other).update(vars(self))
        return other


class QuietBroker(Broker):
    """A broker that logs no losses, for the runners of Sardonyx: each of them reports losses in its own way.

    It accepts every valid query, since those that it gets were accepted before, are drafts, or are Sardonyx's own.
    """

    _logs_losses = False
    _serves_runner = True
    _refuses: ClassVar[Refuses] = None
    _refuses_in_bulk: ClassVar[Refuses] = None


class LoadingBroker(QuietBroker):
    """The quiet broker for a user's files and tables."""

    _refuses_in_bulk = "useless"


class CheckingBroker(QuietBroker):
    """The quiet broker that refuses, also in bulk, all that `Broker.register` does."""

    _refuses = "wrong"
    _refuses_in_bulk = "wrong"


def check(
    query: str,
    *,
    language: Language = "xpath",
    namespaces: GivenNamespaces | None = None,
    stream: str | None = None,
    ignore_namespaces: bool = False,
    notify_empty: bool = False,
) -> None:
    """Check a query without registering it: raise the `SubscriptionError` that `register` would raise.

    A doubtful query also gets the `UserWarning` that `register` would give. The keywords are the fields of
    `Subscription`.

    >>> check("/order[@total > 100]")
    >>> check("/order[@total >")
    Traceback (most recent call last):
        ...
    sardonyx.errors.QuerySyntaxError: ...
    """
    try:
        CheckingBroker().register(
            Subscription("query", query, language, namespaces, stream, ignore_namespaces, notify_empty)
        )
    except SubscriptionError as error:
        error.subscription_id = None
        raise


def load_index(
    path: str | os.PathLike[str],
    settings: BrokerSettings | None = None,
    *,
    kind: type[Broker] = Broker,
    mapped: bool = False,
    **options: Unpack[BrokerOptions],
) -> Broker:
    """`Broker.load` without the join state; the error for another kind of file lists the known formats."""
    require_index(path)
    return kind._of_index(path, settings, True, mapped=mapped, **options)


def open_broker(
    sources: Any,
    settings: BrokerSettings | None = None,
    *,
    defaults: Defaults | None = None,
    on_progress: Callable[[int], None] | None = None,
    kind: type[Broker] = Broker,
    **options: Unpack[BrokerOptions],
) -> tuple[Broker, RegisterReport]:
    """A broker with the subscriptions of files, folders, Arrow tables or a saved index, and what was refused.

    `sources` is a path or an iterable of sources for `register_many`. At most one may be a saved index; its
    subscriptions come first, and others may replace them. The caller tells the user of the losses in the report. Raises
    `SubscriptionFileError` and `IndexFormatError`.

    >>> import pathlib, tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     file = pathlib.Path(folder, "queries.txt")
    ...     _ = file.write_text("/a\\n/b[\\n")
    ...     broker, report = open_broker(file)
    >>> list(broker), report.registered, report.refused[0].subscription_id
    (['1'], 1, '2')
    """
    index, others = split_sources(sources)
    broker = kind(settings, **options) if index is None else load_index(index, settings, kind=kind, **options)
    batches = (batch for source in others for batch in batches_of(source, defaults, broker._settings.register_rows))
    saved = len(broker)
    progress = None if on_progress is None else (lambda done: on_progress(saved + done))
    report = broker._register_many(batches, None, progress, stored=False, keep_state=True, losses=NO_LOG)
    registered = saved + report.registered
    warnings = report.warnings
    if index is not None and not report.switched_off and (overridden := registered - len(broker)):
        warnings += (f"{index}: {overridden:,} of its {saved:,} subscriptions are replaced by others of the same id",)
    return broker, replace(report, registered=registered, warnings=warnings)
