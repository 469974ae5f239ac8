"""Settles documents as a rule for missing payments does, without a ledger."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.rules.invoices.balances import settle
from sardonyx.service.rules.invoices.reading import Reader, terms_of
from sardonyx.service.rules.rule import Rule, Selection
from sardonyx.service.rules.vocabulary import Vocabulary

START = datetime(2026, 5, 1, tzinfo=UTC)
UBL = Profile.load("ubl")
CAMT = Profile.load("camt")
BANK = Selection("", "camt", vocabulary=Vocabulary.of(CAMT), type="payment")
INVOICES = Selection("", "ubl", vocabulary=Vocabulary.of(UBL), type="payable invoice")
UNPAID = Rule("absence", INVOICES, BANK, "30", earlier="30", direction="outgoing")


class Settler:
    """A document is its stream and its payload, and perhaps the day after `START` on which it arrives."""

    def __init__(self, service):
        self._service = service
        self._readers = {}

    def facts(self, rule, *documents):
        if (reader := self._readers.get(rule.query)) is None:
            reader = self._readers[rule.query] = Reader(self._service, rule)
        found = []
        for number, (stream, payload, *day) in enumerate(documents, 1):
            row = SimpleNamespace(number=number, stream=stream, payload=payload, size=len(payload), is_sample=True)
            row.payload = payload.encode() if isinstance(payload, str) else payload
            row.received_at = START + timedelta(days=sum(day))
            row.timestamp = None
            found += reader.facts(row)
        return found

    def settle(self, rule, facts):
        return settle(facts, terms_of(self._service, rule))

    def balances(self, rule, *documents):
        return self.settle(rule, self.facts(rule, *documents))

    def unpaid(self, rule, *documents):
        """The sorted numbers of the open invoices."""
        return sorted(balance.number for balance in self.balances(rule, *documents) if balance.is_open)


@pytest.fixture(scope="module")
def settler(tmp_path_factory):
    service = Service(ServiceSettings(data=tmp_path_factory.mktemp("settler"), time_zone="Europe/Berlin"))
    yield Settler(service)
    service.store.close()
