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


def _entry_identity(booking: Booking) -> Hashable | None:
    """Some banks use their references again, so a booking with another amount is another booking."""
    if not booking.entry_reference:
        return None
    return booking.account, booking.is_return, booking.entry_reference, booking.entry_amount


def _amount(booking: Booking) -> Decimal:
    return booking.amounts[0].amount if booking.amounts else sum((it.money.amount for it in booking.parts), Decimal())


def _identity_in_entry(booking: Booking) -> Hashable | None:
    """The transactions of a batch differ in their amounts, and those with equal amounts are counted."""
    identity = _entry_identity(booking)
    return (identity, _amount(booking)) if booking.batch_position else identity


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
    """The bookings of one message, each with its `batch_position`."""
    sizes = Counter(map(_entry_identity, bookings))
    positions = Counter[Hashable]()
    found = []
    for booking in bookings:
        if (identity := _entry_identity(booking)) is not None and sizes[identity] > 1:
            positions[identity] += 1
        found.append(replace(booking, batch_position=positions[identity]))
    return found


def identities(booking: Booking) -> list[Hashable]:
    """Two bookings that share none of these values do not affect each other in `distinct`.

    Only the first transaction of a batch has the identity of its entry. Otherwise one standing order would link the
    invoices of all batches.
    """
    entry = _entry_identity(booking) if booking.batch_position == 1 else None
    found = (entry, _identity_in_entry(booking), _transaction_identity(booking), _content(booking))
    return [identity for identity in found if identity is not None]


def distinct(bookings: Iterable[Booking]) -> list[Booked]:
    """The bookings that some messages report, whatever the order of the messages.

    The account and the bank's reference identify a booking. Without a reference, equal bookings count as often as they
    occur in the message that has the most. The transactions of a batch replace an entry that has only their sum.
    """
    reported = sorted(bookings, key=lambda booking: (booking.document, booking.position))
    batches = {_entry_identity(booking) for booking in reported if booking.batch_position}
    kept = [
        Booked(booking, ((booking.document, booking.position),))
        for booking in reported
        if booking.batch_position or _entry_identity(booking) not in batches
    ]
    for identity_of in (_identity_in_entry, _transaction_identity):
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
        found += (_merged([booked], [booked, *unidentified[:1]])[0] for booked in identified)
        found += unidentified[: max(most[content] - len(identified), 0)]
    return found


def _grouped(bookings: Iterable[Booked], key: Callable[[Booking], Hashable]) -> dict[Hashable, list[Booked]]:
    groups = defaultdict[Hashable, list[Booked]](list)
    for booked in bookings:
        groups[key(booked.booking)].append(booked)
    return groups


def _most_detailed(group: Sequence[Booked]) -> list[Booked]:
    """The transactions of the message that says the most about them."""
    by_message = _grouped(group, lambda booking: booking.document)
    return list(group) if len(by_message) == 1 else _merged(max(by_message.values(), key=_detail), group)


def _merged(kept: Sequence[Booked], group: Sequence[Booked]) -> list[Booked]:
    """Some bookings of a group, with the first time and all messages of that group."""
    time = min(booked.booking.time for booked in group)
    places = tuple(dict(sorted(place for booked in group for place in booked.places)).items())
    return [Booked(replace(booked.booking, time=time), places) for booked in kept]


def _detail(message: Sequence[Booked]) -> tuple[int, ...]:
    bookings = [booked.booking for booked in message]
    return (
        len(bookings),
        sum(booking.has_remittance for booking in bookings),
        sum(len(booking.parts) + bool(booking.payee_accounts) + bool(booking.payer_id) for booking in bookings),
        sum(len(booking.text) for booking in bookings),
        -bookings[0].document,
    )
