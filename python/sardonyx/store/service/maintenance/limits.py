"""`Limits`: before which time the rows of each stream may be deleted."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta

from sardonyx.store.joins.join_windows import JoinWindow
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["Limits", "is_of_notices"]

_NOTICE_DAYS = 30.0
_USUAL_MARGIN = timedelta(days=1)
"""A join whose `ahead` and `lateness` hold documents for less does not count as their holder."""


def is_of_notices(stream: str) -> bool:
    """Whether a stream has the notices of the operator or of a tenant."""
    return stream.removeprefix(prefix_in(stream)) == NOTICES


class Limits:
    """The limits at one time. A stream that `keep_days` does not name has none, except for the service's notices."""

    def __init__(self, keep_days: Mapping[str, float | None], now: datetime, joins: Sequence[JoinWindow] = ()) -> None:
        self.keep_days = dict(keep_days)
        self.now = now
        self.joins = joins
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
        follows the streams of the join. If those are unknown, as after the removal of the join that published to a
        stream, the row stays as long as any of the `stored` streams.
        """
        if stream is not None and self.expiry(stream) is not None:
            return self.cutoff(stream)
        origins: list[Collection[str] | None]
        if stream is not None and stream in self._publishers:
            origins = [join.streams for join in self._publishers[stream]]
        elif subscription_id is None or stream in stored:
            return None
        else:
            origins = [join.streams if stream is None and (join := self._joins.get(subscription_id)) else None]
        known = (own if own and all(name in stored or self.expiry(name) for name in own) else stored for own in origins)
        cutoffs = [self.cutoff(name) for streams in known for name in streams]
        return None if None in cutoffs else min(filter(None, cutoffs), default=None)

    def joins_past_expiry(self, stream: str) -> Iterator[tuple[str, bool]]:
        """The ids of the joins that reach further back in a stream than its `keep_days`, and whether the window does.

        Otherwise only the margin of `ahead` and `lateness` does.
        """
        if (expiry := self.expiry(stream)) is None or self.cutoff(stream) == expiry:
            return
        for join in self._joins.values():
            if join.needed_since is not None and (join.streams is None or stream in join.streams):
                is_by_window = join.start is not None and join.start < expiry
                if is_by_window or expiry - join.needed_since > _USUAL_MARGIN:
                    yield join.subscription_id, is_by_window
