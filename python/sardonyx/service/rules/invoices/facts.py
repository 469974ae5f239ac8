"""The facts that invoices, credit notes and bank messages state about debts.

Ledgers store these records as JSON, so a new field needs a default.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Annotated, Literal, NamedTuple

from pydantic import Field, TypeAdapter

__all__ = ["Booking", "Claim", "Fact", "Money", "Name", "Part", "Remittance", "fact_of", "json_of", "reaches"]


class Money(NamedTuple):
    """An amount in a currency."""

    amount: Decimal
    currency: str


class Name(NamedTuple):
    """A number or a payment reference by which a payment can name an invoice."""

    text: str
    is_payment_reference: bool


class Remittance(NamedTuple):
    """The texts in which a payer names invoices. The fields are as in `Payments` in a profile."""

    texts: tuple[str, ...] = ()
    structured: tuple[str, ...] = ()
    creditor_references: tuple[str, ...] = ()


class Part(NamedTuple):
    """A part of a transaction that states a separate amount."""

    money: Money
    remittance: Remittance


@dataclass(frozen=True, slots=True)
class Claim:
    """An invoice or a credit note, as one document states it."""

    document: int
    time: datetime
    """Its arrival, or its timestamp in a stream that goes by the time of documents."""
    number: str = ""
    suppliers: tuple[str, ...] = ()
    """The supplier's identifiers, without case. Two documents that share an identifier have the same supplier."""
    amount: Decimal | None = None
    """None if the amount cannot be read."""
    currency: str = ""
    names: tuple[Name, ...] = ()
    accounts: tuple[str, ...] = ()
    issued: date | None = None
    due: date | None = None
    is_credit_note: bool = False
    credited: tuple[str, ...] = ()
    """The numbers of the invoices that a credit note refers to."""
    is_selected: bool = True
    """Whether it satisfies the rule's conditions. Other invoices are not reported, but payments are spent on them."""
    customer: str = ""
    """The customer's name, without case. Sent invoices have one supplier, and many customers."""
    kind: Literal["claim"] = "claim"

    @property
    def position(self) -> int:
        """As `Booking.position`. A document has one claim."""
        return 0

    @property
    def day(self) -> date:
        """The date of issue, or else the day of `time`."""
        return self.issued or self.time.date()

    @property
    def is_loose_credit(self) -> bool:
        """Whether it is a credit note, or an invoice with a negative amount, that refers to no invoice."""
        return bool(self.amount) and not self.credited and (self.is_credit_note or (self.amount or 0) < 0)


@dataclass(frozen=True, slots=True)
class Booking:
    """A payment or its return, as one transaction of one bank message reports it."""

    document: int
    position: int
    """Its place among the bookings of its message, from 1."""
    time: datetime
    """As `Claim.time`."""
    amounts: tuple[Money, ...] = ()
    """The amount in each currency in which the bank states it."""
    other_amounts: tuple[Money, ...] = ()
    """The further amounts in these currencies, such as the amount before fees. They only match a return."""
    remittance: Remittance = Remittance()  # noqa: RUF009  it is immutable
    """The texts outside its `parts`."""
    parts: tuple[Part, ...] = ()
    has_remittance: bool = False
    """Whether it has the payer's texts, and not only the bank's description."""
    is_return: bool = False
    day: date | None = None
    account: str = ""
    """The account that the message reports on."""
    entry_reference: str = ""
    """The bank's reference of the entry, which may hold several transactions."""
    entry_amount: Decimal | None = None
    entry_currency: str = ""
    listed_amount: Decimal | None = None
    """The sum of the entry's transactions in this message, if that is less than `entry_amount`.

    The message may then be one of several pages of a batch, or the entry includes fees.
    """
    message_kind: str = ""
    """The name of the element that holds the entry. The pages of a batch are of one kind."""
    batch_position: int = 0
    """Its place among the bookings with its `entry_reference`, from 1; 0 if its message has no other such booking."""
    reference: str = ""
    """The bank's reference of the transaction."""
    payer_id: str = ""
    payee_accounts: tuple[str, ...] = ()
    """Empty if the message does not say where the money went."""
    text: str = ""
    """The payer's text, for people."""
    kind: Literal["booking"] = "booking"

    @property
    def all_amounts(self) -> set[Money]:
        """A return repeats one of the amounts of its payment."""
        return {*self.amounts, *self.other_amounts}

    @property
    def totals(self) -> Sequence[Money]:
        """Its `amounts`, or else the sums of its parts. In a batch, a transaction may state no other amounts."""
        sums = defaultdict[str, Decimal](Decimal)
        for part in self.parts:
            sums[part.money.currency] += part.money.amount
        return self.amounts or [Money(amount, currency) for currency, amount in sums.items()]

    @property
    def remittances(self) -> list[Remittance]:
        """The texts outside its parts, and the texts of each part."""
        return [self.remittance, *(part.remittance for part in self.parts)]


type Fact = Claim | Booking
_FACT: TypeAdapter[Fact] = TypeAdapter(Annotated[Claim | Booking, Field(discriminator="kind")])


def json_of(fact: Fact) -> str:
    """The stored form of a fact."""
    return f'{{"kind":"{fact.kind}",{_FACT.dump_json(fact, exclude_defaults=True).decode()[1:]}'


def fact_of(text: str) -> Fact:
    """The inverse of `json_of`."""
    return _FACT.validate_json(text)


def reaches(credited: tuple[str, ...], named: tuple[str, ...]) -> bool:
    """Whether a payment went to an account that its invoice names, or one of the two names no account.

    An IBAN ends in the national number of its account.

    >>> reaches(("3456",), ("XX123456",)), reaches(("XX77",), ("XX123456",)), reaches((), ("XX123456",))
    (True, False, True)
    """
    return not (credited and named) or any(a.endswith(b) or b.endswith(a) for a in credited for b in named)
