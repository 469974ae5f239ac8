"""A week of one service with feeds, invoices and a missing-reply rule, all set up in the console."""

import re
from collections import defaultdict
from decimal import Decimal

import pytest
from lxml import etree, html

from tests.console.operating import Operator
from tests.console.week import DAYS, Feed, at, simulated, twelve_invoices, written
from tests.service.channels.conftest import mailbox  # noqa: F401

MISTYPED = "carla@exmaple.org"


def set_up(operator, mail_port, ana_word, ben_word):
    week, browser = operator.week, operator.browser
    operator.sign_in()
    for feed in week.feeds:
        operator.open("/sources")
        operator.fill(url=week.site.url + feed.path)
        operator.press("#new button[value=add]", f"Added {feed.title}")
    operator.follow("Next: add a mail server")
    operator.fill(host="127.0.0.1", encryption="None", port=str(mail_port), sender_address="alerts@example.org")
    operator.fill(notices="ops@example.org")
    operator.press("#new button[value=save]", "is saved")

    def save(address, **fields):
        operator.fill(address=address, **fields)
        operator.press("button[value=save]", f"mail: {address}")

    operator.open("/alerts/new")
    save("ana@example.org", words=ana_word)
    operator.open("/alerts/new")
    operator.fill(words=ben_word, when="daily", time_zone="UTC")
    browser.driver.execute_script("document.querySelector('#at').value = '07:00'")  # its keys depend on the locale
    save("ben@example.org")

    operator.open("/alerts/new?kind=filter&stream=invoices")
    operator.fill(**{"path-1": "Amount: ", "test-1": "is above", "value-1": "1000"})
    browser.wait_for("Amount is above 1,000", "#matches")
    operator.look("filter-form")
    save(MISTYPED, name="Large invoices")

    operator.open("/alerts/new?kind=absence&stream=shop")
    operator.fill(reply_stream="depot")
    browser.wait_for("order: 100", "#reply_key")
    operator.fill(key="id: ", reply_key="order: ", unit="hours")
    operator.fill(window="24")
    browser.wait_for("24 h", "#matches")
    operator.look("absence-form")
    save("dan@example.org", name="Not shipped")


def headings(mail):
    """What a mail is about: one thing, or each of a digest."""
    page = html.fromstring(mail.html)
    return [each.text_content() for each in page.findall(".//h2") or page.findall(".//h1")]


@pytest.mark.soak
def test_each_reader_gets_the_wanted_mails_and_no_others(browser, mailbox, tmp_path, monkeypatch):  # noqa: F811
    paper, wire = Feed("The Paper", "Rss20NYTimes.xml", 0), Feed("The Wire", "Rss20JapanTimes.xml", 1)
    ana_word, ben_word = wire.common_word(), paper.common_word()
    invoices, sent, got = iter(twelve_invoices()), [], defaultdict(list)

    def order(number):
        week.publish("shop", f"order-{number}", f"<order><id>{number}</id><item>Oak table</item></order>")

    def ship(number):
        week.publish("depot", f"ship-{number}", f"<ship><order>{number}</order></ship>")

    def bill(count=2):
        for _, (name, invoice) in zip(range(count), invoices, strict=False):
            week.publish("invoices", name, invoice)
            sent.append((week.clock.now(), name, invoice))

    def receive(mail):
        mail.time = written(week.clock.now())
        got[", ".join(mail.recipients)].append(mail)

    mailbox.refuse_recipient = lambda address: "550 5.1.1 No such user" if address == MISTYPED else None
    mailbox.refuse_mail = receive
    with simulated(tmp_path, monkeypatch, [paper, wire]) as week:
        week.start()
        operator = Operator(browser, week, tmp_path)
        bill(1)
        order(100)
        ship(100)
        set_up(operator, mailbox.port, ana_word, ben_word)

        week.until("Mon 11:00")
        bill(3)
        order(101)
        order(102)
        week.until("Mon 16:00")
        ship(101)
        week.until("Tue 09:00")
        wire.is_dead = True
        bill()
        week.until("Wed 09:00")
        paper.footer = "<p>Subscribe to our newsletter, and never miss a story.</p>"
        for path in ("", "notices", "sources", "subscriptions"):
            operator.open(f"/{path}")
            operator.look(f"wednesday-{path or 'overview'}")
        operator.follow("Large invoices")
        operator.look("wrong-address")
        operator.follow("Change")
        operator.fill(address="carla@example.org")
        operator.press("button[value=save]", "mail: carla@example.org")
        week.settle()
        operator.look("right-address")

        week.until("Thu 15:00")
        week.revive(wire)
        operator.open("/sources")
        operator.press("li:has(.problem) form[action*='/check'] button", "Checked.")
        week.settle()
        bill()
        order(103)
        order(104)
        week.until("Fri 01:00")
        browser.open("about:blank")
        week.stop()
        week.until("Fri 09:00")
        week.start()
        ship(103)
        bill()
        week.publish("invoices", *sent[3][1:])  # its sender tries again
        week.until("Sat 10:00")
        order(105)
        bill()
        week.until("Sun 23:30")

        operator.sign_in()
        for path in ("", "matches", "notices", "subscriptions/Not shipped", f"subscriptions/{ana_word}"):
            operator.open(f"/{path}")
            operator.look(f"sunday-{path.replace('/', '-') or 'overview'}")
        operator.press(".matches li a", "XML")
        operator.look("article")
        operator.open("/subscriptions/Large invoices")
        operator.press(".matches li a", "XML")
        operator.look("invoice")
        assert (browser.errors(), week.service.dead_letters()) == ([], [])
        browser.open("about:blank")

    def read_at(feed, article):
        """An article waits while its feed is dead, or the service is stopped."""
        gaps = [("Fri 01:00", "Fri 09:00")] + [("Tue 09:00", "Thu 15:00")] * (feed is wire)
        return next((at(end) for start, end in gaps if at(start) < article.date <= at(end)), article.date)

    def found(word):
        new = [(feed, each) for feed in (paper, wire) for each in feed.articles if each.date > at("Mon 08:00")]
        return [(read_at(feed, each), each.heading) for feed, each in new if word in each.words]

    def digest_at(moment):
        times = (at("Fri 09:00" if day == "Fri" else f"{day} 07:00") for day in DAYS)
        return next((each for each in times if each > moment), None)

    def amount_of(invoice):
        return Decimal(etree.fromstring(invoice).findtext("{*}LegalMonetaryTotal/{*}PayableAmount"))

    large = [(moment, amount_of(invoice)) for moment, _, invoice in sent[1:] if amount_of(invoice) > 1000]
    address, source = "carla@exmaple.org", "The source “The Wire”"
    wanted = {
        "ana": found(ana_word),
        "ben": [(digest_at(moment), title) for moment, title in found(ben_word) if digest_at(moment)],
        "carla": [(max(moment, at("Wed 09:00")), f"{amount:,.2f} EUR") for moment, amount in large],
        # The second deadline keeps its time, although the service was stopped for eight hours of its window.
        "dan": [
            (at(time), f"No ship followed order {number} within 1 day")
            for time, number in (("Tue 11:30", 102), ("Fri 15:30", 104), ("Sun 10:30", 105))
        ],
        "ops": [
            (at("Mon 11:30"), f"Sardonyx: {address} gets no notifications"),
            (at("Tue 10:30"), f"Sardonyx: {source} fails"),
            (at("Wed 10:00"), f"Sardonyx: {address} is removed"),
            (at("Thu 15:30"), f"Sardonyx: {source} no longer fails"),
        ],
    }
    assert got.keys() == {f"{reader}@example.org" for reader in wanted}
    for reader, own in wanted.items():
        mails = got[f"{reader}@example.org"]
        told = [(mail.time, each) for mail in mails for each in headings(mail)]
        if reader == "carla":
            told = [(time, re.search(r"[\d,.]+ EUR", each)[0]) for time, each in told]
        assert sorted(told) == sorted((written(moment), each) for moment, each in own), reader
        operator.look_at_mail(f"mail-{reader}", mails[0])
    assert len(got["ben@example.org"]) == len({moment for moment, _ in wanted["ben"]})
    assert any(each.date < at("Wed 09:00") for each in paper.articles[8:] if ben_word in each.words), "no footer counts"
