"""Makes one debt of the invoices with one supplier and number, and subtracts the credit notes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, tzinfo
from decimal import ROUND_FLOOR, Decimal
from typing import NamedTuple

from sardonyx.service.rules.invoices.facts import Claim, Name

__all__ = ["Credit", "Debt", "Terms", "debts_of", "loose_credits", "may_reduce", "numbers_with_suppliers"]

_LAST_DUE = date(9000, 1, 1)
_LOOSE_CREDIT_LASTS = timedelta(days=366)


class Terms(NamedTuple):
    """The choices of a rule that decide the amount owed and the deadline."""

    window: timedelta
    earlier: timedelta
    """How long before its invoice a payment counts."""
    discount: Decimal
    """In percent."""
    zone: tzinfo
    """The time zone in which a due date ends."""
    unseen_before: datetime | None = None
    """Retention had deleted the bank messages before this time when the rule began."""

    def discounted(self, amount: Decimal) -> Decimal:
        """An amount less the discount, rounded down to cents, since payers round either way."""
        if not self.discount:
            return amount
        return (amount * (100 - self.discount)).to_integral_value(ROUND_FLOOR).scaleb(-2)


class Credit(NamedTuple):
    """The amount by which a credit note reduces one invoice."""

    document: int
    number: str
    amount: Decimal


@dataclass(eq=False, slots=True)
class Debt:
    """An invoice with all its versions. The older of two debts is the lesser."""

    versions: Sequence[Claim]
    """The oldest is first."""
    terms: Terms
    credits: list[Credit] = field(default_factory=list)
    start: datetime = field(init=False)
    """The time of the first version."""
    _age: tuple[date, datetime, int] = field(init=False)

    def __post_init__(self) -> None:
        self.start = min(version.time for version in self.versions)
        self._age = (self.versions[0].issued or self.start.date(), self.start, self.versions[0].document)

    def __lt__(self, other: Debt) -> bool:
        return self._age < other._age

    @property
    def latest(self) -> Claim:
        """The version that counts."""
        return self.versions[-1]

    @property
    def may_have_unseen_payments(self) -> bool:
        """Whether it is older than all bank messages that retention had left."""
        return self.terms.unseen_before is not None and self.start < self.terms.unseen_before

    @property
    def names(self) -> set[Name]:
        """The payer may have used the reference of any version."""
        return {name for version in self.versions for name in version.names}

    @property
    def accounts(self) -> tuple[str, ...]:
        """The accounts of all versions."""
        return tuple(account for version in self.versions for account in version.accounts)

    @property
    def balance(self) -> Decimal:
        """The amount less the credit notes."""
        return max((self.latest.amount or Decimal()) - sum(credit.amount for credit in self.credits), Decimal())

    @property
    def least(self) -> Decimal:
        """The balance less the discount."""
        return self.terms.discounted(self.balance)

    @property
    def deadline(self) -> datetime:
        """The later of the end of the rule's window and the end of the due date."""
        deadline = self.start + self.terms.window
        if (due := self.latest.due) is None or due < self.start.date() - timedelta(days=2):
            return deadline
        return max(deadline, datetime.combine(min(due, _LAST_DUE) + timedelta(days=1), time(), self.terms.zone))


def numbers_with_suppliers(claim: Claim, numbers: Iterable[str]) -> list[tuple[str, str]]:
    """The keys of the documents of a claim's supplier that have some numbers."""
    return [(number.casefold(), supplier) for number in numbers for supplier in claim.suppliers]


def debts_of(claims: Iterable[Claim], terms: Terms) -> list[Debt]:
    """The debts, oldest first. A credit note reduces the oldest of the invoices that it refers to first."""
    ordered = _ordered(claims)
    debts = sorted(Debt(versions, terms) for versions in _versions([it for it in ordered if not it.is_credit_note]))
    by_key = {
        key: debt
        for debt in debts
        for version in debt.versions
        for key in numbers_with_suppliers(version, [version.number])
    }
    for *_, note in _versions([claim for claim in ordered if claim.is_credit_note]):
        left = abs(note.amount or Decimal())
        for debt in sorted({by_key[key] for key in numbers_with_suppliers(note, note.credited) if key in by_key}):
            if debt.latest.currency == note.currency and (amount := min(left, debt.balance)):
                debt.credits.append(Credit(note.document, note.number, amount))
                left -= amount
    return debts


def loose_credits(claims: Iterable[Claim]) -> list[Claim]:
    """The latest versions of the credit notes that refer to no invoice, oldest first.

    An invoice with a negative amount is no credit note if it corrects an invoice with its number.
    """
    ordered = _ordered(claims)
    notes = [versions[-1] for versions in _versions([claim for claim in ordered if claim.is_credit_note])]
    invoices = _versions([claim for claim in ordered if not claim.is_credit_note])
    notes += (versions[-1] for versions in invoices if all(version.is_loose_credit for version in versions))
    return _ordered(note for note in notes if note.is_loose_credit)


def may_reduce(note: Claim, invoice: Claim) -> bool:
    """Whether a credit note that refers to no invoice can be meant for an invoice, or be set off against it."""
    has_same_parties = note.customer == invoice.customer and not set(note.suppliers).isdisjoint(invoice.suppliers)
    return has_same_parties and note.currency == invoice.currency and invoice.time - note.time <= _LOOSE_CREDIT_LASTS


def _ordered(claims: Iterable[Claim]) -> list[Claim]:
    return sorted(claims, key=lambda claim: (claim.day, claim.time, claim.document))


def _versions(claims: Sequence[Claim]) -> list[list[Claim]]:
    """Group the claims that have one supplier and number. Each group keeps their order."""
    parents = list(range(len(claims)))

    def root(position: int) -> int:
        while parents[position] != position:
            parents[position] = parents[parents[position]]
            position = parents[position]
        return position

    firsts: dict[tuple[str, str], int] = {}
    for position, claim in enumerate(claims):
        for key in numbers_with_suppliers(claim, [claim.number]):
            parents[root(position)] = root(firsts.setdefault(key, position))
    groups = defaultdict[int, list[Claim]](list)
    for position, claim in enumerate(claims):
        groups[root(position)].append(claim)
    return list(groups.values())
