"""Finding the subscriptions that see no document, because no document has the stream that they read."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from sardonyx.wording import counted

__all__ = ["StreamTally"]

_SHOWN = 5


class StreamTally:
    """Compares the streams of documents with those that subscriptions read. Not thread-safe.

    >>> tally = StreamTally("--stream")
    >>> tally.add([None])
    >>> print(*tally.warnings({"shop": 2}))
    no document has the stream 'shop' (2 subscriptions), and subscriptions see only the streams that they name.
    Give the stream of the documents with --stream
    """

    def __init__(self, setting: str, scope: str = "") -> None:
        """`setting` is how the user gives documents a stream. `scope` says which documents are counted, if not all."""
        self._setting, self._scope = setting, scope and f" {scope}"
        self._seen: set[str | None] = set()
        self._told: set[str] = set()

    def add(self, streams: Iterable[str | None]) -> None:
        """Note the streams of some documents. None may stand for all that no subscription names."""
        self._seen.update(streams)

    def warnings(self, read: Mapping[str, int], *, is_complete: bool = False) -> Iterator[str]:
        """A warning about the unseen streams of `Index.input_streams`, each named once.

        While documents of other streams may still come, it is given only if all these streams are unseen.
        """
        unseen = sorted(read.keys() - self._seen - self._told)
        if unseen and self._seen and (is_complete or self._seen.isdisjoint(read)):
            self._told.update(unseen)
            names = [f"{name!r} ({counted(read[name], 'subscription')})" for name in unseen[:_SHOWN]]
            names += [f"any of {len(unseen) - _SHOWN:,} more"] if len(unseen) > _SHOWN else []
            yield (
                f"no document{self._scope} has the stream {' or '.join(names)}, and subscriptions see only the "
                f"streams that they name. Give the stream of the documents with {self._setting}"
            )
