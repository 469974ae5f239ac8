"""A service in this process, with the tenants and subscriptions of a world."""

import asyncio

from sardonyx.service import Service, ServiceSettings
from sardonyx.service.accounts import tenants
from sardonyx.service.clock import Clock
from sardonyx.store.scope import Tenant
from tests.support.simulator.model import ARRIVAL_STREAMS, CLOCK_SKEW, GRACE, TENANTS
from tests.support.simulator.outcome import Notified, Outcome
from tests.support.simulator.runners import records

_ALL = 1_000_000
_LAST_RUNS, _SECONDS_BETWEEN_RUNS = 12, 15
"""The last deadlines wait for the real clock, so more frequent runs of Spark would only cost CPU time."""


class Host:
    def __init__(self, world, folder, clock):
        self._world, self._folder = world, folder
        self._owners = list(dict.fromkeys([None, *(query.tenant for query in world.queries)]))
        self._refused = []
        self._clock, self.service = clock, None
        # Until a stream has had a document, only `timestamps` tells that it is dated, so that outages add no time.
        dated = {stream: "/*/@at" for stream in CLOCK_SKEW if stream not in ARRIVAL_STREAMS}
        joins = world.join_settings | {"grace": f"{GRACE} s", "timestamps": dated}
        self.broker = {"joins": joins, "threads": 1}

    async def start(self, **settings):
        """Start or restart the service. Returns the runners of its sources, which nothing reads yet."""
        given = ServiceSettings(data=self._folder / "data", broker=self.broker, **settings)
        self.service = Service(given, self._clock)
        await self.service.start()
        return self.service.stages.supervisor.runners

    async def stop(self, is_crash=False):
        """After a crash, the next service has only what was committed with the batches."""

        async def save_nothing():
            pass

        service, self.service = self.service, None
        if is_crash:
            service.stages.publishing.close = save_nothing
        if service is not None:
            await service.close()

    async def subscribe(self, others=()):
        quotas = {"join_state_bytes": self._world.state_bytes} if self._world.state_bytes else {}
        for owner in self._owners:
            if owner is not None:
                await tenants.put(self.service, Tenant(owner, TENANTS[owner], quotas=quotas))
            own = [query for query in (*self._world.queries, *others) if query.tenant == owner]
            report = self.service.account(owner).register_many([query.subscription for query in own])
            self._refused += [(letter.kind, letter.subscription_id) for letter in report.refused]

    def outcome(self):
        found = Outcome(dead_letters=list(self._refused))
        for owner in self._owners:
            account = self.service.account(owner)
            own = {query.id for query in self._world.queries if query.tenant == owner}
            found.notifications += [
                notified_of(each) for each in account.notifications(limit=_ALL) if each.subscription_id in own
            ]
            found.dead_letters += [(each.kind, each.document_id) for each in account.dead_letters(limit=_ALL)]
        return found


class RealTimeHost(Host):
    """A service on the real clock, which gets the events of `records.appended`."""

    def __init__(self, scenario, folder):
        super().__init__(scenario.world, folder, Clock())
        self._scenario = scenario
        self.broker["joins"]["hold_timeout"] = "1 h"  # on a loaded machine, a few runs of Spark outlast the default

    async def finish(self, run_spark):
        """Wait until all events are read and all deadlines have fired. Each call of `run_spark` lets time pass."""
        for _ in range(_LAST_RUNS):
            for _ in range(_SECONDS_BETWEEN_RUNS):
                await asyncio.sleep(1)
                if self._is_complete():
                    await self.service.fire_deadlines()  # waits for the commit of the last ones
                    return
            await run_spark()

    def _is_complete(self):
        service = self.service
        if self._has_work():
            return False
        notified = [(stored.subscription_id, stored.document_id) for stored in service.notifications(limit=_ALL)]
        letters = [(letter.kind, letter.document_id) for letter in service.dead_letters(limit=_ALL)]
        return records.is_complete(self._scenario, notified, letters) and not self._has_work()

    def _has_work(self):
        """A tenant's documents may still wait in the store when the operator's sentinel has fired."""
        publishing = self.service.stages.publishing
        has_timers = any(engine.open_deadlines for _, engine in publishing.joins._deadlines.engines())
        return publishing.joins._timekeeper.queues.owners() or has_timers


def notified_of(stored):
    details = stored.details
    kind, due = ("match", None) if details is None else (details.kind, details.due)
    doubt = details and ("outage" if details.outages else details.uncertainty)
    documents = (stored.document_id,)
    return Notified(stored.notification_id, stored.subscription_id, kind, documents, stored.result, due, doubt)
