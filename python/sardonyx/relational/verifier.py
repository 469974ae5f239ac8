"""Exact decisions: what SQL can only narrow down, the core decides."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from datetime import datetime

import pyarrow as pa

from sardonyx.broker import QuietBroker
from sardonyx.relational.databases import Reader
from sardonyx.relational.filters import Integers
from sardonyx.reports import MatchReport
from sardonyx.settings import BrokerSettings
from sardonyx.store.changes import CHANGED
from sardonyx.subscriptions.lookups import rows_with_lookups

__all__ = ["Verifier"]

_MOST_HELD = 200_000
"""Subscriptions that the broker holds at most, so that a population may be larger than the memory."""
_log = logging.getLogger("sardonyx")


class Verifier:
    """A broker with the subscriptions that were candidates lately."""

    def __init__(self, connection: Reader, settings: BrokerSettings) -> None:
        self._connection = connection
        self._settings = settings
        self._held: dict[int, str] = {}
        self._broker = QuietBroker(settings)

    def forget(self, numbers: Sequence[int]) -> None:
        """Drop subscriptions that have changed."""
        self._broker.unregister(self._held.pop(number) for number in numbers if number in self._held)

    def forget_all(self) -> None:
        """Drop all subscriptions."""
        self._held.clear()
        self._broker = QuietBroker(self._settings)

    def match(
        self,
        payloads: pa.Array,
        streams: Sequence[str | None] | None,
        arrival: datetime | Sequence[datetime],
        numbers: Integers,
        threads: int,
    ) -> Iterator[MatchReport]:
        """The matches of subscriptions, given by their numbers; of very many in several parts."""
        for start in range(0, len(numbers), _MOST_HELD):
            self._hold(numbers[start : start + _MOST_HELD])
            yield self._broker.match_batch(payloads, streams=streams, threads=threads, arrival=arrival)

    def _hold(self, numbers: Integers) -> None:
        new = [number for number in numbers.tolist() if number not in self._held]
        if len(self._held) + len(new) > _MOST_HELD:
            self.forget_all()
            new = numbers.tolist()
        if not new:
            return
        self._connection.put("incoming_subscription", pa.table({"number": pa.array(new, pa.int64())}))
        columns = ", ".join(f"s.{name}" for name in CHANGED.names)
        rows = self._connection.fetch(
            f"SELECT {columns} FROM incoming_subscription AS i JOIN subscription AS s ON s.number = i.number", CHANGED
        )
        if refused := self._broker.register_many(rows.drop_columns(["number"]), stored=True).refused:
            # `Store.publish` matches filters with look-ups by itself.
            with_lookups = {rows["subscription_id"][row].as_py() for row in rows_with_lookups(rows)}
            if lost := [letter for letter in refused if letter.subscription_id not in with_lookups]:
                _log.warning(
                    "subscriptions that this Matcher cannot verify, and never matches: %d; the first is %r: %s",
                    len(lost), lost[0].subscription_id, lost[0].message,
                )  # fmt: skip
        self._held.update(zip(rows["number"].to_pylist(), rows["subscription_id"].to_pylist(), strict=True))
