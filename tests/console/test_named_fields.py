"""Rules over a profile's named fields and over values that the user has clicked and named."""

import re
from copy import copy
from dataclasses import replace
from datetime import datetime
from itertools import product

import pytest
from lxml import etree, html

from sardonyx import Broker, Document
from sardonyx.profiles import Profile
from sardonyx.service.rules.rule import TESTS, Condition, Rule, Selection
from sardonyx.service.rules.vocabulary import Vocabulary
from tests.console.bookkeeping import UBL, Books, invoice, variant
from tests.console.forms import Form
from tests.service.added_feeds.conftest import site, until
from tests.support.shared_data import DATA, needs_data

__all__ = ["site"]

AMOUNT = "cac:LegalMonetaryTotal/cbc:PayableAmount"
SUPPLIER = "cac:AccountingSupplierParty/cac:Party/"
COVERAGE = "*[@id = 'coverage']"
TRACK = "<trip xmlns='urn:trips' xmlns:x='urn:extra'><by x:badge='{}'/><é>ü</é><x:km>{}</x:km></trip>"


def invoices(*conditions, **members):
    conditions = tuple(Condition(*condition) for condition in conditions)
    return Selection("", None, conditions, vocabulary=Vocabulary.of(UBL), type="invoice or credit note", **members)


def broker_of(rules, profile=UBL):
    broker = Broker()
    report = broker.register_many((name, rule.query, rule.language, profile.namespaces) for name, rule in rules.items())
    assert (report.refused, report.warnings) == ((), ())
    return broker


def click(page, text):
    """What a click on a value sends."""
    button = page.xpath("//button[contains(@class, 'pick')][contains(., $text)]", text=text)[0]
    return {button.get("name"): button.get("value")}


def test_a_rule_reads_the_value_that_the_console_displays():
    legal = (
        "</cac:PartyName><cac:PartyLegalEntity><cbc:RegistrationName>{}</cbc:RegistrationName></cac:PartyLegalEntity>"
    )
    means = "<cac:PaymentMeans><cbc:PaymentDueDate>2026-07-0{}</cbc:PaymentDueDate></cac:PaymentMeans>"
    total = "<cac:LegalMonetaryTotal>"
    payloads = [
        *(document.payload for document in Books().invoices),
        variant("paper.xml", ("</cac:PartyName>", legal.format("Mill\xa0 Holding"))),
        variant("paper.xml", ("</cac:PartyName>", legal.format(" "))),
        variant("paper.xml", ("Paper Mill", ""), (total, means.format(2) + total)),
        variant("paper.xml", (total, means.format(1) + means.format(2) + total)),
        variant("paper.xml", (total, f"<cbc:DueDate>2026-07-02+02:00</cbc:DueDate>{means.format(1)}{total}")),
    ]
    labels = ("Supplier", "Customer", "Amount", "Issued", "Due")
    displayed = [{field for field in UBL.facts(payload).fields if field[0] in labels} for payload in payloads]
    rules = {}
    for label, value in set().union(*displayed):
        if label == "Amount":
            number, currency = value.replace(",", "").split()
            selection = invoices(("$Amount", "equals", number), currency=currency)
        else:
            is_day = label in ("Issued", "Due")
            typed = datetime.strptime(f"{value} Z", "%d %B %Y %z").date().isoformat() if is_day else value
            selection = invoices((f"${label}", "is", typed))
        assert str(selection).endswith(value)
        rules[f"{label}={value}"] = Rule("filter", selection)
    broker = broker_of(rules)
    for payload, fields in zip(payloads, displayed, strict=True):
        assert set(broker.match(payload)) == set(map("=".join, fields))


@pytest.mark.parametrize("name", ["ubl", "camt", "voevent"])
def test_a_join_binds_the_displayed_node_of_every_field(name):
    profile = Profile.load(name)
    vocabulary = Vocabulary.of(profile)
    broker = Broker()
    for field in (field for field in vocabulary.fields.values() if not field.is_currency):
        query = f"SELECT <v>{{string($v)}}</v> FROM /*[{field.binding('v')}]"
        broker.register(field.label, query, language="xscl", namespaces=profile.namespaces)
    for sample in map(profile.sample, profile.samples()):
        bound = [(found.subscription_id, html.fromstring(found.result).text) for found in broker.publish(sample)]
        for label, shown in profile.facts(sample).fields:
            if field := vocabulary.fields.get(f"${label}"):
                (value,) = (value for own, value in bound if own == label)
                assert field.type != "text" or shown.startswith(value)


@needs_data
def test_credit_notes_have_the_type_codes_of_en_16931():
    rules = etree.parse(DATA / "modern-filters/en16931/rules/EN16931-UBL-validation-preprocessed.sch")
    lists = re.findall("' ([0-9 ]+) '", rules.xpath("string(//*[@id = 'BR-CL-01']/@test)"))
    invoice_codes, credit_codes = map(str.split, lists)
    types = ("invoice", "credit note")
    broker = broker_of({name: Rule("filter", replace(invoices(), type=name)) for name in types})
    for syntax, code in product(("ubl", "cii"), invoice_codes + credit_codes):
        document, expected = invoice(syntax, "1", "A", "5", code=code), types[code in credit_codes]
        assert broker.match(document) == [expected], code
        assert [label.lower() for label, _ in UBL.facts(document).fields if label.lower() in types] == [expected]


def test_rules_that_differ_in_constants_are_shared_and_indexed():
    sample = UBL.sample("machine.xml")
    for path, test, value in (("$Amount", "above", "9{}"), ("$Supplier", "is", "{}"), ("$Issued", "since", "{}-01-01")):
        selections = [invoices((path, test, value.format(3000 + number))) for number in range(110)]
        broker = broker_of({str(selection): Rule("filter", selection) for selection in selections})
        assert broker.match(sample) == []
        assert (broker.stats()["signatures"], broker.stats()["candidate_rows"]) == (1, 0)
    selections = [invoices(("$Amount", "above", str(number)), key="$Supplier", currency="EUR") for number in range(110)]
    rules = {f"sum {own}": Rule("total", own, summand="$Amount") for own in selections}
    rules |= {f"unpaid {own}": Rule("absence", own, Selection("payment", key="to")) for own in selections}
    broker = broker_of(rules)
    for name in "ab":
        broker.publish(Document(name, sample))
    assert (broker.stats()["join_state_series"], broker.stats()["join_state_units"]) == (1, 2)


def test_every_test_of_a_named_field_registers_and_allows_a_missing_value():
    operands = {"text": ("$Customer", "a'\" :) {x}"), "number": ("$Amount", "5"), "day": ("$Due", "2026-01-02")}
    rules = {"other day": Rule("filter", invoices(("$Due", "is_not", "2026-01-02")))}
    for name, test in TESTS.items():
        path, value = operands.get(test.operand, ("$Due", ""))
        rules[name] = Rule("filter", selection := invoices((path, name, value)))
        rules[f"count {name}"] = Rule("total", selection, aggregate="count")
    matched = broker_of(rules).match(invoice("ubl", "1", "A", "many"))
    assert set(matched) == {"other day", *(name for name, test in TESTS.items() if test.is_negated)}


def test_the_form_says_what_counts_and_what_is_left_out(site):
    operator = site.start(streams={"in": {"profile": "ubl", "clock": "arrival", "unwrap": False}})
    user = site.tenant("acme", ["in"])
    total = {"summand": "$Amount", "key": "$Supplier", "threshold": "5000"}
    assert "Type the currency" in Form(user, "/alerts/new?kind=total&stream=in").send(**total).text()
    Form(user, "/alerts/new?kind=filter&stream=in").save(("$Amount", "above", "1000"), name="large", when="hourly")
    header = "StandardBusinessDocument xmlns='http://www.unece.org/cefact/namespaces/StandardBusinessDocumentHeader'"
    documents = {
        "wrapped": f"<{header}>{invoice('ubl', '0', 'A', '1').partition('?>')[2]}</StandardBusinessDocument>",
        "dollars": invoice("cii", "1", "A", "9000", "USD"),
        "comma": invoice("cii", "2", "A", "9000,00"),
        "euros": invoice("ubl", "3", "A", "6000.5"),
    }
    operator.publish_many("in", documents)
    form = Form(user, "/alerts/new?kind=total").send(**total)
    assert form.page.xpath("//select[@id = 'summand']//option/text()")[1:] == ["Amount: 6,000.50 EUR"]
    assert "Sum of Amount for one Supplier is above 5,000 EUR within 1 day, counting every invoice." in form.text()
    assert "above 5,000 USD" in copy(form).send(currency="usd").text()
    assert "cannot link or group" in copy(form).send(key="$Issued").text()
    assert "Due is a date" in copy(form).send(("$Due", "contains", "2026")).text()
    assert "because Due is missing" in copy(form).send(("$Due", "before", "2026-06-01")).text()
    preview = form.text()
    form.save(name="total")
    for text in (
        "Credit notes are neither added nor subtracted",
        "Only amounts in EUR count",
        "1 of the last 4 documents, because the currency is not EUR",
        "1 of the last 4 documents, because Amount is missing or unreadable",
        "1 of the last 4 documents, because it cannot read inside an envelope",
    ):
        assert (text in preview, text in form.text(COVERAGE)) == (True, True), text
    saved = user.get("/v1/subscriptions/total")
    Form(user, "/alerts/new?alert=total").save()
    assert user.get("/v1/subscriptions/total") == saved
    edited = saved["query"].replace("> 5000", "> 7")
    user.subscribe("total", edited, language="xscl", namespaces=saved["namespaces"])
    assert "above 5,000 EUR" not in Form(user, "/subscriptions/total").text("main")

    form = Form(user, "/alerts/new?kind=filter")
    form.send(**click(form.page, "6000.5")).send(use="yes")
    assert "whose Amount equals the number 6,000.5." in form.text()
    assert "Amount counts in any currency" in form.text()
    form.send(**click(form.page, "bills@paper")).send(use="yes", picked_name="Mailbox")
    assert "Only the syntax <Invoice> counts, because Mailbox was picked from it" in form.text()
    assert "2 of the last 4 documents, because it reads only the syntax <Invoice>" in form.text()


def test_an_unreadable_date_is_reported(site):
    user = site.start()
    user.publish_many("in", {day: variant("paper.xml", ("2026-04-30", day)) for day in ("soon", "2026-04-29")})
    form = Form(user, "/alerts/new?kind=filter")
    for test in ("before", "is_not"):
        preview = form.send(("$Issued", test, "2026-06-01")).text()
        assert "1 of the last 2 documents, because Issued is missing or unreadable" in preview


def test_the_second_alert_is_optional_and_its_refusal_is_shown(site):
    operator = site.start()
    user = site.tenant("acme", ["in"], subscriptions=3)
    operator.publish("in", "sample", invoice("ubl", "1", "A", "5"))
    form = Form(user, "/alerts/new?kind=total").send(summand="$Amount", threshold="9")
    for safeguard, count in (("", 1), ("on", 2), ("on", 2)):
        copy(form).save(safeguard=safeguard)
        assert len(user.get("/v1/subscriptions")) == count
    first = min((alert["subscription_id"] for alert in user.get("/v1/subscriptions")), key=len)
    assert "Left out of the total in EUR" in user.get(f"/subscriptions/{first}")
    assert "The first alert is saved" in form.send(currency="USD", do="save").text("main")


def test_a_saved_rule_keeps_its_query_and_its_page_offers_the_wider_rule(site):
    user = site.start()
    name = f"{SUPPLIER}cac:PartyLegalEntity/cbc:RegistrationName"
    in_euros = "[@currencyID[normalize-space() = 'EUR']]"
    link = "NOT FOLLOWED BY{normalize-space(request) = normalize-space(reply), 1 d}"
    released = {
        "large": (f"/ubl:Invoice/{AMOUNT}[. > 1000]{in_euros}", "or credit note whose Amount is above 1,000 EUR"),
        "total": (
            f"'in'/ubl:Invoice[{name}->key][{AMOUNT}->value]\nGROUP{{normalize-space(key), 1 d}} HAVING sum(value) > 5",
            "Sum of Amount for one Supplier is above 5 EUR",
        ),
        "unpaid": (f"'in'/ubl:Invoice[cbc:ID->request]\n{link}\n'in'/paid[id->reply]", "whose id is its Number"),
        "address": (f"/ubl:Invoice/{SUPPLIER}cbc:EndpointID[normalize-space() = 'a']", None),
    }
    user.publish("in", "ubl", UBL.sample("machine.xml"))
    for name, (query, _) in released.items():
        user.subscribe(name, query, language="xscl" if "->" in query else "xpath", namespaces=UBL.namespaces)
        narrow = "This rule reads only the root <paid>, in one namespace.Review the wider rule"
        assert Form(user, f"/subscriptions/{name}").text(COVERAGE) == (narrow if name == "unpaid" else "")
    user.publish("in", "missed", UBL.sample("crane-cii.xml"))
    for name, (query, wider) in released.items():
        (page := Form(user, f"/alerts/new?alert={name}")).save()
        assert user.get(f"/v1/subscriptions/{name}")["query"] == query
        assert "1 of the last 2 documents, because it reads only the syntax <Invoice>" in page.text(COVERAGE)
        offers = page.page.xpath("//a[@id = 'widen']/@href")
        assert len(offers) == (wider is not None)
        for offer in offers:
            (form := Form(user, offer)).save()
            assert (wider in form.text("main"), "leaves out" in form.text(COVERAGE)) == (True, False)
    user.publish("in", "found", invoice("cii", "2", "A", "1001"))
    assert user.told("large") == ["found"]


def test_a_rule_outlives_a_change_of_its_profile(site, tmp_path):
    def start(version, paths):
        (folder := tmp_path / version / "orders").mkdir(parents=True)
        display = f"[{{label: Total, type: number, path: [{paths}]}}]"
        (folder / "profile.yaml").write_text(f"{{title: a, about: b, document: {{id: '*/@id'}}, display: {display}}}")
        return site.start(streams={"shop": {"profile": str(folder)}})

    Form(start("1", "order/total"), "/alerts/new?kind=filter&stream=shop").save(("$Total", "above", "5"), name="large")
    user = start("2", "order/total, /bestellung/@summe")
    documents = ("<order id='1'><total>6</total></order>", "<bestellung id='2' summe='6'/>")
    user.publish_many("shop", dict(zip("ab", documents, strict=True)))
    (offer,) = Form(user, "/subscriptions/large").page.xpath("//a[@id = 'widen']/@href")
    Form(user, offer).save()
    user.publish_many("shop", dict(zip("cd", documents, strict=True)))
    assert user.told("large") == ["a", "c", "d"]
    total = Form(user, "/alerts/new?kind=total").send(summand="$Total", threshold="1")
    assert "may be an element or an attribute" in total.text()


def test_a_clicked_value_gets_a_name_in_sentences_and_summaries(site):
    user = site.start()
    user.publish("trips", "sample", TRACK.format("D7", "12.5"))
    form = Form(user, "/alerts/new?kind=total")
    assert copy(form).send(**click(form.page, "12.5")).send().values["summand"] == [""]  # Cancel
    form.send(**click(form.page, "12.5")).send(use="yes", picked_name="<b>Distance :)")
    form.send(pick="", pick_menu=click(form.page, "D7")["pick"]).send(use="yes", picked_name="Driver")
    form.save(threshold="1000", name="far")
    assert "Sum of <b>Distance :) for one Driver is above 1,000" in form.text("main")
    user.publish("trips", "before the edit", TRACK.format("D8", "100"))
    form = Form(user, "/alerts/new?alert=far")
    form.send(**click(form.page, "D8")).send(use="yes", picked_name="Pilot", picked_use="key").save()
    for name in "ab":
        user.publish("trips", name, TRACK.format("D8", "1200.5"))
    (found,) = until(lambda: user.get("/v1/notifications?subscription_id=far"))
    assert found["summary"] == "Sum of <b>Distance :) for Pilot D8 is 1,300.5 within 1 day (more than 1,000)"


def test_a_rule_is_not_saved_without_the_value_that_was_clicked(site):
    user = site.start()
    user.publish("trips", "sample", TRACK.format("D7", "12.5"))
    form = Form(user, "/alerts/new?kind=filter")
    form.send(**click(form.page, "D7")).send(do="save")
    assert "first press “Use this field” or “Cancel”" in form.text("*[@role = 'alert']")
    assert user.get("/v1/subscriptions") == []
    form.send(use="yes", picked_name="Driver").save()
    assert "whose Driver is D7" in form.text("main")


def test_try_binds_the_prefixes_of_a_clicked_value(site):
    user = site.start()
    for pasted, values in ((TRACK.format("D7", "12.5"), ("D7", "12.5")), (invoice("ubl", "R-1", "A", "5"), ("R-1",))):
        page = html.fromstring(user.ok("POST", "/try", data={"pasted": pasted}))
        for value in values:
            sent = dict(page.get_element_by_id("try").form_values()) | click(page, value)
            page = html.fromstring(user.ok("POST", "/try", data=sent))
            assert value in page.get_element_by_id("query").text
            assert "This document matches" in page.get_element_by_id("verdict").text_content()
