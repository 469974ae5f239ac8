"""A generated year of invoices, credit notes and bank messages, and a bookkeeper who knows what each booking was for.

The bookkeeper reads no document and shares no code with the service: the generator tells it each event of each debt.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import ROUND_DOWN, ROUND_HALF_UP, Decimal
from random import Random

from tests.console.ledger import entry, in_parts, invoice, part, returned, statement, transaction

FIRST_DAY = date(2024, 1, 1)
WINDOW_DAYS = 30
DISCOUNT = 2
_CENT = Decimal("0.01")
_SUPPLIERS = 40


def date_of(day):
    return FIRST_DAY + timedelta(days=day)


@dataclass
class Debt:
    """The lists have each event with the day on which its document arrives."""

    name: str
    supplier: int
    number: str
    day: int
    reference: str = ""
    due: int | None = None
    versions: list[tuple[int, str, Decimal]] = field(default_factory=list)
    """With the document's id and the amount."""
    credits: list[tuple[int, Decimal]] = field(default_factory=list)
    payments: list[tuple[int, Decimal]] = field(default_factory=list)
    returns: list[tuple[int, Decimal]] = field(default_factory=list)
    shared: list[tuple[int, Decimal]] = field(default_factory=list)

    @property
    def amount(self):
        return self.versions[-1][2]

    @property
    def account(self):
        return f"XX{self.supplier:02}TEST{self.supplier:010}7"

    @property
    def title(self):
        return f"Invoice {self.number} from Supplier {self.supplier}"

    def is_overdue(self, today):
        return today >= max(self.day + WINDOW_DAYS, 0 if self.due is None else self.due + 1)

    def latest(self, today):
        """The id and the amount of the version that counts."""
        return [version for version in self.versions if version[0] <= today][-1][1:]

    def count_returns(self, today):
        return sum(day <= today for day, _ in self.returns)

    def paid(self, today):
        return _sum(self.payments, today) - _sum(self.returns, today)

    def owed(self, today):
        balance = self.latest(today)[1] - _sum(self.credits, today)
        enough = (balance * (100 - DISCOUNT) / 100).quantize(_CENT, ROUND_DOWN)
        return Decimal() if self.paid(today) >= enough else balance - self.paid(today)

    def reason(self, today):
        if self.count_returns(today):
            return "returned"
        return "shared_transfer" if _sum(self.shared, today) else "partly_paid" if self.paid(today) else "no_payment"


def _sum(events, today):
    return sum((amount for day, amount in events if day <= today), Decimal())


def _share(amount, percent):
    return (amount * percent / 100).quantize(_CENT, ROUND_HALF_UP)


class Year:
    """Suppliers whose numbers overlap send invoices, and each kind of case comes in its turn."""

    def __init__(self, count, days):
        self.debts = []
        self.documents = defaultdict(list)
        """By day, the stream, id and payload of each document, in a shuffled order."""
        self._random = Random(count)
        self._serials = defaultdict(int)
        self._entries = defaultdict(list)
        self._bookings = 0
        cases = [getattr(self, name) for name in dir(self) if name.startswith("case_")]
        while len(self.debts) < count:
            for case in cases:
                self._supplier = self._random.randrange(_SUPPLIERS)
                self._day = self._random.randrange(10, days)
                case()
        for (day, kind), entries in self._entries.items():
            name = f"{kind}-{day}"
            self.documents[day].append(("camt", name, statement(name, *entries, kind=kind)))
        for documents in self.documents.values():
            self._random.shuffle(documents)
        self.last_day = max(*self.documents, *(debt.due or debt.day + WINDOW_DAYS for debt in self.debts)) + 1

    def reports(self, days, inherited=frozenset()):
        """What the rule reports if it runs on some days, as the day, the id, the amount owed and the reason.

        `inherited` has the names of the debts that were reported before the first of these days.
        """
        found = []
        for debt in self.debts:
            covered = debt.count_returns(days[0] - 1) if debt.name in inherited else -1
            for today in filter(debt.is_overdue, days):
                if debt.count_returns(today) > covered and (owed := debt.owed(today)):
                    covered = debt.count_returns(today)
                    found.append((today, debt.latest(today)[0], owed, debt.reason(today)))
        return sorted(found)

    def _bill(self, *, later=0, amount=None, reference=None, due=None):
        supplier = self._supplier
        self._serials[supplier] += 1
        serial = self._serials[supplier]
        number = ("R-{}", "{}", "2026-{}", "RE/2026/{:04}", "F {} A")[supplier % 5].format(serial)
        if reference is None:
            reference = f"RF{serial % 97:02} {supplier:04} {serial:04}" * (supplier % 3 == 0)
        day = self._day + later
        self.debts.append(debt := Debt(f"s{supplier}n{serial}", supplier, number, day, reference, due and day + due))
        self._version(debt, 0, amount or Decimal(self._random.randrange(10_000, 500_000)) / 100)
        return debt

    def _version(self, debt, later, amount):
        day = debt.day + later
        name = debt.name + "v" * len(debt.versions)
        debt.versions.append((day, name, amount))
        details = {"reference": debt.reference, "accounts": [debt.account], "due": date_of(debt.due or debt.day + 14)}
        self._send(day, name, debt.number, amount, debt.supplier, **details)

    def _send(self, day, name, number, amount, supplier, **details):
        details |= {"supplier": f"Supplier {supplier}", "syntax": self._random.choice(["ubl", "cii"])}
        self.documents[day].append(("ubl", name, invoice(number, f"{amount:.2f}", issued=date_of(day), **details)))

    def _credit(self, debt, later, amount, *, supplier=None, currency="EUR"):
        counts = supplier is None and currency == "EUR"
        debt.credits += [(debt.day + later, amount)] * counts
        details = {"corrects": debt.number, "currency": currency}
        supplier = debt.supplier if supplier is None else supplier
        self._send(debt.day + later, f"{debt.name}c", f"C-{debt.name}", amount, supplier, **details)

    def _typed(self, *debts):
        """A text that names some invoices as people type it."""
        choose = self._random.choice

        def typed(debt):
            spaced = debt.number.replace("-", " - ").replace("/", " / ") if debt.number[0] == "R" else debt.number
            spellings = [debt.number, debt.number.lower(), spaced, f"Nr.{debt.number}", f"#{debt.number}"]
            return choose(spellings + [debt.reference, debt.reference.replace(" ", "")] * bool(debt.reference))

        noise = choose(["01.12.2026", "2026-03-14", "7/11/26", "5. Mai 2026", "14,50 EUR", "2% Skonto"])
        text = choose(["{}", "Rechnung {}", "Invoices {}; " + noise, noise + "; Invoice {}; thanks"])
        return text.format(choose([", ", " and ", " + "]).join(map(typed, debts)))

    def _book(self, day, make, *, has_reference=None, times=1):
        """The bank reports a booking on its day, and often again in other messages."""
        self._bookings += 1
        has_reference = self._random.random() < 0.5 if has_reference is None else has_reference
        booked = make(day=date_of(day), ref=f"B{self._bookings}" if has_reference else "") * times
        self._entries[day, "053"].append(booked)
        for later, kind in self._random.sample([(0, "052"), (0, "054"), (1, "053")], self._random.randrange(4)):
            self._entries[day + later, kind].append(booked)

    def _transfer(self, day, amount, details, **options):
        booking = {name: options.pop(name) for name in ("has_reference", "times") if name in options}
        self._book(day, lambda **more: entry(details, amount=f"{amount:.2f}", **options, **more), **booking)

    def _pay(self, debt, later, amount=None, *, text=None, times=1, **options):
        amount = amount or debt.amount
        payer_id = f"E2E{self._bookings}"
        details = transaction(text or self._typed(debt), account=debt.account, end_to_end=payer_id)
        debt.payments += [(debt.day + later, amount)] * times
        self._transfer(debt.day + later, amount, details, times=times, **options)
        return payer_id

    def _return(self, debt, later, payer_id):
        """A return either names its invoice and has lost a fee, or only repeats the payer's id."""
        debt.returns.append((debt.day + later, debt.amount))
        text, fee = self._random.choice([(self._typed(debt), 5), ("RETOUR", 0)])
        details = {"amount": f"{debt.amount - fee:.2f}", "account": debt.account, "end_to_end": payer_id}
        self._book(debt.day + later, lambda **more: returned(text, **details, **more))

    def _soon(self):
        return self._random.randrange(1, 14)

    def case_paid(self):
        for later in (self._soon(), 29, -self._random.randrange(1, 10), self._random.randrange(31, 50)):
            debt = self._bill()
            self._pay(debt, later, _share(debt.amount, self._random.choice([100, 98])))

    def case_unpaid(self):
        debt = self._bill()
        named = transaction(self._typed(debt), account=debt.account)
        elsewhere = transaction(self._typed(debt), account="XX99OTHER000000000")
        wrong = [(named, {"direction": "CRDT"}), (named, {"currency": "USD"}), (named, {"status": "PDNG"})]
        details, options = self._random.choice([*wrong, (elsewhere, {})])
        self._transfer(debt.day + self._soon(), debt.amount, details, **options)

    def case_too_much_discount(self):
        debt = self._bill()
        self._pay(debt, self._soon(), _share(debt.amount, 97))

    def case_instalments(self):
        for second in (15, 45, None):
            debt = self._bill()
            self._pay(debt, self._soon(), _share(debt.amount, 50))
            if second:
                self._pay(debt, second, _share(debt.amount, 49))

    def case_equal_bookings_without_a_reference(self):
        for percent in (50, 25):
            debt = self._bill()
            self._pay(debt, self._soon(), _share(debt.amount, percent), times=2, has_reference=False)

    def case_credit_notes(self):
        self._credit(debt := self._bill(), self._random.choice([-2, 5, 40]), debt.amount)
        self._credit(debt := self._bill(), self._soon(), credited := _share(debt.amount, 40))
        self._pay(debt, 20, _share(debt.amount - credited, self._random.choice([98, 96])))
        wrong = self._random.choice([{"supplier": _SUPPLIERS}, {"currency": "USD"}])
        self._credit(debt := self._bill(), self._soon(), debt.amount, **wrong)

    def case_credit_notes_without_a_reference(self):
        """Each supplier has no other documents. A note is subtracted once only one invoice can be meant."""
        for count, paid in ((1, None), (2, None), (2, 40)):
            self._supplier = _SUPPLIERS + 1 + len(self.debts)
            first, *others = [self._bill(later=later) for later in range(count)]
            day = self._day + 5
            self._send(day, f"{first.name}c", f"C-{first.name}", Decimal(50), first.supplier, corrects="")
            if paid:
                self._pay(others[0], paid)
            if paid or not others:
                first.credits.append((others[0].day + paid if paid else day, Decimal(50)))

    def case_returns(self):
        for paid, again in ((self._soon(), None), (self._soon(), 25), (28, None), (28, 44), (36, None)):
            debt = self._bill()
            self._return(debt, paid + 4, self._pay(debt, paid))
            if again:
                self._pay(debt, again)

    def case_one_transfer_for_several(self):
        debts = [self._bill(later=later) for later in range(3)]
        day = self._day + 20
        for debt in debts:
            debt.payments.append((day, debt.amount))
        details = transaction(self._typed(*debts), account=debts[0].account)
        self._transfer(day, sum(debt.amount for debt in debts), details)

    def case_a_transfer_that_covers_one_of_two(self):
        for later in (None, 40):
            debts = [self._bill(amount=Decimal(500)) for _ in range(2)]
            day = self._day + self._soon()
            self._transfer(day, 500, transaction(self._typed(*debts), account=debts[0].account))
            for debt in debts:
                debt.shared.append((day, debt.amount))
            if later:  # the first transfer was then for the other invoice
                self._pay(debts[0], later)
                debts[1].payments += debts[0].payments

    def case_an_amount_for_each(self):
        debts = [self._bill(), self._bill()]
        day = self._day + self._soon()
        amounts = [debts[0].amount, _share(debts[1].amount, 10)]
        for debt, amount in zip(debts, amounts, strict=True):
            debt.payments.append((day, amount))
        parts = [part(amount, number=debt.number) for debt, amount in zip(debts, amounts, strict=True)]
        self._transfer(day, sum(amounts), in_parts(*parts, account=debts[0].account))

    def case_a_batch_on_several_pages(self):
        """All transactions have one amount, and the last page has only one."""
        debts = [self._bill(amount=Decimal(300)) for _ in range(3)]
        day = self._day + self._soon()
        self._bookings += 1
        details = []
        for debt in debts:
            debt.payments.append((day, debt.amount))
            details.append(transaction(self._typed(debt), account=debt.account, more="<Amt Ccy='EUR'>300.00</Amt>"))
        for number, listed in enumerate((details[:2], details[2:])):
            name = f"page-{self._bookings}-{number}"
            booked = entry(*listed, amount="900.00", day=date_of(day), ref=f"B{self._bookings}")
            self.documents[day].append(("camt", name, statement(name, booked, kind="054")))

    def case_rent(self):
        """Each transfer has only the shared reference. The second comes late, and the third never."""
        reference = f"FLAT-{len(self.debts)}"
        debts = [self._bill(later=later, amount=Decimal(750), reference=reference) for later in (0, 10, 20)]
        self._pay(debts[0], 25, text=f"Rent {reference}")
        self._pay(debts[1], 33, text=f"Rent {reference}")

    def case_corrections(self):
        self._version(debt := self._bill(), 3, _share(debt.amount, 80))
        self._pay(debt, 10)
        self._pay(debt := self._bill(), 2)
        self._version(debt, self._random.choice([9, 35]), _share(debt.amount, 120))
        self._version(debt := self._bill(), self._soon(), debt.amount)

    def case_due_dates(self):
        self._pay(self._bill(due=45), 45)
        self._bill(due=self._random.randrange(31, 50))
