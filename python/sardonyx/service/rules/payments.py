"""The directions of payments, and the steps that select payments and their returns in a bank message."""

from __future__ import annotations

from typing import NamedTuple

from sardonyx.profiles.rule_terms import Payments

__all__ = ["CAVEATS", "DIRECTIONS", "returns", "transactions"]


class Direction(NamedTuple):
    """The words for invoices that are paid in one direction."""

    choice: str
    unpaid: str
    payment: str


DIRECTIONS = {
    "outgoing": Direction("We pay these invoices", "Unpaid", "from us"),
    "incoming": Direction("Our customers pay these invoices", "Not paid by the customer", "to us"),
}
CAVEATS = (
    "A payment counts if it is booked, and names the invoice's number or payment reference.",
    "The currencies must agree, and so must the payee's accounts if both documents name one. Names are not compared.",
    "Instalments add up. A credit note reduces the invoice that it refers to, and a returned payment reopens it.",
    "A payment is spent once. If invoices share a reference, it pays the oldest open invoice first.",
    "Invoices with the same supplier and number are one debt, and the latest counts.",
    "If an invoice states a later due date, that date is its deadline.",
)
"""The sentences that say when an invoice counts as paid."""


def transactions(payments: Payments, direction: str) -> str:
    """The step that selects each payment in a direction."""
    forward = payments.outgoing if direction == "outgoing" else payments.incoming
    return f"{payments.transaction}[{payments.booked}][{forward}][not({payments.returned})]"


def returns(payments: Payments, direction: str) -> str:
    """The step that selects each transaction that undoes a payment in a direction."""
    backward = payments.incoming if direction == "outgoing" else payments.outgoing
    return f"{payments.transaction}[{payments.booked}][{backward}][{payments.returned}]"
