"""What the pages say of unpaid invoices now, and which stored documents a rule counts."""

from urllib.parse import quote

import pytest
import sqlalchemy as sa

from sardonyx.service.console import alerts
from sardonyx.service.rules import reply_search
from sardonyx.store import tables
from tests.console.books import STREAMS, UNPAID, books
from tests.console.forms import Form
from tests.console.ledger import entry, invoice, part, statement, transaction
from tests.console.orders import UNSHIPPED, publish, texts
from tests.service.channels.alerts import until
from tests.service.channels.conftest import mailbox
from tests.service.documents.conftest import exported, names, upload
from tests.service.tenants.conftest import on_both, site

__all__ = ["books", "mailbox", "site"]

NOT_PAID_TO_US = "/alerts/new?stream=ubl&profile=ubl&finished=Not paid by the customer after 30 days"


@on_both
@pytest.mark.parametrize("tenant", [None, "acme"])
def test_the_first_page_counts_the_reported_invoices_until_they_are_paid(books, site, tenant):
    books.start()
    stranger = site.tenant("other", list(STREAMS))
    books.become(tenant)
    books.save()
    books.send("R-1", "R-2", "R-3", "R-4")
    books.pay("R-1")
    assert (books.first_page(), texts(books.user, "/", "//a[@class = 'name']")) == ([], ["unpaid"])
    books.wait(31)
    books.send("R-5")
    assert books.first_page() == ["3 reported and unanswered unpaid"]
    assert texts(books.user, "/", "//td[@class = 'status']//span[contains(@class, 'good')]") == []
    books.pay("R-2")
    books.pay("R-3", amount="98.00")
    (link,) = set(Form(books.user, "/").page.xpath("//a[@class = 'unanswered']/@href"))
    query = link.partition("?")[2]
    assert names(books.user, query) == [row["Invoice"] for row in exported(books.user, query)] == ["R-4", "R-3"]
    assert books.first_page() == ["2 reported and unanswered unpaid"]
    Form(books.user, "/alerts/new?alert=unpaid").save(discount=2)
    with site.service.store.writing() as connection:
        connection.execute(sa.delete(tables.notification))
    books.user.ok("POST", "/pause-subscription/unpaid")
    assert books.first_page() == ["1 reported and unanswered unpaid"]
    assert (names(stranger, query), "unanswered" in stranger.get("/")) == ([], False)

    books.user.ok("POST", "/remove-subscription/unpaid")
    books.wait()
    site.client.portal.call(site.service.tidy)
    with site.service.store.reading() as connection:
        for table in (tables.reported_request, tables.ledger, tables.ledger_entry, tables.invoice_balance):
            assert connection.execute(table.select()).all() == []


def test_a_count_says_when_its_search_is_unfinished_and_each_page_continues_it(site):
    user = site.start(limits={"backtest_bytes": 50})
    user.subscribe("watch", UNSHIPPED, language="xscl")
    for minute, name in ((0, "o1"), (1, "o2"), (100, "s8"), (101, "s9"), (102, "s1")):
        publish(user, name, minute)
    counts = [texts(user, "/", "//*[@id = 'unanswered']//a")[0][1:] for _ in range(3)]
    assert counts == [*2 * ["up to 2 reported and unanswered"], "1 reported and unanswered"]


def test_a_count_stays_uncertain_if_a_limit_has_refused_a_possible_reply(site, monkeypatch):
    user = site.start()
    user.subscribe("watch", UNSHIPPED, language="xscl")
    for minute, name in ((0, "o1"), (100, "s8")):
        publish(user, name, minute)
    with monkeypatch.context() as patch:
        patch.setattr(reply_search, "_is_accepted", lambda _: False)
        user.get("/")
    publish(user, "s9", 101)
    assert texts(user, "/", "//*[@id = 'unanswered']//a")[0][1:] == "up to 1 reported and unanswered"
    publish(user, "s1", 102)
    assert texts(user, "/", "//*[@id = 'unanswered']//a") == []


def test_a_request_is_counted_only_while_the_edited_rule_takes_it_for_one(site):
    user = site.start()
    user.subscribe("watch", UNSHIPPED, language="xscl")
    for minute, name in ((0, "o1"), (100, "s8")):
        publish(user, name, minute)
    for query, count in ((UNSHIPPED.replace("order[", "order[id > 5][", 1), 0), (UNSHIPPED, 1)):
        user.subscribe("watch", query, language="xscl")
        for _ in range(2):
            assert len(texts(user, "/", "//*[@id = 'unanswered']//a")) == count


def test_second_alerts_are_on_the_page_of_their_rule(books):
    books.start()
    books.save("/alerts/new?stream=ubl&kind=absence", direction="-", key="$Number", reply_key="$Payment reference")
    assert len(texts(books.user, "/subscriptions/unpaid", "//*[@aria-labelledby = 'second-alerts']//li")) == 1
    assert texts(books.user, "/?q=twice", "//a[@class = 'name']") == ["unpaid"]
    assert texts(books.user, "/documents", "//optgroup/option") == ["unpaid"]
    books.user.ok("POST", "/v1/subscriptions/unpaid/pause")
    assert "second alert: differs from its first alert" in books.user.get("/")
    books.user.ok("DELETE", "/v1/subscriptions/unpaid")
    assert len(texts(books.user, "/", "//a[@class = 'name']")) == 1


@on_both
@pytest.mark.parametrize("tenant", [None, "acme"])
def test_included_samples_stay_through_edits_pauses_and_restarts(books, site, tenant, mailbox):
    books.start(channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}})
    books.become(tenant)
    twins = [invoice("R-3", supplier=name) for name in ("Paper Mill", "Tin Works")]
    upload(books.user, invoice("R-1"), invoice("R-2"), *twins, statement("s", entry(transaction("R-1"))))
    books.wait(10)
    form = Form(books.user, UNPAID)
    assert "The last 5 documents, among them 5 samples," in form.text()
    books.save(replay="yes", address="ana@example.org")
    upload(books.user, invoice("later"))
    expected = {"R-1": "paid", "R-2": "waiting", "R-3": "waiting", "later": ""}
    for change in (
        lambda: None,
        lambda: Form(books.user, "/alerts/new?alert=unpaid").save(window=35),
        lambda: [books.user.ok("POST", f"/v1/subscriptions/unpaid/{action}") for action in ("pause", "resume")],
        books.restart,
    ):
        change()
        books.wait()
        assert books.states() == expected
        assert len(names(books.user, "subscription=unpaid&waiting=true")) == 3
    books.pay("R-2")
    books.wait(24)  # the window of a sample begins with its upload
    assert books.reported() == []
    books.wait(2)
    assert books.reported() == ["R-3", "R-3"]
    assert books.first_page() == ["2 reported and unanswered unpaid"]
    if not tenant:  # a tenant's recipient has to confirm first
        until(lambda: mailbox.mails)
        assert mailbox.mails[0]["Subject"] == "No full payment for Invoice R-3 from Paper Mill: 100.00 EUR (and 1 more)"
    Form(books.user, "/alerts/new?alert=unpaid").save(window=90)
    books.wait(100)
    assert books.reported() == ["R-3", "R-3"]


@pytest.mark.parametrize("tenant", [None, "acme"])
@pytest.mark.parametrize("is_paused", [False, True])
def test_an_included_sample_counts_once_if_it_arrives_again(books, tenant, is_paused):
    books.start()
    books.become(tenant)
    upload(books.user, invoice("R-1"), invoice("R-2"), statement("s", entry(transaction("R-1"))))
    books.save(replay="yes")
    books.save("/alerts/new?stream=ubl&profile=ubl&finished=Same number twice", replay="yes", name="twice")
    books.wait(20)
    for action in ("pause", "resume"):
        if is_paused:
            books.user.ok("POST", f"/v1/subscriptions/unpaid/{action}")
        upload(books.user, invoice("R-2"), mode="publish")
    books.wait(1)
    assert books.states() == {"R-1": "paid", "R-2": "waiting"}
    assert books.user.get("/v1/subscriptions/unpaid")["deadlines"]["open"] == 1
    books.wait(200)
    upload(books.user, invoice("R-1"), mode="publish")
    books.send("R-9")
    books.wait(200)
    assert (books.reported(), books.user.told("twice")) == (["R-2", "R-9"], [])
    assert books.states() == {"R-1": "paid", "R-2": "overdue", "R-9": "overdue"}


def test_samples_count_only_where_they_are_included_and_until_they_are_removed(books, site):
    def open_deadlines(user, name):
        return user.get(f"/v1/subscriptions/{name}")["deadlines"]["open"]

    books.start()
    stranger = site.tenant("other", list(STREAMS))
    upload(books.user, invoice("R-1"))
    books.save(replay="yes")
    books.save(name="unticked", replay="")
    Form(stranger, UNPAID).save(replay="yes", name="unpaid")
    fields = {name: books.user.get("/v1/subscriptions/unpaid")[name] for name in ("query", "language", "namespaces")}
    books.user.ok("PUT", "/v1/subscriptions/by-api?replay=true", fields)
    books.wait()
    assert [open_deadlines(books.user, name) for name in ("unpaid", "unticked", "by-api")] == [1, 0, 0]
    assert open_deadlines(stranger, "unpaid") == 0
    books.user.ok("POST", "/remove-samples")
    books.wait(40)
    assert (open_deadlines(books.user, "unpaid"), books.reported()) == (0, [])


def test_upload_preselects_new_once_an_alert_reads_the_stream(books, site):
    def preselected(user, query=""):
        return Form(user, f"/upload{query}").page.xpath("string(//input[@name = 'mode'][@checked]/@value)")

    books.start()
    tenant = site.tenant("acme", list(STREAMS), publish_streams=list(STREAMS))
    assert preselected(books.user) == "samples"
    books.save()
    queries = ("", "?stream=ubl", "?stream=camt", "?stream=orders")
    assert [preselected(books.user, query) for query in queries] == ["publish", "publish", "publish", "samples"]
    assert preselected(tenant) == "samples"


def test_a_stream_has_one_direction_of_payment(books, site, monkeypatch):
    books.start()
    tenant = site.tenant("acme", list(STREAMS))
    for user, offer in ((tenant, "ask the operator"), (books.user, "Make the stream ubl-sent")):
        Form(user, UNPAID).save(name="unpaid")
        form = Form(user, NOT_PAID_TO_US)
        assert all(words in form.text("*[@id = 'directions']") for words in ("need separate streams", offer))
        assert form.send(do="save").status == 422
    assert tenant.ask("POST", "/separate-stream", data={"stream": "ubl", "direction": "incoming"}).status_code == 403
    for _ in range(2):  # a double click
        made = books.user.ask("POST", "/separate-stream", data={"stream": "ubl", "direction": "incoming"})
    assert "stream=ubl-sent&" in str(made.url)
    Form(books.user, str(made.url)).save(name="sent")
    assert "separate streams" not in books.user.get("/subscriptions/sent")

    monkeypatch.setattr(alerts, "require_one_direction", lambda *_: None)  # as an earlier release has saved it
    Form(books.user, NOT_PAID_TO_US).save(name="both")
    monkeypatch.undo()
    assert all("need separate streams" in books.user.get(f"/subscriptions/{name}") for name in ("unpaid", "both"))
    Form(books.user, "/alerts/new?alert=both").save(window=14)


def test_an_invoice_and_its_transaction_link_to_each_other(books):
    books.start()
    upload(books.user, invoice("10002"))
    books.save(replay="yes")
    books.send("10007", "10008", "10009")
    text = "Kd.-Nr. 10007 Re.-Nr. 10002 <b>"
    unnamed = entry(more="<AddtlNtryInf>Giro 10008</AddtlNtryInf><BookgDt><Dt>2026-05-03</Dt></BookgDt>")
    books.user.publish("camt", "s", statement("s", entry(transaction(text), amount="250.00"), unnamed))
    assert texts(books.user, "/streams/camt/documents/s", "//*[@class = 'settled']//li/*") == [
        "Invoice 10008 from Paper Mill: 100.00 EUR",
        "100.00 EUR, booked on 2026-05-03: Giro 10008",
        "Invoice 10007 from Paper Mill: 100.00 EUR",
        f"100.00 EUR in a transaction of 250.00 EUR: {text}",
        "Invoice 10002 from Paper Mill: 100.00 EUR",
        f"100.00 EUR in a transaction of 250.00 EUR: {text}",
    ]
    page = Form(books.user, "/streams/ubl/documents/10007")
    assert page.text("*[@class = 'payment']").startswith(
        f"100.00 EUR in a transaction of 250.00 EUR: {text} Bank message s"
    )
    path, _, anchor = page.page.xpath("string(//*[@class = 'payment']/a/@href)").partition("#")
    assert texts(books.user, quote(path), f"//*[@id = '{anchor}']/a") == ["Invoice 10007 from Paper Mill: 100.00 EUR"]
    assert texts(books.user, "/documents?stream=camt", "//td[@class = 'outcome']") == ["○read for payments"]
    listed = texts(books.user, "/documents?stream=ubl", "//td[@class = 'outcome']")
    assert listed[0].startswith("…no payment yetDeadline ")


def test_an_invoice_shows_the_amount_that_its_transaction_states_for_it(books):
    books.start()
    books.save()
    books.send("R-1")
    parts = part("100.00", number="R-1") + part("60.00", number="C-1", kind="CdtNoteAmt", code="CREN")
    books.user.publish("camt", "s", statement("s", entry(f"<TxDtls><RmtInf>{parts}</RmtInf></TxDtls>", amount="40.00")))
    payments = texts(books.user, "/streams/ubl/documents/R-1", "//*[@class = 'payment']/b")
    assert payments == ["100.00 EUR in a transaction of 40.00 EUR"]


def test_a_tenants_rule_finds_the_stream_that_has_its_bank_statements(site):
    site.start()
    streams = ["bills", "orders", "statements"]
    tenant = site.tenant("acme", streams, publish_streams=streams)
    upload(tenant, invoice("R-1"), stream="bills")
    upload(tenant, statement("s", entry(transaction("R-1"))), stream="statements")
    assert Form(tenant, UNPAID.replace("stream=ubl", "stream=bills")).values["reply_stream"] == ["statements"]


def test_an_upload_in_a_pause_is_not_called_unreadable(books, site):
    books.start()
    tenant = site.tenant("acme", list(STREAMS))
    Form(tenant, "/alerts/new?stream=camt&profile=camt&finished=Overdrawn account").save()
    assert "No rule can read" not in upload(books.user, invoice("R-1"), mode="publish").text
    Form(books.user, "/alerts/new?stream=camt&profile=camt&finished=Overdrawn account").save()
    assert "No rule can read" in upload(books.user, invoice("R-2"), mode="publish").text
    books.save()
    books.user.ok("POST", "/pause-subscription/unpaid")
    assert "No rule can read" not in upload(books.user, invoice("R-3"), mode="publish").text
    assert "its deadlines are not listed" in books.user.get("/documents?subscription=unpaid&waiting=true")
