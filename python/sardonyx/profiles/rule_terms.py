"""The keys of a profile that only the console's rules use."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from sardonyx.profiles.display import XPaths
from sardonyx.settings import Settings

__all__ = ["DocumentType", "FinishedRule", "Payable", "PaymentParts", "Payments", "Record", "RuleField"]

_Role = Literal["filter", "total", "absence", "reply"]


class DocumentType(Settings, frozen=True):
    """Documents that a rule can be about, in all their syntaxes."""

    name: str = Field(min_length=2, max_length=40, description="A singular noun, such as `credit note`.")
    test: XPaths = Field(min_length=1, description="Absolute XPaths that such a document satisfies together.")
    default_for: tuple[_Role, ...] = Field(
        default=(), description="Where the form preselects it: `filter`, `total`, `absence` (the request) or `reply`."
    )
    caveats: dict[_Role, str] = Field(default={}, description="By the same words, a sentence on what does not count.")
    states: dict[Literal["answered", "waiting", "overdue"], str] = Field(
        default={},
        description="What pages and exports call a request that awaits this type of reply, in each of its states.",
    )


class RuleField(Settings, frozen=True):
    """A value that rules can test, but that messages do not show."""

    label: str = Field(max_length=40, description="Its name. In rules, it replaces a displayed field of that name.")
    path: XPaths = Field(min_length=1, description="Its XPaths; the first that has a result is used.")
    type: Literal["text", "number", "date", "time"] = Field("text", description="As in `display`.")
    negative: XPaths = Field((), description="As in `display`.")
    unit: XPaths = Field((), description="As in `display`.")
    repeats: bool = Field(default=False, description="Whether every result of every path counts instead.")
    caveat: str = Field("", description="A sentence on what does not count, shown with each rule that uses the field.")


class Record(Settings, frozen=True):
    """An element that a document may repeat, and that rules test by itself, such as a statement in a bank message."""

    name: str = Field(min_length=2, max_length=40, description="A singular noun.")
    elements: XPaths = Field(min_length=1, description="The names that the element may have, with their prefixes.")
    fields: tuple[RuleField, ...] = Field(
        min_length=1,
        description="The fields above that each record has, written as in `rule_fields`, with relative XPaths.",
    )

    @property
    def step(self) -> str:
        """The XPath step that selects such elements."""
        return f"*[{' or '.join(f'self::{name}' for name in self.elements)}]"


class Payable(Settings, frozen=True):
    """Where an invoice says how it is to be paid. The paths are XPath 1.0, and start below the root element."""

    references: XPaths = Field(min_length=1, description="What a payment may name.")
    amount: str = Field(description="The label of the field with the amount due, which must have a `unit`.")
    accounts: XPaths = Field(min_length=1, description="The accounts to which it may be paid.")
    ambiguous: str = Field(
        "", description="The label of the field with all references. A total for each reference ignores their case."
    )
    payment_references: XPaths = Field(
        (), description="Those of `references` that are compared with a payment's `creditor_references`."
    )
    type: str = Field(
        "", description="The document type that includes invoices and credit notes; by default the type of the rule."
    )
    credit_note_type: str = Field("", description="The document type of credit notes.")
    credited: XPaths = Field((), description="The numbers of the invoices that a credit note refers to.")
    number: str = Field("", description="The label of the field with its number; by default the first reference.")
    suppliers: tuple[str, ...] = Field(
        (), description="The labels of the fields that identify the supplier. One equal field is enough."
    )
    customer: str = Field(
        "", description="The label of the field with the customer, for credit notes that refer to no invoice."
    )
    issued: str = Field("", description="The label of the field with the date of issue, which orders its versions.")
    due: str = Field("", description="The label of the field with the due date.")


class PaymentParts(Settings, frozen=True):
    """Where a transaction states an amount for each invoice. Paths are XPath 1.0, and start at a part."""

    step: str = Field(description="The step that selects a part, anywhere inside a transaction.")
    amount: str = Field(description="What it pays. A part without this, such as a credit note, pays no invoice.")
    texts: XPaths = Field((), description="As for a transaction.")
    structured: XPaths = Field(min_length=1, description="As for a transaction.")
    creditor_references: XPaths = Field((), description="As for a transaction.")


class Payments(Settings, frozen=True):
    """Where a bank message has its payments. Paths and tests are XPath 1.0, and start at a transaction."""

    entry: str = Field(description="The step that selects a booking, which is a transaction or holds several.")
    day: str = Field(description="The day of booking, as a path that leads down from an entry.")
    transaction: str = Field(description="The step that selects a transaction.")
    payer_id: str = Field(description="The payer's id of a payment, which its return repeats. It must lead downwards.")
    reference: str = Field("", description="The bank's reference of the transaction.")
    entry_reference: str = Field("", description="The bank's reference of its entry.")
    entry_amount: str = Field(
        "", description="The amount of its entry, which identifies that entry with its reference."
    )
    booked: str = Field(description="The test that it is final.")
    outgoing: str = Field(description="The test that money leaves the account.")
    incoming: str = Field(description="The test that money enters the account.")
    returned: str = Field(description="The test that it undoes an earlier payment.")
    texts: XPaths = Field(min_length=1, description="The free texts that may name invoices.")
    fallback_texts: XPaths = Field((), description="Texts that count only for a return, or if it has no other text.")
    structured: XPaths = Field((), description="The structured references, in which blanks do not count.")
    creditor_references: XPaths = Field(
        (), description="Those of them that equal a payment reference even with other punctuation or leading zeros."
    )
    parts: PaymentParts | None = Field(None, description="The parts that state their own amounts.")
    amounts: XPaths = Field(min_length=1, description="Its amounts; the first in the invoice's currency counts.")
    currency: str = Field(description="The currency, from an amount.")
    payee_accounts: XPaths = Field(min_length=1, description="The accounts that it names for the payee.")
    own_accounts: XPaths = Field((), description="The accounts of the message, which are the payee's if money enters.")
    shown: dict[str, XPaths] = Field(description="By label, the values that a message shows of a returned payment.")


class FinishedRule(Settings, frozen=True):
    """A rule that the console offers ready-made. Fields are named by their labels."""

    title: str = Field(max_length=60, description="The text of its button.")
    kind: Literal["filter", "absence", "total"] = Field(description="On a value, on a missing payment, or on a total.")
    conditions: tuple[tuple[str, str, str], ...] = Field(
        (), description="Field, test and value of each condition, such as `[Amount, at_least, '1000']`."
    )
    direction: Literal["", "outgoing", "incoming"] = Field(
        "", description="Of the payments that an absence awaits, or whose returns a filter finds."
    )
    days: int = Field(30, ge=1, description="The window of an absence or a total.")
    key: str = Field("", description="A total reports each value of this field that occurs more than once.")
