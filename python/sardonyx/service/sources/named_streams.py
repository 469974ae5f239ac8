"""`NamedStreams`: the other streams that the messages of a source have named, for `Source.other_streams`."""

from __future__ import annotations

from collections.abc import Iterable

from sardonyx.inputs.messages import Message
from sardonyx.service.contracts.sources import SourceContext
from sardonyx.store.documents import is_storable

__all__ = ["NamedStreams"]

_PREFIX = "stream:"
_MOST_STREAMS = 1000


class NamedStreams:
    """The names outlast a restart, as marks."""

    def __init__(self, context: SourceContext) -> None:
        self._stream, self._marks = context.stream, context.marks
        self.names = tuple(name.removeprefix(_PREFIX) for name in context.marks if name.startswith(_PREFIX))

    def note(self, messages: Iterable[Message]) -> dict[str, str]:
        """Add the streams of a batch; returns the batch's marks."""
        named = {each.stream for each in messages if each.stream and is_storable(_PREFIX + each.stream)}
        others = dict.fromkeys((*self.names, *sorted(named - {self._stream}))) if self._stream else {}
        self.names = tuple(others)[:_MOST_STREAMS]
        return dict.fromkeys({_PREFIX + name for name in named.intersection(self.names)} - self._marks.keys(), "")
