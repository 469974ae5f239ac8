"""Rules that test each record of a document: a bank statement, or the element around a clicked value."""

from copy import copy

import pytest
from lxml import html

from sardonyx.profiles import Profile
from sardonyx.profiles.listing import ValueReader
from sardonyx.service.accounts import notices
from sardonyx.service.rules import watch
from tests.console.bookkeeping import invoice
from tests.console.forms import Form
from tests.service.added_feeds.conftest import until
from tests.service.channels.conftest import mailbox
from tests.service.tenants.conftest import on_both, site

__all__ = ["mailbox", "site"]

LOW = ("$Closing balance", "below", "1000")
FAILING = ("record/row/dkim", "is", "fail")
COVERAGE = "*[@id = 'coverage']"


def statement(balance, account="A", currency="EUR", reference="none"):
    side = "DBIT" if str(balance).startswith("-") else "CRDT"
    return (
        f"<Stmt><Acct><Id><IBAN>{account}</IBAN></Id></Acct><Bal><Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp>"
        f"<Amt Ccy='{currency}'>{str(balance).lstrip('-')}</Amt><CdtDbtInd>{side}</CdtDbtInd></Bal>"
        f"<Ntry><NtryRef>{reference}</NtryRef><TxDtls><RmtInf><Ustrd>{reference}</Ustrd></RmtInf></TxDtls></Ntry></Stmt>"
    )


def message(*statements):
    return (
        "<Document xmlns='urn:iso:std:iso:20022:tech:xsd:camt.053.001.08'><BkToCstmrStmt>"
        f"<GrpHdr><MsgId>Mü</MsgId></GrpHdr>{''.join(statements)}</BkToCstmrStmt></Document>"
    )


def report(*results, namespace="", root="feedback", count=5):
    records = "".join(
        f"<record><row><ip>host-{number}</ip><count>{count}</count><dkim>{result}</dkim></row></record>"
        for number, result in enumerate(results)
    )
    return f"<{root} xmlns='{namespace}'><about><org>Post</org></about>{records}</{root}>"


def left_out(site):
    site.client.portal.call(site.service._rule_watch.run)
    return {fault.subject: fault.text for fault in notices.faults(site.service, with_new=True)}


def upload(user, files):
    files = [("files", file) for file in files.items()]
    return html.fromstring(user.ok("POST", "/upload", files=files, data={"mode": "publish"}))


@pytest.fixture(autouse=True)
def _unhurried(monkeypatch):
    monkeypatch.setattr(watch, "_SECONDS", 600)


def test_messages_and_exports_show_the_sign_of_a_balance():
    camt, overdrawn = Profile.load("camt"), message(statement("-20000.5")).encode()
    assert dict(camt.facts(overdrawn).fields)["Closing balance"] == "-20,000.50 EUR"
    assert ValueReader(camt).read(overdrawn)["Closing balance"] == ("-20000.5", "EUR")


def test_all_conditions_hold_in_one_statement(site):
    user = site.start()
    user.publish("bank", "sample", message(statement(5000)))
    clicked = "camt:BkToCstmrStmt/camt:Stmt/camt:Ntry/camt:NtryRef"
    rules = {
        "low": ([LOW], ["low", "overdrawn", "second day", "second account"]),
        "deep": ([("$Closing balance", "below", "-100")], ["overdrawn"]),
        "high": ([("$Closing balance", "above", "10000")], []),
        "of A": ([LOW, ("$Account", "is", "A")], ["low", "overdrawn", "second day"]),
        "not of A": ([LOW, ("$Account", "is_not", "A")], ["second account"]),
        "dollars": ([LOW, ("$Currency", "is", "USD")], ["second account"]),
        "paid": ([LOW, ("$Payment reference", "is", "R-1")], ["second day"]),
        "clicked": ([LOW, (clicked, "is", "R-1"), ("$Bank message", "is", "Mü")], ["second day"]),
    }
    form = Form(user, "/alerts/new?kind=filter&stream=bank")
    for name, (conditions, _) in rules.items():
        copy(form).save(*conditions, name=name)
    copy(form).save(LOW, name="euros", currency="EUR")
    documents = {
        "low": message(statement(500)),
        "high": message(statement(9000)),
        "overdrawn": message(statement(-20000)),
        "second day": message(statement(9000), statement(50, reference="R-1")),
        "second account": message(statement(9000, reference="R-1"), statement(50, "B", "USD")),
    }
    user.publish_many("bank", documents)
    assert {name: user.told(name) for name in rules} == {name: told for name, (_, told) in rules.items()}
    assert user.told("euros") == ["low", "overdrawn", "second day"]
    assert left_out(site) == {}
    user.publish("bank", "odd", message(statement(9000), statement("much", "B")))
    assert set(left_out(site)) == {"low", "deep", "high", "not of A", "euros"}


def test_a_total_sees_each_account_and_a_sum_of_balances_says_what_it_leaves_out(site):
    user = site.start()
    for name in "ab":
        user.publish("bank", name, message(statement(9000, name), statement(-5, "B")))
    form = Form(user, "/alerts/new?kind=total&stream=bank").send(key="$Account", threshold="1")
    assert "given 1 notification" in copy(form).send(LOW, aggregate="count").text()
    assert "given 2 notifications" in form.send(summand="$Closing balance").text()
    assert "an overdraft does not count" in form.text()
    form.save()
    assert "an overdraft does not count" in form.text(COVERAGE)
    assert not form.page.xpath("//a[@id = 'widen']")


def test_a_mail_names_the_statements_that_matched(site, mailbox):
    user = site.start(channels={"mail": {"url": mailbox.url()}}, streams={"bank": {"profile": "camt"}})
    Form(user, "/alerts/new?kind=filter&stream=bank").save(LOW, address="ana@example.org")
    user.publish("bank", "three", message(statement(9000), statement(-20000, "B"), statement(50, "C")))
    (mail,) = until(lambda: mailbox.mails)
    assert mail["Subject"] == "Bank message Mü for B"
    assert "Closing balance: -20,000 EUR" in mail.text
    assert "Also Account: C, Closing balance: 50 EUR" in mail.text
    assert "9,000" not in mail.text


@pytest.mark.parametrize(
    ("condition", "sample", "other", "limit"),
    [
        (LOW, message(statement(5000)), message(statement(-5)), "only the first statement"),
        (FAILING, report("pass"), report("fail", namespace="urn:2"), "only the root <feedback>, in one namespace"),
    ],
    ids=["named", "clicked"],
)
def test_a_rule_without_a_record_is_widened_only_on_request(site, condition, sample, other, limit):
    user = site.start()
    user.publish("in", "sample", sample)
    Form(user, "/alerts/new?kind=filter").save(condition, record="-", name="rule")
    (page := Form(user, "/alerts/new?alert=rule")).save()
    assert limit in page.text(COVERAGE)
    user.publish("in", "missed", other)
    (page := Form(user, *page.page.xpath("//a[@id = 'widen']/@href"))).save()
    assert "This rule" not in page.text(COVERAGE)
    saved = user.get("/v1/subscriptions/rule")
    user.publish("in", "found", other)
    Form(user, "/alerts/new?alert=rule").save()
    assert (user.told("rule"), user.get("/v1/subscriptions/rule")) == (["found"], saved)


def test_a_clicked_value_is_found_in_any_namespace_under_any_root_and_nested(site):
    user = site.start()
    user.publish("in", "sample", report("pass", "pass"))
    Form(user, "/alerts/new?kind=filter").save(FAILING, ("record/row/count", "above", "1"), name="failing")
    found = {
        "plain": report("pass", "fail"),
        "namespace": report("fail", namespace="urn:2"),
        "root": report("fail", root="summary"),
        "nested": f"<batch><part>{report('fail', namespace='urn:3')}</part></batch>",
        "large": report(*["fail"] * 5000),
    }
    user.publish_many("in", found | {"passing": report("pass"), "empty": report(), "other": "<a><record/></a>"})
    assert (user.told("failing"), left_out(site)) == (list(found), {})
    user.publish("in", "odd", report("fail", namespace="urn:2", count="many"))
    user.publish("in", "moved", report("fail").replace("record", "entry"))
    assert left_out(site)["failing"] == (
        "It has left out “odd”, because count is missing or unreadable. "
        "It has left out “moved”, because dkim stands in another place than the rule reads."
    )


@pytest.mark.parametrize(
    ("template", "path"),
    [
        ("<o><buyer><at><city>{}</city><a/></at></buyer><seller><at><city>{}</city></at></seller></o>",
         "buyer/at/city"),
        ("<o xmlns:x='urn:x'><city>{}</city><x:city>{}</x:city></o>", "city"),
        ('{{"buyer": {{"city": "{}"}}, "seller": {{"city": "{}"}}}}', "buyer/city"),
    ],
    ids=["parent", "namespace", "json"],
)  # fmt: skip
def test_a_clicked_value_is_not_confused_with_a_namesake(site, template, path):
    user = site.start(broker={"limits": {"json_documents": True}})
    user.publish("in", "sample", template.format("Rome", "Rome"))
    Form(user, "/alerts/new?kind=filter").save((path, "is", "Oslo"), name="oslo")
    user.publish_many("in", {"first": template.format("Oslo", "Rome"), "second": template.format("Rome", "Oslo")})
    assert (user.told("oslo"), left_out(site)) == (["first"], {})


def test_a_join_ignores_namespaces_and_leaves_its_root_on_request(site):
    user = site.start()
    order = "<order xmlns='urn:{}'><total>10</total></order>"
    for name, payload in {"a": order.format(1), "b": order.format(2), "c": f"<ship>{order.format(1)}</ship>"}.items():
        user.publish("in", name, payload)
    form = Form(user, "/alerts/new?kind=total&document=1").send(summand="ns:total", threshold="15")
    assert "given 1 notification" in form.text()
    assert "1 of the last 3 documents, because total stands in another place" in form.text()
    assert "given 1 notification" not in form.send(threshold="25").text()
    assert "given 1 notification" in form.send(record=".").text()


@pytest.mark.parametrize("header", [[], [("about/org", "is", "Post")]], ids=["record", "header and record"])
def test_a_mail_shows_the_matching_records_of_a_large_document(site, mailbox, header):
    user = site.start(channels={"mail": {"url": mailbox.url()}})
    user.publish("in", "sample", report("pass"))
    names = {"labelled": FAILING[0], "label": "Signature"}
    Form(user, "/alerts/new?kind=filter").save(FAILING, *header, address="ana@example.org", **names)
    user.publish("in", "monday", report(*["pass"] * 2000, *["fail"] * 12, namespace="urn:2"))
    (mail,) = until(lambda: mailbox.mails)
    records = "".join(f"Signature: fail\nip: host-{number}\ncount: 5\n\n" for number in range(2000, 2010))
    assert "org: Post\n\n" * len(header) + f"{records}And 2 more." in mail.text
    assert "pass" not in mail.text


@on_both
def test_an_uploaded_file_is_a_duplicate_only_under_its_own_name(site):
    user = site.start()
    user.subscribe("all", "/*")
    upload(user, {"monday.xml": "<a/>", "tuesday.xml": "<a/>"})
    assert "1 was there already" in upload(user, {"tuesday.xml": "<a/>", "friday.xml": "<a/>"}).text_content()
    assert user.told("all") == ["monday.xml", "tuesday.xml", "friday.xml"]


@on_both
def test_without_events_uploaded_files_keep_their_names_and_copies_stay_duplicates(site):
    user = site.start(streams={"uploads": {"events": False}})
    user.ok("POST", "/v1/streams/uploads/documents", "<posted/>")
    user.subscribe("all", "/*")
    upload(user, {"monday.xml": "<a/>", "copy.xml": "<a/>", "posted.xml": "<posted/>"})
    upload(user, {"monday.xml": "<b/>", "later copy.xml": "<a/>"})
    assert "1 was there already" in upload(user, {"monday.xml": "<b/>"}).text_content()
    user.ok("POST", "/v1/streams/uploads/documents", "<a/>")
    user.ok("POST", "/v1/streams/uploads/documents", "<b/>")
    assert [name[:11] for name in user.told("all")] == ["monday.xml", "monday.xml#"]
    assert user.get("/v1/dead-letters") == []


def test_an_upload_names_each_file_that_no_rule_can_read(site):
    user = site.start()
    upload(user, {"sample.xml": invoice("ubl", "0", "A", "5")})
    Form(user, "/alerts/new?kind=filter&stream=ubl").save(("$Amount", "above", "1000"))
    files = {f"{amount}.xml": invoice("cii", amount, "A", amount) for amount in ("5", "7000", "many")}
    page = upload(user, files | {"old.xml": "<CrossIndustryDocument/>"})
    assert [row.text_content() for row in page.xpath("//*[@id = 'unread']//li")] == [
        "many.xml: a rule leaves it out, because Amount is missing or unreadable",
        "old.xml: no rule reads its format in the stream uploads",
    ]
