"""A mail says what happened, with the fields of its document's profile, also in a stream that has no profile."""

import re

import pytest
from lxml import etree

from sardonyx.profiles import Profile
from sardonyx.profiles.display import DisplayField, displayed
from sardonyx.service.connectors.apprise.messages import Item, Layout, compose
from tests.service.channels.alerts import until
from tests.service.tenants.conftest import site  # noqa: F401
from tests.support.feeds import atom, item, rss
from tests.support.formats import sbdh
from tests.support.shared_data import DATA, needs_data

UBL = Profile.load("ubl")
MACHINE = UBL.sample("machine.xml").decode().partition("?>")[2]
MACHINE = MACHINE.replace("<cbc:InvoiceType", "<cbc:DueDate>2026-06-03+02:00</cbc:DueDate><cbc:InvoiceType")
HEADLINE = "Invoice 2026-0815 from Lathe and Sons Ltd: 23,800.00 EUR, due 3 June 2026"
FIELDS = [
    "Invoice: 2026-0815",
    "Supplier: Lathe and Sons Ltd",
    "Customer: Chairs for All Ltd",
    "Amount: 23,800.00 EUR",
    "Issued: 4 May 2026",
    "Due: 3 June 2026",
]
ORDERS = """
title: Orders
about: Ours.
document: {id: /order/@id}
display:
  - {label: Order, path: /order/@id, headline: "Order {}"}
  - {label: Total, path: /order/total, type: number, unit: /order/total/@currency, headline: " of {}"}
"""


@pytest.fixture
def operator(site, mailbox, tmp_path):  # noqa: F811
    (tmp_path / "profile.yaml").write_text(ORDERS)
    streams = {"orders": {"profile": str(tmp_path)}}
    user = site.start(
        channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}}, streams=streams, public_url="http://testserver"
    )
    user.ok("PUT", "/v1/endpoints/ana", {"channel": "mail", "recipient": "ana@example.org"})
    return user


def mail_for(operator, mailbox, payload, stream="inbox"):
    before = len(mailbox.mails)
    operator.ok("POST", f"/v1/streams/{stream}/documents", payload)
    until(lambda: len(mailbox.mails) > before)
    return mailbox.mails[-1]


def test_a_mail_has_the_fields_of_any_known_format_and_links_to_its_alert(operator, mailbox):
    operator.subscribe("a%2Fb", "/*", endpoint="ana")
    mail = mail_for(operator, mailbox, MACHINE)
    page = "http://testserver/subscriptions/a%2Fb"
    end = ["", "http://testserver/documents/1", "", "Subscription: a/b", f"Open the alert: {page}"]
    assert (mail["Subject"], mail.text.split("\n")) == (HEADLINE, FIELDS + end)
    assert '<th scope="row">Amount</th><td dir="auto">23,800.00 EUR</td>' in mail.html
    assert f'<a href="{page}">Open the alert</a>' in mail.html
    assert "a/b" in operator.get(page)

    dated = "<pubDate>Sun, 03 May 2026 12:00:00 +0200</pubDate>"
    entry = "<title>Tide</title><published>2026-05-03T10:00:00Z</published><updated>2026-05-03T10:00:00Z</updated>"
    published = "Published: 3 May 2026, 10:00 UTC"
    for payload, stream, subject, start in (
        (sbdh(MACHINE), "inbox", HEADLINE, "\n".join(FIELDS)),
        (UBL.sample("crane-cii.xml"), "inbox", "Invoice C-2026-31 from Morven Crane Hire: 18,400.00 EUR", "Invoice: C"),
        (rss(item("1", "Ferry", more=dated), title="Port News"), "inbox", "Ferry", f"Feed: Port News\n{published}\n\n"),
        (atom(entry).replace("<entry>", "<title>Sea</title><entry>"), "inbox", "Tide", f"Feed: Sea\n{published}\n\n"),
        (rss(item("1", "One"), item("2", "Two")), "inbox", "a/b: rss", "version: 2.0"),
        (
            "<order id='007'><total currency='CHF'>1200.5</total></order>",
            "orders",
            "Order 007 of 1,200.50 CHF",
            "Order",
        ),
        ("<order id='8'><total>1.200,50</total></order>", "orders", "Order 8 of 1.200,50", "Order: 8\nTotal: 1.200,50"),
        ("<parcel><id>P-4</id></parcel>", "inbox", "a/b: parcel P-4", "id: P-4"),
    ):
        mail = mail_for(operator, mailbox, payload, stream)
        assert (mail["Subject"], mail.text[: len(start)]) == (subject, start)

    markup = "&lt;b 1&gt; &amp; {} =?utf-8?q?x?=&#13;&#10;Bcc: eve@example.org"
    mail = mail_for(operator, mailbox, MACHINE.replace("Lathe and Sons Ltd", markup).replace("0815", "&lt;i"))
    assert (mail.keys(), mail.recipients) == (mailbox.mails[0].keys(), ["ana@example.org"])
    assert re.findall(r"<\w+", mail.html) == re.findall(r"<\w+", mailbox.mails[0].html)
    assert mail["Subject"].startswith("Invoice 2026-<i from ")


def test_an_amount_is_filled_to_the_decimals_of_its_currency_and_never_rounded():
    total = DisplayField(label="Total", path="/total", type="number", headline="{}")
    for given, shown in {
        "-1200.5 EUR": "-1,200.50 EUR",
        "0.125 EUR": "0.125 EUR",
        "1200 EUR": "1,200 EUR",
        "1,2.5 EUR": "1,2.5 EUR",
        "1200.0 JPY": "1,200.0 JPY",
        "1.5 KWD": "1.500 KWD",
        "1.25 KWD": "1.250 KWD",
        "12.5 KGM": "12.5 KGM",
    }.items():
        number, unit = given.split()
        assert displayed([total], {"display.0.path": number, "display.0.unit": unit})[0] == shown


def test_a_digest_has_the_fields_and_a_transformation_only_its_result(operator, mailbox, site):  # noqa: F811
    operator.subscribe(
        "lines", "<lines>{count(//*:InvoiceLine)}</lines>", language="xquery", endpoint="ana", stream="x"
    )
    mail = mail_for(operator, mailbox, MACHINE, "x")
    assert (mail["Subject"], "Lathe" in mail.text + mail.html) == ("lines", False)
    for name in ("one", "two"):
        operator.subscribe(name, "/*", endpoint="ana", stream="inbox")
    operator.publish_many("inbox", {"1": MACHINE, "2": rss(item("1", "Ferry"), title="Port News")})
    until(lambda: len(mailbox.mails) == 2)
    mail = mailbox.mails[1]
    assert mail["Subject"] == f"{HEADLINE} (and 1 more: one, two)"
    assert mail.text.startswith(f"{HEADLINE}\n{' · '.join(FIELDS)}\n")
    assert "Ferry\nFeed: Port News\n" in mail.text
    assert re.findall(r'href="[^"]*/subscriptions/(\w+)">Open the alert (\w+)', mail.html) == [
        ("one",) * 2,
        ("two",) * 2,
    ]


def test_an_absence_that_constructs_a_result_element_shows_only_that(operator, mailbox):
    query = "SELECT <result><remind>{string($a)}</remind></result> FROM inbox/Invoice[ID->a] "
    query += "NOT FOLLOWED BY{a = b, 1 s} inbox/paid[@id->b]"
    operator.subscribe("unpaid", query, language="xscl", ignore_namespaces=True, endpoint="ana")
    operator.ok("PUT", "/v1/streams/inbox/documents/d?timestamp=2025-01-01T00:00:00Z", MACHINE)
    operator.ok("PUT", "/v1/streams/inbox/documents/later?timestamp=2025-01-02T00:00:00Z", "<other/>")
    until(lambda: mailbox.mails)
    (mail,) = mailbox.mails
    assert ("remind: 2026-0815" in mail.text, "Lathe" in mail.text + mail.html) == (True, False)


def test_a_short_message_loses_fields_before_text_and_says_so():
    article = Item("Ferry", "It leaves at noon.", fields=(("Feed", "Port News of the Northern Isles"),), alert_link="x")
    assert compose([article], Layout(200, 50))[0].body == "Feed: Port News of the Northern Isles\n\nIt leaves at noon."
    assert compose([article], Layout(55, 50))[0].body == "It leaves at noon.\n\nFeed: Port Ne…\n\n(shortened)"


@pytest.mark.parametrize("name", Profile.names())
def test_every_sample_is_recognised_and_has_fields(name):
    profile = Profile.load(name)
    for sample in map(profile.sample, profile.samples()):
        assert Profile.of_document(sample).name == name
        assert profile.facts(sample).fields or sample == profile.sample("storm-cancelled.xml")


@needs_data
def test_real_invoices_have_the_same_fields_in_both_syntaxes():
    folder, compared = DATA / "docs" / "invoices-xrechnung", 0
    for path in sorted(folder.glob("*.xml")):
        fields = dict(UBL.facts(path.read_bytes()).fields)
        amount = etree.parse(path).xpath(
            "string(//*[local-name() = 'PayableAmount' or local-name() = 'DuePayableAmount'])"
        )
        zero = "0" * (len(amount.partition(".")[2]) == 1)
        assert fields["Amount"].replace(",", "") == f"{amount}{zero} EUR", path.name
        assert {"Invoice", "Supplier", "Customer", "Issued"} <= set(fields), path.name
        if (twin := path.with_name(path.name.replace("_ubl", "_uncefact"))) != path and twin.exists():
            other = dict(UBL.facts(twin.read_bytes()).fields)
            assert {**fields, "Amount": ""} == {**other, "Amount": ""}, path.name
            compared += "Due" in fields
    assert compared
