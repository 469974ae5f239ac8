"""`StorageQuota`: charges notifications, results and dead letters to their tenants before they are written."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import cache
from itertools import pairwise
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import QuotaError
from sardonyx.model import DeadLetter
from sardonyx.publishing.quotas import Quotas, exceeded
from sardonyx.publishing.tenants.meter import Meter
from sardonyx.publishing.tenants.owners import Owner, Owners
from sardonyx.store.contents import Copies, copies_of, share_results, store_once
from sardonyx.store.documents import LONGEST_MESSAGE
from sardonyx.store.fan_outs import FanOutColumns
from sardonyx.store.notifications import Row, details_size, without_result
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.sizes import size_of
from sardonyx.store.tenants import Holdings

__all__ = ["StorageQuota", "no_room", "row_bytes"]

_QUOTA = "notification_bytes_per_day"
_ROW_BYTES = 200
_LETTER_BYTES = 1024
_BACKLOG_ROWS = 10_000
"""So many more of a tenant's notifications are stored or become dead letters in a round that has suspended them."""


def row_bytes(row: Row) -> int:
    """What a notification takes on disk without its result; three indexes have its subscription's id."""
    return _ROW_BYTES + len(row[1]) + 3 * len(row[2]) + details_size(row)


def _bytes_by_prefix(rows: pa.RecordBatch) -> dict[str, int]:
    """The sums of `row_bytes` and results for the tenants among `FanOutColumns.pairs`."""
    rows = rows.filter(pc.starts_with(rows["subscription_id"], "@"))
    names, ids = pc.dictionary_encode(rows["subscription_id"]), rows["document_id"]
    prefixes = pc.dictionary_encode(pc.extract_regex(names.dictionary, "^(?P<prefix>@[^:]*:|)").flatten()[0])
    owners = prefixes.indices.take(names.indices)
    sizes = pc.add(pc.add(pc.utf8_length(ids), pc.multiply(pc.utf8_length(rows["subscription_id"]), 3)), _ROW_BYTES)
    sizes = pc.add(sizes, pc.binary_length(rows["result"]).fill_null(0))
    order = pc.sort_indices(owners)
    ends = pc.subtract(pc.run_end_encode(owners.take(order)).run_ends, 1)
    totals = pairwise([0, *pc.cumulative_sum(sizes.take(order)).take(ends).to_pylist()])
    return {name: end - start for name, (start, end) in zip(prefixes.dictionary.to_pylist(), totals, strict=True)}


def no_room(size: int, quotas: Quotas) -> QuotaError:
    """The error for a notification that is not stored."""
    what = f"the subscription matches, but its notification of {size:,} bytes is not stored"
    what += "; retry it later, unless the subscription is a join"
    return exceeded(_QUOTA, quotas.notification_bytes_per_day, what)


class StorageQuota:
    """The `Allowance` of one publish transaction, or of one round of delayed matching. For one thread.

    `suspend` gets the open transaction, and the subscriptions that keep exceeding the quota, each with the reason.
    With `is_backlog` the documents came before any such suspension, so it does not end their notifications at once.
    The caller settles its `meter`.
    """

    def __init__(
        self,
        tenants: Owners[Owner],
        suspend: Callable[[Any, dict[str, str]], None],
        *,
        is_backlog: bool = False,
    ) -> None:
        self._grace = _BACKLOG_ROWS if is_backlog else 0
        self._after_suspension: Counter[str] = Counter()
        self._tenants, self._suspend = tenants, suspend
        self._copies_bytes = tenants.settings.copies_bytes()
        self._own_copies_bytes = tenants.settings.copies_bytes(of_tenant=True)
        self.suspended: set[str] = set()
        self.meter = Meter(tenants)
        self._exempt: dict[str, Collection[str]] = {}

    def admit(self, connection: Any, stream: str | None, rows: list[Row]) -> tuple[list[Row], list[DeadLetter]]:
        """Those of a document's notifications that are to be written, and dead letters for the others."""
        if self.suspended:
            rows = [row for row in rows if row[2] not in self.suspended or self._has_grace(row[2])]
        by_prefix: dict[str, dict[int, Row]] = {}
        is_notice = stream is not None and stream.endswith(NOTICES) and stream == prefix_in(stream) + NOTICES
        for at, row in enumerate(rows):
            # A notice may have to tell of this very quota.
            is_free = row[2][0] != "@" or (is_notice and row[3] is None)
            by_prefix.setdefault("" if is_free else prefix_in(row[2]), {})[at] = row
        free = by_prefix.pop("", {})
        admitted: dict[int, Row] = {}
        letters: list[DeadLetter] = []
        for prefix, own in by_prefix.items():
            owner = self._tenants.owner_of(prefix)
            if owner.quotas is None:
                free |= own
            elif not copies_of(own.values(), self._own_copies_bytes) and self.meter.take(
                connection, owner, _total(own.values())
            ):
                admitted |= own
            else:
                exempt = self._exempt_of(connection, owner)
                free |= {at: row for at, row in own.items() if row[2] in exempt}
                charged = {at: row for at, row in own.items() if row[2] not in exempt}
                admitted |= self._admit_some(connection, owner, charged, letters)
        if free:
            admitted.update(zip(free, share_results(connection, list(free.values()), self._copies_bytes), strict=True))
        return [admitted[at] for at in sorted(admitted)], letters

    def admit_all(self, connection: Any, stream: str | None, fan_outs: FanOutColumns) -> bool:
        """Charge all notifications of some documents, if no tenant is short of room or has a suspension."""
        if self.suspended or (stream or "").endswith(NOTICES) or fan_outs.may_share(self._own_copies_bytes):
            return False
        sizes = _bytes_by_prefix(fan_outs.pairs()).items()
        return self.meter.take_all(connection, [(self._tenants.owner_of(prefix), size) for prefix, size in sizes])

    def _has_grace(self, subscription_id: str) -> bool:
        self._after_suspension[prefix := prefix_in(subscription_id)] += 1
        return self._after_suspension[prefix] <= self._grace

    def _admit_some(
        self, connection: Any, owner: Owner, rows: dict[int, Row], letters: list[DeadLetter]
    ) -> dict[int, Row]:
        """The smallest notifications first, so that a tenant's filters outlast its large transformations."""
        assert owner.quotas is not None
        shared, measure = copies_of(rows.values(), self._own_copies_bytes), cache(size_of)
        paid: Copies = {}
        admitted, refused = dict[int, Row](), list[DeadLetter]()
        for at, row in sorted(rows.items(), key=lambda each: measure(each[1][3])):
            key = (row[0], row[3])
            size = row_bytes(row) + (0 if key in paid else measure(row[3]))
            if not self.meter.take(connection, owner, size):
                message = no_room(size, owner.quotas).message
                refused.append(DeadLetter("quota", message, document_id=row[1], subscription_id=row[2]))
            elif key in shared:
                paid.setdefault(key, []).append((row[2], row[4]))
                admitted[at] = without_result(row)
            else:
                admitted[at] = row
        store_once(connection, paid, owner.scope.prefix)
        self._strike(connection, owner, refused)
        letters += refused
        return admitted

    def admit_letters(self, connection: Any, letters: Sequence[DeadLetter]) -> list[DeadLetter]:
        """Charge the dead letters of matching. Those beyond the quota are written too, and lead to a suspension."""
        admitted = []
        for letter in letters:
            if letter.subscription_id not in self.suspended:
                admitted.append(letter)
                owner = self._tenants.owner_of(letter.subscription_id)
                size = _LETTER_BYTES + min(len(letter.message), LONGEST_MESSAGE)
                is_over = not self.meter.take(connection, owner, size)
                if is_over and letter.subscription_id not in self._exempt_of(connection, owner):
                    self._strike(connection, owner, [letter])
        return admitted

    def charge(self, connection: Any, subscription_id: str, size: int) -> bool:
        """Count other bytes that are stored for a subscription; False, and nothing is counted, without room."""
        return self.meter.take(connection, self._tenants.owner_of(subscription_id), size)

    def committed(self) -> None:
        """Make the charges final, if further transactions will use this allowance."""
        self.meter.committed()

    def _exempt_of(self, connection: Any, owner: Owner) -> Collection[str]:
        """Subscriptions that were stored before there was this quota keep working, until the tenant gets its own."""
        assert owner.scope.tenant is not None
        prefix = owner.scope.prefix
        if prefix not in self._exempt:
            is_own = _QUOTA in owner.scope.tenant.quotas
            self._exempt[prefix] = () if is_own else Holdings(connection).unmeasured(prefix)
        return self._exempt[prefix]

    def _strike(self, connection: Any, owner: Owner, letters: Sequence[DeadLetter]) -> None:
        assert owner.quotas is not None
        limit, due = owner.quotas.notification_bytes_per_day, dict[str, str]()
        for letter in (each for each in letters if each.subscription_id not in self.suspended):
            due |= self._tenants.strikes.add([str(letter.subscription_id)], letter.document_id, _QUOTA, limit)
        if due:
            self.suspended.update(due)
            self._suspend(connection, due)


def _total(rows: Collection[Row]) -> int:
    total, sizes = 0, {}
    for row in rows:
        if (result := row[3]) not in sizes:  # equal results are measured once
            sizes[result] = size_of(result)
        total += row_bytes(row) + sizes[result]
    return total
