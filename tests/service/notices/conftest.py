"""A service that looks for faults only when the test says so."""

import asyncio
from datetime import timedelta
from xml.etree.ElementTree import fromstring

import pytest

from tests.service.conftest import stop_jobs
from tests.service.deadlines.conftest import Rig


class Watched(Rig):
    seen = 0

    def wait(self, **time):
        """Let time pass; returns the kinds of the new notices."""
        return [each.get("kind") for each in self.notices_after(**time)]

    def notices_after(self, **time):
        self.run(self.service.report_conditions())
        self.clock.move(timedelta(**time))
        self.run(self.service.report_conditions())
        new = [each.number for each in self.account.documents(stream="notices")[::-1] if each.number > self.seen]
        self.seen = max(new, default=self.seen)
        return [fromstring(self.account.document(number).payload) for number in new]

    def restart(self):
        self.stop()
        return self.start()


@pytest.fixture
def rig(tmp_path, request, monkeypatch):
    """Not started. On SQLite, unless the test is marked `on_both`."""
    stop_jobs(monkeypatch, "firing deadlines", "retention")
    store = request.getfixturevalue("store_database") if getattr(request, "param", None) == "postgresql" else None
    with asyncio.Runner() as runner:
        made = Watched(tmp_path, store, runner)
        yield made
        made.stop()
