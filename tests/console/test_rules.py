"""Rules that are made of a document's fields, in the form of an alert."""

import re
from copy import copy
from itertools import product

import pytest
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from sardonyx import Broker, Subscription
from sardonyx.profiles import Profile
from sardonyx.service.rules.queries import rule_in
from sardonyx.service.rules.rule import NOTATIONS, TESTS, Condition, Rule, Selection
from tests.console.forms import Form
from tests.console.server import publish
from tests.service.added_feeds.conftest import until
from tests.service.process import serving
from tests.service.tenants.conftest import site  # noqa: F401
from tests.support.feeds import item, rss

UBL = Profile.load("ubl")
AMOUNT = "cac:LegalMonetaryTotal/cbc:PayableAmount"


def order(number, *lines, total="10", note="-"):
    rows = "".join(f"<line><sku>{sku}</sku><price>{price}</price></line>" for sku, price in lines)
    return f"<order xmlns='urn:shop'><id> {number} </id><note>{note}</note><total>{total}</total>{rows}</order>"


def test_every_test_makes_a_query_that_is_read_back():
    broker, values = Broker(), {"text": "x'\"]y", "number": "-5.5", "day": "2026-01-02", None: ""}
    for name, test in TESTS.items():
        for path, notation in zip(("a/b", ".", "@x"), NOTATIONS, strict=True):
            tested = Condition(path, name, values[test.operand])
            own = Selection("r", "it's", (tested, Condition("c/d", "is", "1"), Condition("c/d", "is", "2")), "c/e")
            for rule in (
                Rule("filter", own, notation=notation),
                Rule("absence", own, own, notation=notation),
                Rule("total", own, summand="c/d", notation=notation),
            ):
                broker.register(Subscription(rule.query, rule.query, rule.language))
                again = rule_in(rule.query, "it's")
                assert (again.query, set(again.documents.conditions)) == (rule.query, set(own.conditions))
    others = ("//a", "/a/b", "/a[b = 1]", "/a[b[. > 1]", "/a[not(b)]", "/..", "/a" + "[b" * 5000, "/a GROUP{1 d}")
    assert list(map(rule_in, others)) == [None] * len(others)


def test_a_text_is_found_across_a_line_break():
    broker = Broker()
    for test in ("contains", "lacks"):
        broker.register(test, Rule("filter", Selection("r", None, (Condition("note", test, "past due"),))).query)
    assert [each.subscription_id for each in broker.publish("<r><note>It is Past\n  due.</note></r>")] == ["contains"]


def test_a_filter_means_what_was_picked(site):  # noqa: F811
    user = site.start()
    documents = {
        "dear": order("7", ("A", "5.00"), ("B", "1500.00"), total="1.505,00"),
        "joe": order("007", ("A", "2000.00"), ("B", "1.00"), total="999,50", note="Joe's 5\" NAILS"),
    }
    user.publish_many("shop", documents)
    form = Form(user, "/alerts/new?kind=filter")
    assert "id: 007" in form.text("select[@id = 'path-1']")
    sku, price = "ns:line/ns:sku", "ns:line/ns:price"
    for rows, expected in (
        ([("ns:id", "is", "007")], ["joe"]),
        ([("ns:id", "is", "7")], ["dear"]),
        ([("ns:id", "is", "7"), ("ns:id", "is", "007")], ["joe", "dear"]),
        ([("ns:note", "is", "Joe's 5\" NAILS")], ["joe"]),
        ([("ns:note", "contains", "'S 5\" nails")], ["joe"]),
        ([("ns:note", "is", "x'] | /*['")], []),
        ([("ns:total", "above", "1,000")], ["dear"]),
        ([("ns:total", "at_most", "999,5")], ["joe"]),
        ([(price, "is", "1500")], ["dear"]),
        ([(sku, "is", "B"), (price, "above", "1 000")], ["dear"]),
        ([(sku, "is_not", "B")], []),
        ([("ns:total", "missing", "")], []),
    ):
        assert form.send(*rows).page.xpath("//ol[@class = 'matches']/li/a/text()") == expected, form.text()
        assert f"{len(expected)} of the last 2 documents" in form.text()
    assert "10.000 is read as 10. If you mean 10000," in form.send((price, "above", "10.000")).text()
    assert "1,000 is read as 1000. If you mean 1, type 1." in form.send((price, "above", "1,000")).text()
    for rows, message in (
        ([(price, "above", "12 EUR")], "“12 EUR” is no number"),
        ([("ns:note", "above", "1")], "in this document, which is no number"),
        ([(price, "above", "1"), ("ns:total", "above", "1")], "no number that is written like 1234.50"),
        ([("ns:note", "since", "tomorrow")], "type a day like"),
        ([("", "is", "5")], "choose a field for the value “5”"),
        ([("a] | //b[c", "is", "5")], "is no field"),
        ([("ns:note", "is", "x")] * 11, "at most 10 conditions"),
    ):
        assert (form.send(*rows, do="save").status, message in form.text("*[@role = 'alert']")) == (422, True), message
    assert "two readings" in form.send(("ns:total", "above", "5"), pasted=order("1", total="1,250")).text()
    assert "The pasted document matches" in form.send(("ns:total", "below", "5"), notation="1.234,50").text()
    assert "has no total; choose its fields again" in form.send(pasted="<other><a>1</a></other>", do="save").text()
    assert "cannot be read" in form.send(pasted="<other>").text()
    assert user.get("/v1/subscriptions") == []


def test_a_saved_filter_is_opened_and_changed_in_the_form(site):  # noqa: F811
    user = site.start()
    user.publish_many("inbox", {name: UBL.sample(name).decode() for name in ("crane-cii.xml", "machine.xml")})
    form = Form(user, "/alerts/new?kind=filter&document=2").send((AMOUNT, "above", "1,000"), type="-")
    assert form.query == f"/ubl:Invoice/{AMOUNT}[. > 1000]"
    assert "Invoice 2026-0815 from Lathe and Sons Ltd: 23,800.00 EUR" in form.text()
    assert "1 of the last 2 documents, because it reads only the syntax <Invoice>" in form.text()
    form.save()
    (saved,) = user.get("/v1/subscriptions")
    name = "PayableAmount is above 1000"
    assert (saved["subscription_id"], saved["stream"], saved["once_per"]) == (name, "inbox", None)
    assert "Every Invoice whose PayableAmount is above 1000" in user.get("/subscriptions")
    user.publish("inbox", "article", rss(item("1", "Ferry")))
    (link,) = form.page.xpath("//a[. = 'Change']/@href")
    Form(user, link).save()
    assert user.get("/v1/subscriptions") == [saved]
    form = Form(user, link)
    assert [form.values[each][0] for each in ("document", "path", "test", "value")] == ["2", AMOUNT, "above", "1000"]
    form.save((AMOUNT, "above", "30000"), ("cbc:IssueDate", "since", "2026-05-04"))
    assert form.text("h1").startswith("PayableAmount is above 30000 and")
    large = UBL.sample("machine.xml").decode().replace("23800", "30001")
    user.publish_many("inbox", {"large": large, "old": large.replace("05-04", "05-03")})
    assert user.told(name) == ["large"]

    Form(user, "/alerts/new?kind=filter&document=3").save(("channel/item/title", "contains", "ferry"), name="ferry")
    user.publish_many("inbox", {each: rss(item("2", "Ferry"), title=each) for each in ("first", "again")})
    assert (user.told("ferry"), Form(user, "/alerts/new?alert=ferry").values["once"]) == (["first"], ["on"])


@pytest.mark.parametrize("is_tenant", [False, True])
def test_a_missing_reply_and_a_total(site, is_tenant):  # noqa: F811
    operator = site.start()
    user = site.tenant("acme", ["shop", "depot"]) if is_tenant else operator

    def send(stream, name, payload, minute):
        path = f"/v1/streams/{stream}/documents/{name}?timestamp=2026-05-04T10:{minute:02}:00Z"
        operator.ok("PUT", path, payload)

    def ship(number):
        return f"<ship xmlns='urn:depot' order='{number}'/>"

    send("shop", "o1", order("01", ("A", "600"), ("B", "900")), 0)
    send("depot", "s1", ship("01"), 0)
    send("shop", "o2", order("02", ("A", "500"), ("C", "1")), 1)
    send("depot", "s2", ship("2"), 2)
    send("shop", "o3", order("03", ("B", "1"), ("C", "1")), 30)
    form = Form(user, "/alerts/new?kind=absence").send(reply_stream="depot")
    assert "Choose the field of the request" in form.text()
    form.send(key="ns:id", reply_key="@order", window="10", unit="min")
    assert form.page.xpath("//ol[@class = 'matches']/li/a/text()") == ["o2"], form.text()
    assert "would have given 1 notification" in form.text()
    assert "is such a reply" in copy(form).send(reply_path="@order", reply_test="is", reply_value="9").text()
    assert 'value="xscl"' in user.get("/try")
    form.save()
    name = "order without ship"
    assert user.get(f"/v1/subscriptions/{name}")["namespaces"] == {"ns": "urn:shop", "ns2": "urn:depot", "any": "*"}
    send("shop", "o4", order("04"), 31)
    Form(user, f"/alerts/new?alert={name}").save()
    Form(user, f"/alerts/new?alert={name}").save(window="1,5", unit="h")
    assert [each["documents"] for each in user.get(f"/v1/subscriptions/{name}")["deadlines"]["pending"]][-1:] == [
        ["o4"]
    ]
    assert ", 1.5 h}" in user.get(f"/v1/subscriptions/{name}")["query"]

    total = {"summand": "ns:line/ns:price", "key": "ns:line/ns:sku", "threshold": "1000"}
    form = Form(user, "/alerts/new?kind=total&document=1").send(**total)
    assert form.page.xpath("//ol[@class = 'matches']/li/a/text()") == ["o2"], form.text()
    form.save(name="sum")
    form = Form(user, "/alerts/new?alert=sum")
    assert {name: form.values[name][0] for name in total} == total
    assert "given 1 notification" in form.send(aggregate="count", key="", threshold="3").text()
    assert "written like 1234.50" in form.send(aggregate="sum", pasted=order("1", ("A", "1,50"))).text()


def test_the_kind_of_document_that_came_first_is_the_request(site):  # noqa: F811
    operator = site.start()
    for number, root in enumerate(("feed", "order", "ship", "order", "ship")):
        operator.publish("shop", f"d{number}", f"<{root} id='1'/>")
    values = Form(operator, "/alerts/new?kind=absence").values
    assert (values["root"], values["reply_root"]) == (["order"], ["ship"])


def test_a_tenant_gets_no_field_of_a_document_that_it_may_not_read(site):  # noqa: F811
    operator = site.start()
    operator.publish("shop", "open", "<order><id>1</id></order>")
    operator.publish("payroll", "closed", "<salary><secret>90000</secret></salary>")
    tenant = site.tenant("acme", ["shop"])
    assert "secret: 90000" in Form(operator, "/alerts/new?kind=filter&document=2").text("main")
    for kind in ("filter", "absence", "total"):
        forms = [Form(tenant, f"/alerts/new?kind={kind}&{asked}") for asked in ("document=2", "stream=payroll", "")]
        for stream, document in product(("payroll", "", "shop"), ("2", "")):
            chosen = {"stream": stream, "document": document, "root": "salary", "key": "secret"}
            replies = {f"reply_{name}": value for name, value in chosen.items()}
            forms.append(copy(forms[0]).send(**chosen, **replies, aggregate="count", threshold="0"))
        for form in forms:
            assert not re.search(r"90000|\bclosed|last 2 documents", form.text("main")), form.text("main")
            assert form.page.xpath("//a[@href = '/documents/2']") == []


def test_rules_are_made_in_a_browser(browser, tmp_path):
    def choose(name, text):
        menu = Select(browser.find(f"#{name}"))
        next(each for each in menu.options if each.text.startswith(text)).click()

    def check():
        for width in (375, None):
            browser.set_width(width)
            assert browser.cut_off() == []
        assert browser.faults() == []

    with serving(tmp_path) as service:
        publish(service, "inbox", "machine", UBL.sample("machine.xml"))
        publish(service, "inbox", "o1", order("1"))
        browser.open(service.sign_in)
        browser.open(f"{service.url}/alerts/new")
        browser.find(".kinds a:nth-child(2)").click()
        browser.wait_for("total: 10", "#fields")
        Select(browser.find("#document")).select_by_value("1")
        browser.wait_for("Amount: 23,800.00 EUR", "#fields")
        choose("path-1", "Amount: ")
        choose("test-1", "is above")
        browser.find("#value-1").send_keys("1,000")
        browser.wait_for("is above 1,000", "#sentence")
        browser.find("#show-matches").click()
        choose("path-2", "Number: ")
        browser.find("#value-2").send_keys("2026-0815")
        browser.find("#currency").send_keys("EUR")
        browser.wait_for("1,000 EUR", "#sentence")
        browser.wait_for("1 of the last 2 documents")
        check()
        browser.find("#name").send_keys("large", Keys.ENTER)
        browser.wait_for("credit note whose Amount is above 1,000 EUR and Number is 2026-0815", ".query-text")

        browser.open(f"{service.url}/alerts/new?kind=absence&document=2")
        browser.find("details:has(#reply_pasted) summary").click()
        browser.find("#reply_pasted").send_keys("<ship n='1'/>")
        browser.wait_for("n: 1", "#reply_key")
        choose("key", "id: 1")
        browser.find("#reply_key").send_keys(Keys.DOWN)  # a driver's click on an option is no input event
        browser.find("details:has(#made) summary")
        assert "NOT FOLLOWED BY" in browser.driver.page_source
        browser.find(".pick[name=reply_pick]").click()
        Select(browser.find("#reply_picked_use")).select_by_value("key")
        check()
        browser.find("#reply_picked_name").send_keys("Order number", Keys.ENTER)
        browser.wait_for("gets no ship whose Order number is its id", "#sentence")
        choose("reply_record", "every <ship>")
        browser.find("#show-matches").click()
        caveats = "return document.querySelector('#sentence details')?.textContent ?? ''"  # they are folded away
        until(lambda: "Every <ship> counts, under any root element" in browser.driver.execute_script(caveats))
        assert browser.errors() == []


def test_a_rule_that_was_saved_with_the_start_of_its_window_still_opens():
    rule = Rule("absence", Selection("order", key="id"), Selection("ship", key="order"), "2", "h")
    assert rule_in(rule.query.replace(", 2 h}", ", 0 s TO 2 h}")) == rule
    assert ", 2 h}" in rule.query
