"""What is owed on an invoice: instalments, credit notes, returns, repeated bookings and shared transfers."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random

import pytest

from sardonyx.service.rules.invoices.facts import Name, Remittance, fact_of, json_of
from sardonyx.service.rules.invoices.mentions import mentions
from sardonyx.service.rules.invoices.outcome import Balance
from tests.console.ledger import OWN_ACCOUNT, entry, in_parts, invoice, part, returned, statement, transaction
from tests.console.settling import UNPAID, settler

__all__ = ["settler"]

LESS_2 = replace(UNPAID, discount="2")


def bill(number, amount=100, day=0, **options):
    return "ubl", invoice(number, amount, **options), day


def credit(number, amount, of, **options):
    return bill(number, amount, corrects=of, **options)


def bank(*entries, arrives=0, **options):
    return "camt", statement("s", *entries, **options), arrives


def paid(text, amount=100, day=1, ref="", **options):
    return entry(transaction(text, **options), amount=amount, day=f"2026-05-{day:02}", ref=ref)


def back(text="RETOUR", amount=100, day=2, **options):
    return returned(text, amount=amount, day=f"2026-05-{day:02}", **options)


def own(text, amount, ref="", currency="EUR"):
    """A transaction of a batch."""
    references = ref and f"<Refs><AcctSvcrRef>{ref}</AcctSvcrRef></Refs>"
    return transaction(text, more=f"{references}<Amt Ccy='{currency}'>{amount}</Amt>")


def page(*transactions, total=100, kind="053"):
    """A message with some transactions of one batch."""
    return bank(entry(*transactions, amount=total, ref="77"), kind=kind)


A = bill("A-1")
B = bill("B-1")
IN_DOLLARS = bill("A-1", currency="USD")
LOOSE = credit("C-1", 40, "")
RENT = [bill(f"M-{month}", reference="Flat 7", issued=f"2026-0{month}-01") for month in (3, 1, 2)]
HALF = paid("A-1", 50)
IDENTIFIED_HALF = paid("A-1", 50, ref="77")
BATCH = entry(own("A-1", 25), own("A-1", 25), amount=50, ref="77")
LUMP = entry(amount=50, ref="77", more="<AddtlNtryInf>Batch with A-1</AddtlNtryInf>")
MIXED_BATCH = entry(own("B-1", 20), own("A-1", 30), amount=50, ref="77")
BEFORE_FEES = "<AmtDtls><InstdAmt><Amt Ccy='EUR'>100</Amt></InstdAmt></AmtDtls><RtrInf/>"
RETURN_WITH_FEES = entry(
    transaction("RETOUR", end_to_end="e1", more=f"<Amt Ccy='EUR'>97</Amt>{BEFORE_FEES}"),
    amount=97, direction="CRDT", day="2026-05-02",
)  # fmt: skip

CASES = {
    "instalments": ([A, bank(paid("A-1", 30)), bank(paid("A-1", 70, 9))], {}),
    "one instalment": ([A, bank(paid("A-1", 30))], {"A-1": "70 partly_paid"}),
    "a payment a year later": ([A, bank(paid("A-1"), arrives=365)], {}),
    "a payment a month before": ([bill("A-1", day=30), bank(paid("A-1"))], {}),
    "a payment too long before": ([bill("A-1", day=31), bank(paid("A-1"))], {"A-1": "100 no_payment"}),
    "an old payment in a new statement": (
        [bank(paid("A-1")), bill("A-1", day=40), bank(paid("A-1"), arrives=41)], {"A-1": "100 no_payment"}),
    "an unreadable amount": ([bill("A-1", "many"), bank(paid("A-1"))], {"A-1": "None unreadable_amount"}),

    "a full credit note": ([A, credit("C-1", 100, "A-1")], {}),
    "a credit note in CII": ([A, credit("C-1", 100, "a-1", syntax="cii")], {}),
    "a credit note and the rest": ([A, credit("C-1", 40, "A-1"), bank(paid("A-1", 60))], {}),
    "a credit note that comes twice": (
        [A, credit("C-1", 40, "A-1"), credit("C-1", 40, "A-1", syntax="cii")], {"A-1": "60 no_payment"}),
    "a credit note with the invoice's number": ([A, credit("A-1", 40, "A-1")], {"A-1": "60 no_payment"}),
    "a credit note of another supplier": ([A, credit("C-1", 100, "A-1", supplier="Tin")], {"A-1": "100 no_payment"}),
    "a credit note in another currency": ([A, credit("C-1", 100, "A-1", currency="USD")], {"A-1": "100 no_payment"}),
    "a credit note for another invoice": ([A, B, credit("C-1", 150, "B-1")], {"A-1": "100 no_payment"}),

    "a loose credit note": ([A, LOOSE], {"A-1": "60 no_payment"}),
    "a loose credit note in both syntaxes": ([A, LOOSE, credit("C-1", 40, "", syntax="cii")], {"A-1": "60 no_payment"}),
    "a loose negative invoice": ([A, bill("C-1", -100)], {}),
    "a correction to a negative amount": ([A, B, bill("A-1", -40, 1)], {"B-1": "100 no_payment"}),
    "a loose credit note that is corrected": (
        [A, B, LOOSE, credit("C-1", 40, "B-1", day=1)], {"A-1": "100 no_payment", "B-1": "60 no_payment"}),
    "a loose credit note for one of two": ([A, B, LOOSE], {"A-1": "100 no_payment C-1", "B-1": "100 no_payment C-1"}),
    "the other of these is paid": ([A, B, LOOSE, bank(paid("A-1"))], {"B-1": "60 no_payment"}),
    "one of these is paid less the note": ([A, B, LOOSE, bank(paid("A-1", 60))], {"B-1": "100 no_payment"}),
    "both are paid less the note": (
        [A, B, LOOSE, bank(paid("A-1", 60), paid("B-1", 60))],
        {"A-1": "40 partly_paid C-1", "B-1": "40 partly_paid C-1"}),
    "a loose credit note for another customer": (
        [bill("A-1", customer="Ada"), credit("C-1", 100, "", customer="Bo")], {"A-1": "100 no_payment"}),
    "a loose credit note for one of two customers": (
        [bill("A-1", customer="Ada"), bill("B-1", customer="Bo"), bank(paid("A-1", 60)),
         credit("C-1", 40, "", customer="BO", syntax="cii")],
        {"A-1": "40 partly_paid", "B-1": "60 no_payment"}),
    "a loose credit note that is too large": ([A, credit("C-1", 150, "")], {"A-1": "100 no_payment C-1"}),
    "a loose credit note before the invoice": ([LOOSE, bill("A-1", day=90)], {"A-1": "100 no_payment C-1"}),
    "that note is set off": ([LOOSE, bill("A-1", day=90), bank(paid("A-1", 60), arrives=91)], {}),
    "a loose credit note of years ago": ([LOOSE, bill("A-1", day=400)], {"A-1": "100 no_payment"}),
    "a loose credit note that a transfer has set off": (
        [A, B, LOOSE, bank(entry(in_parts(part(100, number="A-1"), part(40, kind="CdtNoteAmt")), amount=60))],
        {"B-1": "100 no_payment C-1"}),
    "loose credit notes of another supplier and currency": (
        [A, credit("C-1", 40, "", supplier="Tin"), credit("C-2", 40, "", currency="USD")], {"A-1": "100 no_payment"}),

    "a booking in three kinds of message": (
        [A, *(bank(IDENTIFIED_HALF, kind=kind) for kind in ("052", "053", "054"))], {"A-1": "50 partly_paid"}),
    "one reference with other texts": (
        [A, bank(IDENTIFIED_HALF), bank(paid("Invoice A-1", 50, 2, "77"))], {"A-1": "50 partly_paid"}),
    "two references": ([A, bank(IDENTIFIED_HALF), bank(paid("A-1", 50, ref="78"))], {}),
    "one reference on two accounts": ([A, bank(IDENTIFIED_HALF), bank(IDENTIFIED_HALF, account="XX11")], {}),
    "a reference that is used again": ([A, bank(paid("A-1", 30, ref="1")), bank(paid("A-1", 70, 9, "1"))], {}),
    **{f"the placeholder {word} as the reference": ([A, *(bank(paid("A-1", 50, day, word)) for day in (1, 2))], {})
        for word in ("NONREF", "NOTPROVIDED", "Not provided", "N/A", "0000")},
    "a reference in only one message": ([A, bank(HALF, kind="052"), bank(IDENTIFIED_HALF)], {"A-1": "50 partly_paid"}),
    "the reference of an entry or its transaction": (
        [A, bank(IDENTIFIED_HALF), bank(entry(own("Invoice A-1", 50, "77"), amount=50))], {"A-1": "50 partly_paid"}),
    "a batch and its sum": ([A, bank(LUMP), bank(BATCH, kind="054"), bank(BATCH)], {"A-1": "50 partly_paid"}),
    "a batch with different amounts and its sum": (
        [A, bank(LUMP), bank(MIXED_BATCH, kind="054"), bank(MIXED_BATCH)], {"A-1": "70 partly_paid"}),
    "a batch on two pages": (
        [A, *(bank(entry(own("A-1", 10 + at), own("A-1", 40 - at), amount=100, ref="77")) for at in (0, 1))], {}),
    "equal amounts on two pages": (
        [A, B, *(page(own(name, 50), own(f"{name} rest", 50), total=200) for name in ("A-1", "B-1"))], {}),
    "one transaction on each page": ([A, B, page(own("A-1", 100), total=200), page(own("B-1", 100), total=200)], {}),
    "one transaction on the last page": (
        [A, B, page(own("A-1", 50), own("B-1", 100), total=200), page(own("A-1 rest", 50), total=200)], {}),
    "pages that differ only in the bank's references": ([A, page(own("A-1", 50, "1")), page(own("A-1", 50, "2"))], {}),
    "a page that comes twice": ([A, *[page(own("A-1", 25), own("B-1", 25))] * 2], {"A-1": "75 partly_paid"}),
    "a page with other texts in another kind of message": (
        [A, page(own("A-1", 50)), page(own("Invoice A-1", 50), kind="054")], {"A-1": "50 partly_paid"}),
    "pages that repeat a reference with another text": (
        [A, *(page(own(text, 50, "1"), total=200) for text in ("A-1", "Invoice A-1"))], {"A-1": "50 partly_paid"}),
    "pages whose transactions have the entry's reference": (
        [A, B, *(page(own(name, 100, "77"), total=200) for name in ("A-1", "B-1"))], {}),
    "a whole batch in another currency is no page": (
        [IN_DOLLARS, *(page(own(text, 50, "", "USD"), own("B-1", 70, "", "USD")) for text in ("A-1", "Invoice A-1"))],
        {"A-1": "50 partly_paid"}),
    "nor is a batch that is partly in another currency": (
        [A, *(page(own(text, 50), own("B-1", 70, "", "USD"), total=110) for text in ("A-1", "Invoice A-1"))],
        {"A-1": "50 partly_paid"}),
    "pages in another currency with the bank's references": (
        [IN_DOLLARS, *(page(own("A-1", 50, ref, "USD"), own("B-1", 70, f"{ref}b", "USD")) for ref in "12")], {}),
    "pages that overlap": (
        [A, *(page(*(own(f"A-1 part {at}", 20) for at in ats), total=80) for ats in ((1, 2, 3), (3, 4), (2, 3)))],
        {"A-1": "20 partly_paid"}),
    "pages, their sum and the batch without texts": (
        [A, B, page(total=200), page(own("", 100), own("", 100), total=200),
         *(page(own(name, 100), total=200, kind="054") for name in ("A-1", "B-1"))], {}),
    "fees make no page of a transaction": (
        [A, *(page(own(text, 50), total=51) for text in ("A-1", "Invoice A-1"))], {"A-1": "50 partly_paid"}),
    "fees make no page of a batch": (
        [A, *(page(own(text, 20), own("B-1", 70), total=91) for text in ("A-1", "Invoice A-1"))],
        {"A-1": "80 partly_paid"}),
    "overlapping statements": ([A, bank(HALF), bank(HALF)], {"A-1": "50 partly_paid"}),
    "equal bookings in one message": ([A, bank(HALF), bank(HALF, HALF)], {}),
    "equal bookings in two messages": (
        [bill("A-1", 200), bank(HALF, HALF), bank(HALF), bank(HALF, HALF)], {"A-1": "100 partly_paid"}),
    "equal bookings on two days": ([A, bank(HALF), bank(paid("A-1", 50, 2))], {}),

    "a transfer for two": ([A, B, bank(paid("A-1, B-1", 200))], {}),
    "a transfer that covers one of two": (
        [A, B, bank(paid("A-1, B-1"))], {"A-1": "100 shared_transfer", "B-1": "100 shared_transfer"}),
    "the other is paid before": ([A, B, bank(paid("A-1"), paid("A-1, B-1", day=2))], {}),
    "the other is paid later": ([A, B, bank(paid("A-1, B-1"), paid("A-1", day=2))], {}),
    "the other is cancelled": ([A, B, credit("C-1", 100, "A-1"), bank(paid("A-1, B-1"))], {}),
    "two transfers for the same two": ([A, B, bank(paid("A-1, B-1", 120), paid("A-1 and B-1", 80, 2))], {}),
    "an amount for each": (
        [A, B, bank(entry(in_parts(part(100, number="A-1"), part(10, number="B-1")), amount=110))],
        {"B-1": "90 partly_paid"}),
    "the rest beside a part": (
        [A, B, bank(entry(in_parts(part(100, number="A-1"), text="B-1"), amount=130))], {"B-1": "70 partly_paid"}),
    "rent": ([*RENT, bank(paid("Flat 7"))], {"M-2": "100 no_payment", "M-3": "100 no_payment"}),
    "rent for a month and a half": ([*RENT, bank(paid("Flat 7", 150))],
        {"M-2": "50 partly_paid", "M-3": "100 no_payment"}),
    "rent with two spellings of its reference": (
        [RENT[1], bill("M-2", reference="FLAT 7"), bank(paid("Flat 7"))], {"M-2": "100 no_payment"}),
    "a creditor's reference in two spellings": (
        [bill("M-1", reference="+++090/9337+++", issued="2026-01-01"), bill("M-2", reference="909337"),
         bank(paid("", structured="0909337"))], {"M-2": "100 no_payment"}),
    "rent with its number": ([*RENT, bank(paid("Flat 7, M-2"))], {"M-1": "100 no_payment", "M-3": "100 no_payment"}),
    "one number of two suppliers": (
        [A, bill("A-1", 30, supplier="Tin"), bank(paid("A-1", 30))], {"A-1": "100 no_payment"}),
    "a number that one of two suppliers also has as its reference": (
        [A, bill("A-1", 30, supplier="Tin", reference="A-1"), bank(paid("A-1", 30))], {"A-1": "100 no_payment"}),
    "too much for one of two suppliers": (
        [A, bill("A-1", 30, supplier="Tin"), bank(paid("A-1", 130))], {"A-1": "30 no_payment"}),

    "a correction": ([A, bill("a-1", 80, 1), bank(paid("A-1", 80))], {}),
    "a correction that asks for more": ([A, bill("A-1", 120, 1), bank(paid("A-1"))], {"A-1": "20 partly_paid"}),
    "a correction to nothing": ([A, bill("A-1", 0, 1)], {}),
    "a correction that overtakes": (
        [bill("A-1", 80, issued="2026-04-02"), bill("A-1", day=1, issued="2026-04-01")], {"A-1": "80 no_payment"}),
    "the other syntax": ([A, bill("A-1", syntax="cii")], {"A-1": "100 no_payment"}),

    "a return": ([A, bank(paid("A-1")), bank(back("A-1"))], {"A-1": "100 returned"}),
    "a return less fees": ([A, bank(paid("A-1"), back("A-1", 95))], {"A-1": "100 returned"}),
    "a small return": ([A, bank(paid("A-1"), back("A-1", 10))], {}),
    "a return with swapped parties": (
        [bill("A-1", accounts=["XX11"]), bank(paid("A-1"), back("A-1", account=OWN_ACCOUNT))], {"A-1": "100 returned"}),
    "a return from another payee": ([bill("A-1", accounts=["XX11"]), bank(paid("A-1"), back("A-1", account="XX22"))],
        {}),
    "a return with only the id": (
        [A, bank(paid("A-1", end_to_end="e1"), back(end_to_end="e1"))], {"A-1": "100 returned"}),
    "that id with the amount before fees": (
        [A, bank(paid("A-1", end_to_end="e1"), RETURN_WITH_FEES)], {"A-1": "100 returned"}),
    "a placeholder as that id": ([A, bank(paid("A-1", end_to_end="NONREF"), back(end_to_end="NONREF"))], {}),
    "that id with another amount": ([A, bank(paid("A-1", end_to_end="e1"), back(amount=7, end_to_end="e1"))], {}),
    "that id weeks later": ([A, bank(paid("A-1", end_to_end="e1"), back(day=29, end_to_end="e1"))], {}),
    "a returned instalment": (
        [A, bank(paid("A-1", 30), paid("A-1", 70), back("A-1", 68))], {"A-1": "70 returned"}),
    "a returned transfer for two": (
        [A, B, bank(paid("A-1, B-1", 200), back("A-1", 200))], {"A-1": "100 returned", "B-1": "100 returned"}),
    "a return that is reported twice": ([A, bank(paid("A-1"), back("A-1"), paid("A-1", day=3)), bank(back("A-1"))], {}),
    "a payment that is reported again": (
        [A, bank(paid("A-1")), bank(back("A-1")), bank(paid("A-1"))], {"A-1": "100 returned"}),
    "paid again on the day of the return": ([A, bank(paid("A-1"), back("A-1"), paid("A-1", day=2))], {}),
    "one of two payments comes back": ([A, bank(paid("A-1", ref="1"), paid("A-1", 101, 2), back("A-1", day=3))], {}),
    "an unseen payment came back": ([A, bank(back("A-1"), paid("A-1", day=3))], {}),
    "rent that comes back later": (
        [*RENT[1:], bank(paid("Flat 7", end_to_end="e1"), paid("Flat 7", day=2), back(day=3, end_to_end="e1"))],
        {"M-1": "100 returned"}),
}  # fmt: skip
WITH_DISCOUNT = {
    "instalments less the discount": ([A, bank(paid("A-1", 50), paid("A-1", 48))], {}),
    "the discount on each instalment": ([A, bank(paid("A-1", 50), paid("A-1", "47.99"))], {"A-1": "2.01 partly_paid"}),
    "the discount on the balance": ([A, credit("C-1", 50, "A-1"), bank(paid("A-1", 49))], {}),
    "the discount on the credited part": ([A, credit("C-1", 50, "A-1"), bank(paid("A-1", 48))],
        {"A-1": "2 partly_paid"}),
    "the discount beside a loose credit note": ([A, B, LOOSE, bank(paid("A-1", 59))], {"B-1": "100 no_payment"}),
    "the discount on two": ([A, B, bank(paid("A-1, B-1", 196))], {}),
    "a discount that is not taken": ([*RENT, bank(paid("Flat 7", 200))], {"M-3": "100 no_payment"}),
}  # fmt: skip


def open_in(balances):
    return {
        balance.number: f"{balance.owed and f'{balance.owed.normalize():f}'} {balance.reason}"
        + "".join(f" {note.number}" for note in balance.unassigned)
        for balance in balances
        if balance.is_open
    }


@pytest.mark.parametrize(("rule", "cases"), [(UNPAID, CASES), (LESS_2, WITH_DISCOUNT)], ids=["plain", "discount"])
def test_what_is_owed_does_not_depend_on_the_order_of_the_facts(settler, rule, cases):
    found = {}
    for name, (documents, _) in cases.items():
        facts = settler.facts(rule, *documents)
        balances = settler.settle(rule, facts)
        found[name] = open_in(balances)
        stored = [fact_of(json_of(fact)) for fact in facts]
        Random(name).shuffle(stored)
        assert settler.settle(rule, stored) == balances == [Balance.of(balance.json()) for balance in balances], name
    assert found == {name: owed for name, (_, owed) in cases.items()}


def test_what_is_owed_does_not_depend_on_the_order_of_arrival_within_a_day(settler):
    for name, (documents, owed) in CASES.items():
        if "suppliers" not in name:  # of two equal claims, the first is the older
            assert open_in(settler.balances(UNPAID, *documents[::-1])) == owed, name


@pytest.mark.parametrize("syntax", ["ubl", "cii"])
def test_the_deadline_is_the_later_of_the_window_and_the_end_of_the_due_date(settler, syntax):
    def deadline(*versions):
        (balance,) = settler.balances(UNPAID, *(bill("A-1", day=day, due=due, syntax=syntax) for day, due in versions))
        return balance.deadline

    assert deadline((0, "")) == deadline((0, "2026-05-15")) == deadline((0, "0001-01-01")) == deadline((0, ""), (9, ""))
    assert deadline((0, "")) == datetime(2026, 5, 31, tzinfo=UTC)
    assert deadline((0, "2026-06-30")) == deadline((0, ""), (9, "2026-06-30")) == datetime(2026, 6, 30, 22, tzinfo=UTC)
    assert deadline((0, "9999-12-31")).year == 9000


def test_the_sentence_says_what_is_owed_and_why(settler):
    names = ("one instalment", "a transfer that covers one of two", "a returned instalment", "a full credit note")
    assert [settler.balances(UNPAID, *CASES[name][0])[0].sentence for name in names] == [
        "30 EUR has been paid. 70 EUR is still owed.",
        (
            "A transfer of 100 EUR names this and other open invoices, but states no amount for each and does not "
            "cover them. 100 EUR is still owed."
        ),
        "30 EUR has been paid. A payment of 70 EUR came back. 70 EUR is still owed.",
        "It is reduced by a credit note of 100 EUR.",
    ]


@pytest.mark.parametrize("text", ["Flat 7", "Flat 7, M-{}"])
@pytest.mark.parametrize("days", [0, 1], ids=["one upload", "daily"])
def test_the_work_for_a_payment_does_not_grow_with_the_invoices_that_share_its_reference(settler, text, days):
    class CountedTime(datetime):
        """Each look at a debt compares its start with the time of the payment."""

        comparisons = 0

        def __le__(self, other):
            CountedTime.comparisons += 1
            return super().__le__(other)

    claim, booking = settler.facts(UNPAID, RENT[1], bank(paid("Flat 7")))

    def comparisons(count):
        CountedTime.comparisons = 0
        facts = []
        for number in range(count):
            time = CountedTime(2026, 5, 1, tzinfo=UTC) + timedelta(days=days * number)
            names = (Name(f"M-{number}", False), Name("Flat 7", True))
            facts.append(replace(claim, document=number, time=time, number=f"M-{number}", names=names))
            details = {"remittance": Remittance((text.format(number),)), "entry_reference": str(number)}
            facts.append(replace(booking, document=count + number, time=time, **details))
        assert open_in(settler.settle(UNPAID, facts)) == {}
        return CountedTime.comparisons

    assert comparisons(100) < 2.2 * comparisons(50)


def test_no_transfer_is_spent_twice_in_random_books(settler):
    random = Random(1)
    for _ in range(30):
        numbers = [f"R-{number}" for number in range(4)]
        bills = [bill(number, random.choice([50, 100]), reference=random.choice(["", "Flat 7"])) for number in numbers]
        entries = [
            random.choice([paid, paid, back])(
                ", ".join(random.sample([*numbers, "Flat 7"], random.randint(1, 3))), 25 * random.randint(1, 8), day
            )
            for day in range(1, 9)
        ]
        balances = settler.balances(LESS_2, *bills, bank(*entries))
        for day in range(1, 9):
            shares = [it for balance in balances for it in balance.payments if it.day.day == day]
            assert sum(it.share.amount for it in shares) <= min((it.total.amount for it in shares), default=0)
        for balance in balances:
            received = sum(payment.share.amount for payment in balance.payments)
            asked = Decimal(bills[balance.documents[0] - 1][1].split("EUR'>")[1].split("<")[0])
            assert received + balance.owed == asked if balance.is_open else asked * 98 / 100 <= received <= asked


@pytest.mark.parametrize(
    ("name", "remittance"),
    [
        (Name("Straße 12/ß", False), Remittance(("for STRASSE 12/SS, thanks",))),
        (Name("RE - 2026 - 0000000000000000104", False), Remittance(("re-2026-0000000000000000104",))),
        (Name("000", False), Remittance(("Nr. 000",))),
        (Name("a_b_1", False), Remittance(("x, A_B_1",))),
        (Name("21 00000 00003 13947 14300 09017", True), Remittance(("Ref 210000000003139471430009017.",))),
        (Name("00-12", True), Remittance(creditor_references=("0" * 30 + "12",))),
    ],
)
def test_the_keys_of_a_ledger_lose_no_mention(name, remittance):
    assert mentions([name], [remittance]) == {remittance: [name]}


def test_a_reference_of_several_words_logs_no_warning_about_the_join(caplog):
    name = Name("Rent Mill Lane", True)
    assert mentions([name], [Remittance((name.text,))]) == {Remittance((name.text,)): [name]}
    assert caplog.messages == []
