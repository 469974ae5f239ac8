"""Counts each booking once, although banks report it in several kinds of message and in overlapping statements."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import NamedTuple

from sardonyx.service.rules.invoices.facts import Booking

__all__ = ["Booked", "Place", "distinct", "identities", "with_batch_positions"]

type Place = tuple[int, int]
"""The `document` and the `position` of a fact."""


class Booked(NamedTuple):
    """A booking as its most detailed message reports it, with the time of the first message."""

    booking: Booking
    places: tuple[Place, ...]
    """For each message that reports it, the place of this booking or of an equal booking. They are sorted."""
    message: int
    """The document of `booking`. The pages of a batch count as one message, and have the number of one page."""


def _entry_identity(booking: Booking) -> Hashable | None:
    """Some banks use their references again, so a booking with another amount is another booking."""
    if not booking.entry_reference:
        return None
    return booking.account, booking.is_return, booking.entry_reference, booking.entry_amount


def _amount(booking: Booking) -> Decimal:
    return booking.amounts[0].amount if booking.amounts else sum((it.money.amount for it in booking.parts), Decimal())


def _amount_in_entry(booking: Booking) -> Decimal:
    """The amount in the currency of its entry; 0 if the bank does not state it."""
    return next((money.amount for money in booking.totals if money.currency == booking.entry_currency), Decimal())


def _own_reference(booking: Booking) -> str:
    """Some banks repeat the reference of an entry in each of its transactions."""
    return "" if booking.reference == booking.entry_reference else booking.reference


def _identity_in_batch(booking: Booking) -> Hashable | None:
    """Transactions of a batch with equal amounts are counted. None if a booking stands for its whole entry."""
    if booking.batch_position or booking.listed_amount is not None:
        return _entry_identity(booking), _amount(booking)
    return None


def _transaction_identity(booking: Booking) -> Hashable | None:
    """A bank may give the reference of a single transaction to its entry in another message."""
    if not (reference := booking.reference or booking.entry_reference):
        return None
    return booking.account, booking.is_return, reference, _amount(booking)


def _content(booking: Booking) -> Hashable:
    texts = tuple(" ".join(text.split()) for remittance in booking.remittances for text in remittance.texts)
    parties = (booking.account, booking.payee_accounts, booking.payer_id)
    amounts = (*booking.amounts[:1], *(part.money for part in booking.parts))
    return parties, booking.is_return, booking.day, amounts, texts


def with_batch_positions(bookings: Sequence[Booking]) -> list[Booking]:
    """The bookings of one message, each with its `batch_position` and `listed_amount`.

    If a transaction lacks an amount in its entry's currency, the message may have the whole batch. It then counts as
    a page only if the bank's references tell its transactions from the transactions of other pages.
    """
    unmeasured = {_entry_identity(booking) for booking in bookings if not _amount_in_entry(booking)}
    maybe_whole = unmeasured & {_entry_identity(booking) for booking in bookings if not _own_reference(booking)}
    sizes = Counter(map(_entry_identity, bookings))
    sums = defaultdict[Hashable, Decimal](Decimal)
    for booking in bookings:
        sums[_entry_identity(booking)] += _amount_in_entry(booking)
    positions = Counter[Hashable]()
    found = []
    for booking in bookings:
        if (identity := _entry_identity(booking)) is not None and sizes[identity] > 1:
            positions[identity] += 1
        is_partial = (
            identity is not None and identity not in maybe_whole and sums[identity] < (booking.entry_amount or 0)
        )
        listed_amount = sums[identity] if is_partial else None
        found.append(replace(booking, batch_position=positions[identity], listed_amount=listed_amount))
    return found


def identities(booking: Booking) -> list[Hashable]:
    """Two bookings that share none of these values do not affect each other in `distinct`.

    Only the first transaction of a batch has the identity of its entry. Otherwise one standing order would link the
    invoices of all batches.
    """
    entry = _entry_identity(booking) if booking.batch_position <= 1 else None
    found = (entry, _identity_in_batch(booking), _transaction_identity(booking), _content(booking))
    return [identity for identity in found if identity is not None]


def distinct(bookings: Iterable[Booking]) -> list[Booked]:
    """The bookings that some messages report, whatever the order of the messages.

    The account and the bank's reference identify a booking. Without a reference, equal bookings count as often as they
    occur in the message that has the most. The transactions of a batch replace an entry that has only their sum.
    """
    reported = sorted(bookings, key=lambda booking: (booking.document, booking.position))
    batches = {_entry_identity(booking) for booking in reported if booking.batch_position}
    kept = [
        Booked(booking, ((booking.document, booking.position),), booking.document)
        for booking in reported
        if _entry_identity(booking) not in batches or _identity_in_batch(booking) is not None
    ]

    def identity_in_entry(booking: Booking) -> Hashable | None:
        entry = _entry_identity(booking)
        return _identity_in_batch(booking) if entry in batches else entry

    for identity_of in (identity_in_entry, _transaction_identity):
        groups = _grouped(kept, identity_of)
        kept = [*groups.pop(None, ()), *(booked for group in groups.values() for booked in _most_detailed(group))]
    most: dict[Hashable, int] = {}
    for (content, _), count in Counter((_content(booking), booking.document) for booking in reported).items():
        most[content] = max(count, most.get(content, 0))
    found: list[Booked] = []
    for content, group in _grouped(kept, _content).items():
        by_reference = _grouped(group, lambda booking: bool(booking.reference or booking.entry_reference))
        identified = by_reference.get(True, [])
        others = by_reference.get(False, [])
        unidentified = _most_detailed(others) if others else []
        found += (_merged(booked, unidentified[:1]) for booked in identified)
        found += unidentified[: max(most[content] - len(identified), 0)]
    return found


def _grouped(bookings: Iterable[Booked], key: Callable[[Booking], Hashable]) -> dict[Hashable, list[Booked]]:
    groups = defaultdict[Hashable, list[Booked]](list)
    for booked in bookings:
        groups[key(booked.booking)].append(booked)
    return groups


def _most_detailed(group: Sequence[Booked]) -> list[Booked]:
    """The transactions of the message that says the most about them."""
    by_message = defaultdict[int, list[Booked]](list)
    for booked in group:
        by_message[booked.message].append(booked)
    if len(by_message) == 1:
        return list(group)
    *lesser, best = sorted(_with_joined_pages(by_message.values()), key=_detail)
    repeats = [booked for message in lesser for booked in message]
    repeats = [_merged(booked, repeats) for booked in repeats[:1]]
    return [_merged(booked, repeats) for booked in best]


def _with_joined_pages(messages: Iterable[list[Booked]]) -> list[list[Booked]]:
    """Make one message of the pages of a batch. Messages that together exceed their entry are no such pages."""
    found = []
    batches: dict[Hashable, _Pages] = {}
    for message in sorted(messages, key=_detail, reverse=True):
        first = message[0].booking
        if first.listed_amount is None:
            found.append(message)
        elif (key := (_entry_identity(first), first.message_kind)) not in batches:
            batches[key] = _Pages(message)
        elif not batches[key].add(message):
            found.append(message)
    return [*found, *(pages.transactions() for pages in batches.values())]


class _Pages:
    """The pages of one batch in one kind of message. They may overlap, or arrive twice."""

    def __init__(self, first: Sequence[Booked]) -> None:
        self._message = first[0].message
        self._unlisted = first[0].booking.entry_amount or Decimal()
        self._equals: dict[Hashable, list[Booked]] = {}
        self.add(first)

    def add(self, page: Sequence[Booked]) -> bool:
        """Add the transactions of a page, if the entry has room for them."""
        equals = _grouped(page, lambda booking: (_own_reference(booking) or _content(booking), _amount(booking)))
        repeated = [booked for key, group in equals.items() for booked in group[: len(self._equals.get(key, ()))]]
        added = (page[0].booking.listed_amount or 0) - sum(_amount_in_entry(booked.booking) for booked in repeated)
        if added > self._unlisted and len(repeated) < len(page):
            return False
        self._unlisted -= added if len(repeated) < len(page) else 0
        for key, group in equals.items():
            fewer, more = sorted((group, self._equals.get(key, [])), key=len)
            self._equals[key] = [_merged(booked, fewer[:1]) for booked in more]
        return True

    def transactions(self) -> list[Booked]:
        """Equal transactions count as often as they occur on the page that has the most."""
        return [booked._replace(message=self._message) for group in self._equals.values() for booked in group]


def _merged(kept: Booked, repeats: Sequence[Booked]) -> Booked:
    """A booking with the first time and all messages of its repeats."""
    group = (kept, *repeats)
    time = min(booked.booking.time for booked in group)
    places = tuple(dict(sorted(place for booked in group for place in booked.places)).items())
    return Booked(replace(kept.booking, time=time), places, kept.message)


def _detail(message: Sequence[Booked]) -> tuple[int, ...]:
    bookings = [booked.booking for booked in message]
    return (
        len(bookings),
        sum(booking.has_remittance for booking in bookings),
        sum(len(booking.parts) + bool(booking.payee_accounts) + bool(booking.payer_id) for booking in bookings),
        sum(len(booking.text) for booking in bookings),
        -message[0].message,
    )
