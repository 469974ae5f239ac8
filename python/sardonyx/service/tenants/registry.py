"""`Tenants`: the tenants of a service in memory, with the limits on their requests."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from functools import cached_property

from sardonyx.publishing.quotas import Quotas
from sardonyx.publishing.tenants import owners
from sardonyx.publishing.tenants.meter import Meter
from sardonyx.service.clock import Clock
from sardonyx.service.settings import RequestLimits, ServiceSettings
from sardonyx.service.tenants.buffers import Buffers
from sardonyx.service.tenants.throttle import Throttle
from sardonyx.store import Store
from sardonyx.store.scope import Scope

__all__ = ["Owner", "Tenants"]

_IMPORT_ROW_BYTES = 2048
_BODY_BYTES = 2**20
"""A tenant's JSON or form body: larger ones would let it fill `limits.buffered_bytes`."""


@dataclass(frozen=True, eq=False)
class Owner(owners.Owner):
    """An owner as the service knows it, which also limits its requests."""

    settings: ServiceSettings
    throttle: Throttle | None = None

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

    def charge(self, cpu_seconds: float) -> None:
        """Count CPU time that was spent for it."""
        if self.throttle is not None:
            self.throttle.charge(cpu_seconds)


class Tenants(owners.Owners[Owner]):
    """Lookups are thread-safe. `management` changes it, and holds `changing` meanwhile."""

    settings: ServiceSettings

    def __init__(self, store: Store, settings: ServiceSettings, clock: Clock) -> None:
        self._clock = clock
        self._operators_buffers = Buffers.of(settings.limits.buffered_bytes // 4)
        self.changing = asyncio.Lock()
        super().__init__(store, settings, clock.now, self._make)

    def buffers_of(self, stored_id: str | None) -> Buffers:
        """The buffers of whom a stored id or a prefix belongs to."""
        throttle = self.owner_of(stored_id).throttle
        return self._operators_buffers if throttle is None else throttle.buffers

    def stored_bytes(self, store: Store, tenant_id: str) -> int:
        """How much of a tenant's `notification_bytes_per_day` is used. It blocks."""
        if (owner := self.get(tenant_id)) is None:
            return 0
        with store.reading() as connection:
            return Meter(self).used(connection, owner)

    def _make(self, scope: Scope, quotas: Quotas | None, former: Owner | None) -> Owner:
        throttle = None if former is None else former.throttle
        if quotas is not None:
            throttle = throttle or Throttle(quotas, self._clock)
            throttle.configure(quotas)
        return Owner(self.settings, scope, quotas, throttle)
