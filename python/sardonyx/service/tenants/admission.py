"""What a tenant may register. It is checked under the store's lock, whoever registers, one by one or in bulk."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, reduce
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import InvalidFieldError, QuotaError, SardonyxError, SettingsError, from_core
from sardonyx.model import Subscription
from sardonyx.publishing.quotas import Quotas, exceeded
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.tenants.sizes import is_too_large, subscription_bytes, too_large, too_much
from sardonyx.store.documents import is_storable
from sardonyx.store.once import DEFAULT_SECONDS
from sardonyx.store.scope import NOTICES, Scope, prefix_in, tenant_of
from sardonyx.store.sizes import size_of
from sardonyx.store.tenants import ENDPOINT_COLUMNS, WEIGHTS, Holdings
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["EndpointRoom", "Extent", "Screen", "extent_of", "measure", "refusals", "stream_refusal"]

_UNNAMED = "\0"
"""Stands for the stream of a block that names none."""
_Refusals = Iterator[tuple[int, SardonyxError]]


class Extent(NamedTuple):
    """What a join reads, keeps and publishes."""

    reads: Sequence[str]
    window_seconds: float
    publishes: str | None


def extent_of(broker: Broker, subscription_id: str) -> Extent | None:
    """The extent of one of a broker's joins; None for any other id."""
    found = broker.index.join_extent(subscription_id)
    if found is None:
        return None
    reads, window_us = found
    window = float("inf") if window_us is None else window_us / 1e6
    return Extent(reads, window, broker.index.published_stream(subscription_id))


def stream_refusal(scope: Scope, stream: str | None) -> InvalidFieldError:
    """The error for a stream that a tenant does not have, whether or not it exists."""
    assert scope.tenant is not None
    own = ", ".join(map(repr, (*scope.tenant.streams, NOTICES)))
    cause = "a stream must be named" if stream in (None, _UNNAMED) else f"you have no stream {stream!r}"
    return InvalidFieldError(f"{cause}; yours are {own}, and those that your joins PUBLISH")


def refusals(settings: ServiceSettings, caller: Scope, holdings: Holdings, table: pa.Table) -> _Refusals:
    """The rows that may not be registered, which have their stored ids. Raises `SettingsError` for a removed caller."""
    if caller.hides_tenants:
        yield from _naming_tenants(table)
        return
    by_prefix: dict[str, dict[int, dict[str, Any]]] = {}
    for number, row in _prefixed_rows(table):
        by_prefix.setdefault(prefix_in(row["subscription_id"]), {})[number] = row
    names = list(filter(None, map(tenant_of, by_prefix)))
    scopes = {scope.prefix: scope for scope in map(Scope, holdings.tenants(names) if names else ())}
    if by_prefix and caller.tenant is not None and caller.prefix not in scopes:
        raise SettingsError("the tenant has been removed")
    for prefix, own in by_prefix.items():
        for number, row in list(own.items()):
            if row["endpoint"] and prefix_in(row["endpoint"]) != (prefix if prefix in scopes else ""):
                del own[number]
                yield number, InvalidFieldError("a subscription and its endpoint must belong to the same tenant")
        if prefix in scopes:
            yield from _Admission(settings, scopes[prefix], holdings).refusals(own)


def _naming_tenants(table: pa.Table) -> _Refusals:
    """The rows with the id, the endpoint or the stream of a tenant."""
    names = (pc.match_like(table[name], "@%:%") for name in ("subscription_id", "endpoint", "stream"))
    for number in pc.indices_nonzero(reduce(pc.or_kleene, names).combine_chunks()).to_pylist():
        yield number, InvalidFieldError("names such as @TENANT:NAME need an API key with the scope admin")


def _prefixed_rows(table: pa.Table) -> Iterator[tuple[int, dict[str, Any]]]:
    """The rows that may concern a tenant, with their numbers."""
    is_prefixed = pc.or_kleene(*(pc.starts_with(table[name], "@") for name in ("subscription_id", "endpoint")))
    if not len(numbers := pc.indices_nonzero(is_prefixed.combine_chunks())):
        return iter(())
    rows = (
        table.select([*FIELDS, "endpoint", "delay_seconds", "area", "once_per", "once_per_seconds"])
        .take(numbers)
        .to_pylist()
    )
    return zip(numbers.to_pylist(), rows, strict=True)


def measure(table: pa.Table) -> dict[str, int]:
    """By stored id, what the rows of tenants count against `quotas.subscription_bytes`."""
    return {row["subscription_id"]: subscription_bytes(row) for _, row in _prefixed_rows(table)}


class Screen:
    """Refuses what cannot fit into a tenant's quota before it is compiled. For one registration, or one draft."""

    def __init__(self, holdings: Holdings, scope: Scope, quotas: Quotas) -> None:
        self._holdings, self._scope, self._quotas = holdings, scope, quotas
        self._total = 0

    def __call__(self, table: pa.Table) -> _Refusals:
        """The refused rows of the next batch, which has ids as the tenant writes them."""
        for number, row in enumerate(table.select(list(WEIGHTS)).to_pylist()):
            if (error := self.refusal(row)) is not None:
                yield number, error

    def refusal(self, row: Mapping[str, Any]) -> QuotaError | None:
        """Why a further subscription cannot fit, if it cannot. What is stored already always fits."""
        size = subscription_bytes(row)
        if is_too_large(size, self._quotas) and size > self._stored_size(row["subscription_id"] or ""):
            return too_large(size, self._quotas)
        if self._total + size > self._quotas.subscription_bytes and self._total + size > self._former_total:
            return too_much(self._total + size, self._quotas)
        self._total += size
        return None

    def _stored_size(self, name: str) -> int:
        names = [self._scope.stored(name)] if is_storable(name) else []
        return sum(map(subscription_bytes, self._holdings.weighed(names)))

    @cached_property
    def _former_total(self) -> int:
        """Room for a tenant beyond its quota to import its own export; sizes of earlier releases are too low."""
        size = self._holdings.size(self._scope.prefix)
        return 2 * size if size > self._quotas.subscription_bytes else 0


class EndpointRoom:
    """What a tenant's quotas leave for endpoints, less those that are about to be written."""

    def __init__(self, holdings: Holdings, quotas: Quotas, prefix: str) -> None:
        self._holdings, self._quotas, self._prefix = holdings, quotas, prefix
        self._added = self._grown = 0

    def require_one_more(self) -> None:
        """Raise `QuotaError` unless the tenant may have a further endpoint."""
        if self._count + self._added >= self._quotas.endpoints:
            raise exceeded("endpoints", self._quotas.endpoints, "too many endpoints")

    def take(self, columns: Mapping[str, Any], row: Any) -> None:
        """Count the columns that an endpoint gets; its `row` is None if it is new. Raises `QuotaError`."""
        names = columns.keys() & ENDPOINT_COLUMNS
        growth = sum(size_of(columns[name]) - size_of(row and getattr(row, name)) for name in names)
        if growth > 0 and (total := self._size + self._grown + growth) > self._quotas.subscription_bytes:
            raise too_much(total, self._quotas)
        self._added, self._grown = self._added + (row is None), self._grown + growth

    @cached_property
    def _count(self) -> int:
        return self._holdings.endpoints(self._prefix)

    @cached_property
    def _size(self) -> int:
        return self._holdings.size(self._prefix)


class _Admission:
    """The checks for the rows of one tenant."""

    def __init__(self, settings: ServiceSettings, scope: Scope, holdings: Holdings) -> None:
        assert scope.tenant is not None
        self._scope, self._shared, self._holdings = scope, scope.tenant.streams, holdings
        self._quotas, self._settings = settings.quotas_of(scope.tenant), settings.broker

    def refusals(self, rows: dict[int, dict[str, Any]]) -> _Refusals:
        errors = dict(self._over_quota(rows)) | dict(self._delays(rows)) | dict(self._windows(rows))
        errors |= self._too_large({number: row for number, row in rows.items() if number not in errors})
        rows = {number: row for number, row in rows.items() if number not in errors}
        plain = (*self._shared, self._scope.prefix + NOTICES)
        isolated = {at: row for at, row in rows.items() if row["language"] == "xscl" or row["stream"] not in plain}
        if isolated:
            errors |= self._check_isolated(isolated, {row["subscription_id"] for row in rows.values()})
        yield from errors.items()

    def _over_quota(self, rows: dict[int, dict[str, Any]]) -> _Refusals:
        limit = self._quotas.subscriptions
        room = limit - self._holdings.subscriptions(self._scope.prefix)
        if len(rows) > room:
            known = self._holdings.existing([row["subscription_id"] for row in rows.values()])
            new = [number for number, row in rows.items() if row["subscription_id"] not in known]
            for number in new[max(room, 0) :]:
                yield number, exceeded("subscriptions", limit, "too many subscriptions")

    def _too_large(self, rows: dict[int, dict[str, Any]]) -> _Refusals:
        """A subscription that does not grow is never refused, also where the tenant is beyond its quota."""
        quotas, total = self._quotas, self._holdings.size(self._scope.prefix)
        sizes = {number: subscription_bytes(row) for number, row in rows.items()}
        if total + sum(sizes.values()) <= quotas.subscription_bytes and not is_too_large(
            max(sizes.values(), default=0), quotas
        ):
            return
        stored = self._holdings.weighed([row["subscription_id"] for row in rows.values()])
        former = {row["subscription_id"]: subscription_bytes(row) for row in stored}
        for number, size in sizes.items():
            growth = size - former.get(rows[number]["subscription_id"], 0)
            if growth > 0 and is_too_large(size, quotas):
                yield number, too_large(size, quotas)
            elif growth > 0 and total + growth > quotas.subscription_bytes:
                yield number, too_much(total + growth, quotas)
            else:
                total += growth

    def _windows(self, rows: dict[int, dict[str, Any]]) -> _Refusals:
        longest = self._quotas.once_per_seconds
        for number, row in rows.items():
            if row["once_per"] is not None and (seconds := row["once_per_seconds"] or DEFAULT_SECONDS) > longest:
                yield number, exceeded("once_per_seconds", longest, f"keys would be kept for {seconds:,.0f} seconds")

    def _delays(self, rows: dict[int, dict[str, Any]]) -> _Refusals:
        delays = {number: row["delay_seconds"] for number, row in rows.items() if row["delay_seconds"] is not None}
        longest, most = self._quotas.delay_seconds, self._quotas.subscriptions
        count, size = self._holdings.replaced(self._scope.prefix) if delays else (0, 0)
        cause = "too many replaced subscriptions still have delayed notifications"
        for number, seconds in delays.items():
            if seconds > longest:
                yield number, exceeded("delay_seconds", longest, "the delay is too long")
            elif count > most:
                yield number, exceeded("subscriptions", most, cause)
            elif size > self._quotas.subscription_bytes:
                yield number, exceeded("subscription_bytes", self._quotas.subscription_bytes, cause)

    def _check_isolated(self, rows: dict[int, dict[str, Any]], replaced: set[str]) -> dict[int, SardonyxError]:
        """Joins, and readers of streams that only a join can feed."""
        judge, most = QuietBroker(self._settings), self._quotas.joins
        stored = [each.subscription for each in self._holdings.isolated(self._scope.prefix)]
        known = {each.subscription_id for each in stored}
        new = [number for number, row in rows.items() if row["subscription_id"] not in known]
        errors: dict[int, SardonyxError] = {
            number: exceeded("joins", most, "too many joins") for number in new[max(most - len(known), 0) :]
        }
        kept = [each for each in stored if each.language == "xscl" and each.subscription_id not in replaced]
        judge.register_many([self._shown(each) for each in kept], stored=True)
        joins = {number: row for number, row in rows.items() if row["language"] == "xscl" and number not in errors}
        for number, row in joins.items():
            fields = {name: row[name] for name in FIELDS} | {"stream": self._scope.shown(row["stream"] or _UNNAMED)}
            for _, _, refused in judge.index.register(pa.Table.from_pylist([fields], tabular.SCHEMA)):
                errors[number] = from_core(refused["kind"], refused)
        extents = {name: extent for name in judge if (extent := extent_of(judge, name))}
        derived = {each.publishes for each in extents.values()} - {None, NOTICES}
        for number, row in rows.items():
            if number not in errors and (error := self._refusal(row, extents.get(row["subscription_id"]), derived)):
                errors[number] = error
        return errors

    def _shown(self, join: Subscription) -> Subscription:
        return replace(join, stream=self._scope.shown(join.stream or _UNNAMED))

    def _refusal(self, row: dict[str, Any], join: Extent | None, derived: set[str | None]) -> SardonyxError | None:
        stream = row["stream"] and self._scope.shown(row["stream"])
        if stream is not None and row["stream"] != self._scope.stored_stream(stream):
            return stream_refusal(self._scope, stream)
        for each in [stream] if join is None else join.reads:
            if each == NOTICES:
                return InvalidFieldError(f"a tenant's join cannot read the stream {NOTICES!r}")
            if each not in self._shared and each not in derived:
                return stream_refusal(self._scope, each)
        if join is None:
            has_delay = row["delay_seconds"] is not None
            return InvalidFieldError("a subscription to a derived stream cannot have a delay") if has_delay else None
        if join.publishes in self._shared:
            return InvalidFieldError(f"PUBLISH {join.publishes} names a shared stream; choose a name of your own")
        longest = self._quotas.join_window_seconds
        if longest is not None and join.window_seconds > longest:
            window = "INF" if join.window_seconds == float("inf") else f"{join.window_seconds:,.0f} s"
            return exceeded("join_window_seconds", longest, f"the window {window} is too long")
        return None
