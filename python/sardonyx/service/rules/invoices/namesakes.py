"""Finds the debts that have a name, without a pass over all debts that share it, as the invoices for rent do."""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from decimal import Decimal
from itertools import accumulate, groupby, takewhile

from sardonyx.service.rules.invoices.debts import Debt
from sardonyx.service.rules.invoices.facts import Booking, Name, reaches

__all__ = ["Account", "NameIndex", "Named", "OpenDebts"]


@dataclass(eq=False, slots=True)
class Account:
    """The sum that a debt has received so far."""

    debt: Debt
    least: Decimal
    paid: Decimal = Decimal()
    earliest_start: datetime = field(init=False)
    """The earliest start of this debt and of all younger debts."""
    queues: list[list[Account]] = field(default_factory=list)
    """The sorted lists that hold it while it is open."""

    def __lt__(self, other: Account) -> bool:
        return self.debt < other.debt

    @property
    def needed(self) -> Decimal:
        """The amount that would settle it, with the discount."""
        return self.least - self.paid

    @property
    def owed(self) -> Decimal:
        """The amount that would settle it, without the discount."""
        return self.debt.balance - self.paid

    @property
    def supplier(self) -> str:
        """One identifier of its supplier."""
        return self.debt.latest.suppliers[-1]

    def update(self, paid: Decimal) -> None:
        """Note a new sum of payments, or a further credit note of its debt."""
        was_open = self.needed > 0
        self.paid = paid
        self.least = self.debt.least
        for queue in self.queues if was_open != (self.needed > 0) else ():
            if was_open:
                del queue[bisect_left(queue, self)]
            else:
                queue.insert(bisect_left(queue, self), self)


class _Namesakes:
    """The debts with one name and currency that a payment to some accounts can be for."""

    def __init__(self, accounts: Iterable[Account]) -> None:
        self.all = dict.fromkeys(accounts)
        self.open_by_supplier = defaultdict[str, list[Account]](list)
        for account in self.all:
            account.queues.append(queue := self.open_by_supplier[account.supplier])
            if account.needed > 0:
                queue.append(account)


@dataclass(frozen=True, slots=True)
class OpenDebts:
    """A view of the open debts of one supplier that a booking names, oldest first."""

    queues: Sequence[list[Account]]
    last_start: datetime
    excluded: Named

    def __iter__(self) -> Iterator[Account]:
        started = takewhile(lambda it: it.earliest_start <= self.last_start, heapq.merge(*self.queues))
        return (account for account, _ in groupby(started) if self._admits(account))

    def __bool__(self) -> bool:
        return any(True for _ in self)

    def __contains__(self, account: Account) -> bool:
        is_queued = any(queue is holder for queue in self.queues for holder in account.queues)
        return is_queued and account.needed > 0 and self._admits(account)

    def __lt__(self, other: OpenDebts) -> bool:
        """Whether it is a proper subset."""
        return self is not other and all(it in other for it in self) and any(it not in self for it in other)

    def _admits(self, account: Account) -> bool:
        return account.debt.start <= self.last_start and account not in self.excluded


@dataclass(frozen=True, slots=True)
class Named:
    """A view of the debts that a booking names, whether open or not. A debt with several of the names repeats."""

    groups: Sequence[_Namesakes]
    last_start: datetime

    def __iter__(self) -> Iterator[Account]:
        return (account for group in self.groups for account in group.all if account.debt.start <= self.last_start)

    def __bool__(self) -> bool:
        return any(True for _ in self)

    def __contains__(self, account: Account) -> bool:
        return account.debt.start <= self.last_start and any(account in group.all for group in self.groups)

    def __or__(self, other: Named) -> Named:
        return Named([*self.groups, *other.groups], self.last_start)

    def open_by_supplier(self, excluded: Named) -> dict[str, OpenDebts]:
        """The suppliers that have open debts apart from some `excluded` debts."""
        queues = defaultdict[str, list[list[Account]]](list)
        for group in self.groups:
            for supplier, queue in group.open_by_supplier.items():
                queues[supplier].append(queue)
        views = {supplier: OpenDebts(lists, self.last_start, excluded) for supplier, lists in queues.items()}
        return {supplier: view for supplier, view in views.items() if view}


class NameIndex:
    """The debts of one call of `settle`, by their names."""

    def __init__(self, accounts: Sequence[Account], earlier: timedelta) -> None:
        """`accounts` are sorted, and `earlier` is as in `Terms`."""
        self._earlier = earlier
        self._by_name = defaultdict[Name, list[Account]](list)
        self._namesakes: dict[tuple[Name, str, tuple[str, ...]], _Namesakes] = {}
        starts = accumulate((account.debt.start for account in reversed(accounts)), min)
        for account, start in zip(reversed(accounts), starts, strict=True):
            account.earliest_start = start
        for account in accounts:
            for name in account.debt.names:
                self._by_name[name].append(account)

    def named(self, booking: Booking, names: Iterable[Name], currency: str) -> Named:
        """The debts with some names that a booking can be for."""
        groups = [self._with_name(name, currency, booking.payee_accounts) for name in names]
        return Named(groups, booking.time + self._earlier)

    def _with_name(self, name: Name, currency: str, payee_accounts: tuple[str, ...]) -> _Namesakes:
        if (key := (name, currency, payee_accounts)) not in self._namesakes:
            self._namesakes[key] = _Namesakes(
                account
                for account in self._by_name[name]
                if account.debt.latest.currency == currency and reaches(payee_accounts, account.debt.accounts)
            )
        return self._namesakes[key]
