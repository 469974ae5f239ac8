"""Links the facts that can change each other's effect, so that a new fact is settled together with only these.

Facts are linked by sharing a *topic*: a debt, a name with its currency and accounts, the identity of a booking, or a
payer's id. A booking gets the topic of a name only if it mentions that name. Likewise, an invoice gets the topic of its
supplier and customer only if a credit note that refers to no invoice may reduce it. To find the candidates for these
topics, facts have *keys*. Topics and keys are stored as hashes, so their spellings must not change. A collision only
settles more facts together.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from decimal import Decimal
from typing import NamedTuple

from sardonyx.service.rules.invoices.bookings import identities
from sardonyx.service.rules.invoices.debts import may_reduce, numbers_with_suppliers
from sardonyx.service.rules.invoices.facts import Booking, Claim, Fact, Name, reaches
from sardonyx.service.rules.invoices.mentions import mentions, name_key, text_keys

__all__ = ["Keys", "keys_of", "naming_topics", "own_topics", "supplier_topics"]


class Keys(NamedTuple):
    """The keys under which a fact is stored, and the keys under which its candidates are stored."""

    own: list[int]
    sought: list[int]
    """For the names of invoices and the texts of bookings."""
    sought_of_supplier: list[int]
    """For the invoices of a supplier and its credit notes that refer to no invoice."""


def _spelled(value: object) -> str:
    """Equal values have one spelling, also 1.5 and 1.50."""
    if isinstance(value, tuple):
        return f"({'\x1f'.join(map(_spelled, value))})"
    return str(value.normalize() if isinstance(value, Decimal) else value)


def _hashed(text: str) -> int:
    return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest(), signed=True)


def keys_of(fact: Fact) -> Keys:
    """The lowest bit says whether a key is that of an invoice."""
    of_supplier = []
    if isinstance(fact, Claim):
        own = [_hashed(key) | 1 for key in {name_key(name.text) for name in fact.names}]
        if fact.is_loose_credit or not fact.is_credit_note:
            of_supplier = [topic & ~1 if fact.is_loose_credit else topic | 1 for topic in _supplier_topics(fact)]
    else:
        own = [_hashed(key) & ~1 for key in set[str]().union(*map(text_keys, fact.remittances))]
    return Keys(own + of_supplier, [key ^ 1 for key in own], [key ^ 1 for key in of_supplier])


def own_topics(fact: Fact) -> set[int]:
    """The topics that follow from a fact alone."""
    topics: list[object]
    if isinstance(fact, Booking):
        topics = [("booking", identity) for identity in identities(fact)]
        topics += (("payer", fact.payer_id, money) for money in fact.all_amounts if fact.payer_id)
    else:
        kind = "credit note" if fact.is_credit_note else "debt"
        topics = [(kind, key) for key in numbers_with_suppliers(fact, [fact.number])]
        topics += (("debt", key) for key in numbers_with_suppliers(fact, fact.credited))
        topics += (_name_topic(name, fact.currency, fact.accounts) for name in fact.names)
    return {_hashed(_spelled(topic)) for topic in topics}


def naming_topics(facts: Iterable[Fact], new: Collection[Fact]) -> Iterator[tuple[Booking, int]]:
    """Each booking among some facts, with the topic of each name that it may pay, if the booking or name is `new`."""
    new_documents = {fact.document for fact in new}
    new_names = {name for fact in new if isinstance(fact, Claim) for name in fact.names}
    bookings = []
    payees = defaultdict[Name, set[tuple[str, tuple[str, ...]]]](set)
    for fact in facts:
        if isinstance(fact, Booking):
            bookings.append(fact)
        else:
            for name in fact.names:
                payees[name].add((fact.currency, fact.accounts))
    mentioned = mentions(payees, (remittance for booking in bookings for remittance in booking.remittances))
    for booking in bookings:
        for name in {name for remittance in booking.remittances for name in mentioned.get(remittance, ())}:
            for currency, accounts in payees[name] if booking.document in new_documents or name in new_names else ():
                if reaches(booking.payee_accounts, accounts):
                    yield booking, _hashed(_spelled(_name_topic(name, currency, accounts)))


def supplier_topics(facts: Iterable[Fact], new: Collection[Fact]) -> Iterator[tuple[Claim, int]]:
    """Each loose credit and each invoice that it may reduce, with the topics of their supplier, if either is `new`."""
    new_documents = {fact.document for fact in new}
    claims = [fact for fact in facts if isinstance(fact, Claim)]
    linked = set()
    for note in (claim for claim in claims if claim.is_loose_credit):
        for invoice in (claim for claim in claims if not (claim.is_credit_note or claim.is_loose_credit)):
            if not new_documents.isdisjoint((note.document, invoice.document)) and may_reduce(note, invoice):
                linked |= {note, invoice}
    return ((claim, topic) for claim in linked for topic in _supplier_topics(claim))


def _supplier_topics(claim: Claim) -> set[int]:
    return {_hashed(_spelled(("supplier", supplier, claim.customer, claim.currency))) for supplier in claim.suppliers}


def _name_topic(name: Name, currency: str, accounts: tuple[str, ...]) -> object:
    return "name", name.text, currency, accounts
