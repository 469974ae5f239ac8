"""`Demand`: what the leader of a site has to announce, in one of two forms."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.kafka import clients
from sardonyx.routing.capping import aggregator_of
from sardonyx.routing.changes import Changed, SubscriptionChanges
from sardonyx.routing.interests import EVERYTHING, CappedQueries, conditions, unprojected
from sardonyx.routing.kafka.control.announcements import OwnInterests
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.sites import Sites
from sardonyx.settings import Limits
from sardonyx.subscriptions import tabular

__all__ = ["Demand"]


class Demand:
    """Outlives a term as leader, so that a rebalance does not read all subscriptions again. Not thread-safe."""

    def __init__(self, settings: SiteSettings, sites: Sites, by_link: bool, *, projection: bool = True) -> None:
        """Without `projection`, its transformations ask for whole documents."""
        self._settings = settings
        self._projection = projection
        most_queries = settings.most_queries
        self.aggregator = aggregator_of(settings.site, sites, settings.limits, most_queries) if by_link else None
        """The aggregated table; None while all sites hear the queries of all."""
        self.own = OwnInterests(settings.site)
        """What all sites hear. Beside an aggregated table it is everything, which is true for whoever relies on it."""
        if by_link:
            self.own.change(pa.table({"subscription_id": ["all"], "query": [EVERYTHING]}))
        self.sources: dict[str, Mapping[str, Any]] = {}
        self.offset = clients.OFFSET_BEGINNING
        """How far it has read `registrations`, which had the id `topic_id`."""
        self.topic_id = ""
        self._capped = None if most_queries is None else CappedQueries(most_queries)

    def register(self, changed: Changed) -> None:
        """Take new, replaced and removed subscriptions. What the workers refuse counts as gone."""
        settings = self._settings
        if not settings.neighbours and self.aggregator is not None:
            return
        changes = SubscriptionChanges.of(changed)
        changes = changes.removing(_refused(changes.table, settings.limits))
        queries, gone = conditions(changes.table), changes.gone
        if not self._projection:
            queries = unprojected(queries)
        if settings.most_queries is None and self.aggregator is None:
            self.own.announce(queries, gone)
            return
        if self._capped is not None:
            queries = self._capped.change(queries, gone)
        if self.aggregator is None:
            self.own.replace(queries)
        else:
            self.aggregator.register(queries, self.aggregator.held(settings.site) if settings.most_queries else gone)


def _refused(table: pa.Table, limits: Limits) -> list[str]:
    """The ids of the subscriptions that workers refuse. Filters are indexed faster than they are decomposed."""
    are_filters = tabular.are_filters(table["language"])
    refused = _core.Index(limits.for_core()).register(table.filter(are_filters), stored=True)
    others = table.filter(pc.invert(are_filters))
    errors = pa.record_batch(_core.decompose(others, limits.for_core())["errors"])
    return [*(str(name) for _, name, _ in refused), *others["subscription_id"].take(errors["row"]).to_pylist()]
