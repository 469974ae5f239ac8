"""A service with the rule for unpaid invoices, for tests that move its time."""

from datetime import timedelta

import pytest

from sardonyx.service.joins.time import timekeeper
from tests.console.forms import Form
from tests.console.ledger import entry, invoice, statement, transaction
from tests.console.orders import texts
from tests.console.week import simulated
from tests.service.conftest import stop_jobs
from tests.service.documents.conftest import exported

UNPAID = "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days"
STREAMS = {name: {"profile": name, "clock": "arrival", "keep_days": None} for name in ("ubl", "camt")}


class Books:
    """A service with invoices and bank statements, whose time the test moves."""

    def __init__(self, site, clock):
        self.site = site
        self.clock = clock
        self.settings = {}
        self.key = None

    def start(self, **settings):
        self.settings |= settings
        self.operator = self.site.start(
            self.clock, **{"streams": STREAMS, "publisher_retry_seconds": 1} | self.settings
        )
        self.user = self.operator

    def become(self, tenant):
        if tenant:
            self.user = self.site.tenant(tenant, list(STREAMS), publish_streams=list(STREAMS))

    def restart(self):
        user = self.user
        self.start()
        self.user = user

    def save(self, link=UNPAID, **changes):
        Form(self.user, link).save(**{"window": 30, "unit": "min", "name": "unpaid"} | changes)

    def wait(self, minutes=0):
        while self.site.service.stages.joins.rebuild():
            pass
        for step in (0, minutes, 0):
            self.site.client.portal.call(self.clock.move, timedelta(minutes=step))
            self.site.client.portal.call(self.site.service.fire_deadlines)

    def send(self, *numbers):
        self.user.publish_many("ubl", {number: invoice(number) for number in numbers})

    def pay(self, *numbers, **options):
        name = "-".join(numbers)
        self.user.publish("camt", name, statement(name, *(entry(transaction(text), **options) for text in numbers)))

    def states(self):
        return {row["Invoice"]: row.get("Reply status") for row in exported(self.user, "stream=ubl")}

    def reported(self):
        told = self.user.get("/v1/notifications?subscription_id=unpaid")
        return [notification["summary"].split()[6] for notification in told]

    def first_page(self):
        return [text[1:] for text in texts(self.user, "/", "//*[@id = 'unanswered']/li")]


@pytest.fixture
def books(site, tmp_path, monkeypatch):
    stop_jobs(monkeypatch, "rebuilding joins")
    with simulated(tmp_path, monkeypatch, []) as week, site.running:
        monkeypatch.setattr(timekeeper, "_MIN_DOWNTIME", timedelta(days=100))
        yield Books(site, week.clock)
