"""The pages, exports and mails of the rule for unpaid invoices agree with what the rule does."""

from decimal import Decimal
from functools import partialmethod

import pytest

from sardonyx.service.accounts.account import Account
from sardonyx.service.connectors.apprise.messages import TITLE_CHARACTERS
from sardonyx.service.delivery.timed import with_amount_owed
from sardonyx.store.details import Details, Unpaid
from tests.console.books import STREAMS, UNPAID, books
from tests.console.forms import Form
from tests.console.ledger import entry, invoice, returned, statement, transaction
from tests.console.orders import texts
from tests.service.documents.conftest import exported, upload
from tests.service.tenants.conftest import on_both, site

__all__ = ["books", "site"]


def balances(books, query="stream=ubl"):
    return [(row["Invoice"], row["Reply status"], row["Owed"]) for row in exported(books.user, query)]


def return_payment(books, number):
    books.user.publish("camt", "back", statement("back", entry(transaction(number)), returned(number)))


def test_two_rules_show_a_returned_payment_that_only_one_has_reported(books):
    books.start()
    books.save()
    books.send("R-1")
    return_payment(books, "R-1")
    books.wait(31)
    books.save(name="later", window=90)
    books.wait()
    assert texts(books.user, "/streams/ubl/documents/R-1", "//*[@class = 'request-state']//a") == ["later", "unpaid"]
    for query in ("stream=ubl", "q=R-1&stream=ubl", "subscription=unpaid&unanswered=true"):
        assert balances(books, query) == [("R-1", "returned", "100.00")]
        assert "returned" in books.user.get(f"/documents?{query}")


@on_both
@pytest.mark.parametrize("mode", ["publish", "samples"])
def test_an_export_counts_a_resent_or_corrected_invoice_once(books, mode):
    books.start()
    upload(books.user, invoice("R-1", issued="2026-05-01"), invoice("R-2", issued="2026-05-01"), mode=mode)
    later = invoice("R-1", issued="2026-05-01", syntax="cii"), invoice("R-2", "40.00", issued="2026-05-02")
    upload(books.user, *later, mode=mode)
    books.save()
    assert sorted(balances(books, "stream=ubl&since=2026-05-01&until=2026-05-31&dates=stated")) == [
        ("R-1", "superseded", ""),
        ("R-1", "waiting", "100.00"),
        ("R-2", "superseded", ""),
        ("R-2", "waiting", "40.00"),
    ]
    assert sum("superseded" in text for text in texts(books.user, "/documents", "//td[@class = 'outcome']")) == 2


@on_both
@pytest.mark.parametrize("clock", ["arrival", "document"])
def test_a_sample_and_its_published_copy_do_not_supersede_each_other(books, clock):
    books.start(streams=STREAMS | {"ubl": STREAMS["ubl"] | {"clock": clock}})
    dated = invoice("R-1", issued="2020-05-01", due="2999-01-01")
    upload(books.user, dated)
    books.save()
    books.wait(1)
    upload(books.user, dated, mode="publish")
    assert balances(books) == balances(books, "subscription=unpaid&waiting=true") == [("R-1", "waiting", "100.00")]


def test_an_export_of_notifications_counts_an_invoice_that_was_reported_twice_once(books):
    books.start()
    books.save()
    books.send("R-1")
    books.wait(31)
    return_payment(books, "R-1")
    books.wait(1)
    assert books.reported() == ["R-1", "R-1"]
    assert sum(Decimal(owed or 0) for *_, owed in balances(books, "subscription=unpaid")) == 100


@pytest.fixture
def _previews_of_two_documents(monkeypatch):
    monkeypatch.setattr(Account, "backtest", partialmethod(Account.backtest, documents=2))


@pytest.mark.usefixtures("_previews_of_two_documents")
def test_the_preview_of_a_change_says_that_overdue_invoices_will_be_sent(books):
    books.start()
    books.save()
    books.send("R-1", "R-2", "R-3")
    books.wait(5)
    form = Form(books.user, "/alerts/new?alert=unpaid").send(window=1)
    assert "would have given 2 notifications." in form.text()
    assert form.text("*[@id = 'effect']") == (
        "These numbers leave out older documents. The alert now has 3 open deadlines in all. Each request that it "
        "watches and that is overdue under the changed rule will be sent, unless it has been reported before. "
        "That happens as soon as you save."
    )
    form.save()
    books.wait()
    assert books.reported() == ["R-1", "R-2", "R-3"]
    books.user.ok("POST", "/pause-subscription/unpaid")
    assert "sends nothing until you resume it" in Form(books.user, "/alerts/new?alert=unpaid").text()


@pytest.mark.usefixtures("_previews_of_two_documents")
def test_the_preview_of_a_new_rule_says_that_older_documents_count_too(books):
    def effects():
        total = Form(books.user, "/alerts/new?stream=ubl&kind=total").send(summand="$Amount", threshold=5, window=30)
        return [form.text("*[@id = 'effect']") for form in (Form(books.user, UNPAID), total)]

    books.start()
    books.send("R-1", "R-2")
    assert effects() == ["", ""]
    books.send("R-3")
    of_absence, of_total = effects()
    assert "the alert also watches the open deadlines of the older ones" in of_absence
    assert "the older ones within the window count too" in of_total
    books.save()
    assert books.user.get("/v1/subscriptions/unpaid")["deadlines"]["open"] == 3


def test_why_not_names_the_deadline_of_an_invoice_that_is_not_yet_due(books):
    books.start()
    books.save()
    books.user.publish("ubl", "R-1", invoice("R-1", due="2999-03-30"))
    (verdict,) = texts(books.user, "/try?subscription=unpaid&document=1", "//*[@id = 'verdict']")
    assert verdict.endswith("is still owed. It is not reported before its deadline, 31 March 2999, 00:00 UTC.")


def test_a_headline_ends_with_the_amount_owed():
    def headline(supplier, total):
        details = Details("absence", unpaid=Unpaid("27.24", "EUR", "partly_paid", ""))
        return with_amount_owed(details, f"R-1 from {supplier}: {total} EUR", TITLE_CHARACTERS)

    assert headline("Mill", "27.24") == "R-1 from Mill: 27.24 EUR"
    assert headline("Mill", "1,027.24") == "R-1 from Mill: 1,027.24 EUR, 27.24 EUR owed"
    long = headline("Mill " * 50, "27.24")
    assert long.endswith("…, 27.24 EUR owed")
    assert len(long) <= TITLE_CHARACTERS


def test_an_unreadable_upload_is_not_blamed_on_a_source(site):
    user = site.start()
    user.ask("POST", "/upload", files=[("files", ("scan.pdf", b"%PDF-1.7\n"))], data={"mode": "publish"})
    (letter,) = user.get("/v1/dead-letters")
    (shown,) = texts(user, f"/dead-letters?kind={letter['kind']}", "//li[@class = 'chosen']")
    assert "ask the sender for a new copy" in shown
    assert "source" not in shown
