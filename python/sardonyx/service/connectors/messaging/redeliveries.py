"""`Redeliveries`: names messages that have no id, so that a redelivery gets the name of its first delivery.

Content alone is no id: a sensor may send the same bytes twice. The broker's flag `redelivered` is not enough either,
since prefetched messages have it although they were never stored. So a message is taken for a redelivery only if it
has the flag, and equals a message of an earlier connection whose acknowledgement the broker has not confirmed. Where a
broker does not set the flag reliably, the backlog at the start of a connection counts as flagged.

If an acknowledgement was sent but not confirmed, and the publisher is known to send that content more than once, both
readings are likely. The message then gets a new name: a repeated notification does less harm than a missing one.
"""

from __future__ import annotations

import secrets
import time
from collections import OrderedDict, deque
from collections.abc import Iterable
from itertools import chain

from sardonyx.inputs.trimmed import fingerprint

__all__ = ["RECENT", "Redeliveries", "new_name"]

RECENT = 10_000
"""So many contents are remembered."""
_RECURS = "+"
"""Marks a saved name whose content has come in more than one message."""
_AWAITED_SECONDS = 600.0
"""So long after connecting a redelivery may come: a broker first has to notice that the old connection is dead."""


def new_name(payload: bytes | str) -> str:
    """A name that no other message has: a hash of the content, and a random part."""
    return f"{fingerprint(payload)}-{secrets.token_hex(8)}"


def _hash_in(name: str) -> str:
    return name.partition("-")[0]


class Redeliveries:
    """The unconfirmed messages of one source. For one event loop."""

    def __init__(self, saved: str = "") -> None:
        """`saved` is the last result of `to_save` or `to_save_at_end` before a restart."""
        self.uncertain = 0
        """How many messages got a new name although they may be redeliveries. The caller resets the count."""
        self.assumed = 0
        """How many were taken for redeliveries although their acknowledgements were sent. The caller resets it."""
        self._acknowledged: set[str] = set()
        """The awaited names whose acknowledgements were sent."""
        self._unconfirmed: dict[str, bool] = {}
        """The names given on this connection, and whether their acknowledgements were sent."""
        self._awaited: dict[str, deque[str]] = {}
        """By hash, the unconfirmed names of earlier connections."""
        self._awaited_until = float("inf")
        self._has_caught_up = False
        self._recurs: OrderedDict[str, bool] = OrderedDict()
        """By hash, whether a recent content has come in more than one message."""
        for name in saved.split():
            self._awaited.setdefault(_hash_in(name), deque()).append(name.removesuffix(_RECURS))
            self._recurs[_hash_in(name)] = name.endswith(_RECURS)

    def connect(self) -> None:
        """A connection begins: what the last one left unconfirmed may come again."""
        for name, was_acknowledged in self._unconfirmed.items():
            if not (was_acknowledged and self._recurs.get(_hash_in(name))):
                self._awaited.setdefault(_hash_in(name), deque()).append(name)
        self._awaited = dict(list(self._awaited.items())[-RECENT:])
        self._acknowledged.update(name for name, was_acknowledged in self._unconfirmed.items() if was_acknowledged)
        self._acknowledged.intersection_update(chain(*self._awaited.values()))
        self._unconfirmed, self._awaited_until = {}, time.monotonic() + _AWAITED_SECONDS
        self._has_caught_up = False

    def catch_up(self) -> None:
        """The backlog with which the connection began is over."""
        self._has_caught_up = True

    def name(self, payload: bytes | str, *, is_redelivered: bool | None) -> str:
        """The name of a message that has just arrived."""
        name = new_name(payload)
        content = _hash_in(name)
        awaited = self._awaited.pop(content, None)
        is_suspect = not self._has_caught_up if is_redelivered is None else is_redelivered
        if awaited and is_suspect:
            name = awaited.popleft()
            self.assumed += name in self._acknowledged
            if awaited:
                self._awaited[content] = awaited
            self._recurs.setdefault(content, False)
        else:
            is_known = bool(awaited) or content in self._recurs
            self.uncertain += (is_known and is_suspect) or (bool(awaited) and is_redelivered is None)
            self._recurs[content] = is_known
        self._recurs.move_to_end(content)
        if len(self._recurs) > RECENT:
            self._recurs.popitem(last=False)
        self._unconfirmed[name] = False
        return name

    def acknowledge(self, names: Iterable[str]) -> list[str]:
        """Note that some messages are being acknowledged; returns the names among them that need `confirm`."""
        own = [name for name in names if name in self._unconfirmed]
        self._unconfirmed.update(dict.fromkeys(own, True))
        return own

    def confirm(self, names: Iterable[str]) -> None:
        """The broker has read the acknowledgements of these messages."""
        for name in names:
            self._unconfirmed.pop(name, None)

    def to_save(self) -> str:
        """What must be on disk before a commit. After a crash, any of these messages may have been acknowledged."""
        if time.monotonic() > self._awaited_until:
            self._awaited.clear()
        names = chain(*self._awaited.values(), self._unconfirmed)
        return " ".join(name for name in names if not self._recurs.get(_hash_in(name)))

    def to_save_at_end(self) -> str:
        """What to save when no more acknowledgements will be sent. It can include content that recurs."""
        self.connect()
        names = chain(*self._awaited.values())
        return " ".join(name + _RECURS if self._recurs.get(_hash_in(name)) else name for name in names)
