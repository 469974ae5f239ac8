"""The state of an alert whose sources are failing."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from sardonyx.errors import SubscriptionError
from sardonyx.joins.outline import outline_of
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone
from sardonyx.service.console.states import State
from sardonyx.service.rules import rule_of
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import StoredSubscription
from sardonyx.store.scope import prefix_in

__all__ = ["SourceStates"]


class SourceStates:
    """Counts the sources that bring an account's documents, including the operator's sources. It blocks."""

    def __init__(self, account: Account) -> None:
        self._account = account
        self._all = Counter[str]()
        self._failing = Counter[str]()
        scope = account.scope
        for source in Queries(account.store).sources():
            is_own = scope.is_everything or prefix_in(source.source_id) in ("", scope.prefix)
            if is_own and (scope.streams is None or source.stream in scope.streams):
                self._all[source.stream] += 1
                self._failing[source.stream] += bool(source.error and source.failures)

    def of(self, known: StoredSubscription) -> State | None:
        """None unless a source of the alert's streams is failing."""
        if not self._failing.total():
            return None
        named = self._streams(known)
        streams = set(self._all) if None in named else set(filter(None, named))
        failing = sum(self._failing[stream] for stream in streams)
        total = sum(self._all[stream] for stream in streams)
        if not failing:
            return None
        remedy = "It gets no documents from a source that cannot be read. "
        remedy += "Health has the cause" + (", if the source is your own." if self._account.tenant_id else ".")
        if failing == total:
            return State("bad", "source failing" if total == 1 else "sources failing", remedy)
        return State("warn", f"{failing:,} of {total:,} sources failing", remedy)

    def _streams(self, known: StoredSubscription) -> list[str | None]:
        """None stands for all streams."""
        subscription = known.subscription
        if (rule := rule_of(self._account, known)) is not None:
            return [selection.stream or subscription.stream for selection in rule.selections]
        if subscription.language == "xscl":
            with suppress(SubscriptionError):
                if outline := outline_of(alone(self._account, subscription).index, subscription.subscription_id):
                    return [stream or subscription.stream for stream in outline.streams]
        return [subscription.stream]
