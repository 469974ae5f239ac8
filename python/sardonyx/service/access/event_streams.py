"""`EventStream`: an endless response, within the limits on how many may be open."""

from __future__ import annotations

import resource
from collections.abc import AsyncGenerator, Mapping

from starlette.types import Receive, Scope, Send

from sardonyx.publishing.quotas import exceeded
from sardonyx.service.access.responses import Streamed
from sardonyx.service.accounts.account import Account
from sardonyx.service.problems import Problem
from sardonyx.service.tenants.throttle import Throttle
from sardonyx.service.wiring import Stages

__all__ = ["EventStream"]

_MOST_STREAMS = 10_000
_LATER = {"Retry-After": "60"}


class EventStream(Streamed):
    """It counts as open from its first moment, whether or not its client is still there."""

    def __init__(
        self,
        account: Account,
        parts: AsyncGenerator[bytes | str],
        kind: str,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Raises `Problem` if the service or the tenant has too many open."""
        stages, throttle, quotas = account.stages, account.throttle, account.quotas
        # Documents, the database and endpoints need files of this process, too.
        if stages.open_streams >= min(_MOST_STREAMS, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2):
            raise Problem(429, "too_many_streams", f"{stages.open_streams:,} streams are open", _LATER)
        if throttle is not None and quotas is not None and throttle.open_streams >= quotas.event_streams:
            error = exceeded("event_streams", quotas.event_streams, "too many open event streams")
            raise Problem(429, error.kind, error.message, _LATER)
        super().__init__(parts, kind, {**(headers or {}), "Cache-Control": "no-store", "X-Accel-Buffering": "no"})
        self._counters: list[Stages | Throttle] = [stages] if throttle is None else [stages, throttle]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send it."""
        self._count(1)
        try:
            if (turn := scope["state"].pop("turn", None)) is not None:
                await turn.aclose()  # the tenant's other requests do not wait for the end of an endless response
            await super().__call__(scope, receive, send)
        finally:
            self._count(-1)

    def _count(self, change: int) -> None:
        for each in self._counters:
            each.open_streams += change
