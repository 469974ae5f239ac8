"""`Health`: logs when an endpoint begins to fail, and when it works again."""

from __future__ import annotations

import logging
from datetime import timedelta

from sardonyx.service.clock import Clock
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.text import one_line

__all__ = ["Health"]

_PERIOD = timedelta(minutes=10)
_ENDPOINTS = 20
"""So many endpoints are logged in a period, each once. The others are logged in a later one, if they still fail."""
_log = logging.getLogger("sardonyx")


class Health:
    """Neither an endpoint that comes and goes nor thousands that fail together flood the log. For one event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failing: set[str] = set()
        """The endpoints whose failure was logged, and whose recovery will be."""
        self._period_began, self._in_period = clock.now(), set[str]()

    def failed(self, endpoint_id: str, attempt: Attempt) -> None:
        """Note a failed attempt that will be retried."""
        if abs((now := self._clock.now()) - self._period_began) >= _PERIOD:
            self._period_began, self._in_period = now, set()
        if endpoint_id in self._failing or endpoint_id in self._in_period or len(self._in_period) > _ENDPOINTS:
            return
        self._in_period.add(endpoint_id)
        if len(self._in_period) > _ENDPOINTS:
            _log.warning("more endpoints fail than are logged now; GET /v1/endpoints?unhealthy=true lists them")
        else:
            self._failing.add(endpoint_id)
            _log.warning("the endpoint %s fails, and is retried: %s", endpoint_id, one_line(str(attempt)))

    def succeeded(self, endpoint_id: str) -> None:
        """Note a delivery."""
        if endpoint_id in self._failing:
            self._failing.remove(endpoint_id)
            _log.info("the endpoint %s works again", endpoint_id)

    def forget(self, endpoint_id: str) -> None:
        """Note that an endpoint was removed."""
        self._failing.discard(endpoint_id)
