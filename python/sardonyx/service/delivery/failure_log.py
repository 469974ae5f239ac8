"""`FailureLog`: logs the failures of background work, and an outage of the database only at its start and end."""

from __future__ import annotations

import asyncio
import logging
import time

from sardonyx.store.db.causes import contention_of
from sardonyx.store.db.database import Database, check_writable
from sardonyx.store.db.failures import failure_of

__all__ = ["FailureLog"]

_QUIET_SECONDS = 5.0
"""An outage ends only after this time without a failure, since each stale connection may still fail once."""
_REPEAT_SECONDS = 60.0
"""How often each kind of contention, such as a deadlock, is logged at most."""

_log = logging.getLogger("sardonyx")


class FailureLog:
    """Shared by delivery and the periodic jobs of one service. For the event loop."""

    def __init__(self, store: Database) -> None:
        self._store = store
        self._last_failure: float | None = None
        """During an outage, the monotonic time of its latest failure."""
        self._muted_until: dict[str, float] = {}

    def report(self, error: BaseException, message: str, *, with_traceback: bool = True) -> None:
        """Log that some work has failed and will be retried, unless its outage or contention is already logged."""
        cause = str(getattr(error, "orig", error)).partition("\n")[0]
        if (contention := contention_of(error)) is not None:
            if time.monotonic() >= self._muted_until.get(contention, 0.0):
                self._muted_until[contention] = time.monotonic() + _REPEAT_SECONDS
                _log.error("%s (%s): %s", contention, cause, message)
            return
        if failure_of(error) != "unavailable":
            _log.error("%s: %s", message, cause, exc_info=error if with_traceback else None)
            return
        if self._last_failure is None:
            _log.error("the database is unavailable (%s): %s", cause, message)
        self._last_failure = time.monotonic()

    async def check_recovery(self) -> None:
        """Log the end of an outage if the store can be written again. Raises the errors of the database."""
        last_failure = self._last_failure
        if last_failure is not None and time.monotonic() - last_failure >= _QUIET_SECONDS:
            await asyncio.to_thread(check_writable, self._store)
            if self._last_failure == last_failure:
                self._last_failure = None
                _log.warning("the database is available again")
