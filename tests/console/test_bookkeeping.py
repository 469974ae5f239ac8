"""From an empty folder to alerts on invoices, as docs/guides/invoices.md describes it. Nobody types an XPath."""

import csv
import io
from datetime import timedelta
from decimal import Decimal

import pytest
from lxml import html

from tests.console.bookkeeping import LARGE, LIMIT, Books, payment
from tests.console.forms import Form
from tests.console.operating import Operator
from tests.console.week import simulated
from tests.service.channels.conftest import mailbox
from tests.service.tenants.conftest import site

__all__ = ["mailbox", "site"]


def sample_files(books):
    invoices = {f"{sample.name}.xml": sample.payload for sample in books.samples}
    return {"statement.xml": payment("sample", "R-17").encode(), **invoices}


def alarms_in(notifications, first_hour):
    """The invoices among the documents of the `first_hour` may have been paid before the rule was made."""
    alarms, early = {}, {("unpaid", name) for _, name, _ in first_hour}
    for found in notifications:
        mark = "before_start" if (found["subscription_id"], found["document_id"]) in early else None
        assert found.get("uncertainty") == mark, found
        assert not found.get("outages"), found
        alarms.setdefault(found["subscription_id"], []).append((found["document_id"], found.get("summary")))
    return {name: sorted(pairs) for name, pairs in alarms.items()}


def test_three_rules_give_the_alarms_of_lxml(site, tmp_path, monkeypatch):
    books = Books()
    with simulated(tmp_path, monkeypatch, []) as week, site.running:
        user = site.start(week.clock)
        user.ok("POST", "/upload", files=[("files", file) for file in sample_files(books).items()])
        new = "/alerts/new?stream=ubl&kind="
        Form(user, new + "filter").save(("$Amount", "above", LARGE), name="large")
        total = {"summand": "$Amount", "key": "$Supplier", "threshold": LIMIT, "window": 30}
        Form(user, new + "total").save(**total, name="total", replay="")
        equal_fields = {"direction": "-", "key": "$Number", "reply_key": "$Payment reference"}
        Form(user, new + "absence").save(**equal_fields, window=1, unit="h", name="unpaid", replay="")
        for name in ("large", "total"):  # declined samples do not count
            assert "has been received yet" in Form(user, f"/subscriptions/{name}").text("main")
        for document in books.published:
            site.client.portal.call(week.clock.move, timedelta(seconds=1))
            user.publish(*document)
        for minutes in (0, 25, 25, 25):
            site.client.portal.call(week.clock.move, timedelta(minutes=minutes))
            site.client.portal.call(site.service.fire_deadlines)
        assert alarms_in(user.get("/v1/notifications?limit=1000"), books.published) == books.alarms()
        assert user.get("/v1/dead-letters") == []


def make_rules(operator, files):
    browser = operator.browser

    def save(name, sentence):
        browser.wait_for(sentence, "#sentence")
        operator.fill(address=f"{name}@example.org", name=name)
        operator.look(f"form-{name}")
        for box in browser.driver.find_elements("id", "replay"):  # the expected alarms leave out the samples
            box.click()
        browser.find("button[value=save]").click()
        browser.wait_for(sentence, ".query-text")

    operator.open("/documents")
    operator.follow("Upload")
    browser.find("#files").send_keys("\n".join(map(str, files)))
    operator.press("#upload", "Next, make an alert")
    links = browser.driver.find_elements("xpath", "//*[@id = 'next']/*[contains(., 'stream ubl')]//a")
    on_value, on_total, on_reply = (link.get_attribute("href") for link in links if link.text.startswith("On a"))

    browser.open(on_value)
    browser.find("#pickers summary").click()
    operator.press(".pick[title^='Pick BuyerReference'], .pick[title^='Pick IssueDate']", "This is the field")
    operator.look("picker")
    browser.open(on_value)
    operator.fill(**{"path-1": "Amount", "test-1": "is above", "value-1": str(LARGE)})
    save("large", "Every invoice or credit note whose Amount is above 1,000")
    browser.open(on_total)
    operator.fill(summand="Amount", key="Supplier", threshold=str(LIMIT), window="30")
    save("total", "Sum of Amount for one Supplier is above 5,000 EUR within 30 days")
    browser.open(on_reply)
    operator.press("#direction-3", "This field of the request")
    operator.fill(key="Number", reply_key="Payment reference", window="1", unit="hours")
    save("unpaid", "1 hour before, gets no payment whose Payment reference is its Number")


def fetched(browser, url):
    """The text behind a link, with the browser's session."""
    return browser.driver.execute_async_script("fetch(arguments[0]).then(r => r.text()).then(arguments[1])", url)


@pytest.mark.soak
def test_a_bookkeeper_works_in_the_browser(browser, mailbox, tmp_path, monkeypatch):
    books = Books()
    for name, payload in sample_files(books).items():
        (tmp_path / name).write_bytes(payload)
    with simulated(tmp_path, monkeypatch, []) as week:
        week.start()
        operator = Operator(browser, week, tmp_path)
        operator.sign_in()
        operator.open("/channels")
        operator.fill(host="127.0.0.1", encryption="None", port=str(mailbox.port), sender_address="alerts@example.org")
        operator.press("#new button[value=save]", "is saved")
        make_rules(operator, [tmp_path / name for name in sample_files(books)])

        for document in books.published:
            week.portal.call(week.clock.move, timedelta(minutes=1))
            week.publish(*document)
        week.until("Mon 10:30")

        async def notifications():
            return await (await week.client.get("/v1/notifications?limit=1000")).json()

        assert alarms_in(week.portal.call(notifications), books.published[:60]) == books.alarms()
        pages = [html.fromstring(mail.html) for mail in mailbox.mails]
        mailed = " ".join(page.text_content() for page in pages)
        assert all(summary in mailed for name in ("total", "unpaid") for _, summary in books.alarms()[name])
        operator.open("/subscriptions/total")
        browser.wait_for("because the currency is not EUR")
        operator.look("alert-total")
        operator.open("/try?stream=ubl")
        operator.press(".pick", "This document matches")
        operator.look("try")

        operator.open("/documents")
        operator.fill(q="R-17", stream="ubl")
        operator.press("#search", "Documents with the number")
        (row,) = browser.texts("#documents tbody tr")
        assert all(text in row for text in ("R-17", "Both Ltd", "3,000.50 EUR"))

        operator.open("/documents?stream=ubl")
        operator.fill(dates="Issued")
        for name, day in (("since", "2026-05-01"), ("until", "2026-05-31")):  # the keys depend on the locale
            browser.driver.execute_script("arguments[0].value = arguments[1]", browser.find(f"#{name}"), day)
        target = "return `${arguments[0].formAction}?${new URLSearchParams(new FormData(arguments[0].form))}`"
        url = browser.driver.execute_script(target, browser.find("#export"))
        rows = csv.DictReader(io.StringIO(fetched(browser, url)))
        exported = [(row["Invoice"] or row["Credit note"], Decimal(row["Amount"]), row["Amount unit"]) for row in rows]
        in_may = [document for document in books.invoices if document.month == "202605"]
        assert sorted(exported) == sorted((document.number, document.amount, document.currency) for document in in_may)

        browser.driver.delete_all_cookies()
        for name, heading in (("total", "Supplier Both Ltd"), ("large", "Invoice R-18 from")):
            operator.look_at_mail(f"mail-{name}", next(mail for mail in mailbox.mails if heading in mail.html))
        operator.follow("Open the document")
        browser.wait_for("3,000 EUR")
        operator.open("/documents")
        browser.wait_for("API key")
