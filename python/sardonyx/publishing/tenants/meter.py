"""`Meter`: counts what a transaction stores against `notification_bytes_per_day`.

SQLite has one writer, which keeps the token buckets in memory. On PostgreSQL all writers share them in a table. A
transaction decides by the level that it has read, and settles just before its commit, so writers hardly wait for each
other. If others have used the room meanwhile, it fails with a conflict. A bucket that is nearly empty is locked when it
is read, since there a conflict is likely.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import takewhile

import sqlalchemy as sa

from sardonyx.publishing.tenants.bucket import Bucket
from sardonyx.publishing.tenants.owners import Owner, Owners
from sardonyx.store import usage

__all__ = ["Meter"]

_DAY = 86_400
_NEARLY_EMPTY = 0.9 * _DAY


class Meter:
    """For one thread, and one transaction at a time, which must end with `settle` or `refund`."""

    def __init__(self, owners: Owners[Owner]) -> None:
        self._owners = owners
        self._buckets: dict[Owner, Bucket] = {}
        self._charged: Counter[Owner] = Counter()
        self._levels: dict[str, float] | None = None
        """By prefix, the seconds until a shared bucket is full again."""
        self._has_locked = False

    def take(self, connection: sa.Connection, owner: Owner, size: int) -> bool:
        """Count bytes; False, and nothing is counted, if they exceed the quota."""
        if owner.quotas is None:
            return True
        if (bucket := self._buckets.get(owner)) is None:
            bucket = self._buckets[owner] = self._bucket(connection, owner, locks=True)
        if has_room := not bucket.take(size):
            self._charged[owner] += size
        return has_room

    def take_all(self, connection: sa.Connection, sizes: Sequence[tuple[Owner, int]]) -> bool:
        """As `take` for several owners; nothing is counted unless all have room."""
        taken = list(takewhile(lambda each: self.take(connection, *each), sizes))
        for owner, size in taken if len(taken) < len(sizes) else ():
            self.take(connection, owner, -size)
        return len(taken) == len(sizes)

    def used(self, connection: sa.Connection, owner: Owner) -> int:
        """How much of a tenant's quota is used. It writes and locks nothing."""
        return round(self._bucket(connection, owner, locks=False).used)

    def settle(self, connection: sa.Connection) -> None:
        """Record the charges, as the last step before the commit. Raises `ConflictError`."""
        if self._levels is not None:
            seconds: dict[str, float] = {}
            for owner, size in self._charged.items():
                prefix = owner.scope.prefix
                seconds[prefix] = seconds.get(prefix, 0) + size * _DAY / _limit(owner)
            self._buckets, self._levels, self._has_locked = {}, None, False
            self._charged.clear()
            usage.charge(connection, seconds, self._owners.now())

    def committed(self) -> None:
        """Keep the charges so far, even if a later transaction is refunded."""
        self._charged.clear()

    def refund(self) -> None:
        """Take back all charges, since the transaction has failed."""
        for owner, size in self._charged.items():
            self._buckets[owner].take(-size)
        self._charged.clear()
        self._buckets, self._levels, self._has_locked = {}, None, False

    def _bucket(self, connection: sa.Connection, owner: Owner, *, locks: bool) -> Bucket:
        limit, prefix, now = _limit(owner), owner.scope.prefix, self._owners.now()
        if connection.dialect.name == "sqlite":
            stored = self._owners.stored
            return stored.get(prefix) or stored.setdefault(prefix, Bucket(self._owners.now, limit / _DAY, limit))
        if self._levels is None:
            self._levels = usage.levels(connection, now)
        if locks and not self._has_locked and self._levels.get(prefix, 0) > _NEARLY_EMPTY:
            # All at once: in the order of their use, two writers might each wait for the other.
            low = [name for name, level in self._levels.items() if level > _NEARLY_EMPTY]
            self._levels |= dict.fromkeys(low, 0.0) | usage.levels(connection, now, locked=low)
            self._has_locked = True
        bucket = Bucket(lambda: now, limit / _DAY, limit)
        bucket.take(min(self._levels.get(prefix, 0), _DAY) * limit / _DAY, may_owe=True)
        return bucket


def _limit(owner: Owner) -> int:
    assert owner.quotas is not None
    return owner.quotas.notification_bytes_per_day
