"""The rule for missing payments, and the other rules that profiles offer ready-made."""

import re
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from urllib.parse import urlencode

import pytest
from lxml import html

from sardonyx import Broker, Document
from sardonyx.errors import SettingsError
from sardonyx.profiles import Profile
from sardonyx.service.accounts import notices
from sardonyx.service.rules.rule import Rule
from tests.console.forms import Form
from tests.console.ledger import OWN_ACCOUNT, entry, in_parts, invoice, part, statement, transaction
from tests.console.settling import BANK, CAMT, START, UBL, UNPAID, settler
from tests.service.added_feeds.conftest import site, until
from tests.service.channels.conftest import mailbox
from tests.service.documents.conftest import exported
from tests.support.shared_data import DATA, needs_data

__all__ = ["mailbox", "settler", "site"]

ACCOUNT, NAMED = "XX12 3456 0000 7890", transaction("Invoice R-1")
MARKER = "<RmtInf><Strd><AddtlRmtInf>?REJECT?0</AddtlRmtInf></Strd></RmtInf>"
RETURNED = transaction("R-1", more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")


def own_amount(amount, text="R-1"):
    return transaction(text, more=f"<Amt Ccy='EUR'>{amount}</Amt>")


def instructed(amount, currency):
    return transaction("R-1", more=f"<AmtDtls><InstdAmt><Amt Ccy='{currency}'>{amount}</Amt></InstdAmt></AmtDtls>")


def lines(*texts, indent=""):
    return transaction(more=f"<RmtInf>{''.join(f'{indent}<Ustrd>{text}</Ustrd>' for text in texts)}</RmtInf>")


def answers(rule, *documents):
    broker = Broker()
    broker.register("rule", rule.query, language=rule.language, namespaces=UBL.prefixes() | CAMT.prefixes())
    report = broker.publish_many(Document(str(at), text, stream, START) for at, (stream, text) in enumerate(documents))
    fired = broker.advance(START + timedelta(days=99))
    assert not (report.dead_letters or fired.dead_letters)
    return [*report, *fired]


PAID = {
    "words around the number": entry(NAMED),
    "the payment reference": entry(transaction("see rf47 1004")),
    "a structured reference": entry(transaction(structured="RF 471 004")),
    "an id without any text": entry(transaction(end_to_end="R-1")),
    "a reference that is cut in two": entry(lines("Paper and envelopes, reference RF4", "71004, thank you")),
    "the same in indented lines": entry(lines("Paper and envelopes, reference RF4", "71004", indent="\n  ")),
    "a number in indented lines": entry(lines("Paper and envelopes, your invoice R-", "1", indent="\n  ")),
    "a number that ends a full line": entry(lines("Paper and envelopes, invoice no R-1", "Thank you")),
    "several invoices": entry(transaction("R-2, R-1"), amount="100.01"),
    "instalments": entry(NAMED, amount="50") * 2,
    "one of a batch": entry(own_amount("5.00", "R-2"), own_amount("100"), amount="105"),
    "the same account": entry(transaction("R-1", account="xx12345600007890")),
    "its national number": entry(transaction("R-1", account="345600007890").replace("IBAN>", "Othr>").replace(
        "<Othr>345600007890", "<Othr><Id>345600007890</Id>")),
    "from an account in another currency": entry(instructed("100.00", "EUR"), amount="94.10", currency="CHF"),
    "a text in an entry without details": entry(more="<AddtlNtryInf>Invoice R-1</AddtlNtryInf>"),
    "a text of the bank": entry(transaction(more="<AddtlTxInf>R-1</AddtlTxInf>")),
    "an id beside a marker": entry(transaction(end_to_end="R-1", more=MARKER)),
    "no account": entry(transaction("R-1", account="NOTPROVIDED")),
    "a status of a later version": entry(NAMED, status="<Cd>BOOK</Cd>"),
}  # fmt: skip
NOT_PAID = {
    "another number": entry(transaction("R-14")),
    "a number with a further part": entry(transaction("R-1/2")),
    "an id beside a text": entry(transaction("Rent", end_to_end="R-1")),
    "short lines that would form the number": entry(lines("Shelf R", "-1 box")),
    "a part": entry(NAMED, amount="99.99"),
    "a part in a batch": entry(own_amount("5.00"), own_amount("100", "R-2"), amount="105"),
    "a batch without amounts": entry(NAMED, transaction("R-2"), amount="105"),
    "a part with fees": entry(instructed("95.00", "EUR"), amount="105.00"),
    "a part of the account": entry(transaction("R-1", account="3456")),
    "the bank's text beside the payer's": entry(transaction("Rent"), more="<AddtlNtryInf>R-1</AddtlNtryInf>"),
    "another currency": entry(NAMED, currency="USD"),
    "the other direction": entry(NAMED, direction="CRDT"),
    "another account": entry(transaction("R-1", account="XX12345600007891")),
    "not booked": entry(NAMED, status="PDNG"),
    "a reversal": entry(NAMED, more="<RvslInd>true</RvslInd>"),
    "a return": entry(RETURNED),
}


@pytest.mark.parametrize("syntax", ["ubl", "cii"])
def test_a_payment_settles_an_invoice_as_a_bookkeeper_expects(syntax, settler):
    bill = invoice("R-1", reference="RF471004", accounts=["XX00OTHER", ACCOUNT], syntax=syntax)
    cases = (PAID | NOT_PAID).items()
    unpaid = [name for name, booked in cases if settler.unpaid(UNPAID, ("ubl", bill), ("camt", statement("s", booked)))]
    assert unpaid == list(NOT_PAID)


BELGIAN = "+++090/9337/55493+++"
BOOKED = "090933755493"
NUMBER = "2026-1-18"
FOR_ANOTHER = part("90", reference="43216")
CREDIT_NOTE = part("30", reference="12344", kind="CdtNoteAmt")
PAID_IN_STRUCTURED_FORM = {
    "without punctuation": entry(transaction(structured=BOOKED)),
    "without its zero": entry(transaction(structured="90933755493")),
    "padded with zeros": entry(transaction(structured=BOOKED.zfill(20))),
    "its number as the reference": entry(transaction(structured=NUMBER)),
    "less a credit note": entry(in_parts(part("100", reference=BOOKED), CREDIT_NOTE), amount="70"),
    "by its number, less a credit note": entry(in_parts(part("100", number=NUMBER), CREDIT_NOTE), amount="70"),
    "less the bank's fees": entry(in_parts(part("100", reference=BOOKED)), amount="95"),
    "in a batch without amounts": entry(in_parts(part("100", reference=BOOKED)), transaction("R-2"), amount="105"),
    "a part without a remitted amount": entry(in_parts(part("5", reference=BOOKED, kind="DuePyblAmt"))),
    "a part with an empty amount": entry(in_parts(part("", reference=BOOKED))),
    "a part in another currency": entry(in_parts(part("94", reference=BOOKED, currency="CHF"))),
    "a text beside a part that does not name it": entry(in_parts(part("100", reference="77"), text=NUMBER)),
    "a text beside a similar number": entry(in_parts(part("10", number="2026-11-8"), text=NUMBER)),
    "an id beside a part without references": entry(in_parts(part("100"), end_to_end=NUMBER)),
}
NOT_PAID_IN_STRUCTURED_FORM = {
    "another reference": entry(transaction(structured="090933755594")),
    "a further zero at the end": entry(transaction(structured=f"{BOOKED}0")),
    "the digits in a free text": entry(transaction(BOOKED)),
    "the digits as an invoice's number": entry(in_parts(part("100", number=BOOKED))),
    "a similar number as the reference": entry(transaction(structured="2026-11-8")),
    "its number without punctuation": entry(transaction(structured="2026118")),
    "the rest is for another": entry(in_parts(part("10", reference=BOOKED), FOR_ANOTHER)),
    "the same by its number": entry(in_parts(part("10", number=NUMBER), FOR_ANOTHER)),
    "a text that repeats its number": entry(in_parts(part("10", number=NUMBER), FOR_ANOTHER, text=NUMBER)),
    "a text beside its reference": entry(in_parts(part("10", reference=BOOKED), FOR_ANOTHER, text=NUMBER)),
    "the bank's text beside a part": entry(
        in_parts(part("100", reference="77")), more=f"<AddtlNtryInf>{NUMBER}</AddtlNtryInf>"
    ),
    "a credit note with its reference": entry(in_parts(part("100", reference=BOOKED, kind="CdtNoteAmt"), FOR_ANOTHER)),
    "a remitted credit note": entry(in_parts(part("100", reference=BOOKED, number="C-1", code="CREN"))),
    "a part to another account": entry(in_parts(part("100", reference=BOOKED), account="XX12345600007891")),
    "a part that is not booked": entry(in_parts(part("100", reference=BOOKED)), status="PDNG"),
    "a part in the other direction": entry(in_parts(part("100", reference=BOOKED)), direction="CRDT"),
}


@pytest.mark.parametrize("syntax", ["ubl", "cii"])
def test_structured_references_and_the_amounts_of_parts_count(syntax, settler, caplog):
    bill = ("ubl", invoice(NUMBER, reference=BELGIAN, accounts=[ACCOUNT], syntax=syntax))
    cases = (PAID_IN_STRUCTURED_FORM | NOT_PAID_IN_STRUCTURED_FORM).items()
    unpaid = [name for name, booked in cases if settler.unpaid(UNPAID, bill, ("camt", statement("s", booked)))]
    assert unpaid == list(NOT_PAID_IN_STRUCTURED_FORM)
    assert not caplog.records


def test_the_spellings_in_the_guide_count_as_it_says(settler):
    guide = (Path(__file__).parents[2] / "docs" / "guides" / "invoices.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| the (number|payment reference) `(.+?)` \| (.+?) \| (.+?) \| (.+?) \|$", guide, re.MULTILINE)
    assert len(rows) == 6
    for field, asked, place, *columns in rows:
        bill = ("ubl", invoice(asked) if field == "number" else invoice("R-1", reference=asked))
        for alarms, column in enumerate(columns):
            for text in re.findall("`(.+?)`", column):
                details = transaction(text) if place == "a text" else transaction(structured=text)
                assert len(settler.unpaid(UNPAID, bill, ("camt", statement("s", entry(details))))) == alarms, text


@needs_data
def test_real_amounts_of_parts(settler):
    """The first two were paid in full, in transfers that set off credit notes. The third got 100 EUR twice."""
    bank = ("camt", (DATA / "docs" / "iso20022" / "FI_camt_054_sample.xml.xml").read_bytes())
    asked = {"3900": "2500", "RF78 1234 5": "3500", "43216": "200.01", "12344": "600"}
    bills = [("ubl", invoice(f"for {text}", amount, reference=text)) for text, amount in asked.items()]
    assert settler.unpaid(replace(UNPAID, direction="incoming"), *bills, bank) == ["for 12344", "for 43216"]


def test_a_discount_is_rounded_in_the_payers_favour(settler):
    rule, bill = replace(UNPAID, discount="2"), ("ubl", invoice("R-1", "33.33"))
    amounts = ("32.65", "32.66", "33.33")
    assert [len(settler.unpaid(rule, bill, ("camt", statement("s", entry(NAMED, amount=it))))) for it in amounts] == [
        1,
        0,
        0,
    ]


def test_a_customer_pays_into_the_account_of_the_statement(settler):
    rule = replace(UNPAID, direction="incoming")
    credit, debit = (("camt", statement("s", entry(NAMED, direction=way))) for way in ("CRDT", "DBIT"))
    cases = (([], credit), ([OWN_ACCOUNT], credit), ([ACCOUNT], credit), ([], debit))
    assert [len(settler.unpaid(rule, ("ubl", invoice("R-1", accounts=named)), bank)) for named, bank in cases] == [
        0,
        0,
        1,
        1,
    ]


def test_returns_are_found_in_the_opposite_direction():
    code = "<BkTxCd><Domn><Fmly><SubFmlyCd>RRTN</SubFmlyCd></Fmly></Domn></BkTxCd>"
    entries = (
        entry(RETURNED, direction="CRDT"),
        entry(direction="CRDT", more="<RvslInd>1</RvslInd>"),
        entry(NAMED, direction="CRDT", more=code),
        entry(RETURNED),
        entry(RETURNED, direction="CRDT", status="PDNG"),
        entry(NAMED, direction="CRDT"),
    )
    found = answers(Rule("filter", BANK, direction="outgoing"), *(("camt", statement("s", it)) for it in entries))
    assert [match.document_id for match in found] == ["0", "1", "2"]


@needs_data
def test_real_remittance_texts_and_returns(settler):
    """One transfer names 123 and 321, and covers only one of them."""
    files = sorted((DATA / "docs" / "iso20022").glob("*camt*.xml"))
    bank = [("camt", file.read_bytes()) for file in files]
    numbers = {"123": "1000.01", "321": "10", "3900": "2000.02", "12": "1", "2009": "1", "32": "1"}
    bills = [("ubl", invoice(number, amount)) for number, amount in numbers.items()]
    bills += [("ubl", invoice("Q-1", "200", "CHF", reference="12 00000 00000 23447 89432 16899"))]
    assert settler.unpaid(UNPAID, *bills, *bank) == ["12", "123", "2009", "32", "321"]
    returns = answers(Rule("filter", BANK, direction="outgoing"), *bank)
    with_returns = [str(at) for at, file in enumerate(files) if "returns" in file.name]
    assert [match.document_id for match in returns] == with_returns


def offered(user, files):
    """The links of the rules that an upload offers, by their titles."""
    page = html.fromstring(user.ask("POST", "/upload", files=[("files", file) for file in files.items()]).text)
    return {link.text: link.get("href") for link in page.xpath("//*[contains(@class, 'finished')]/a")}


@pytest.mark.parametrize("is_tenant", [False, True])
def test_each_finished_rule_needs_only_an_address(site, mailbox, is_tenant):
    user = site.start(channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}})
    user = site.tenant("acme", ["books"], publish_streams=["books"]) if is_tenant else user
    links = offered(user, {"a.xml": invoice("S-1")}) | offered(user, {"b.xml": statement("s", entry(NAMED))})
    assert list(links) == [rule.title for profile in (UBL, CAMT) for rule in profile.rules]
    queries = set()
    for title, link in links.items():
        Form(user, link).save(address="ana@example.org")
        for found in user.get("/v1/subscriptions"):
            assert Form(user, f"/alerts/new?{urlencode({'alert': found['subscription_id']})}").query == found["query"]
            queries.add(found["query"])
        user.ok("POST", f"/remove-subscription/{title}")  # a stream has one direction of payment
    assert len(queries) == len(links)


def test_the_reader_is_told_which_payments_came_back(site, mailbox):
    user = site.start(channels={"mail": {"url": mailbox.url()}})
    form = Form(user, offered(user, {"a.xml": invoice("S-1")})["Unpaid after 30 days"])
    assert "No bank statement was found in the stream camt" in form.text()
    form.save(address="ana@example.org", discount="2,5 %")
    page = user.get("/subscriptions/Unpaid after 30 days")
    assert "gets no full payment from us, less 2.5 %" in page
    assert "Instalments add up" in page
    Form(user, offered(user, {"b.xml": statement("b", entry(NAMED))})["Our payment came back"]).save(
        address="ana@example.org"
    )
    back = entry(RETURNED, direction="CRDT", amount="161.50")
    user.publish("camt", "s", statement("s", entry(transaction("R-7")), back))
    until(lambda: mailbox.mails)
    assert all(line in mailbox.mails[0].html for line in ("Returned: 161.50", "Text: R-1", "Reason: AC04"))
    assert "R-7" not in mailbox.mails[0].html
    assert mailbox.mails[0]["Subject"].startswith("Our payment came back: Bank message s")


def test_a_rule_over_equal_fields_keeps_its_query_and_offers_the_better_rule(site):
    user = site.start()
    offered(user, {"a.xml": invoice("S-1"), "b.xml": statement("s", entry(NAMED))})
    form = Form(user, "/alerts/new?kind=absence&stream=ubl")
    form.save(("$Amount", "above", "50"), direction="-", key="$Number", reply_key="$Payment reference", name="old")
    query = user.get("/v1/subscriptions/old")["query"]
    assert "normalize-space(request) = normalize-space(reply)" in query
    assert Form(user, "/alerts/new?alert=old").query == query
    (link,) = Form(user, "/subscriptions/old").page.xpath("//a[. = 'Review the better rule']/@href")
    better = Form(user, link)
    assert (
        "whose Amount is above 50 that, within 30 days or up to 30 days before, gets no full payment" in better.text()
    )
    better.save()
    assert "better rule" not in user.get("/subscriptions/old")
    assert [found["subscription_id"] for found in user.get("/v1/subscriptions")] == ["old"]


def test_the_states_of_invoices_follow_the_parts_of_a_payment_and_of_its_return(site):
    def states(name, booked):
        user.publish("camt", name, statement(name, booked))
        rows = exported(user, "stream=ubl")
        return [row["Reply status"] for row in sorted(rows, key=lambda row: row["Document id"])]

    user = site.start(streams={name: {"profile": name, "clock": "arrival"} for name in ("ubl", "camt")})
    Form(user, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days").save()
    user.publish_many("ubl", {"a": invoice("R-1", reference=BELGIAN), "b": invoice("R-2")})
    parts = (part("100", reference=BOOKED), part("40", number="R-2"), CREDIT_NOTE)
    assert states("paid", entry(in_parts(*parts), amount="110")) == ["paid", "waiting"]
    back = in_parts(*parts, more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")
    assert states("back", entry(back, amount="110", direction="CRDT")) == ["returned", "returned"]


def test_an_overdraft_is_found_in_the_last_balance_that_a_bank_states(site):
    def balances(**amounts):
        return "".join(
            f"<Bal><Tp><CdOrPrtry><Cd>{code}</Cd></CdOrPrtry></Tp><Amt Ccy='EUR'>{abs(amount)}</Amt>"
            f"<CdtDbtInd>{'DBIT' if amount < 0 else 'CRDT'}</CdtDbtInd></Bal>"
            for code, amount in amounts.items()
        )

    user = site.start(streams={"camt": {"profile": "camt"}})
    Form(user, "/alerts/new?stream=camt&profile=camt&finished=Overdrawn account").save()
    stated = {
        "booked": balances(CLBD=-1, CLAV=5),
        "booked credit": balances(OPBD=-1, CLBD=1, CLAV=-5),
        "available": balances(OPBD=1, CLAV=-7),
        "interim": balances(ITBD=3) + balances(ITBD=-8),
        "recovered": balances(ITBD=-8) + balances(ITBD=3),
        "credit line": balances(ITBD=-500, CLAV=4500),
        "interim available": balances(ITAV=-5),
        "no balance": entry(NAMED),
    }
    user.publish_many("camt", {name: statement(name, content) for name, content in stated.items()})
    assert user.told("Overdrawn account") == [
        "booked",
        "available",
        "interim",
        "credit line",
        "interim available",
    ]
    assert dict(CAMT.facts(statement("s", stated["credit line"]).encode()).fields)["Closing balance"] == "-500 EUR"
    site.client.portal.call(site.service._rule_watch.run)
    assert not notices.faults(site.service, with_new=True)


def test_the_form_keeps_direction_and_discount_while_another_stream_is_chosen(site):
    user = site.start()
    link = offered(user, {"a.xml": invoice("S-1"), "b.xml": statement("s")})["Not paid by the customer after 30 days"]
    form = Form(user, link).send(discount="2").send(reply_stream="ubl").send(reply_stream="camt")
    assert "gets no full payment to us, less 2 %" in form.text()


def test_the_finished_rule_reads_the_streams_that_have_statements(site):
    link = "/alerts/new?stream=books&profile=ubl&finished=Unpaid after 30 days"
    user = site.start()
    user.publish_many("books", {"a": invoice("S-1"), "b": statement("s", entry(NAMED))})
    assert Form(user, link).values["reply_stream"] == ["books"]
    user = site.start(streams={name: {"profile": "camt"} for name in ("bank_a", "bank_b")})
    assert (form := Form(user, link)).values["reply_stream"] == [""]
    assert "bank_a count, not those in bank_b" in form.send(reply_stream="bank_a").text()


def test_a_profile_must_have_the_amount_that_it_names(tmp_path):
    text = Path(UBL.folder, "profile.yaml").read_text(encoding="utf-8")
    (tmp_path / "profile.yaml").write_text(text.replace("amount: Amount", "amount: Total"), encoding="utf-8")
    with pytest.raises(SettingsError, match="no number with a unit has the label 'Total'"):
        Profile.load(tmp_path)
