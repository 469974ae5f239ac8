"""Writes a service with the console's rules for invoices and with waiting documents, and how the release continues.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.invoices FOLDER`.

In release 0.5.0, the rules are saved by the console's form, after an upload of samples. Their open deadlines have been
postponed by ten minutes of downtime. The source of shipments is unread, so most orders wait in the store for a tenant's
joins.

In release 0.6.0, one stream has both ready-made payment rules with their second alerts, and samples. One further rule
is paused, and another has been edited, so that its state was rebuilt from the stored documents.

Release 0.7.0 does the same, with a separate stream for sent invoices.
It also writes the folder `balances` beside FOLDER, and needs a second argument for that:
the URL of an empty database of a new PostgreSQL server, whose `pg_dump` is on the path. That service has watched the
invoices of `LEDGER` for a month, with the preselected rule. The release has then moved a copy of it to PostgreSQL.
"""

import json
import lzma
import re
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from anyio.from_thread import start_blocking_portal
from fastapi.testclient import TestClient

from sardonyx import Document, __version__
from sardonyx.service import Service, ServiceSettings, create_app
from sardonyx.service.operations.backup import backup, restore
from tests.console import ledger
from tests.console.forms import Form
from tests.console.week import _as_the_only_time
from tests.releases.archives import pack, write_lists
from tests.releases.writers.deadlines import START
from tests.releases.writers.outages import STEP, Polled, PolledSettings
from tests.releases.writers.service import wait_until
from tests.releases.writers.sql import dump
from tests.service.clock import SimulatedClock
from tests.service.conftest import stop_jobs
from tests.service.tenants.conftest import ROOMY, User
from tests.support.databases import sql
from tests.support.servers.smtp import mail_server

_UBL, _CII = "urn:oasis:names:specification:ubl:schema:xsd:", "urn:un:unece:uncefact:data:standard:"
_UNPAID = {"key": "$Number", "reply_key": "$Payment reference"}
RULES = {
    "large": ("filter&stream=ubl", [("$Amount", "above", "1000")], {"address": "ana@example.org"}),
    "from the mill": ("filter&stream=ubl", [("$Supplier", "is", "Mill"), ("$Buyer reference", "is", "Desk")], {}),
    "low balance": ("filter&stream=camt", [("$Closing balance", "below", "1000")], {}),
    "overdrawn": ("filter&stream=camt", [("$Closing balance (debit)", "above", "0")], {}),
    "total": ("total&stream=ubl", [], {"summand": "$Amount", "key": "$Supplier", "threshold": "5000", "window": "30"}),
    "unpaid": ("absence&stream=ubl", [], _UNPAID | {"window": "30", "unit": "d"}),
    "unpaid soon": ("absence&stream=ubl", [], _UNPAID | {"window": "2", "unit": "min"}),
}
"""By name, the form's address, its conditions, and its other fields.

The form proposes the first rule's recipient for the others, and adds a second alert to each of the last three.
"""
JOINS = {
    "shipped": "shop/order[id->a] FOLLOWED BY{a = b, 1 min} depot/ship[id->b]",
    "unshipped": "shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} depot/ship[id->b]",
}
"""The tenant's."""
RESUMED_S = 720
"""So many seconds after `START`, and soon after its stop, the service continues."""


def ubl(number: str, supplier: str, amount: str, currency: str = "EUR", root: str = "Invoice") -> str:
    return (
        f"<{root} xmlns='{_UBL}{root}-2' xmlns:a='{_UBL}CommonAggregateComponents-2' "
        f"xmlns:b='{_UBL}CommonBasicComponents-2'><b:ID>{number}</b:ID><b:IssueDate>2025-04-28</b:IssueDate>"
        "<b:BuyerReference>Desk</b:BuyerReference><a:AccountingSupplierParty><a:Party><a:PartyName>"
        f"<b:Name>{supplier}</b:Name></a:PartyName></a:Party></a:AccountingSupplierParty><a:LegalMonetaryTotal>"
        f"<b:PayableAmount currencyID='{currency}'>{amount}</b:PayableAmount></a:LegalMonetaryTotal></{root}>"
    )


def cii(number: str, supplier: str, amount: str) -> str:
    return (
        f"<r:CrossIndustryInvoice xmlns:r='{_CII}CrossIndustryInvoice:100' "
        f"xmlns='{_CII}ReusableAggregateBusinessInformationEntity:100'><r:ExchangedDocument><ID>{number}</ID>"
        "<TypeCode>380</TypeCode></r:ExchangedDocument><r:SupplyChainTradeTransaction><ApplicableHeaderTradeAgreement>"
        f"<SellerTradeParty><Name>{supplier}</Name></SellerTradeParty></ApplicableHeaderTradeAgreement>"
        "<ApplicableHeaderTradeSettlement><InvoiceCurrencyCode>EUR</InvoiceCurrencyCode>"
        f"<SpecifiedTradeSettlementHeaderMonetarySummation><DuePayableAmount>{amount}</DuePayableAmount>"
        "</SpecifiedTradeSettlementHeaderMonetarySummation></ApplicableHeaderTradeSettlement>"
        "</r:SupplyChainTradeTransaction></r:CrossIndustryInvoice>"
    )


def statement(name: str, balance: int, *references: str) -> str:
    """Each reference is that of a payment of one euro."""
    entries = "".join(
        "<Ntry><Amt Ccy='EUR'>1.00</Amt><CdtDbtInd>DBIT</CdtDbtInd><Sts><Cd>BOOK</Cd></Sts>"
        f"<NtryDtls><TxDtls><RmtInf><Ustrd>{reference}</Ustrd></RmtInf></TxDtls></NtryDtls></Ntry>"
        for reference in references
    )
    return (
        "<Document xmlns='urn:iso:std:iso:20022:tech:xsd:camt.053.001.08'><BkToCstmrStmt>"
        f"<GrpHdr><MsgId>{name}</MsgId></GrpHdr><Stmt><Acct><Id><IBAN>XX00TEST0000000001</IBAN></Id></Acct>"
        f"<Bal><Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp><Amt Ccy='EUR'>{abs(balance)}</Amt>"
        f"<CdtDbtInd>{'DBIT' if balance < 0 else 'CRDT'}</CdtDbtInd></Bal>{entries}</Stmt></BkToCstmrStmt></Document>"
    )


def _dated(name: str, number: int, seconds: float, note: str = "") -> Document:
    """A document of the day before `START`."""
    time = START + timedelta(days=-1, seconds=seconds)
    return Document(f"{name} {number}", f"<{name}><id>{number}</id>{note}</{name}>", timestamp=time)


ORDERS = [replace(_dated("order", number, 30 * number, "x" * 10_000), stream="shop") for number in range(24)]
SHIPMENTS = [replace(_dated("ship", number, 30 * number + 5), stream="depot") for number in range(24) if number % 8]


def settings_of(data: Path) -> ServiceSettings:
    """The streams `ubl` and `camt` are in the store, since an upload has made them."""
    streams = {name: {"sources": [PolledSettings(given=Polled())], "keep_days": None} for name in ("shop", "depot")}
    settings = {"allowed_networks": ["127.0.0.0/8"], "public_url": "http://testserver", "time_zone": "UTC"}
    return ServiceSettings(data=data, streams=streams, quotas=ROOMY, **settings)


class Session:
    """A running service whose clock moves and whose sources are polled only on request."""

    def __init__(self, service: Service, client: TestClient, mailbox: Any, keys: dict[str, str]) -> None:
        self.service, self.client, self.mailbox = service, client, mailbox
        self.operator, self.tenant = (User(self, keys.get(name)) for name in ("operator", "acme"))
        self.runners = {runner.stream: runner for runner in service.stages.supervisor.runners}
        for runner in self.runners.values():
            client.portal.call(runner.open)
        server = {"host": "127.0.0.1", "port": mailbox.port, "encryption": "none"}
        self.operator.ok("PUT", "/v1/channels/mail", {"kind": "mail", "sender_address": "a@example.org", **server})

    def step(self, **polls: list[Document]) -> None:
        """Move the clock, and poll the sources of some streams."""
        call = self.client.portal.call
        call(self.service.clock.move, STEP)
        for stream, documents in polls.items():
            self.service.settings.streams[stream].sources[0].given.documents = documents
            call(self.runners[stream].read)
        call(self.service.fire_deadlines)

    def publish(self, stream: str, name: str, payload: str) -> None:
        self.step()
        self.operator.publish(stream, name, payload)
        self.client.portal.call(self.service.fire_deadlines)

    def rules(self) -> list[dict[str, Any]]:
        fields = ("subscription_id", "query", "language", "stream", "endpoint", "paused")
        rows = self.operator.get("/v1/subscriptions?limit=1000")
        return sorted(({field: row.get(field) for field in fields} for row in rows), key=str)

    def pending(self, name: str) -> list[dict[str, Any]]:
        return self.operator.get(f"/v1/subscriptions/{name}")["deadlines"]["pending"]

    def wait_for_mail(self) -> None:
        wait_until(lambda: not any(each["waiting"] for each in self.operator.get("/v1/endpoints")))


@contextmanager
def serving(
    data: Path, keys: dict[str, str], seconds: float, settings: ServiceSettings | None = None
) -> Iterator[Session]:
    """A service that starts so many seconds after `START`, by default with `settings_of` its data."""
    clock = SimulatedClock()
    clock.move(START + timedelta(seconds=seconds) - clock.now())
    without_dns = patch("socket.getfqdn", lambda *_: "client.example.org")  # for EHLO, smtplib would ask DNS
    with pytest.MonkeyPatch.context() as patches, _as_the_only_time(clock, patches), without_dns, mail_server() as box:
        stop_jobs(patches, "firing deadlines", "reporting conditions", "watching rules")
        service = Service(settings or settings_of(data), clock)
        if not keys:
            keys["operator"] = (data / "key").read_text().strip()
        client = TestClient(create_app(service))  # it is not entered, since the service would then poll by itself
        with start_blocking_portal() as client.portal:
            client.portal.call(service.start)
            try:
                yield Session(service, client, box, keys)
            finally:
                client.portal.call(service.stages.supervisor.shared.aclose)
                client.portal.call(service.close)


def _make_rules(session: Session) -> None:
    samples = {"invoice.xml": ubl("S-1", "Mill", "10.00"), "statement.xml": statement("sample", 10, "S-1")}
    session.operator.ok("POST", "/upload", files=[("files", (name, text.encode())) for name, text in samples.items()])
    for name, (address, conditions, fields) in RULES.items():
        Form(session.operator, f"/alerts/new?kind={address}").save(*conditions, **fields, name=name)


def fill(folder: Path) -> None:
    data, keys = folder / "data", {}
    with serving(data, keys, 0) as session:
        _make_rules(session)
        session.publish("camt", "early", statement("early", 5000, "R-6"))
        session.publish("ubl", "R-1", ubl("R-1", "Mill", "3000.50"))
        session.publish("ubl", "R-2", cii("R-2", "Crane", "400.00"))
        session.publish("ubl", "R-3", ubl("R-3", "Crane", "900.00", "USD"))
        session.publish("ubl", "R-4", ubl("R-4", "Crane", "20.00"))
        session.publish("camt", "first", statement("first", 500, "R-4"))
        before = session.pending("unpaid soon")
        session.wait_for_mail()
        mail = next(mail for mail in session.mailbox.mails if "R-1" in mail.text)
        keys["open"], keys["stop"], *_ = re.findall(r"http://testserver\S+", mail.text)
    with serving(data, keys, 654) as session:
        session.publish("ubl", "R-5", cii("R-5", "Mill", "1000.00"))
        postponed = session.pending("unpaid soon")[: len(before)]
        assert len(before) == 3
        for old, new in zip(before, postponed, strict=True):
            assert datetime.fromisoformat(new["due"]) - datetime.fromisoformat(old["due"]) > timedelta(minutes=9)
        tenant = {"streams": ["shop", "depot"], "quotas": {"join_state_bytes": 200_000}}
        session.operator.ok("PUT", "/v1/tenants/acme", tenant)
        key = {"name": "app", "tenant": "acme", "scopes": ["admin"]}
        keys["acme"] = session.tenant.key = session.operator.ok("POST", "/v1/keys", key)["key"]
        for name, query in JOINS.items():
            session.tenant.subscribe(name, query, language="xscl")
        session.step(shop=ORDERS)
    ((waiting,),) = sql(data / "sardonyx.db", "SELECT count(*) FROM sardonyx_join_queue WHERE stream IS NOT NULL")
    assert waiting > len(ORDERS) / 2, waiting
    backup(settings_of(data), folder / "backup.db")
    (folder / "keys.json").write_text(json.dumps(keys))


def _notifications(user: User) -> list[dict[str, Any]]:
    """Without their times, since a later release may wait otherwise after an outage."""
    fields = ("subscription_id", "document_id", "notification_id", "kind", "uncertainty")
    rows = user.get("/v1/notifications?limit=1000")
    return sorted(({field: row.get(field) for field in fields} for row in rows), key=str)


def resume(data: Path, keys_file: Path) -> dict[str, list[Any]]:
    """Publish more invoices and the missing shipments, and let the short deadlines pass. Returns the API's lists."""
    with serving(data, json.loads(keys_file.read_text()), RESUMED_S) as session:
        session.step(shop=[], depot=SHIPMENTS)
        session.publish("camt", "second", statement("second", -20_000, "R-2", "Invoice R-1"))
        session.publish("ubl", "R-6", ubl("R-6", "Mill", "1500.00"))
        session.publish("ubl", "R-3 again", cii("R-3", "Crane", "900.00"))
        session.publish("ubl", "C-1", ubl("C-1", "Crane", "7000.00", root="CreditNote"))
        session.publish("camt", "third", statement("third", 999))
        for _ in range(100):  # so long that all of the downtime could pass again
            session.step(shop=[], depot=[])
            if not session.pending("unpaid soon"):
                break
        session.wait_for_mail()
        return {
            "rules": session.rules(),
            "notifications": _notifications(session.operator),
            "open": sorted(each["documents"] for each in session.pending("unpaid")),
            "dead letters": session.operator.get("/v1/dead-letters"),
            "mailed": sorted({name for mail in session.mailbox.mails for name in re.findall(r"\b[RC]-\d", mail.text)}),
        }


PAYMENT_RULES = {
    "unpaid": ("Unpaid after 30 days", {"address": "ana@example.org", "discount": "2"}),
    "not paid to us": ("Not paid by the customer after 30 days", {}),
    "edited": ("Unpaid after 30 days", {"window": "10", "unit": "min", "safeguard": ""}),
    "paused": ("Unpaid after 30 days", {"window": "3", "unit": "min", "safeguard": ""}),
}
"""By name, the title of a ready-made rule, and what is changed in its form."""
PAYMENTS_RESUMED_S = 150
"""So many seconds after `START`, and soon after its stop, the service with these rules continues."""

_MIGRATIONS = {"0.6.0": "0029", "0.7.0": "0031"}


def _payment(text: str, **entry: str) -> str:
    return ledger.entry(ledger.transaction(text), **entry)


def wait_for_replay(session: Session, name: str) -> None:
    wait_until(lambda: not session.operator.get(f"/v1/subscriptions/{name}")["deadlines"]["is_rebuilding"])


def fill_payments(folder: Path) -> None:
    """Invoice R-6 has been paid before it comes, and the sample of a statement names R-1 without settling it."""
    data = folder / "data"
    keys: dict[str, str] = {}
    with serving(data, keys, 0) as session:
        samples = {
            "S-1.xml": ledger.invoice("S-1"),
            "S-2.xml": ledger.invoice("S-2"),
            "statement.xml": ledger.statement("sample", _payment("R-1")),
        }
        files = [("files", (name, text.encode())) for name, text in samples.items()]
        session.operator.ok("POST", "/upload", files=files)
        for name, (title, fields) in PAYMENT_RULES.items():
            stream = "ubl"
            if name == "not paid to us" and __version__ != "0.6.0":
                session.operator.ok("POST", "/separate-stream", data={"stream": "ubl", "direction": "incoming"})
                stream = "ubl-sent"
                session.publish(stream, "before the rule", ledger.invoice("R-0"))
            Form(session.operator, f"/alerts/new?stream={stream}&profile=ubl&finished={title}").save(
                **fields, name=name
            )
        if __version__ != "0.6.0":
            for number in ("R-5", "R-10"):
                session.publish("ubl-sent", f"sent {number}", ledger.invoice(number))
        session.publish("ubl", "R-1", ledger.invoice("R-1"))
        session.publish("ubl", "R-2", ledger.invoice("R-2", reference="RF471004", syntax="cii"))
        for number in ("R-3", "R-4", "R-5"):
            session.publish("ubl", number, ledger.invoice(number))
        session.publish("camt", "first", ledger.statement("first", _payment("Invoices r-3 and R-6")))
        session.operator.ok("POST", "/v1/subscriptions/paused/pause")
        Form(session.operator, "/alerts/new?alert=edited").save(window="5")
        wait_for_replay(session, "edited")
        session.publish("ubl", "R-7", ledger.invoice("R-7"))
        session.wait_for_mail()
    assert sql(data / "sardonyx.db", "SELECT * FROM sardonyx_version") == [(_MIGRATIONS[__version__],)]
    rebuilds = 1 if __version__ == "0.6.0" else 2  # since then, a paused join has such a row too
    assert sql(data / "sardonyx.db", "SELECT count(*) FROM sardonyx_join_rebuild") == [(rebuilds,)]
    backup(settings_of(data), folder / "backup.db")
    (folder / "keys.json").write_text(json.dumps(keys))


def _open_invoices(session: Session, moment: str) -> dict[str, list[Any]]:
    return {
        f"open for {name!r} {moment}": sorted([each["documents"], each["due"]] for each in session.pending(name))
        for name in PAYMENT_RULES
        if name != "paused"
    }


def resume_payments(data: Path, keys_file: Path) -> dict[str, list[Any]]:
    """Publish more invoices and payments, and let the short deadlines pass. Returns the API's lists."""
    with serving(data, json.loads(keys_file.read_text()), PAYMENTS_RESUMED_S) as session:
        wait_for_replay(session, "edited")
        found = {"rules": session.rules(), **_open_invoices(session, "at the start")}
        session.publish("ubl", "R-6", ledger.invoice("R-6"))
        session.publish("ubl", "S-2", ledger.invoice("S-2"))
        session.publish("ubl", "R-7 again", ledger.invoice("R-7", supplier="Crane"))
        returned = ledger.transaction("R-3", more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")
        entries = [
            ledger.entry(ledger.transaction(structured="RF47 1004")),
            _payment("R-4", amount="98.00"),
            _payment("R-5", direction="CRDT"),
            ledger.entry(returned, direction="CRDT"),
        ]
        session.publish("camt", "second", ledger.statement("second", *entries))
        for _ in range(60):
            session.step()
        session.wait_for_mail()
        documents = session.operator.ok("POST", "/v1/backtest", {"draft": {"query": "/*"}})["documents"]
        return found | {
            **_open_invoices(session, "at the end"),
            "notifications": _notifications(session.operator),
            "documents": sorted([each["document_id"], each.get("is_sample", False)] for each in documents),
            "dead letters": session.operator.get("/v1/dead-letters"),
            "mailed": sorted({name for mail in session.mailbox.mails for name in re.findall(r"\b[RS]-\d", mail.text)}),
        }


def _invoices(*numbers: str, more: str = "", **options: str) -> list[tuple[str, str, str]]:
    """Invoices of 500 EUR, with `more` elements after their numbers."""
    payloads = {number: ledger.invoice(number, "500.00", **options) for number in numbers}
    return [("ubl", number, text.replace("</ID>", f"</ID>{more}", 1)) for number, text in payloads.items()]


def _credit_note(number: str, invoice: str) -> tuple[str, str, str]:
    reference = f"<a:InvoiceDocumentReference><ID>{invoice}</ID></a:InvoiceDocumentReference>"
    ((stream, _, text),) = _invoices(number, more=f"<a:BillingReference>{reference}</a:BillingReference>")
    return stream, number, text.replace("i:Invoice", "i:CreditNote").replace("Invoice-2", "CreditNote-2")


def _booking(reference: str, text: str, amount: str = "500.00") -> str:
    """A transfer with the bank's reference."""
    return _payment(text, amount=amount, more=f"<AcctSvcrRef>{reference}</AcctSvcrRef>")


def _statement(name: str, *entries: str) -> tuple[str, str, str]:
    return "camt", name, ledger.statement(name, *entries)


def _cases(series: str) -> list[tuple[str, str, str]]:
    """Invoices whose numbers begin with `series`, and the credit note and statements for them."""
    returned = ledger.transaction(f"{series}-8", more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")
    half = _booking(f"{series}03", f"{series}-3", "250.00")
    return [
        *_invoices(*(f"{series}-{number}" for number in (1, 2, 3, 4, 5, 6, 7, 8, 9))),
        *_invoices(f"{series}-10", more="<DueDate>2025-08-01</DueDate>"),
        *_invoices(f"{series}-11", f"{series}-12", reference=f"Rent {series}77"),
        ("ubl", f"{series}-1 corrected", ledger.invoice(f"{series}-1", "450.00")),
        _credit_note(f"{series}-credit", f"{series}-7"),
        _statement(f"{series} first", _booking(f"{series}01", f"{series}-2", "250.00"), half),
        _statement(
            f"{series} second",
            half,
            _booking(f"{series}02", f"{series}-2", "250.00"),
            _booking(f"{series}04", f"Invoices {series}-4 and {series}-5"),
            _booking(f"{series}05", f"{series}-6"),
            _booking(f"{series}06", f"{series}-8"),
            _booking(f"{series}07", f"Rent {series}77"),
        ),
        _statement(f"{series} third", ledger.entry(returned, amount="500.00", direction="CRDT")),
    ]


LEDGER = {
    0: _cases("A"),
    20: _cases("B"),
    31: [_statement("late", _booking("A08", "A-9"))],
    32: [_statement("after the upgrade", _booking("B08", "B-9"), _booking("B09", "B-3", "250.00"))],
    51: [],
}
"""By day, the stream, id and payload of each document. The fixture is saved after `SAVED_DAY`.

The deadlines of the series A have then passed, and the series B is open. In both, invoice 1 is corrected and unpaid,
2 is paid in halves, and one half of 3 is in two statements. One transfer names 4 and 5, but covers only one of them.
Invoice 6 is paid, 7 has a credit note, the payment of 8 is returned, and 9 is paid later. Invoice 10 is not yet due.
One transfer has the reference that 11 and 12 share.
"""
SAVED_DAY = 31


@contextmanager
def serving_on(day: float, data: Path, keys: dict[str, str], url: str | None = None) -> Iterator[Session]:
    """The service of the `LEDGER`, which has no settings for streams."""
    settings = settings_of(data).model_copy(update={"streams": {}, "store": url})
    with serving(data, keys, day * 86_400, settings) as session:
        yield session


def _run_day(session: Session, day: int) -> None:
    """Wait for the alarms that fell due while the service was off, and publish the day's documents."""
    for _ in range(45):  # more than the hour for publishers' retries
        dues = [datetime.fromisoformat(each["due"]) for each in session.pending("unpaid")]
        if all(due > session.service.clock.now() for due in dues):
            break
        for _ in range(10):
            session.step()
    for document in LEDGER[day]:
        session.publish(*document)
    for _ in range(3):
        session.step()
    session.wait_for_mail()


def fill_balances(folder: Path) -> None:
    keys: dict[str, str] = {}
    for day in (day for day in LEDGER if day <= SAVED_DAY):
        with serving_on(day, folder / "data", keys) as session:
            if day == 0:
                samples = {"S-1.xml": ledger.invoice("S-1"), "sample.xml": ledger.statement("sample", _payment("S-1"))}
                files = [("files", (name, text.encode())) for name, text in samples.items()]
                session.operator.ok("POST", "/upload", files=files)
                form = Form(session.operator, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days")
                form.save(address="ana@example.org", name="unpaid")
            _run_day(session, day)
    (folder / "keys.json").write_text(json.dumps(keys))


def resume_balances(folder: Path, url: str | None = None) -> dict[str, list[Any]]:
    """Go through the remaining days. Returns the rules, and the open invoices, notifications and mails of each day."""
    keys, found = json.loads((folder / "keys.json").read_text()), {}
    for day in (day for day in LEDGER if day > SAVED_DAY):
        with serving_on(day, folder / "data", keys, url) as session:
            found.setdefault("rules", session.rules())
            found[f"open before day {day}"] = sorted(
                [each["documents"], each["due"]] for each in session.pending("unpaid")
            )
            _run_day(session, day)
            found[f"notifications until day {day}"] = _notifications(session.operator)
            texts = (mail.text for mail in session.mailbox.mails)
            found[f"mailed on day {day}"] = sorted({name for text in texts for name in re.findall(r"\b[AB]-\d+", text)})
    return found


def _write_balances(target: Path, url: str) -> None:
    with tempfile.TemporaryDirectory() as name, tempfile.TemporaryDirectory() as moved:
        fill_balances(folder := Path(name))
        pack(folder, target / "service.tar.xz")
        data, keys = Path(moved, "data"), json.loads((folder / "keys.json").read_text())
        shutil.copytree(folder / "data", data)
        restore(settings_of(data).model_copy(update={"store": url}), data / "sardonyx.db")
        with serving_on(SAVED_DAY + 0.5, data, keys, url) as session:
            assert session.pending("unpaid")
        (target / "postgresql.sql.xz").write_bytes(lzma.compress(dump(url)))
        write_lists(resume_balances(folder), target / "expected.json")


SCENARIOS = {"0.5.0": (fill, resume), **dict.fromkeys(("0.6.0", "0.7.0"), (fill_payments, resume_payments))}
"""By version."""


def main(target: Path, url: str = "") -> None:
    fill_folder, resume_folder = SCENARIOS[__version__]
    with tempfile.TemporaryDirectory() as name:
        fill_folder(folder := Path(name))
        pack(folder, target / "service.tar.xz")
        write_lists(resume_folder(folder / "data", folder / "keys.json"), target / "expected.json")
    if __version__ == "0.7.0":
        _write_balances(target.with_name("balances"), url)


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
