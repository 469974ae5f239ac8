"""`Owners`: the tenants of a store in memory, and whose a stored id is."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Generic, TypeVar

from sardonyx.errors import InvalidFieldError
from sardonyx.model import Document
from sardonyx.publishing.quotas import Quotas, within
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.tenants.bucket import Bucket
from sardonyx.publishing.tenants.strikes import Strikes
from sardonyx.settings import BrokerSettings
from sardonyx.store import Store
from sardonyx.store.matching import Select
from sardonyx.store.scope import EVERYTHING, NOTICES, Scope, Tenant, tenant_of
from sardonyx.store.tenants import Holdings

__all__ = ["Owner", "Owners"]


@dataclass(frozen=True, eq=False)
class Owner:
    """A tenant with its quotas, or the operator, who has none. A change of the tenant makes a new one."""

    settings: PublishingSettings
    scope: Scope
    quotas: Quotas | None

    @property
    def tenant_id(self) -> str | None:
        """None for the operator."""
        return None if self.scope.tenant is None else self.scope.tenant.tenant_id

    def budget(self, document_bytes: int = 0) -> BrokerSettings:
        """The settings that its subscriptions are matched with when they are alone."""
        broker = self.settings.broker
        return broker if self.quotas is None else within(broker, self.quotas, document_bytes)

    def charge(self, cpu_seconds: float) -> None:
        """Count CPU time that was spent for it. That limits requests, so only the service keeps count."""


_Owner_co = TypeVar("_Owner_co", bound=Owner, covariant=True)


class Owners(Generic[_Owner_co]):  # noqa: UP046 - a type parameter would be inferred as invariant
    """Any thread may read while one changes it."""

    def __init__(
        self, store: Store, settings: PublishingSettings, now: Callable[[], datetime],
        make: Callable[[Scope, Quotas | None, _Owner_co | None], _Owner_co],
    ) -> None:  # fmt: skip
        """`make` makes an owner, given the one that it replaces."""
        self.settings, self.now, self._make_owner = settings, now, make
        self.operator = make(EVERYTHING, None, None)
        self.strikes = Strikes(now)
        self.stored: dict[str, Bucket] = {}
        """By prefix, `notification_bytes_per_day` of a store with one writer; see `Meter`."""
        self.lowest_cost_limit = settings.quotas.cost_limit
        """Of all tenants since the start."""
        self._owners: dict[str, _Owner_co] = {}
        self.load(store)

    def load(self, store: Store) -> list[str]:
        """Take note of the stored tenants; returns the prefixes of those that differ from before."""
        stored = {each.tenant_id: each for each in Holdings(store).tenants()}
        known = {name: owner.scope.tenant for name, owner in self._owners.items()}
        changed = [name for name in stored | known if stored.get(name) != known.get(name)]
        for name in changed:
            if name in stored:
                self.adopt(stored[name])
            else:
                self.forget(name)
        return [Scope(Tenant(name)).prefix for name in changed]

    def __len__(self) -> int:
        return len(self._owners)

    def __iter__(self) -> Iterator[str]:
        """Their names, sorted."""
        return iter(sorted(self._owners.copy()))

    def get(self, tenant_id: str | None) -> _Owner_co | None:
        """A tenant; for None the operator."""
        return self.operator if tenant_id is None else self._owners.get(tenant_id)

    def owner_of(self, stored_id: str | None) -> _Owner_co:
        """Whom a stored subscription, endpoint or stream belongs to."""
        if not stored_id or stored_id[0] != "@":
            return self.operator
        return self.get(tenant_of(stored_id)) or self.operator

    def require_open(self, stream: str | None) -> None:
        """Raise `InvalidFieldError` for a stream of notices, be it the operator's or a tenant's."""
        if stream == NOTICES or self.owner_of(stream).tenant_id is not None:
            raise InvalidFieldError(f"only the service publishes to the stream {stream!r}; choose another name")

    def budget(self, stored_id: str, document_bytes: int) -> BrokerSettings:
        """`Owner.budget` of a subscription's owner."""
        return self.owner_of(stored_id).budget(document_bytes)

    def confined(self, select: Select) -> Select:
        """A selection that keeps a tenant's notices from subscriptions of the operator that name no stream."""

        def own(document: Document, matched: Sequence[str]) -> Sequence[str]:
            prefix = self.owner_of(document.stream).scope.prefix
            return select(document, [name for name in matched if name.startswith(prefix)] if prefix else matched)

        return own if self._owners else select

    def adopt(self, tenant: Tenant) -> None:
        """Take note of a tenant that was stored."""
        scope, quotas = Scope(tenant), self.settings.quotas_of(tenant)
        self.lowest_cost_limit = min(self.lowest_cost_limit, quotas.cost_limit)
        self._owners[tenant.tenant_id] = self._make_owner(scope, quotas, self._owners.get(tenant.tenant_id))
        self.stored.pop(scope.prefix, None)

    def forget(self, tenant_id: str) -> None:
        """Take note that a tenant was removed."""
        self.stored.pop(self._owners.pop(tenant_id).scope.prefix, None)
