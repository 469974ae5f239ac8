"""`settle`: the one function that decides the amount owed on an invoice."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from itertools import chain, islice

from sardonyx.service.rules.invoices.bookings import Booked, distinct
from sardonyx.service.rules.invoices.debts import Credit, Debt, Terms, debts_of, loose_credits, may_reduce
from sardonyx.service.rules.invoices.facts import Booking, Claim, Fact, Money, Name, Remittance
from sardonyx.service.rules.invoices.mentions import mentions, plain_form
from sardonyx.service.rules.invoices.namesakes import Account, Named, NameIndex, OpenDebts
from sardonyx.service.rules.invoices.outcome import Balance, Payment

__all__ = ["settle"]

_RETURN_DAYS = 10
"""Banks return a payment within about a week. A later return with its id may belong to another payment."""


def settle(facts: Iterable[Fact], terms: Terms) -> list[Balance]:
    """The balance of each debt, oldest first. The order of the facts does not matter. Raises `LimitError`.

    The bookings are applied by their days, and the payments of a day before its returns. Credit notes that refer to
    no invoice come last, since the payments show which invoices they can be for.
    """
    facts = list(facts)
    claims = [fact for fact in facts if isinstance(fact, Claim)]
    debts = debts_of(claims, terms)
    bookings = distinct(fact for fact in facts if isinstance(fact, Booking))
    names = {name for debt in debts for name in debt.names}
    mentioned = mentions(names, (text for booked in bookings for text in booked.booking.remittances))
    books = _Books(debts, mentioned, terms)
    for booked in sorted(bookings, key=_order):
        if booked.booking.is_return:
            books.take_back(booked)
        else:
            books.pay(booked)
    for note in loose_credits(claims):
        books.credit(note)
    return books.balances()


def _day(booking: Booking) -> date:
    return booking.day or booking.time.date()


def _order(booked: Booked) -> tuple[date, bool, datetime, int, int]:
    booking = booked.booking
    return _day(booking), booking.is_return, booking.time, booked.places[0][0], booking.position


@dataclass(eq=False, slots=True)
class _Transfer:
    """A payment, or a part of it with a separate amount."""

    booked: Booked
    currency: str
    left: Decimal
    names: Sequence[Name]
    excluded: Named
    """The debts for which the payment states separate amounts."""
    suppliers: dict[str, str] = field(default_factory=dict)
    """Several suppliers may use a number, but a transfer pays only one of them under that number."""
    spent_on: list[Account] = field(default_factory=list)
    uncovered: tuple[Account, ...] = ()
    """The open debts that it names, if they are several and it cannot cover them."""


class _Books:
    """Spends payments on debts, and takes returned payments back."""

    def __init__(self, debts: Sequence[Debt], mentioned: Mapping[Remittance, Sequence[Name]], terms: Terms) -> None:
        self._accounts = [Account(debt, debt.least) for debt in debts]
        self._mentioned = mentioned
        self._index = NameIndex(self._accounts, terms.earlier)
        self._by_supplier = defaultdict[str, list[Account]](list)
        for account in self._accounts:
            for supplier in account.debt.latest.suppliers:
                self._by_supplier[supplier].append(account)
        self._received = defaultdict[Account, dict[_Transfer, Decimal]](dict)
        self._returns = defaultdict[Account, list[Payment]](list)
        self._unassigned = defaultdict[Account, list[Credit]](list)
        self._unspent = defaultdict[Name, dict[_Transfer, None]](dict)
        """The transfers with money left, by each name that they mention."""
        self._standing: dict[Booking, list[_Transfer]] = {}
        """The payments that have not come back."""
        self._payments = defaultdict[Name | str, list[Booking]](list)
        """By each name that they mention, and by the payer's id."""

    def pay(self, booked: Booked) -> None:
        """Spend a payment. Its parts come first, and their amounts are not spent again on the rest."""
        booking = booked.booking
        names = list(self._mentioned.get(booking.remittance, ()))
        transfers = []
        no_debts = self._index.named(booking, (), "")
        with_part = no_debts
        for money, remittance in booking.parts:
            part_names = self._mentioned.get(remittance, ())
            if named := self._index.named(booking, part_names, money.currency):
                transfers.append(_Transfer(booked, money.currency, money.amount, part_names, no_debts))
                with_part |= named
            else:  # the transaction may state its amount in the invoice's currency
                names += part_names
        for amount, currency in booking.amounts:
            if any(account not in with_part for account in self._index.named(booking, names, currency)):
                rest = amount - sum(part.left for part in transfers if part.currency == currency)
                transfers.append(_Transfer(booked, currency, max(rest, Decimal()), names, with_part))
                break
        self._standing[booking] = transfers
        for name in {name for transfer in transfers for name in transfer.names}:
            self._payments[name].append(booking)
        if booking.payer_id:
            self._payments[booking.payer_id].append(booking)
        for transfer in transfers:
            self._spend_all([transfer])

    def take_back(self, booked: Booked) -> None:
        """Undo the payment that a return belongs to. Other money for the reopened debts is then spent on them."""
        if (payment := self._returned_payment(booked.booking)) is None:
            return
        reopened = []
        for transfer in self._standing.pop(payment):
            transfer.left = Decimal()
            self._note_left(transfer)
            for account in transfer.spent_on:
                amount = self._received[account].pop(transfer)
                account.update(account.paid - amount)
                self._returns[account].append(Payment.of(booked, Money(amount, transfer.currency)))
                reopened.append(account)
        self._spend_all(self._unspent_for(reopened))

    def credit(self, note: Claim) -> None:
        """Subtract a credit note that refers to no invoice, or else list it on each open debt that it may be for."""
        credit = Credit(note.document, note.number, abs(note.amount or Decimal()))
        accounts = {account for supplier in note.suppliers for account in self._by_supplier[supplier]}
        accounts = {account for account in accounts if may_reduce(note, account.debt.latest)}
        still_open = [account for account in accounts if account.needed > 0 or account.debt.latest.amount is None]
        bookings = (transfer.booked.booking for account in accounts for transfer in self._received[account])
        may_be_spent = any(_sets_off(booking, note.currency) and _day(booking) >= note.day for booking in bookings)
        if may_be_spent or (meant := _credited_debt(still_open, credit.amount, note.day)) is None:
            for account in still_open:
                self._unassigned[account].append(credit)
            return
        meant.debt.credits.append(credit)
        meant.update(meant.paid)
        self._spend_all(self._unspent_for([meant]))

    def balances(self) -> list[Balance]:
        shared = defaultdict[Account, list[Payment]](list)
        for transfer in dict.fromkeys(transfer for transfers in self._standing.values() for transfer in transfers):
            for account in transfer.uncovered:
                shared[account].append(Payment.of(transfer.booked, Money(transfer.left, transfer.currency)))
        return [self._balance(account, shared[account]) for account in self._accounts]

    def _balance(self, account: Account, shared: Sequence[Payment]) -> Balance:
        debt = account.debt
        latest = debt.latest
        currency = latest.currency
        received = self._received[account].items()
        return Balance(
            documents=tuple(version.document for version in debt.versions),
            number=latest.number,
            currency=currency,
            start=debt.start,
            deadline=debt.deadline,
            owed=None if latest.amount is None else account.owed if account.needed > 0 else Decimal(),
            is_selected=latest.is_selected or (not debt.balance and any(it.is_selected for it in debt.versions)),
            credits=tuple(debt.credits),
            payments=tuple(Payment.of(transfer.booked, Money(amount, currency)) for transfer, amount in received),
            returns=tuple(self._returns[account]),
            shared=tuple(shared),
            unassigned=tuple(self._unassigned[account]) if account.needed > 0 else (),
        )

    def _next_debts(self, transfer: _Transfer) -> dict[str, Account]:
        """By `plain_form`, the open debt for which each name of a transfer stands. See `_first_to_pay`.

        A shared reference stands for nothing if the transfer also has the number of a debt with that reference.
        """
        booking = transfer.booked.booking
        spellings = defaultdict[str, list[Name]](list)
        for spelling in transfer.names:
            spellings[plain_form(spelling)].append(spelling)
        choices: dict[str, dict[str, OpenDebts]] = {}
        for name, names in spellings.items():
            by_supplier = self._index.named(booking, names, transfer.currency).open_by_supplier(transfer.excluded)
            if allowed := {it: debts for it, debts in by_supplier.items() if transfer.suppliers.get(name, it) == it}:
                choices[name] = allowed
        votes = Counter(supplier for by_supplier in choices.values() for supplier in by_supplier)

        def rank(account: Account) -> tuple[int, bool, Account]:
            return -votes[account.supplier], not account.needed <= transfer.left <= account.owed, account

        def likeliest(by_supplier: Mapping[str, OpenDebts]) -> OpenDebts:
            if len(by_supplier) == 1:
                return next(iter(by_supplier.values()))
            return by_supplier[min(chain.from_iterable(by_supplier.values()), key=rank).supplier]

        groups = {name: likeliest(by_supplier) for name, by_supplier in choices.items()}
        return {
            name: _first_to_pay(group, booking)
            for name, group in groups.items()
            if not any(islice(group, 1, None)) or not any(other < group for other in groups.values())
        }

    def _spend_all(self, transfers: list[_Transfer]) -> None:
        """Spend transfers. A debt that is settled may leave another transfer enough for its remaining debts."""
        while transfers:
            transfers += self._unspent_for(self._spend(transfers.pop(0)), only_uncovered=True)

    def _spend(self, transfer: _Transfer) -> list[Account]:
        """Spend the remainder of a transfer, and return the debts that have received money."""
        settled: list[Account] = []
        debts = self._next_debts(transfer) if transfer.left else {}
        while debts and transfer.left >= sum(account.needed for account in set(debts.values())):
            transfer.suppliers |= {name: account.supplier for name, account in debts.items()}
            for account in sorted(set(debts.values())):
                self._give(transfer, account, account.needed)
                settled.append(account)
            debts = self._next_debts(transfer) if transfer.left else {}
        for account in settled:  # a discount that the payer has not taken is not for the next invoice
            self._give(transfer, account, account.owed)
        still_open = tuple(sorted(set(debts.values()))) if transfer.left else ()
        transfer.uncovered = still_open if len(still_open) > 1 else ()
        self._note_left(transfer)
        sharing = self._unspent_for(transfer.uncovered[:1]) if transfer.uncovered else [transfer]
        sharing = [other for other in sharing if other.uncovered == transfer.uncovered]
        if transfer.uncovered and sum(it.left for it in sharing) < sum(account.needed for account in still_open):
            return settled
        for other in sharing:  # an instalment, or several transfers that name the same debts and cover them together
            for account in still_open:
                self._give(other, account, account.needed)
            other.uncovered = ()
        for other in sharing:
            for account in still_open:
                self._give(other, account, account.owed)
            self._note_left(other)
        return [*settled, *still_open]

    def _give(self, transfer: _Transfer, account: Account, wanted: Decimal) -> None:
        if (amount := min(wanted, transfer.left)) > 0:
            received = self._received[account]
            if transfer not in received:
                transfer.spent_on.append(account)
            received[transfer] = received.get(transfer, Decimal()) + amount
            account.update(account.paid + amount)
            transfer.left -= amount

    def _note_left(self, transfer: _Transfer) -> None:
        for name in transfer.names:
            if transfer.left:
                self._unspent[name][transfer] = None
            else:
                self._unspent[name].pop(transfer, None)

    def _unspent_for(self, accounts: Iterable[Account], *, only_uncovered: bool = False) -> list[_Transfer]:
        """The transfers with money left that name any of some debts, in the order of their bookings."""
        names = sorted({name for account in accounts for name in account.debt.names})
        found = dict.fromkeys(transfer for name in names for transfer in self._unspent[name])
        wanted = (transfer for transfer in found if transfer.uncovered or not only_uncovered)
        return sorted(wanted, key=lambda transfer: _order(transfer.booked))

    def _returned_payment(self, back: Booking) -> Booking | None:
        """The payment that a return undoes. Of equal payments, as in a standing order, it is the latest.

        A return soon repeats the payer's id and the amount of its payment, or it names one of the payment's invoices.
        Banks deduct fees from a return, so half of the amount is then enough.
        """
        same_id = (
            payment
            for payment in reversed(self._payments[back.payer_id])
            if payment in self._standing and (_day(back) - _day(payment)).days <= _RETURN_DAYS
            if payment.all_amounts & back.all_amounts
        )
        names = {name for remittance in back.remittances for name in self._mentioned.get(remittance, ())}
        named = {account for money in back.totals for account in self._index.named(back, names, money.currency)}
        all_names = sorted({name for account in named for name in account.debt.names})
        differences = {}
        for payment in {payment for name in all_names for payment in self._payments[name]} & self._standing.keys():
            paid_for = (self._index.named(payment, it.names, it.currency) for it in self._standing[payment])
            if not named.isdisjoint(chain.from_iterable(paid_for)):
                pairs = [(a, b) for a in payment.totals for b in back.totals if a.currency == b.currency]
                if close := [abs(paid.amount - came.amount) for paid, came in pairs if 2 * came.amount >= paid.amount]:
                    differences[payment] = min(close)
        same_ids = list(same_id)
        if both := [payment for payment in same_ids if payment in differences]:
            return both[0]
        latest_first = sorted(differences, key=lambda payment: _order(self._standing[payment][0].booked), reverse=True)
        return min(latest_first, key=differences.__getitem__, default=next(iter(same_ids), None))


def _first_to_pay(sharing: OpenDebts, booking: Booking) -> Account:
    """The oldest of the debts that share a reference. Rent that was probably paid unseen yields to later rent."""
    oldest = next(iter(sharing))
    if not oldest.debt.may_have_unseen_payments:
        return oldest
    seen = (account for account in sharing if not account.debt.may_have_unseen_payments)
    return next((account for account in seen if account.debt.start <= booking.time), oldest)


def _sets_off(booking: Booking, currency: str) -> bool:
    """Whether a payment is smaller than the amounts that it states for its invoices."""
    stated = sum(part.money.amount for part in booking.parts if part.money.currency == currency)
    return any(money.currency == currency and money.amount < stated for money in booking.amounts)


def _credited_debt(still_open: Sequence[Account], amount: Decimal, issued: date) -> Account | None:
    """The only debt whose payments are short by a credit note's amount, or else the only debt from before the note."""

    def is_short(account: Account) -> bool:
        rest = account.debt.balance - amount
        return account.paid > 0 and account.debt.terms.discounted(rest) <= account.paid <= rest

    earlier = [account for account in still_open if account.debt.versions[0].day <= issued]
    candidates = list(filter(is_short, still_open)) or earlier
    return candidates[0] if len(candidates) == 1 and amount <= candidates[0].debt.balance else None
