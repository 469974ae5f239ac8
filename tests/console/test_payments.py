"""The rule for missing payments, and the other rules that profiles offer ready-made."""

import csv
import io
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import urlencode

import pytest
from lxml import html

from sardonyx import Broker, Document
from sardonyx.errors import SettingsError
from sardonyx.profiles import Profile
from sardonyx.service.accounts import notices
from sardonyx.service.rules.rule import Rule, Selection
from sardonyx.service.rules.vocabulary import Vocabulary
from tests.console.forms import Form
from tests.console.ledger import OWN_ACCOUNT, entry, in_parts, invoice, part, statement, transaction
from tests.service.added_feeds.conftest import site, until
from tests.service.channels.conftest import mailbox
from tests.support.shared_data import DATA, needs_data

__all__ = ["mailbox", "site"]

START = datetime(2026, 5, 1, tzinfo=UTC)
UBL, CAMT = Profile.load("ubl"), Profile.load("camt")
BANK = Selection("", "camt", vocabulary=Vocabulary.of(CAMT), type="payment")
INVOICES = Selection("", "ubl", vocabulary=Vocabulary.of(UBL), type="payable invoice")
UNPAID = Rule("absence", INVOICES, BANK, "30", earlier="30", direction="outgoing")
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
    "instalments": entry(NAMED, amount="50") * 2,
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
def test_a_payment_settles_an_invoice_as_a_bookkeeper_expects(syntax):
    bill = invoice("R-1", reference="RF471004", accounts=["XX00OTHER", ACCOUNT], syntax=syntax)
    cases = (PAID | NOT_PAID).items()
    reported = {name: answers(UNPAID, ("ubl", bill), ("camt", statement("s", booked))) for name, booked in cases}
    assert {name: [absence.key for absence in found] for name, found in reported.items() if found} == {
        name: [("R-1",)] for name in NOT_PAID
    }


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
def test_structured_references_and_the_amounts_of_parts_count(syntax, caplog):
    bill = ("ubl", invoice(NUMBER, reference=BELGIAN, accounts=[ACCOUNT], syntax=syntax))
    cases = (PAID_IN_STRUCTURED_FORM | NOT_PAID_IN_STRUCTURED_FORM).items()
    reported = {name: answers(UNPAID, bill, ("camt", statement("s", booked))) for name, booked in cases}
    assert {name: [absence.key for absence in found] for name, found in reported.items() if found} == {
        name: [(NUMBER,)] for name in NOT_PAID_IN_STRUCTURED_FORM
    }
    assert not caplog.records


def test_the_spellings_in_the_guide_count_as_it_says():
    guide = (Path(__file__).parents[2] / "docs" / "guides" / "invoices.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| the (number|payment reference) `(.+?)` \| (.+?) \| (.+?) \| (.+?) \|$", guide, re.MULTILINE)
    assert len(rows) == 6
    for field, asked, place, *columns in rows:
        bill = ("ubl", invoice(asked) if field == "number" else invoice("R-1", reference=asked))
        for alarms, column in enumerate(columns):
            for text in re.findall("`(.+?)`", column):
                details = transaction(text) if place == "a text" else transaction(structured=text)
                assert len(answers(UNPAID, bill, ("camt", statement("s", entry(details))))) == alarms, text


def test_a_saved_rule_still_compares_the_whole_payment_and_the_punctuation():
    rule = replace(UNPAID, ignores_structured_forms=True)
    bill = ("ubl", invoice(NUMBER, reference=BELGIAN))
    cases = (PAID_IN_STRUCTURED_FORM["without punctuation"], NOT_PAID_IN_STRUCTURED_FORM["the same by its number"])
    assert [len(answers(rule, bill, ("camt", statement("s", booked)))) for booked in cases] == [1, 0]


@needs_data
def test_real_amounts_of_parts():
    """The first two were paid in full, in transfers that set off credit notes."""
    bank = ("camt", (DATA / "docs" / "iso20022" / "FI_camt_054_sample.xml.xml").read_bytes())
    asked = {"3900": "2500", "RF78 1234 5": "3500", "43216": "100.01", "12344": "600"}
    bills = [("ubl", invoice(f"for {text}", amount, reference=text)) for text, amount in asked.items()]
    reported = answers(replace(UNPAID, direction="incoming"), *bills, bank)
    assert sorted(absence.key[0] for absence in reported) == ["for 12344", "for 43216"]


def test_a_discount_is_rounded_in_the_payers_favour():
    rule, bill = replace(UNPAID, discount="2"), ("ubl", invoice("R-1", "33.33"))
    amounts = ("32.65", "32.66", "33.33")
    assert [len(answers(rule, bill, ("camt", statement("s", entry(NAMED, amount=it))))) for it in amounts] == [1, 0, 0]


def test_a_customer_pays_into_the_account_of_the_statement():
    rule = replace(UNPAID, direction="incoming")
    credit, debit = (("camt", statement("s", entry(NAMED, direction=way))) for way in ("CRDT", "DBIT"))
    cases = (([], credit), ([OWN_ACCOUNT], credit), ([ACCOUNT], credit), ([], debit))
    assert [len(answers(rule, ("ubl", invoice("R-1", accounts=named)), bank)) for named, bank in cases] == [0, 0, 1, 1]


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
def test_real_remittance_texts_and_returns():
    files = sorted((DATA / "docs" / "iso20022").glob("*camt*.xml"))
    bank = [("camt", file.read_bytes()) for file in files]
    numbers = {"123": "1000.01", "321": "10", "3900": "2000.02", "12": "1", "2009": "1", "32": "1"}
    bills = [("ubl", invoice(number, amount)) for number, amount in numbers.items()]
    bills += [("ubl", invoice("Q-1", "200", "CHF", reference="12 00000 00000 23447 89432 16899"))]
    assert sorted(absence.key[0] for absence in answers(UNPAID, *bills, *bank)) == ["12", "2009", "32"]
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
    assert len(queries) == len(links) + 4  # two alerts for returns, and two queries for shared references


def test_the_reader_is_told_which_payments_came_back(site, mailbox):
    user = site.start(channels={"mail": {"url": mailbox.url()}})
    form = Form(user, offered(user, {"a.xml": invoice("S-1")})["Unpaid after 30 days"])
    assert "No bank statement was found in the stream camt" in form.text()
    form.save(address="ana@example.org", discount="2,5 %")
    page = user.get("/subscriptions/Unpaid after 30 days")
    assert "gets no full payment from us, less 2.5 %" in page
    assert "Each is compared with the whole payment" in page
    back = entry(RETURNED, direction="CRDT", amount="161.50")
    user.publish("camt", "s", statement("s", entry(transaction("R-7")), back))
    until(lambda: mailbox.mails)
    assert all(line in mailbox.mails[0].html for line in ("Returned: 161.50", "Text: R-1", "Reason: AC04"))
    assert "R-7" not in mailbox.mails[0].html
    assert mailbox.mails[0]["Subject"].startswith("Returned payment from us: Bank message s")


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
    assert user.get("/v1/subscriptions/old~second-alert")["display_name"] == "Returned payment from us"


def test_an_invoice_is_returned_until_it_is_paid_again(site):
    def states(*entries):
        name = str(len(user.get("/v1/documents")))
        user.publish("camt", name, statement(name, *entries))
        rows = csv.DictReader(io.StringIO(user.get("/documents.csv?stream=ubl")))
        return [row["Reply status"] for row in sorted(rows, key=lambda row: row["Document id"])]

    def back(amount, account):
        reason = "<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>"
        return entry(
            transaction("RETOUR", end_to_end="R-1", account=account, more=reason), amount=amount, direction="CRDT"
        )

    user = site.start(streams={name: {"profile": name, "clock": "arrival"} for name in ("ubl", "camt")})
    Form(user, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days").save()
    user.publish_many("ubl", {account: invoice("R-1", accounts=[account]) for account in ("XX11", "XX22")})
    first, second = (entry(transaction("R-1", account=account)) for account in ("XX11", "XX22"))
    assert states(first, back("10", "XX11"), back("100", "XX33")) == ["paid", "waiting"]
    assert states(second, back("100", "XX22")) == ["paid", "returned"]
    assert states(second) == ["paid", "paid"]
    assert states(back("95", "XX22")) == ["paid", "returned"]  # less the bank's fees
    assert states(back("100", OWN_ACCOUNT)) == ["returned", "returned"]  # with swapped parties


def test_the_days_of_booking_decide_whether_an_invoice_is_returned(site):
    def booked(day, details, **options):
        return entry(details, more=f"<BookgDt><Dt>2026-05-{day:02}</Dt></BookgDt>", **options)

    def paid(day, number):
        return booked(day, transaction(number, end_to_end=f"id{number[2:]}"))

    def back(day, text="RETOUR", **options):
        details = transaction(text, more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>", end_to_end=options.pop("id", "?"))
        return booked(day, details, direction="CRDT", **options)

    messages = {
        "only its id": ([paid(1, "R-0")], [back(2, id="id0")]),
        "its id with another amount": ([paid(1, "R-1")], [back(2, id="id1", amount="7.00")]),
        "the return comes first": ([back(2, "R-2")], [paid(1, "R-2")]),
        "the payment is reported again": ([paid(1, "R-3")], [back(2, "R-3")], [paid(1, "R-3")]),
        "the return is reported again": ([paid(1, "R-4")], [back(2, "R-4"), paid(2, "R-4")], [back(2, "R-4")]),
        "one of two payments": ([paid(1, "R-5"), paid(2, "R-5")], [back(3, "R-5", id="id5")]),
        "an unseen payment came back": ([back(2, "R-6")], [paid(3, "R-6")]),
        "an old payment of a standing order": ([paid(1, "R-7")], [back(29, id="id7")]),
        "a return before the payment": ([back(1, id="id8")], [paid(2, "R-8")]),
    }
    user = site.start(streams={name: {"profile": name, "clock": "arrival"} for name in ("ubl", "camt")})
    Form(user, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days").save()
    user.publish_many("ubl", {case: invoice(f"R-{number}") for number, case in enumerate(messages)})
    all_entries = (entries for of_case in messages.values() for entries in of_case)
    user.publish_many("camt", {f"s{at}": statement(f"s{at}", *entries) for at, entries in enumerate(all_entries)})
    rows = csv.DictReader(io.StringIO(user.get("/documents.csv?stream=ubl")))
    returned = {"only its id", "the return comes first", "the payment is reported again"}
    assert {row["Document id"]: row["Reply status"] for row in rows} == {
        case: "returned" if case in returned else "paid" for case in messages
    }


@pytest.mark.parametrize("syntax", ["ubl", "cii"])
def test_the_reader_is_told_of_invoices_that_one_payment_would_settle(site, mailbox, syntax):
    bills = [
        *({"number": f"M-{month}", "reference": "Tenant 7", "accounts": ["XX11"]} for month in (1, 2, 3)),
        *({"number": "1001", "supplier": name} for name in ("Mill", "Press")),
        *({"number": "1002", "reference": "1002", "accounts": [account]} for account in ("XX11", "XX22")),
        *({"number": number, "reference": " ", "accounts": ["XX11"]} for number in ("1003", "1004")),
        {"number": "1005", "reference": "1005"},
        *({"number": "1006", "accounts": accounts} for accounts in (["XX11"], [])),
        *({"number": number, "reference": text} for number, text in (("1007", "RF1"), ("1008", "rf1"))),
        {"number": "1009", "accounts": ["XX11"]},
        {"number": "1010", "reference": "1009", "accounts": ["XX11"]},
        {"number": "R-11", "reference": "r-11"},
    ]
    shared = [f"Reference {key} is" for key in ("tenant 7", "1001", "1002", "1006", "rf1", "1009")]
    user = site.start(channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}}, broker={"joins": {"grace": 0}})
    form = Form(user, offered(user, {"a.xml": invoice("S-1")})["Unpaid after 30 days"])
    form.save(address="ana@example.org", name="unpaid")
    user.publish_many("ubl", {str(at): invoice(**bill, syntax=syntax) for at, bill in enumerate(bills)})
    until(lambda: all(any(key in mail.html for mail in mailbox.mails) for key in shared))
    assert len(user.told("unpaid~third-alert")) == len(shared)
    assert "Same Reference twice: check the payments by hand" in mailbox.mails[0].html
    user.ok("POST", "/pause-subscription/unpaid")
    assert [found["paused"] for found in user.get("/v1/subscriptions")] == [True] * 4


@pytest.mark.parametrize("syntax", ["ubl", "cii"])
def test_the_reader_is_told_of_one_payment_reference_in_two_spellings(site, mailbox, syntax):
    references = ["RF47 1004", "rf47 1004", "000", "-", "", "", BELGIAN, BOOKED]
    bills = [invoice(f"R-{at}", reference=text, syntax=syntax) for at, text in enumerate(references)]
    bills = [*(invoice(number, syntax=syntax) for number in ("2026-1-18", "2026-11-8")), *bills]
    user = site.start(channels={"mail": {"url": mailbox.url()}}, broker={"joins": {"grace": 0}})
    form = Form(user, offered(user, {"a.xml": invoice("S-1")})["Unpaid after 30 days"])
    form.save(address="ana@example.org", name="unpaid")
    user.publish_many("ubl", {str(at): bill for at, bill in enumerate(bills)})
    until(lambda: any("Same Payment reference in two spellings" in mail.html for mail in mailbox.mails))
    assert (user.told("unpaid~third-alert"), user.told("unpaid~fourth-alert")) == (["3"], ["9"])
    (told,) = user.get("/v1/notifications?subscription_id=unpaid~fourth-alert")
    assert told["summary"].startswith("Count of different spellings for Payment reference 90933755493 is 2")
    assert 'class="hint"' not in user.get("/subscriptions/unpaid~fourth-alert")
    assert "better rule" not in user.get("/subscriptions/unpaid")


def test_the_states_of_invoices_follow_the_parts_of_a_payment_and_of_its_return(site):
    def states(name, booked):
        user.publish("camt", name, statement(name, booked))
        rows = csv.DictReader(io.StringIO(user.get("/documents.csv?stream=ubl")))
        return [row["Reply status"] for row in sorted(rows, key=lambda row: row["Document id"])]

    user = site.start(streams={name: {"profile": name, "clock": "arrival"} for name in ("ubl", "camt")})
    Form(user, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days").save()
    user.publish_many("ubl", {"a": invoice("R-1", reference=BELGIAN), "b": invoice("R-2")})
    parts = (part("100", reference=BOOKED), part("40", number="R-2"), CREDIT_NOTE)
    assert states("paid", entry(in_parts(*parts), amount="110")) == ["paid", "waiting"]
    back = in_parts(*parts, more="<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")
    assert states("back", entry(back, amount="110", direction="CRDT")) == ["returned", "waiting"]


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
