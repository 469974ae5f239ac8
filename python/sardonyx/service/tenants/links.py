"""One-time sign-in links. They are kept in memory, so a restart invalidates them."""

from __future__ import annotations

import secrets
import threading
from collections import OrderedDict
from datetime import datetime, timedelta
from typing import NamedTuple

from sardonyx.service.clock import Clock
from sardonyx.store.service.keys import Key

__all__ = ["LINK_LIFETIME", "Grant", "Links"]

LINK_LIFETIME = timedelta(hours=1)
_PER_TENANT = 50


class Grant(NamedTuple):
    """What a session may do, and the key that must still be valid when it begins."""

    scopes: frozenset[str]
    tenant: str | None
    key: Key | None


class Links:
    """The codes of unused links. A tenant's new ones displace only its own oldest. Thread-safe."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._grants: OrderedDict[str, tuple[Grant, datetime]] = OrderedDict()
        self._by_tenant: dict[str | None, list[str]] = {}
        self._changing = threading.RLock()

    def add(self, grant: Grant) -> str:
        """A new code."""
        code = secrets.token_urlsafe(24)
        with self._changing:
            while self._grants and self.find(oldest := next(iter(self._grants))) is None:
                self.take(oldest)
            self._grants[code] = grant, self._clock.now() + LINK_LIFETIME
            codes = self._by_tenant.setdefault(grant.tenant, [])
            codes.append(code)
            if len(codes) > _PER_TENANT:
                self.take(codes[0])
        return code

    def find(self, code: str) -> Grant | None:
        """The grant of a code that is neither used nor expired."""
        found = self._grants.get(code)
        return found[0] if found is not None and found[1] > self._clock.now() else None

    def take(self, code: str) -> Grant | None:
        """As `find`, and use the code up."""
        with self._changing:
            grant = self.find(code)
            if (found := self._grants.pop(code, None)) is not None:
                self._by_tenant[found[0].tenant].remove(code)
        return grant

    def remove_tenant(self, tenant: str) -> None:
        """Invalidate a tenant's links."""
        with self._changing:
            for code in self._by_tenant.pop(tenant, ()):
                del self._grants[code]
