"""`Gaps`: finds the messages that an MQTT broker has dropped, by the packet ids that it has skipped.

MQTT reports no drops, and promises nothing about ids. But Mosquitto numbers a client's messages before it finds their
queue full, so the next message shows the gap. In case none follows a backlog, the source asks for the broker's version,
which is a retained message and gets the next id. Mosquitto's counter of drops would not do: it sums over all clients.
"""

from __future__ import annotations

__all__ = ["Gaps"]

_IDS = 2**16 - 1
_RUN = 100
"""So many consecutive ids show that a broker counts. A shorter backlog is not expected to have filled a queue."""


class Gaps:
    """The packet ids of one source, over all its connections. For one event loop."""

    def __init__(self) -> None:
        self.skipped = 0
        """How many ids are missing. The caller resets the count."""
        self.is_mosquitto = self._has_asked = False
        self.connect()

    def connect(self) -> None:
        """A connection begins, on which the ids may start anywhere."""
        self.has_gap = False
        """Whether this connection has skipped an id."""
        self.is_counting = False
        """Whether this connection has had a long run of consecutive ids."""
        self._last = self._run = self._backlog = 0
        self._is_checked = False

    def note(self, packet_id: int) -> None:
        """Take the id of a message. Other brokers than Mosquitto may reuse ids early, so going back is no gap there."""
        skipped = (packet_id - self._last - 1) % _IDS if self._last else 0
        if skipped and (self.is_mosquitto or (self._run >= _RUN and packet_id > self._last)):
            self.skipped, self.has_gap = self.skipped + skipped, True
        self._last, self._run, self._backlog = packet_id, 1 if skipped else self._run + 1, self._backlog + 1
        self.is_counting |= self._run >= _RUN

    def end_backlog(self) -> bool:
        """Note that no message waits; returns whether to ask for the broker's version now.

        A broker that does not answer as Mosquitto is asked only once, since it may disconnect. No broker is asked twice
        in a row, or a busy source would never catch up.
        """
        is_due = self.is_counting and self._backlog >= _RUN and not self._is_checked
        self._is_checked = is_due and (self.is_mosquitto or not self._has_asked)
        self._has_asked |= self._is_checked
        self._backlog = 0
        return self._is_checked
