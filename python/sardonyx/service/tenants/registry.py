"""`Tenants`: the tenants of a service in memory, and whose a stored id is."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from sardonyx.errors import InvalidFieldError
from sardonyx.model import Document
from sardonyx.service.clock import Clock
from sardonyx.service.quotas import Quotas, within
from sardonyx.service.settings import RequestLimits, ServiceSettings
from sardonyx.service.tenants.buffers import Buffers
from sardonyx.service.tenants.strikes import Strikes
from sardonyx.service.tenants.throttle import Throttle
from sardonyx.settings import BrokerSettings
from sardonyx.store import Store
from sardonyx.store.matching import Select
from sardonyx.store.scope import EVERYTHING, NOTICES, Scope, Tenant, tenant_of
from sardonyx.store.tenants import Holdings

__all__ = ["Owner", "Tenants"]

_IMPORT_ROW_BYTES = 2048
_BODY_BYTES = 2**20
"""A tenant's JSON or form body: larger ones would let it fill `limits.buffered_bytes`."""


@dataclass(frozen=True, eq=False)
class Owner:
    """A tenant with its quotas, or the operator, who has none. A change of the tenant makes a new one."""

    settings: ServiceSettings
    scope: Scope = EVERYTHING
    quotas: Quotas | None = None
    throttle: Throttle | None = None

    @property
    def tenant_id(self) -> str | None:
        """None for the operator."""
        return None if self.scope.tenant is None else self.scope.tenant.tenant_id

    @cached_property
    def limits(self) -> RequestLimits:
        """The limits on its requests; a tenant's imports are no larger than its quota needs."""
        return self.settings.limits if self.quotas is None else self._limits_for(self.quotas.subscriptions)

    @property
    def endpoint_limits(self) -> RequestLimits:
        """As `limits`, for an import of endpoints."""
        return self.settings.limits if self.quotas is None else self._limits_for(self.quotas.endpoints)

    def _limits_for(self, rows: int) -> RequestLimits:
        limits = self.settings.limits
        size = max(limits.body_bytes, rows * _IMPORT_ROW_BYTES)
        lower = dict.fromkeys(("import_bytes", "import_unpacked_bytes"), size)
        lower |= {"import_rows": 2 * rows + 1000, "body_bytes": _BODY_BYTES}
        return limits.model_copy(update={name: min(most, getattr(limits, name)) for name, most in lower.items()})

    def budget(self, document_bytes: int = 0) -> BrokerSettings:
        """The settings that its subscriptions are matched with when they are alone."""
        broker = self.settings.broker
        return broker if self.quotas is None else within(broker, self.quotas, document_bytes)


class Tenants:
    """Lookups are thread-safe. `management` changes it, and holds `changing` meanwhile."""

    def __init__(self, store: Store, settings: ServiceSettings, clock: Clock) -> None:
        self.settings, self._clock = settings, clock
        self.operator = Owner(settings)
        self._operators_buffers = Buffers.of(settings.limits.buffered_bytes // 4)
        self.strikes = Strikes(clock)
        self.changing = asyncio.Lock()
        self.lowest_cost_limit = settings.quotas.cost_limit
        """Of all tenants since the start."""
        self._owners: dict[str, Owner] = {}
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

    def get(self, tenant_id: str | None) -> Owner | None:
        """A tenant; for None the operator."""
        return self.operator if tenant_id is None else self._owners.get(tenant_id)

    def owner_of(self, stored_id: str | None) -> Owner:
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

    def buffers_of(self, stored_id: str | None) -> Buffers:
        """The buffers of whom a stored id or a prefix belongs to."""
        throttle = self.owner_of(stored_id).throttle
        return self._operators_buffers if throttle is None else throttle.buffers

    def confined(self, select: Select) -> Select:
        """A selection that keeps a tenant's notices from subscriptions of the operator that name no stream."""

        def own(document: Document, matched: Sequence[str]) -> Sequence[str]:
            prefix = self.owner_of(document.stream).scope.prefix
            return select(document, [name for name in matched if name.startswith(prefix)] if prefix else matched)

        return own if self._owners else select

    def adopt(self, tenant: Tenant) -> None:
        """Take note of a tenant that was stored."""
        quotas, former = self.settings.quotas_of(tenant), self._owners.get(tenant.tenant_id)
        throttle = None if former is None else former.throttle
        if throttle is None:
            throttle = Throttle(quotas, self._clock)
        else:
            throttle.configure(quotas)
        self.lowest_cost_limit = min(self.lowest_cost_limit, quotas.cost_limit)
        self._owners[tenant.tenant_id] = Owner(self.settings, Scope(tenant), quotas, throttle)

    def forget(self, tenant_id: str) -> None:
        """Take note that a tenant was removed."""
        del self._owners[tenant_id]
