"""The time of joins by definition, for a runner without a clock and without reports of progress."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from tests.support.oracles.join_queries import Message, Subscription

StreamSet = frozenset[str | None]
"""None stands for every stream."""

NEVER = -(2**80)


def stream_sets(subscription: Subscription) -> list[StreamSet]:
    """The streams that each operator reads, with those of the operators before it. A single block has one set."""
    streams = [subscription.stream if each.stream is None else each.stream for each in subscription.query.blocks]
    return [frozenset(streams[:end]) for end in range(min(2, len(streams)), len(streams) + 1)]


@dataclass(frozen=True)
class Time:
    """The time of a batch or an advance."""

    before: Mapping[StreamSet, int]
    """The watermarks by which its documents are late."""
    after: Mapping[StreamSet, int]
    everywhere_us: int = NEVER
    """Its documents fire what is due by this watermark, whichever streams the joins read."""
    advance_us: int = NEVER

    def is_past(self, streams: StreamSet, due_us: int, reaching: bool) -> bool:
        """Whether what is due then fires; with `reaching`, a watermark at that very time is enough."""
        watermark_us = max(self.after[streams], self.everywhere_us)
        return watermark_us > due_us or (reaching and watermark_us == due_us) or self.advance_us > due_us


class Clocks:
    """The largest timestamp of each stream, and the watermarks of the stream sets of the current subscriptions."""

    def __init__(self, lateness_us: int) -> None:
        self.lateness_us = lateness_us
        self.largest: dict[str | None, int] = {None: NEVER}
        self.watermarks: dict[StreamSet, int] = {}
        self.subscriptions: Sequence[Subscription] = ()

    def follow(self, subscriptions: Sequence[Subscription]) -> None:
        """A new stream set starts at the current time of its streams."""
        self.subscriptions = subscriptions
        wanted = {streams for each in subscriptions for streams in stream_sets(each)}
        self.watermarks = {streams: self.watermarks.get(streams, self._current(streams)) for streams in wanted}

    def _current(self, streams: StreamSet) -> int:
        """The largest timestamp of some streams and of those from which they are derived, minus lateness."""
        sources = [stream_sets(each)[-1] for each in self.subscriptions if each.query.publish in streams - {None}]
        own = max(self.largest.get(name, NEVER) for name in streams) - self.lateness_us
        return max([own, *map(self._current, sources)])

    def remembered_from(self, stream: str | None) -> int:
        """The timestamp from which a stream's documents are known when they come again."""
        readers = [watermark for streams, watermark in self.watermarks.items() if streams & {stream, None}]
        own = self.largest.get(stream, self.largest[None]) - self.lateness_us
        return min([*readers, own])

    def is_behind(self, message: Message) -> bool:
        """Whether a document is before the watermark of any join that reads its stream."""
        readers = (watermark for streams, watermark in self.watermarks.items() if streams & {message.stream, None})
        return message.timestamp_us < max(readers, default=NEVER)

    def publish(self, messages: Iterable[Message]) -> Time:
        """Move the clocks and the watermarks, also for late documents and repetitions."""
        before, latest = self.watermarks, NEVER
        for message in messages:
            latest = max(latest, message.timestamp_us)
            for name in (message.stream, None):
                self.largest[name] = max(self.largest.get(name, NEVER), message.timestamp_us)
        self.watermarks = {streams: max(known, self._current(streams)) for streams, known in before.items()}
        is_behind = latest < self.largest[None] - self.lateness_us
        return Time(before, self.watermarks, (latest if is_behind else self.largest[None]) - self.lateness_us)

    def advance(self, time_us: int) -> Time:
        """An advance moves no watermark."""
        return Time(self.watermarks, self.watermarks, advance_us=time_us)
