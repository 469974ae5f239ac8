"""`LocalSubscriptions`: the subscriptions of a site, as one of its processes holds them."""

from __future__ import annotations

import time
from collections.abc import Sequence

from sardonyx.broker import Broker, QuietBroker
from sardonyx.kafka.clients import LOG
from sardonyx.routing.changes import Changed, SubscriptionChanges
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.planner import Planner
from sardonyx.routing.versions import Versions

__all__ = ["LocalSubscriptions", "SampledSubscriptions", "held_by_router", "joins_need_spark"]


class LocalSubscriptions:
    """Applies the records of `registrations` to brokers; for the thread of `Control`."""

    def __init__(self, site: str, broker: Broker, population: Broker | None = None) -> None:
        """`broker` gets no joins; `population`, if it is given, gets everything."""
        self._site, self.broker, self._population = site, broker, population
        self.joins: set[str] = set()
        """Joins that are registered here, which `broker` lacks."""
        self.transformations: set[str] = set()
        """The transformations in `broker`."""
        self.versions = Versions()
        """Their recent edits; whoever calls `apply` notes them first."""
        self.version = 0
        """The offset in `registrations` before which all is applied; whoever calls `apply` sets it."""

    def wait_for(self, version: int, patience_s: float) -> bool:
        """Wait on another thread until `version` is reached; False if it takes longer."""
        deadline = time.monotonic() + patience_s
        while self.version < version and time.monotonic() < deadline:
            time.sleep(0.005)
        return self.version >= version

    def apply(self, changed: Changed) -> None:
        """Register, replace and remove subscriptions."""
        changes = SubscriptionChanges.of(changed)
        ids, transformations = changes.ids(), changes.ids("xquery")
        self.transformations -= self.transformations.intersection(ids).difference(transformations)
        self.transformations.update(transformations)
        # New ones first: who replaces a subscription by another one hears of a document twice rather than never.
        reports = [self.broker.register_many(changes.removing(changes.ids("xscl")).table, stored=True)]
        if self._population is not None:
            reports.append(self._population.register_many(changes.table, stored=True))
        # `register` writes nothing that is refused. If somebody else did, a former one of its id is gone from the
        # topic, and whoever starts later finds neither: so it is here.
        refused = {str(letter.subscription_id) for report in reports for letter in report.refused}
        changes = changes.removing(sorted(refused))
        gone, joins = changes.gone, changes.ids("xscl")
        self.joins = self.joins.difference(ids, gone).union(joins)
        self.transformations.difference_update(gone)
        self.broker.unregister([*gone, *joins])
        if self._population is not None:
            self._population.unregister(gone)
        elif joins:
            LOG.error("%s", joins_need_spark(self._site, joins))
        for problem in dict.fromkeys(str(each) for report in reports for each in (*report.refused, *report.warnings)):
            LOG.warning("%s: %s", self._site, problem)


class SampledSubscriptions(LocalSubscriptions):
    """For the routing stage of a site with shards: `broker` stays empty, and a `Planner` keeps a sample."""

    def __init__(self, site: str, broker: Broker, population: Broker | None, shards: int) -> None:
        super().__init__(site, broker)
        self.planner = Planner(shards)
        self._joining = LocalSubscriptions(site, QuietBroker(broker.settings), population)

    def apply(self, changed: Changed) -> None:
        """Sample subscriptions; `population` gets all, since filters may want what joins publish."""
        changes = SubscriptionChanges.of(changed)
        joins = changes.ids("xscl")
        others = changes.removing(joins)
        self.planner.apply(others)
        if self._joining._population is not None:
            self._joining.apply(changes)
        elif joins or self.joins:
            self._joining.apply(changes.removing(others.ids()))
        self.joins = self._joining.joins


def joins_need_spark(site: str, joins: Sequence[str]) -> str:
    """The problem of a site of workers at which these joins are registered."""
    more = f" and {len(joins) - 10:,} more" if len(joins) > 10 else ""
    return (
        f"{site} runs on workers, which refuse its joins: {', '.join(joins[:10])}{more}. Run the site with "
        "`sardonyx route run --spark`, or unsubscribe the joins"
    )


def held_by_router(settings: SiteSettings, broker: Broker, population: Broker | None = None) -> LocalSubscriptions:
    """What the routing stage of a site keeps of its subscriptions."""
    if settings.shards is None:
        return LocalSubscriptions(settings.site, broker, population)
    return SampledSubscriptions(settings.site, broker, population, settings.shards)
