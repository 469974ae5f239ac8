"""The console's rule for missing payments: the first page and a statement, with few and with many invoices."""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import batched
from pathlib import Path

from anyio.from_thread import BlockingPortal, start_blocking_portal
from fastapi.testclient import TestClient

from benchmarks.measure import Figure
from sardonyx import Document
from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings, create_app
from sardonyx.service.clock import Clock
from sardonyx.service.rules.rule import Rule, Selection
from sardonyx.service.rules.vocabulary import Vocabulary

__all__ = ["run"]

_UBL = "urn:oasis:names:specification:ubl:schema:xsd:"
_ENTRIES = 100
"""The transactions of one statement."""
_UNPAID = 20
"""One in so many invoices stays unpaid."""
_STATEMENTS = 5
_VISITS = 31


class _LaterClock(Clock):
    """The time of this machine, or a later time."""

    ahead = timedelta()

    def now(self) -> datetime:
        return datetime.now(UTC) + self.ahead


def _invoice(number: int) -> Document:
    payload = (
        f"<i:Invoice xmlns:i='{_UBL}Invoice-2' xmlns:a='{_UBL}CommonAggregateComponents-2' "
        f"xmlns='{_UBL}CommonBasicComponents-2'><ID>R-{number}</ID><a:PaymentMeans><a:PayeeFinancialAccount>"
        f"<ID>XX00TEST{number % 500:010}</ID></a:PayeeFinancialAccount></a:PaymentMeans><a:LegalMonetaryTotal>"
        "<PayableAmount currencyID='EUR'>100.00</PayableAmount></a:LegalMonetaryTotal></i:Invoice>"
    )
    return Document(str(number), payload, "ubl")


def _statement(numbers: tuple[int, ...]) -> Document:
    booked = "".join(
        "<Ntry><Amt Ccy='EUR'>100.00</Amt><CdtDbtInd>DBIT</CdtDbtInd><Sts>BOOK</Sts><NtryDtls><TxDtls><RltdPties>"
        f"<CdtrAcct><Id><IBAN>XX00TEST{number % 500:010}</IBAN></Id></CdtrAcct></RltdPties>"
        f"<RmtInf><Ustrd>Invoice R-{number} of 01.05.2026</Ustrd></RmtInf></TxDtls></NtryDtls></Ntry>"
        for number in numbers
    )
    payload = (
        "<Document xmlns='urn:iso:std:iso:20022:tech:xsd:camt.053.001.04'><BkToCstmrStmt><Stmt>"
        f"<Acct><Id><IBAN>XX00TEST0000000001</IBAN></Id></Acct>{booked}</Stmt></BkToCstmrStmt></Document>"
    )
    return Document(f"from {numbers[0]}", payload, "camt")


class _Books:
    """A service whose unpaid invoices have all been reported. Its background jobs do not run."""

    def __init__(self, stack: ExitStack, portal: BlockingPortal, invoices: int) -> None:
        data = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        streams = {name: {"profile": name, "clock": "arrival"} for name in ("ubl", "camt")}
        clock = _LaterClock()
        self._portal = portal
        self._invoices = invoices
        self._service = service = Service(ServiceSettings.model_validate({"data": data, "streams": streams}), clock)
        stack.callback(portal.call, service.close)
        service._ledgers.start()
        bills, bank = (
            Selection("", name, vocabulary=Vocabulary.of(Profile.load(name)), type=kind)
            for name, kind in (("ubl", "payable invoice"), ("camt", "payment"))
        )
        rule = Rule("absence", bills, bank, window="30", earlier="30", direction="outgoing")
        service.register(rule.subscription(service, "unpaid"))
        for numbers in batched(range(invoices), _ENTRIES, strict=False):
            self.publish([*map(_invoice, numbers), _statement(tuple(number for number in numbers if number % _UNPAID))])
        clock.ahead = timedelta(days=31)
        self.publish([])
        key = (data / "key").read_text().strip()
        self._client = TestClient(create_app(service), headers={"Authorization": f"Bearer {key}"})
        self._client.portal = portal
        self.visit()

    def publish(self, documents: list[Document]) -> None:
        """Publish documents, and let the rule read them."""
        if documents:
            self._portal.call(self._service.publish_many, documents)
        while self._portal.call(asyncio.to_thread, self._service.stages.ledgers.step):
            pass

    def visit(self) -> None:
        """Load the first page."""
        assert f"{self._invoices // _UNPAID:,} reported and unanswered" in self._client.get("/").text

    def add(self, turn: int) -> None:
        """Publish further invoices, and the statement that pays them."""
        numbers = tuple(range(10**6 + turn * _ENTRIES, 10**6 + (turn + 1) * _ENTRIES))
        self.publish([*map(_invoice, numbers), _statement(numbers)])


def _seconds(work: Callable[[], None]) -> float:
    began = time.process_time()
    work()
    return time.process_time() - began


def run(full: bool) -> Iterator[Figure]:
    """The two services take turns, and the medians of their CPU times are compared."""
    counts = (5_000, 50_000) if full else (500, 5_000)
    with start_blocking_portal() as portal, ExitStack() as stack:
        both = [_Books(stack, portal, count) for count in counts]
        turns = {
            "the first page": [[_seconds(books.visit) for books in both] for _ in range(_VISITS)],
            f"{_ENTRIES} new invoices and their statement": [
                [_seconds(partial(books.add, turn)) for books in both] for turn in range(_STATEMENTS)
            ],
        }
    for name, seconds in turns.items():
        few, many = map(statistics.median, zip(*seconds, strict=True))
        title = f"{name}: {counts[1]:,} against {counts[0]:,} invoices"
        yield Figure("payments", title, many / few, "times", 1.3, details={"ms with few invoices": 1000 * few})
