"""`HighWatermarks`: up to which time a reader has all records that Kafka had acknowledged.

With `read_committed`, a partition seems to end at its last stable offset, where the oldest open transaction begins.
The records of all producers behind that offset are hidden, and the real end is the high watermark. A producer may
always have some transaction open, so a reader cannot wait to be at that end. It samples the end with a time instead,
and reports the time once it has reached the sample.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

__all__ = ["LONG_TRANSACTION_SECONDS", "HighWatermarks", "long_transaction_warning"]

LONG_TRANSACTION_SECONDS = 300.0
"""The user is told of a transaction that has hidden records for this long."""
_MOST_SAMPLES = 128


def long_transaction_warning(topic: str) -> str:
    """The message about a transaction that has been open for `LONG_TRANSACTION_SECONDS`."""
    return (
        f"joins wait for the topic {topic}, where a producer's open transaction has hidden records for more than "
        f"{LONG_TRANSACTION_SECONDS:g} seconds. `kafka-transactions.sh describe-producers` shows that producer"
    )


class HighWatermarks[Partition]:
    """Samples of the ends of some partitions, each with a time in microseconds. Not thread-safe.

    >>> ends = HighWatermarks([(100, {0: 5}), (200, {0: 9})])
    >>> [ends.reached({0: offset}) for offset in (4, 8, 8, 9)]
    [None, 100, None, 200]
    """

    def __init__(self, samples: Iterable[tuple[int, Mapping[Partition, int]]] = ()) -> None:
        self.samples = list(samples)
        """The samples that the reader has not reached yet, oldest first."""

    def add(self, time_us: int, ends: Mapping[Partition, int]) -> None:
        """Add a sample: all records that Kafka had acknowledged at `time_us` are before `ends`."""
        if len(self.samples) >= _MOST_SAMPLES:
            del self.samples[1::2]  # dropping the oldest sample would stop the time of a reader that lags
        self.samples.append((time_us, ends))

    def reached(self, offsets: Mapping[Partition, int]) -> int | None:
        """The time of the newest sample that a reader at `offsets` has reached; None if it has reached no new one.

        The offsets must be past the aborted records and transaction markers that the reader has skipped.
        """
        for index in reversed(range(len(self.samples))):
            time_us, ends = self.samples[index]
            if all(offsets.get(partition, 0) >= end for partition, end in ends.items()):
                del self.samples[: index + 1]
                return time_us
        return None

    def overdue(self, offsets: Mapping[Partition, int], now_us: int) -> set[Partition]:
        """The partitions that are still behind a sample from more than `LONG_TRANSACTION_SECONDS` ago."""
        if not self.samples or now_us - self.samples[0][0] <= LONG_TRANSACTION_SECONDS * 1e6:
            return set()
        return {partition for partition, end in self.samples[0][1].items() if offsets.get(partition, 0) < end}
