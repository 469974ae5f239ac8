"""`Limits`: before which time the rows of each stream may be deleted."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta

from sardonyx.store.joins.join_windows import JoinWindow
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["Limits", "is_of_notices"]

_NOTICE_DAYS = 30.0


def is_of_notices(stream: str) -> bool:
    """Whether a stream has the notices of the operator or of a tenant."""
    return stream.removeprefix(prefix_in(stream)) == NOTICES


class Limits:
    """The limits at one time. A stream that `keep_days` does not name has none, except for the service's notices."""

    def __init__(self, keep_days: Mapping[str, float | None], now: datetime, joins: Sequence[JoinWindow] = ()) -> None:
        self.keep_days = dict(keep_days)
        self.now = now
        self._joins = {join.subscription_id: join for join in joins}
        self._publishers = defaultdict[str, list[JoinWindow]](list)
        self._needed_since: dict[str | None, datetime] = {}
        """By stream. The joins without a stream are under None."""
        for join in joins:
            if join.published is not None:
                self._publishers[join.published].append(join)
            if (since := join.needed_since) is not None:
                for stream in [None] if join.streams is None else join.streams:
                    self._needed_since[stream] = min(since, self._needed_since.get(stream, since))

    def expiry(self, stream: str) -> datetime | None:
        """The time before which a stream's rows are past `keep_days`; None without a limit."""
        days = self.keep_days.get(stream, _NOTICE_DAYS if is_of_notices(stream) else None)
        try:
            return None if days is None else self.now - timedelta(days=days)
        except OverflowError:  # it reaches back before the year 1
            return None

    def cutoff(self, stream: str) -> datetime | None:
        """As `expiry`, or the beginning of the earliest window of the joins that read the stream."""
        if (expiry := self.expiry(stream)) is None:
            return None
        readers = [stream] if is_of_notices(stream) else [stream, None]
        return min(expiry, *(self._needed_since.get(name, expiry) for name in readers))

    def cutoff_of(self, stream: str | None, subscription_id: str | None, stored: Collection[str]) -> datetime | None:
        """The cutoff for a notification or dead letter that refers to no stored document.

        A derived stream without a limit follows the streams that it is made from, and a join's row without a stream
        follows the streams of the join. If those are unknown, the row stays as long as any of the `stored` streams.
        """
        if stream is not None and (stream not in self._publishers or self.expiry(stream) is not None):
            return self.cutoff(stream)
        if stream is not None:
            joins = self._publishers[stream]
        elif subscription_id is not None:
            joins = [self._joins.get(subscription_id) or JoinWindow(subscription_id, None)]
        else:
            return None
        cutoffs = [self.cutoff(name) for join in joins for name in join.streams or stored]
        return None if None in cutoffs else min(filter(None, cutoffs), default=None)

    def joins_past_expiry(self, stream: str) -> Iterator[str]:
        """The ids of the joins whose windows reach further back in a stream than its `keep_days`."""
        if (expiry := self.expiry(stream)) is None or self.cutoff(stream) == expiry:
            return
        for join in self._joins.values():
            if join.start is not None and join.start < expiry and (join.streams is None or stream in join.streams):
                yield join.subscription_id
