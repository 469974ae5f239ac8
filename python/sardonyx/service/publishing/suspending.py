"""`Suspender`: takes subscriptions out of matching in the middle of a publish transaction.

The rest of a large request must not wait for them, and what they matched until then must stay. So they leave memory at
once, and their suspension is written by the first transaction that commits.
"""

from __future__ import annotations

import logging
from typing import Any

from sardonyx.service.clock import Clock
from sardonyx.service.publishing.tenant_joins import TenantJoins
from sardonyx.store import SavedIndex, suspension
from sardonyx.store.scope import prefix_in

__all__ = ["Suspender"]

_log = logging.getLogger("sardonyx")


class Suspender:
    """For the publishing thread."""

    def __init__(self, index: SavedIndex, tenant_joins: TenantJoins, clock: Clock) -> None:
        self._index, self._tenant_joins, self._clock = index, tenant_joins, clock
        self._pending: dict[int, dict[str, str]] = {}
        """Reasons by stored id, under the version of the subscriptions that they were matched with."""

    def withhold(self, due: dict[str, str]) -> None:
        """Stop matching subscriptions, given with the reason."""
        if due:
            self._pending.setdefault(self._index.version, {}).update(due)
            self._index.withhold(due)
            self._tenant_joins.withhold(due)

    def write(self, connection: Any) -> None:
        """Record the suspensions in a transaction."""
        for version, reasons in self._pending.items():
            suspension.suspend(connection, reasons, self._clock.now(), version)

    def committed(self) -> bool:
        """Let memory follow the store again, where a subscription may have been replaced; False if none was due."""
        if not self._pending:
            return False
        try:
            self._index.release()
            self._tenant_joins.reload({prefix_in(name) for reasons in self._pending.values() for name in reasons})
        except Exception:  # noqa: BLE001  the documents are stored
            _log.exception("subscriptions could not be reloaded after a suspension; the next document tries again")
        else:
            self._pending = {}
        return True
