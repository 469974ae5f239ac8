"""A service whose time the test lets pass, and which the test can restart or crash."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import tenants
from sardonyx.service.joins import joins as joins_module
from sardonyx.service.joins import rebuilds
from sardonyx.store.scope import Tenant
from tests.service.clock import SimulatedClock
from tests.service.conftest import make, stop_jobs

UNSHIPPED = "shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} depot/ship[order->b]"
SPENT = "shop/payment[card->c][amount->v] GROUP{c, 10 min} HAVING sum(v) > 1000"
START = datetime(2025, 5, 1, tzinfo=UTC)
GRACE = 10


def at(seconds):
    return START + timedelta(seconds=seconds)


def order(name, seconds=0):
    return Document(f"o{name}", f"<order><id>{name}</id></order>", "shop", at(seconds))


def ship(name, seconds):
    return Document(f"s{name}", f"<ship><order>{name}</order></ship>", "depot", at(seconds))


def payment(name, amount, seconds):
    return Document(name, f"<payment><card>4711</card><amount>{amount}</amount></payment>", "shop", at(seconds))


class Rig:
    def __init__(self, folder, store, runner):
        self.folder, self.store, self.run = folder, store, runner.run
        self.clock, self.service, self.settings, self.tenant = SimulatedClock(), None, {}, None
        self.joins = {}
        """Settings of joins for every start of this test."""

    def start(self, **settings):
        self.settings |= settings
        broker = self.settings.get("broker", {})
        if self.joins:
            broker = broker | {"joins": self.joins | broker.get("joins", {})}
        self.service = make(self.folder, self.clock, store=self.store, **self.settings | {"broker": broker})
        self.run(self.service.start())
        return self.service

    def stop(self):
        service, self.service = self.service, None
        if service is not None:
            self.run(service.close())

    def crash(self):
        """End without saving anything."""

        async def nothing():
            pass

        self.service.stages.publishing.close = nothing
        self.stop()

    @property
    def account(self):
        return self.service.account(self.tenant)

    def become(self, tenant, streams=("shop", "depot"), **quotas):
        """Subscribe and read as this tenant from now on; None is the operator."""
        self.tenant = tenant
        if tenant is not None and self.service.account(tenant) is None:
            self.run(tenants.put(self.service, Tenant(tenant, streams, quotas=quotas)))

    def subscribe(self, query=UNSHIPPED, name="watch", wishes=None):
        self.account.register(Subscription(name, query, "xscl"), wishes)

    def publish(self, *documents):
        return self.run(self.service.publish_many(documents))

    def idle(self, seconds, each_step=lambda: None):
        """Let the service run without documents."""
        self.run(self.service.fire_deadlines())
        while seconds > 0:
            self.clock.move(timedelta(seconds=min(seconds, 9)))
            seconds -= 9
            each_step()
            self.run(self.service.fire_deadlines())

    def told(self, name="watch"):
        return self.account.notifications(subscription_id=name, limit=100_000)

    def absent(self, name="watch"):
        return [each.document_id for each in self.told(name)]


@pytest.fixture
def rig(tmp_path, request, monkeypatch):
    """Not started. On SQLite, unless the test is marked `on_both`.

    Deadlines fire, long replays go on, and the warnings of joins are reported, only when the test says so.
    """
    stop_jobs(monkeypatch, "firing deadlines", "rebuilding joins", "reporting the warnings of joins")
    store = request.getfixturevalue("store_database") if getattr(request, "param", None) == "postgresql" else None
    with asyncio.Runner() as runner:
        made = Rig(tmp_path, store, runner)
        yield made
        made.stop()


@pytest.fixture
def past(rig):
    """The rig a week ago: a timestamp ahead of the machine's clock would not move the watermark."""
    rig.clock.move(timedelta(days=-7))
    return rig


@pytest.fixture
def _without_lateness(rig):
    rig.joins = {"lateness": 0}


@pytest.fixture
def stepwise(monkeypatch):
    """A registration leaves the replay to the test, and each turn takes one step."""
    monkeypatch.setattr(joins_module, "_REBUILD_SECONDS", 0)
    monkeypatch.setattr(rebuilds, "_TURN_SECONDS", (0, 0))


without_lateness = pytest.mark.usefixtures("_without_lateness")
"""For a test of another rule, which times its dated documents to the second."""
on_both = pytest.mark.parametrize("rig", ["sqlite", "postgresql"], indirect=True)
for_both_owners = pytest.mark.parametrize("tenant", [None, "acme"])
