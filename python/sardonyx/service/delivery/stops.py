"""`Stops`: lets a reader stop an alert and undo that, and tells the alert's owner."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from sardonyx.service.clock import Clock
from sardonyx.service.delivery.dispatcher import Dispatcher
from sardonyx.service.notices.condition_texts import ALERT_GONE
from sardonyx.service.notices.conditions import Conditions
from sardonyx.store import Store
from sardonyx.store.service.delivery import readers
from sardonyx.store.service.delivery.readers import Readership

__all__ = ["Stops"]

_KIND = "subscription-stopped"


class Stops:
    """A stopped alert keeps matching, but its matches are never sent to that reader. For the event loop."""

    def __init__(self, store: Store, delivery: Dispatcher, conditions: Conditions, clock: Clock) -> None:
        self._store, self._delivery, self._conditions, self._clock = store, delivery, conditions, clock
        self._reporting = asyncio.Lock()

    async def change(self, alert: Readership, *, is_stopped: bool) -> None:
        """Stop an alert together with its waiting matches, or send its matches again from now on."""
        if is_stopped == (alert.stopped_at is not None):
            return

        def stop(store: Store, endpoint_ids: Sequence[str]) -> None:
            readers.set_stop(store, alert, self._clock.now())
            _withhold(store, endpoint_ids)

        def undo(store: Store, endpoint_id: str) -> None:
            readers.withhold(store, endpoint_id)
            readers.set_stop(store, alert, None)

        if is_stopped:
            # The workers of all the reader's endpoints learn of the stop, since an edit may move the alert there.
            endpoint_ids = await asyncio.to_thread(readers.endpoints_of, self._store, alert.reader)
            await self._delivery.change_many(endpoint_ids, stop)
        else:
            await self._delivery.change(alert.endpoint_id, undo)
        await self._report()

    async def tidy(self) -> None:
        """Keep stopped matches out of the backlogs of paused and scheduled endpoints, and follow edits of alerts."""
        endpoint_ids = await asyncio.to_thread(readers.endpoints_to_withhold_from, self._store)
        await self._delivery.change_many(endpoint_ids, _withhold)
        await asyncio.to_thread(readers.forget_removed, self._store)
        await self._report()

    async def _report(self) -> None:
        async with self._reporting:
            stops = await asyncio.to_thread(readers.stopped, self._store)
            for subscription_id, stop in stops.items():
                text = f"{stop.recipient} has stopped it with the link in a message"
                self._conditions.about(subscription_id).begin(_KIND, text, since=stop.stopped_at)
            ended = {key.subject for key in self._conditions.all() if key.kind == _KIND} - stops.keys()
            registered = await asyncio.to_thread(readers.registered, self._store, ended) if ended else set()
            for subscription_id in ended:
                remark = "" if subscription_id in registered else ALERT_GONE
                self._conditions.about(subscription_id).end(_KIND, remark=remark)


def _withhold(store: Store, endpoint_ids: Sequence[str]) -> None:
    for endpoint_id in endpoint_ids:
        readers.withhold(store, endpoint_id)
