"""`EnvelopeFacts`: spares parsing the stored snapshots of a feed again for each new snapshot that refers to them."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Hashable

from sardonyx.profiles import Facts

__all__ = ["EnvelopeFacts"]

_BYTES = 16 * 2**20
_OBJECT_BYTES = 400
"""What a message or a reference takes beside its texts."""


class EnvelopeFacts:
    """What the messages of recently used envelopes state, within a bound in bytes. Thread-safe."""

    def __init__(self) -> None:
        self._known: OrderedDict[Hashable, tuple[list[Facts], int]] = OrderedDict()
        self._bytes = 0
        self._changing = threading.Lock()

    def get(self, key: Hashable) -> list[Facts] | None:
        """The facts of an envelope's messages, in their order; None if they are not known."""
        with self._changing:
            if key not in self._known:
                return None
            self._known.move_to_end(key)
            return self._known[key][0]

    def add(self, key: Hashable, messages: list[Facts]) -> None:
        """Keep the facts of an envelope, in place of those that were unused for longest."""
        size = sum(len(repr(each)) + _OBJECT_BYTES * (1 + len(each.references)) for each in messages)
        with self._changing:
            if size <= _BYTES and key not in self._known:
                self._known[key] = messages, size
                self._bytes += size
            while self._bytes > _BYTES:
                self._bytes -= self._known.popitem(last=False)[1][1]
