"""Counts each booking once, although banks report it in several kinds of message and in overlapping statements."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from sardonyx.service.rules.invoices.facts import Booking

__all__ = ["Booked", "distinct", "identities"]


class Booked(NamedTuple):
    """A booking as its most detailed message reports it, with the time of the first message."""

    booking: Booking
    messages: frozenset[int]
    """The numbers of all messages that report it."""


def _entry_identity(booking: Booking) -> Hashable | None:
    """Some banks use their references again, so a booking with another amount is another booking."""
    if not booking.entry_reference:
        return None
    return booking.account, booking.is_return, booking.entry_reference, booking.entry_amount


def _transaction_identity(booking: Booking) -> Hashable | None:
    """A bank may give the reference of a single transaction to its entry in another message."""
    if not (reference := booking.reference or booking.entry_reference):
        return None
    return booking.account, booking.is_return, reference, booking.amounts[0].amount if booking.amounts else None


def _content(booking: Booking) -> Hashable:
    texts = tuple(" ".join(text.split()) for remittance in booking.remittances for text in remittance.texts)
    parties = (booking.account, booking.payee_accounts, booking.payer_id)
    amounts = (*booking.amounts[:1], *(part.money for part in booking.parts))
    return parties, booking.is_return, booking.day, amounts, texts


def identities(booking: Booking) -> list[Hashable]:
    """Two bookings that share none of these values are different."""
    found = (_entry_identity(booking), _transaction_identity(booking), _content(booking))
    return [identity for identity in found if identity is not None]


def distinct(bookings: Iterable[Booking]) -> list[Booked]:
    """The bookings that some messages report, whatever the order of the messages.

    The account and the bank's reference identify a booking. Without a reference, equal bookings count as often as they
    occur in the message that has the most.
    """
    reported = sorted(bookings, key=lambda booking: (booking.document, booking.position))
    kept = [Booked(booking, frozenset([booking.document])) for booking in reported]
    for identity_of in (_entry_identity, _transaction_identity):
        groups = _grouped(kept, identity_of)
        kept = [*groups.pop(None, ()), *(booked for group in groups.values() for booked in _most_detailed(group))]
    most: dict[Hashable, int] = {}
    for (content, _), count in Counter((_content(booking), booking.document) for booking in reported).items():
        most[content] = max(count, most.get(content, 0))
    found = []
    for content, group in _grouped(kept, _content).items():
        by_reference = _grouped(group, lambda booking: bool(booking.reference or booking.entry_reference))
        identified = by_reference.get(True, [])
        others = by_reference.get(False, [])
        found += identified
        found += _most_detailed(others)[: max(most[content] - len(identified), 0)] if others else ()
    return found


def _grouped(bookings: Iterable[Booked], key: Callable[[Booking], Hashable]) -> dict[Hashable, list[Booked]]:
    groups = defaultdict[Hashable, list[Booked]](list)
    for booked in bookings:
        groups[key(booked.booking)].append(booked)
    return groups


def _most_detailed(group: Sequence[Booked]) -> list[Booked]:
    """The transactions of the message that says the most about them."""
    by_message = _grouped(group, lambda booking: booking.document)
    if len(by_message) == 1:
        return list(group)
    time = min(booked.booking.time for booked in group)
    messages = frozenset[int]().union(*(booked.messages for booked in group))
    return [Booked(replace(booked.booking, time=time), messages) for booked in max(by_message.values(), key=_detail)]


def _detail(message: Sequence[Booked]) -> tuple[int, ...]:
    bookings = [booked.booking for booked in message]
    return (
        len(bookings),
        sum(booking.has_remittance for booking in bookings),
        sum(len(booking.parts) + bool(booking.payee_accounts) + bool(booking.payer_id) for booking in bookings),
        sum(len(booking.text) for booking in bookings),
        -bookings[0].document,
    )
