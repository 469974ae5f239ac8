"""The time of joins by definition, for a runner without reports of progress."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.support.oracles.join_queries import Block, Message, Query, Step, Subscription
from tests.support.oracles.join_witnesses import DEFAULT_PREFIX, Paths, Tree


@dataclass(frozen=True)
class RootPath:
    """The steps to the root of a block that names no stream, without their conditions."""

    name: str
    """The path with URIs in place of prefixes."""
    text: str = field(compare=False)
    paths: Paths = field(compare=False)

    def occurs_in(self, tree: Tree) -> bool:
        return bool(self.paths.select(tree.root, self.text))


StreamSet = frozenset[str | RootPath]

NEVER = -(2**80)


def root_path(query: Query, block: Block) -> RootPath:
    steps, paths = [Step(step.separator, step.test) for step in block.steps[: block.root + 1]], Paths(query)
    text = paths.absolute(steps)
    uris = {prefix or DEFAULT_PREFIX: uri for prefix, uri in dict(query.namespaces).items()}
    short = text.replace("child::", "").replace("attribute::", "@").replace("/descendant::", "//")
    return RootPath(re.sub(r"([\w-]+):(?!:)", lambda found: f"{{{uris.get(found[1], found[1])}}}", short), text, paths)


def stream_sets(subscription: Subscription) -> list[StreamSet]:
    """The streams and root paths of each operator, and of the operators before it. A single block has one set."""
    query = subscription.query
    streams = [block.stream or subscription.stream or root_path(query, block) for block in query.blocks]
    return [frozenset(streams[:end]) for end in range(min(2, len(streams)), len(streams) + 1)]


@dataclass(frozen=True)
class Time:
    """The time of a batch or an advance."""

    before: Mapping[StreamSet, int]
    """The watermarks by which its documents are late."""
    after: Mapping[StreamSet, int]
    advance_us: int = NEVER

    def is_past(self, streams: StreamSet, due_us: int, reaching: bool) -> bool:
        """Whether what is due then fires; with `reaching`, a watermark at that very time is enough."""
        watermark_us = self.after[streams]
        return watermark_us > due_us or (reaching and watermark_us == due_us) or self.advance_us > due_us


class Hold(NamedTuple):
    """A result that is not due yet. While it is owed, the watermarks of its readers stop at its timestamp."""

    stream: str
    timestamp_us: int
    batches: range


class Clocks:
    """The largest timestamp of each stream, and the watermarks of the stream sets of the current subscriptions."""

    def __init__(self, lateness_us: int, tree_of: Callable[[Message], Tree]) -> None:
        self.lateness_us = lateness_us
        self.tree_of = tree_of
        self.largest: dict[str | None, int] = {}
        """None is the stream of the documents without one."""
        self.found: dict[RootPath, set[str | None]] = {}
        """The streams in which each root path of the current subscriptions has occurred."""
        self.watermarks: dict[StreamSet, int] = {}
        self.publishers: Sequence[tuple[str | None, StreamSet]] = ()

    def follow(self, subscriptions: Sequence[Subscription]) -> None:
        """A new stream set starts at the current time of its streams."""
        sets = [stream_sets(each) for each in subscriptions]
        self.publishers = [(each.query.publish, own[-1]) for each, own in zip(subscriptions, sets, strict=True)]
        wanted = {streams for own in sets for streams in own}
        paths = (path for streams in wanted for path in streams if isinstance(path, RootPath))
        self.found = {path: self.found.get(path, set()) for path in paths}
        self.watermarks = {streams: self.watermarks.get(streams, self._current(streams)) for streams in wanted}

    def find_paths(self, messages: Iterable[Message]) -> None:
        """A stream set that has had no document starts at the current time of the streams in which its paths occur."""
        starting = [streams for streams in self.watermarks if self._current(streams) <= NEVER]
        for message in messages:
            for path, found in self.found.items():
                if message.stream not in found and path.occurs_in(self.tree_of(message)):
                    found.add(message.stream)
        self.watermarks = self.watermarks | {streams: self._current(streams) for streams in starting}

    def _read(self, streams: StreamSet) -> set[str | None]:
        return {name for each in streams for name in ([each] if isinstance(each, str) else self.found[each])}

    def _current(self, streams: StreamSet) -> int:
        """The largest timestamp of some streams and of those from which they are derived, minus lateness."""
        sources = [own for published, own in self.publishers if published in streams]
        own = max((self.largest.get(name, NEVER) for name in self._read(streams)), default=NEVER) - self.lateness_us
        return max([own, *map(self._current, sources)])

    def _watermarks_of(self, stream: str | None) -> list[int]:
        return [watermark for streams, watermark in self.watermarks.items() if stream in self._read(streams)]

    def _allowed(self, streams: StreamSet, holds: Sequence[Hold]) -> int:
        owed_us = (each.timestamp_us for each in holds if self._is_downstream(streams, each.stream))
        return min([self._current(streams), *owed_us])

    def _is_downstream(self, streams: StreamSet, stream: str) -> bool:
        sources = (own for published, own in self.publishers if published in streams)
        return stream in streams or any(self._is_downstream(own, stream) for own in sources)

    def remembered_from(self, stream: str | None) -> int:
        """The timestamp from which a stream's documents are known when they come again."""
        own = self.largest.get(stream, max(self.largest.values(), default=NEVER)) - self.lateness_us
        return min([*self._watermarks_of(stream), own])

    def is_behind(self, message: Message) -> bool:
        """Whether a document is before the watermark of any join that reads its stream."""
        return message.timestamp_us < max(self._watermarks_of(message.stream), default=NEVER)

    def publish(self, messages: Iterable[Message], holds: Sequence[Hold]) -> Time:
        """Move the clocks and the watermarks, also for late documents and repetitions."""
        before = self.watermarks
        for message in messages:
            self.largest[message.stream] = max(self.largest.get(message.stream, NEVER), message.timestamp_us)
        self.watermarks = {streams: max(known, self._allowed(streams, holds)) for streams, known in before.items()}
        return Time(before, self.watermarks)

    def advance(self, time_us: int) -> Time:
        """An advance moves no watermark."""
        return Time(self.watermarks, self.watermarks, advance_us=time_us)
