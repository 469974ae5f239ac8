"""What RabbitMQ's addresses and refusals mean, in all its protocols."""

from __future__ import annotations

import re
from urllib.parse import unquote

__all__ = [
    "AUTO_DELETE",
    "MESSAGE_TTL",
    "NO_QUEUE",
    "NO_STREAM",
    "STREAM_OFFSET",
    "TRANSIENT",
    "lifetime_in",
    "queue_in",
    "weakness_in",
]

STREAM_OFFSET = "x-stream-offset"
"""A consumer's argument for its first message, and each message's header."""
NO_STREAM = f"invalid arg '{STREAM_OFFSET}'"
"""Is in the refusal of that argument by a queue of another type."""
NO_QUEUE = "NOT_FOUND - no queue"
"""Is in the refusal for a queue that does not exist, but not for one whose node is down."""
MESSAGE_TTL = "x-message-ttl"
AUTO_DELETE = "the broker deletes the queue when the service disconnects; declare it without auto-delete"
TRANSIENT = "the broker deletes the queue when it restarts; declare it as durable"


def queue_in(address: str) -> str | None:
    """The queue that an address of STOMP or AMQP 1.0 names; None for a topic or exchange.

    >>> queue_in("/queues/a%20b"), queue_in("/topic/a")
    ('a b', None)
    """
    found = re.fullmatch(r"(?:/queues?/|/amq/queue/)?([^/]+)", address)
    return unquote(found[1]) if found else None


def lifetime_in(refusal: str) -> float | None:
    """The seconds that a queue keeps a message, by the refusal to declare it without arguments."""
    found = re.search(rf"inequivalent arg '{MESSAGE_TTL}'.* current is the value '(\d+)'", refusal)
    return int(found[1]) / 1000 if found else None


def weakness_in(refusal: str) -> str | None:
    """Why a queue is not durable, by the refusal to declare it as durable and without auto-delete."""
    if "inequivalent arg 'durable'" in refusal and "current is 'false'" in refusal:
        return TRANSIENT
    return AUTO_DELETE if "inequivalent arg 'auto_delete'" in refusal and "current is 'true'" in refusal else None
