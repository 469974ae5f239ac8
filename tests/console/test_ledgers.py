"""The ledger of a rule for missing payments: its reports, its time, its tenants, and retention."""

import json
from datetime import timedelta
from pathlib import Path

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.routing.necessary import IndexedFilters
from sardonyx.service.joins import SourceProgress
from sardonyx.service.rules.invoices import ledger
from sardonyx.service.rules.invoices.keeper import LedgerKeeper
from sardonyx.settings import BrokerSettings
from sardonyx.store import tables
from sardonyx.store.details import Outage
from sardonyx.store.service.ledgers import heads
from tests.console.books import STREAMS, UNPAID, books
from tests.console.forms import Form
from tests.console.ledger import entry, invoice, returned, statement, transaction
from tests.console.settling import CAMT, UBL
from tests.service.channels.alerts import until
from tests.service.channels.conftest import mailbox
from tests.service.documents.conftest import exported, names, upload
from tests.service.tenants.conftest import ROOMY, on_both, site

__all__ = ["books", "mailbox", "site"]

DAY = 24 * 60
KEPT_FOR_A_DAY = {name: settings | {"keep_days": 1} for name, settings in STREAMS.items()}


def book(books, name, *booked):
    books.user.publish("camt", name, statement(name, *booked))


def stored(books):
    return sorted(document["document_id"] for document in books.operator.get("/v1/documents"))


def count(books, table):
    with books.site.service.store.reading() as connection:
        return connection.scalar(sa.select(sa.func.count()).select_from(table))


def tidy(books):
    books.wait()
    books.site.client.portal.call(books.site.service.tidy)


def test_the_mail_the_api_the_page_and_the_export_say_what_is_owed(books, mailbox):
    books.start(channels={"mail": {"url": mailbox.url()}})
    books.save(address="ana@example.org")
    books.send("R-1", "R-2")
    books.user.publish("ubl", "C-1", invoice("C-1", "10.00", corrects="R-1"))
    book(books, "s", entry(transaction("R-1"), amount="30.00"), entry(transaction("R-2")))
    books.wait(31)
    sentence = "It is reduced by a credit note of 10.00 EUR. 30.00 EUR has been paid. 60.00 EUR is still owed."
    (alarm,) = books.user.get("/v1/notifications")
    assert alarm["unpaid"] == {"owed": "60.00", "currency": "EUR", "reason": "partly_paid", "message": sentence}
    assert (alarm["kind"], alarm["stream"], alarm.get("uncertainty")) == ("absence", "ubl", None)
    assert alarm["result"].startswith("<result><i:Invoice")
    until(lambda: mailbox.mails)
    assert mailbox.mails[0]["Subject"] == "No full payment for Invoice R-1 from Paper Mill: 100.00 EUR, 60.00 EUR owed"
    assert sentence in mailbox.mails[0].text
    assert sentence in books.user.get("/streams/ubl/documents/R-1")
    assert {row["Document id"]: (row["Outcome"], row["Owed"]) for row in exported(books.user)} == {
        "R-1": ("matched", "60.00"),
        "R-2": ("paid", "0"),
        "C-1": ("read for payments", ""),
        "s": ("read for payments", ""),
    }
    number = books.user.get("/v1/documents?stream=ubl")[-1]["number"]
    assert f"Its state is “reported”. {sentence}" in books.user.get(f"/try?subscription=unpaid&document={number}")
    assert "never match" not in (page := books.user.get("/subscriptions/unpaid"))
    assert 'class="hint"' not in page


def test_a_credit_note_without_a_reference_reduces_the_only_open_invoice_or_is_named_in_the_reports(books):
    def messages():
        return {row["document_id"]: row["unpaid"]["message"] for row in books.user.get("/v1/notifications")}

    books.start()
    books.save()
    for name, details in (("R-1", {}), ("C-1", {"corrects": ""}), ("T-1", {"supplier": "Tin"})):
        books.user.publish("ubl", name, invoice(name, **details))
        books.wait()
    assert books.states() == {"R-1": "cancelled", "T-1": "waiting", "": ""}
    books.send("R-2")
    books.wait(31)
    unpaid = "No payment has come. 100.00 EUR is still owed."
    doubtful = f"{unpaid} The supplier's credit note C-1 of 100.00 EUR names no invoice, and has not been subtracted."
    assert messages() == {"R-1": doubtful, "R-2": doubtful, "T-1": unpaid}
    books.user.publish("ubl", "C-2", invoice("C-2", "5.00", corrects=""))
    assert "2 credit notes of the supplier, of 105.00 EUR in all" in books.user.get("/streams/ubl/documents/R-2")
    books.pay("R-1")
    assert books.states() == {"R-1": "paid", "R-2": "cancelled", "T-1": "overdue", "": ""}


def test_a_credit_note_without_a_reference_concerns_only_the_invoices_of_its_customer(books, monkeypatch):
    books.start()
    books.save()
    for name, customer in (("R-1", "Ada"), ("R-2", "Bo"), ("R-3", "Cy")):
        books.user.publish("ubl", name, invoice(name, customer=customer))
    books.wait()
    settled = []
    settle = ledger.settle
    monkeypatch.setattr(ledger, "settle", lambda facts, terms: settled.append(len(facts)) or settle(facts, terms))
    books.user.publish("ubl", "C-1", invoice("C-1", corrects="", customer="Bo"))
    assert books.states() == {"R-1": "waiting", "R-2": "cancelled", "R-3": "waiting", "": ""}
    assert settled == [2]


@on_both
def test_a_return_after_the_deadline_is_reported_at_once_and_counted(books):
    books.start()
    books.save()
    books.send("R-1", "R-2")
    book(books, "paid", *(entry(transaction(number), day="2026-05-01") for number in ("R-1", "R-2")))
    book(books, "early", returned("R-2", day="2026-05-02"))
    books.wait(1)
    assert (books.reported(), books.first_page(), books.states()) == ([], [], {"R-1": "paid", "R-2": "returned"})
    books.wait(40)
    for name in ("late", "repeated"):
        book(books, name, returned("R-1", day="2026-05-03"))
        books.wait()
        assert books.reported() == ["R-2", "R-1"]
    assert books.first_page() == ["2 reported and unanswered unpaid"]
    assert names(books.user, "subscription=unpaid&unanswered=true") == ["R-2", "R-1"]
    book(books, "again", entry(transaction("R-1"), day="2026-05-04"))
    assert books.first_page() == ["1 reported and unanswered unpaid"]
    book(books, "back again", returned("R-1", day="2026-05-05"))
    books.wait()
    assert books.reported() == ["R-2", "R-1", "R-1"]
    assert len({alarm["notification_id"] for alarm in books.user.get("/v1/notifications")}) == 3


def test_a_return_is_reported_once_if_only_its_second_message_has_the_banks_reference(books):
    books.start()
    books.save()
    books.send("R-1")
    books.pay("R-1", day="2026-05-01")
    for name, reference in (("report", ""), ("statement", "77")):
        book(books, name, returned("R-1", day="2026-05-02", ref=reference))
        books.wait(31)
        assert books.reported() == ["R-1"]


def test_the_rule_watches_the_open_invoices_that_its_preview_has_counted(books):
    books.start()
    books.send("overdue")
    books.wait(31 * DAY)
    upload(books.user, *map(invoice, ("R-1", "R-2", "R-3")), statement("s", entry(transaction("R-1, R-9"))))
    upload(books.user, invoice("C-1", corrects="R-2"), statement("t", entry(transaction("R-4"))))
    draft = {"query": Form(books.user, UNPAID).query, "language": "xpath3"}
    preview = books.site.service.backtest(Subscription("draft", **draft))
    assert (preview.notifications, preview.open_deadlines, preview.samples) == (1, 1, 6)
    books.save(window=30, unit="d")
    assert books.user.get("/v1/subscriptions/unpaid")["deadlines"]["open"] == 1
    books.send("R-4")
    books.wait(31 * DAY)
    assert books.reported() == ["R-3"]
    assert books.states() == {
        "overdue": "overdue",
        "R-1": "paid",
        "R-2": "cancelled",
        "R-3": "overdue",
        "R-4": "paid",
        "": "",
    }


def test_declined_invoices_take_their_payments_and_can_be_included_later(books):
    books.start()
    books.user.publish("ubl", "M-1", invoice("M-1", reference="Flat 7"))
    books.send("R-1")
    upload(books.user, invoice("S-1"))
    books.save(replay="")
    books.user.publish("ubl", "M-2", invoice("M-2", reference="Flat 7"))
    books.pay("Flat 7")
    assert books.states() == {"M-1": "paid", "M-2": "waiting", "R-1": "not watched", "S-1": ""}
    (form,) = Form(books.user, "/subscriptions/unpaid").page.xpath("//form[@id = 'left-out']")
    books.user.ok("POST", form.get("action"))
    assert "Include them" not in books.user.get("/subscriptions/unpaid")
    books.wait(31)
    assert books.reported() == ["R-1", "S-1", "M-2"]


def test_a_payment_for_an_invoice_outside_the_conditions_is_spent(books):
    books.start()
    Form(books.user, UNPAID).save(("$Amount", "above", "100"), window=30, unit="min", name="unpaid")
    books.user.publish_many("ubl", {"R-1": invoice("R-1"), "R-2": invoice("R-2", "150.00")})
    books.pay("R-1, R-2", amount="150.00")
    books.wait(31)
    assert (books.reported(), books.states()) == (["R-2"], {"R-1": "", "R-2": "overdue"})


@on_both
def test_a_failed_transaction_neither_loses_nor_repeats_a_report(books, monkeypatch):
    def fail(*_):
        raise OSError("the disk has failed")

    books.start()
    books.save()
    books.send("R-1", "R-2")
    for target in ("service.ledgers.entries.add", "publishing.PublishTransaction.advance"):
        with monkeypatch.context() as patch:
            patch.setattr(f"sardonyx.store.{target}", fail)
            with pytest.raises(OSError, match="has failed"):
                books.wait(31)
    books.restart()
    books.wait(40)
    books.restart()
    books.wait(40)
    assert books.reported() == ["R-1", "R-2"]


def test_deadlines_wait_for_retries_after_downtime_and_for_a_failing_source(books, site, monkeypatch):
    def held():
        return [outage["cause"] for outage in books.user.get("/v1/subscriptions/unpaid")["deadlines"]["held"]]

    books.start(publisher_retry_seconds=3600)
    books.save()
    books.send("R-1", "R-2", "R-3")
    failed_at = books.clock.now()
    site.running.close()
    books.clock.move(timedelta(hours=5))
    books.start()
    books.wait(59)
    assert (books.reported(), held()) == ([], ["down"])
    books.pay("R-1")
    sources = [
        SourceProgress("bank", name, None, Outage("failing", failed_at, None, "bank", name))
        for name in ("shop", "camt")
    ]
    monkeypatch.setattr(site.service.stages.supervisor, "progress", lambda *_: sources)
    books.wait(600)
    assert (books.reported(), held()) == ([], ["failing"])
    books.pay("R-2")
    sources.pop()
    books.wait()
    assert books.reported() == ["R-3"]


def test_a_refused_statement_makes_an_alarm_uncertain(books):
    books.start()
    books.save()
    books.send("R-1")
    books.user.ask("PUT", "/v1/streams/camt/documents/broken", content="<Document>")
    books.wait(31)
    (alarm,) = books.user.get("/v1/notifications")
    assert [(outage["cause"], outage["stream"]) for outage in alarm["outages"]] == [("refused", "camt")]


@on_both
def test_a_tenant_is_paid_only_by_the_statements_that_it_may_read(books, site):
    books.start(streams=STREAMS | {"other": {"profile": "camt"}})
    books.become("acme")
    stranger = site.tenant("stranger", list(STREAMS), publish_streams=list(STREAMS))
    upload(stranger, statement("sample", entry(transaction("R-2"))))
    Form(stranger, UNPAID).save(name="unpaid")
    books.save(reply_stream="")
    books.send("R-1", "R-2", "R-3")
    books.operator.publish("other", "s", statement("s", entry(transaction("R-1"))))
    books.pay("R-3")
    books.wait(31)
    assert books.reported() == ["R-1", "R-2"]
    assert {row["Invoice"]: row["Reply status"] for row in exported(stranger, "stream=ubl")}["R-2"] == "paid"
    assert (stranger.get("/v1/deadlines")["open"], stranger.get("/v1/notifications")) == (1, [])
    assert "Reply status" not in exported(books.operator, "stream=ubl")[0]

    books.operator.ok("PUT", "/v1/tenants/stranger", {"streams": ["ubl"]})
    books.wait(31 * DAY)
    assert stranger.get("/v1/notifications?subscription_id=unpaid") == []
    assert "R-3" not in stranger.get("/streams/ubl/documents/R-3").partition("request-state")[2][:500]
    assert "you may not read the stream" in stranger.get("/health")
    books.pay("R-9")
    books.wait()
    with site.service.store.reading() as connection:  # retention does not wait for a rule that cannot run
        assert connection.scalars(sa.select(tables.document.c.number).where(heads.is_unread("camt"))).all() == []
    books.operator.ok("DELETE", "/v1/tenants/stranger")
    books.wait()
    assert count(books, tables.ledger) == 1


@on_both
@pytest.mark.parametrize("remedy", ["higher quota", "removal"])
def test_a_tenants_rules_stop_at_its_quota_and_then_lose_nothing(books, site, remedy):
    def set_quota(size):
        books.operator.ok("PUT", "/v1/tenants/acme", tenant | {"quotas": ROOMY | {"backlog_bytes": size}})

    tenant = {"streams": list(STREAMS), "publish_streams": list(STREAMS)}
    books.start()
    books.become("acme")
    books.save()
    books.save(name="second", window=999)
    set_quota(20_000)
    books.send(*(f"R-{number}" for number in range(5)))
    books.wait()
    assert "backlog_bytes" not in books.user.get("/health")
    books.send(*(f"R-{number}" for number in range(5, 20)))
    books.wait()
    books.pay("R-0")
    books.wait(31)
    assert "quotas.backlog_bytes allows 20,000" in books.user.get("/health")
    assert (books.reported(), count(books, tables.ledger_entry)) == ([], 2 * 20), "neither has read the payment"
    with site.service.store.reading() as connection:
        assert connection.scalars(sa.select(tables.document.c.number).where(heads.is_unread("camt"))).all() == []
    if remedy == "removal":
        books.user.ok("DELETE", "/v1/subscriptions/second")
    else:
        set_quota(50_000)
    books.wait()
    assert sorted(books.reported()) == sorted(f"R-{number}" for number in range(1, 20))
    assert "backlog_bytes" not in books.user.get("/health").partition("Earlier problems")[0]


@on_both
def test_retention_spares_what_open_invoices_need_and_reopens_nothing(books):
    books.start(
        streams={name: settings | {"keep_days": {"ubl": 9, "camt": 1}[name]} for name, settings in STREAMS.items()}
    )
    upload(books.user, invoice("S-1"))
    books.save(window=20, unit="d")
    books.send("R-1", "R-2", "R-3")
    books.user.publish("ubl", "C-1", invoice("C-1", "10.00", corrects="R-2"))
    books.pay("R-1", "R-3")
    books.pay("R-2", amount="40.00")
    books.wait(2 * DAY)
    tidy(books)
    assert stored(books) == ["C-1", "R-1", "R-2", "R-2", "R-3"]
    Form(books.user, "/alerts/new?alert=unpaid").save(window=21)
    book(books, "back", returned("R-3"))
    books.wait(30 * DAY)
    assert books.reported() == ["S-1", "R-2", "R-3"]
    tidy(books)
    assert stored(books) == ["C-1", "R-2", "R-2", "R-3", "back"]
    book(books, "rest", entry(transaction("R-2"), amount="50.00"), entry(transaction("R-3, S-1"), amount="200.00"))
    assert books.first_page() == []
    books.wait(40 * DAY)
    tidy(books)
    assert (stored(books), exported(books.user)) == ([], [])
    assert [
        count(books, table)
        for table in (tables.ledger_entry, tables.ledger_link, tables.ledger_key, tables.invoice_balance)
    ] == [0] * 4


def test_a_statement_with_several_bookings_expires_when_its_open_invoice_is_paid(books):
    books.start(streams=KEPT_FOR_A_DAY)
    books.save()
    books.send("R-1", "R-2")
    book(books, "s", entry(transaction("R-1"), amount="40.00"), entry(transaction("R-2")), entry(transaction("Tax")))
    books.wait(2 * DAY)
    tidy(books)
    assert stored(books) == ["R-1", "s"]
    books.pay("R-1", amount="60.00")
    books.wait(2 * DAY)
    tidy(books)
    assert stored(books) == []


def test_retention_waits_for_a_ledger_that_has_not_begun_to_read(books, site, monkeypatch):
    """After an upgrade, retention and the first step of a ledger start at the same time."""
    books.start(streams=KEPT_FOR_A_DAY)
    books.send("R-1", "R-2")
    books.pay("R-2")
    upload(books.user, invoice("S-1"))
    with monkeypatch.context() as patch:
        patch.setattr(ledger.Ledger, "advance", lambda self, up_to: setattr(self, "read_up_to", up_to))
        books.save(window=3, unit="d")
        site.client.portal.call(books.clock.move, timedelta(days=2))
        site.client.portal.call(site.service.tidy)
    books.restart()
    books.wait(2 * DAY)
    assert books.reported() == ["R-1", "S-1"]


@pytest.mark.parametrize("tenant", ["", "acme"])
def test_a_former_join_hands_over_its_open_invoices_after_retention(books, site, monkeypatch, tenant):
    books.start(streams=KEPT_FOR_A_DAY)
    books.become(tenant)
    books.pay("R-0")
    books.wait(2 * DAY)
    tidy(books)
    recorded = Path(__file__).parents[1] / "releases" / "fixtures" / "30c70b4" / "balances" / "expected.json"
    (former, *_) = json.loads(recorded.read_text(encoding="utf-8"))["rules"]
    with monkeypatch.context() as patch:
        patch.setattr(LedgerKeeper, "_replace_joins", lambda self: None)
        books.user.subscribe(
            "unpaid", former["query"], language="xscl", namespaces={**UBL.namespaces, **CAMT.namespaces}
        )
        books.send("R-1", "R-2")
        books.pay("R-2")
        books.wait(DAY)
        site.running.close()
    books.restart()
    assert books.user.get("/v1/subscriptions/unpaid")["language"] == "xpath3"
    books.wait(31 * DAY)
    assert books.reported() == ["R-1"]


def test_a_tenants_rule_for_any_stream_keeps_no_document_of_other_streams(books):
    books.start(streams=STREAMS | {"other": {"keep_days": 1}})
    books.become("acme")
    books.save(reply_stream="")
    books.operator.publish("other", "order", "<order/>")
    books.wait(2 * DAY)
    for _ in range(2):
        tidy(books)
    assert stored(books) == []


def test_retention_waits_for_the_ledger_and_a_new_rule_says_what_it_has_not_seen(books, site):
    books.start(streams=KEPT_FOR_A_DAY)
    books.pay("R-0")
    books.wait(2 * DAY)
    tidy(books)
    books.save(window=3, unit="d")
    books.send("R-1", "R-2")
    books.pay("R-2")
    site.client.portal.call(books.clock.move, timedelta(days=4))
    site.client.portal.call(site.service.tidy)
    books.wait()
    assert books.reported() == ["R-1"]
    assert books.user.get("/v1/notifications")[0]["uncertainty"] == "before_start"
    assert "were not seen" in (page := books.user.get("/subscriptions/unpaid"))
    assert "Uncertain" not in page


def test_rent_whose_statement_has_expired_before_the_rule_takes_no_later_payment(books):
    books.start(streams=STREAMS | {"camt": KEPT_FOR_A_DAY["camt"]})
    for month in (1, 2):
        books.user.publish("ubl", f"M-{month}", invoice(f"M-{month}", reference="Flat 7"))
        book(books, f"s{month}", entry(transaction("Flat 7"), ref=str(month)))
        books.wait(31 * DAY)
        if month == 1:
            tidy(books)
            books.save()
    assert (books.reported(), books.states()["M-2"]) == ([], "paid")


def test_a_new_document_is_settled_only_with_its_own_invoices(books, monkeypatch):
    books.start()
    books.save()
    books.send(*(f"R-{number}" for number in range(60)))
    books.pay(*(f"R-{number}" for number in range(30)))
    books.wait()
    settled = []
    settle = ledger.settle
    monkeypatch.setattr(ledger, "settle", lambda facts, terms: settled.append(len(facts)) or settle(facts, terms))
    for change in (lambda: books.pay("R-40"), lambda: books.send("R-60"), lambda: book(books, "back", returned("R-1"))):
        change()
        books.wait()
    books.user.ok("POST", "/v1/subscriptions/unpaid/pause")
    books.restart()
    books.user.ok("POST", "/v1/subscriptions/unpaid/resume")
    assert books.user.get("/v1/subscriptions/unpaid")["deadlines"]["open"] == 31
    assert settled == [2, 1, 3]


def test_the_invoices_of_a_batch_are_not_settled_with_each_later_batch(books, monkeypatch):
    """The rent is in each batch, and would link them all."""

    def month(number):
        books.user.publish("ubl", f"M-{number}", invoice(f"M-{number}", reference="Flat 7"))
        amounts = {f"R-{number}-{at}": at + 1 for at in range(20)}
        books.user.publish_many("ubl", {name: invoice(name, amount) for name, amount in amounts.items()})
        books.wait()
        amounts["Flat 7"] = 100
        details = [transaction(text, more=f"<Amt Ccy='EUR'>{amount}</Amt>") for text, amount in amounts.items()]
        book(books, f"sum {number}", entry(amount=310, ref=f"B{number}", more="<AddtlNtryInf>Flat 7</AddtlNtryInf>"))
        for kind in ("053", "054"):
            book(books, f"{kind} {number}", entry(*details[::-1], amount=310, ref=f"B{number}"))
            books.wait()

    books.start()
    books.save()
    for number in range(3):
        month(number)
    settled = []
    settle = ledger.settle
    monkeypatch.setattr(ledger, "settle", lambda facts, terms: settled.extend(facts) or settle(facts, terms))
    books.user.publish("ubl", "M-3", invoice("M-3", reference="Flat 7"))
    books.wait(31)
    assert (books.reported(), len(settled)) == (["M-3"], 4 + 3 * 3)


def test_an_imported_rule_runs_and_its_streams_are_wanted_even_in_a_pause(books, site):
    def wanted():
        filters.update(site.service.store)
        documents = [(stream, "<any/>") for stream in ("ubl", "camt", "shop")]
        return [stream for stream, payload in documents if filters.broker.match(Document("d", payload, stream))]

    books.start()
    filters = IndexedFilters(BrokerSettings(), "wanted ", skips_plain_filters=True)
    books.save(name="draft")
    assert wanted() == ["ubl", "camt"]
    narrow = books.user.get("/v1/subscriptions/draft")
    Form(books.user, "/alerts/new?alert=draft").save(reply_stream="")
    assert wanted() == ["ubl", "camt", "shop"]
    wide = books.user.get("/v1/subscriptions/draft")
    books.user.ok("DELETE", "/v1/subscriptions/draft")
    assert wanted() == []
    for saved, streams in ((narrow, ["ubl", "camt"]), (wide, ["ubl", "camt", "shop"]), (narrow, ["ubl", "camt"])):
        with site.service.stages.ledgers._refreshing:  # as if the service were stopped
            rule = Subscription("unpaid", *(saved[name] for name in ("query", "language", "namespaces")))
            site.service.store.register_many([rule])
            assert wanted() == ["ubl", "camt", "shop"]
        site.service.stages.publishing.refresh()
        books.wait()
        assert wanted() == streams
    books.send("R-1")
    books.wait(31)
    assert (books.reported(), wanted()) == (["R-1"], ["ubl", "camt"])
    books.user.ok("POST", "/v1/subscriptions/unpaid/pause")
    assert wanted() == ["ubl", "camt"]
    books.user.subscribe("unpaid", "/order")
    assert wanted() == []
