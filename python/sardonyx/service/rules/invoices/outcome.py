"""`Balance`: the amount owed on an invoice, and the sentence in which mails and pages say why.

Ledgers store balances as JSON, so a new field needs a default.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import NamedTuple

from pydantic import TypeAdapter

from sardonyx.profiles.display import formatted
from sardonyx.service.rules.invoices.bookings import Booked, Place
from sardonyx.service.rules.invoices.debts import Credit
from sardonyx.service.rules.invoices.facts import Money
from sardonyx.service.summaries.wording import short
from sardonyx.store.details import UnpaidReason

__all__ = ["Balance", "Payment"]


def _written(money: Money) -> str:
    return formatted(f"{money.amount:f}", "number", money.currency)


class Payment(NamedTuple):
    """The share of one invoice in a payment or in a return."""

    places: tuple[Place, ...]
    """As `Booked.places`."""
    day: date | None
    share: Money
    total: Money | None
    """The amount of the transaction."""
    text: str

    @classmethod
    def of(cls, booked: Booked, share: Money) -> Payment:
        """The share in a booking."""
        booking = booked.booking
        in_currency = (money for money in booking.amounts if money.currency == share.currency)
        total = next(in_currency, next(iter(booking.amounts), None))
        return cls(booked.places, booking.day, share, total, booking.text)

    @property
    def messages(self) -> list[int]:
        """The numbers of the bank messages that report the booking, the lowest first."""
        return [document for document, _ in self.places]

    @property
    def amount(self) -> str:
        """For people, such as `100.00 EUR in a transaction of 250.00 EUR`."""
        amounts = dict.fromkeys(filter(None, (self.share, self.total)))
        return " in a transaction of ".join(map(_written, amounts))


@dataclass(frozen=True, slots=True)
class Balance:
    """The state of one debt."""

    documents: tuple[int, ...]
    """The numbers of the invoice's versions. The last one counts."""
    number: str
    currency: str
    start: datetime
    """The time of the first version."""
    deadline: datetime
    owed: Decimal | None
    """Without the discount. It is 0 for a settled invoice, and None if the invoice's amount cannot be read."""
    is_selected: bool = True
    """As `Claim.is_selected`."""
    credits: tuple[Credit, ...] = ()
    payments: tuple[Payment, ...] = ()
    """The payments that count."""
    returns: tuple[Payment, ...] = ()
    """The returns of other payments."""
    shared: tuple[Payment, ...] = ()
    """The transfers that name further open invoices, and do not cover them all."""
    unassigned: tuple[Credit, ...] = ()
    """The supplier's credit notes that refer to no invoice and reduce none, but may be for this open invoice."""

    @property
    def is_open(self) -> bool:
        """Whether money is owed."""
        return self.owed != 0

    @property
    def last_return(self) -> int:
        """The number of the newest message that has told of a return; 0 if no payment came back."""
        return max((returned.messages[0] for returned in self.returns), default=0)

    @property
    def evidence(self) -> set[Place]:
        """The place of one fact in each document that it is made of."""
        claims = (*self.documents, *(credit.document for credit in (*self.credits, *self.unassigned)))
        bookings = (*self.payments, *self.returns, *self.shared)
        return {(document, 0) for document in claims}.union(*(booking.places for booking in bookings))

    @property
    def reason(self) -> UnpaidReason:
        """Why an open invoice is open."""
        if self.owed is None:
            return "unreadable_amount"
        if self.returns:
            return "returned"
        return "shared_transfer" if self.shared else "partly_paid" if self.payments else "no_payment"

    @property
    def sentence(self) -> str:
        """The amount owed and its reason, as a text for people."""
        if self.owed is None:
            return "Its amount cannot be read, so no payment can settle it."

        def written(amount: Decimal | int) -> str:
            return _written(Money(Decimal(amount), self.currency))

        sentences = []
        if self.credits:
            notes = "a credit note" if len(self.credits) == 1 else "credit notes"
            sentences.append(f"It is reduced by {notes} of {written(sum(note.amount for note in self.credits))}.")
        if self.payments:
            sentences.append(f"{written(sum(payment.share.amount for payment in self.payments))} has been paid.")
        if not self.is_open:
            return " ".join(sentences) or "Its latest version asks for nothing."
        sentences += (f"A payment of {_written(returned.share)} came back." for returned in self.returns[-1:])
        sentences += (
            f"A transfer of {_written(transfer.total or transfer.share)} names this and other open invoices, "
            "but states no amount for each and does not cover them."
            for transfer in self.shared[-1:]
        )
        sentences = [*(sentences or ["No payment has come."]), f"{written(self.owed)} is still owed."]
        if self.unassigned:
            total = written(sum(note.amount for note in self.unassigned))
            sentences.append(
                f"The supplier's credit note {short(self.unassigned[0].number)} of {total} names no invoice, "
                "and has not been subtracted."
                if len(self.unassigned) == 1
                else f"{len(self.unassigned)} credit notes of the supplier, of {total} in all, name no invoice, "
                "and have not been subtracted."
            )
        return " ".join(sentences)

    def json(self) -> str:
        """The stored form."""
        return _BALANCE.dump_json(self, exclude_defaults=True).decode()

    @staticmethod
    def of(text: str) -> Balance:
        """The inverse of `json`."""
        return _BALANCE.validate_json(text)


_BALANCE = TypeAdapter(Balance)
