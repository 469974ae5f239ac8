"""`Demand`: what the leader of a site has to announce, in one of two forms."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.kafka import clients
from sardonyx.model import Subscription
from sardonyx.routing.capping import aggregator_of
from sardonyx.routing.interests import EVERYTHING, CappedQueries, conditions
from sardonyx.routing.kafka.control.announcements import OwnInterests
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.sites import Sites
from sardonyx.subscriptions import tabular

__all__ = ["Demand"]


class Demand:
    """Outlives a term as leader, so that a rebalance does not read all subscriptions again. Not thread-safe."""

    def __init__(self, settings: SiteSettings, sites: Sites, by_link: bool) -> None:
        self._settings = settings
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

    def register(self, changed: Mapping[str, Subscription | None]) -> None:
        """Subscriptions by id; None for those that are gone. What the workers refuse counts as gone."""
        settings = self._settings
        if not settings.neighbours and self.aggregator is not None:
            return
        table = tabular.table_of([one for one in changed.values() if one is not None])
        errors = pa.record_batch(_core.decompose(table, settings.limits.for_core())["errors"])
        refused = table["subscription_id"].take(errors["row"]).combine_chunks()
        table = table.filter(pc.invert(pc.is_in(table["subscription_id"], refused)))
        gone = [name for name, one in changed.items() if one is None] + refused.to_pylist()
        if settings.most_queries is None and self.aggregator is None:
            self.own.change(table, gone)
            return
        queries = conditions(table)
        if self._capped is not None:
            queries = self._capped.change(queries, gone)
        if self.aggregator is None:
            self.own.replace(queries)
        else:
            self.aggregator.register(queries, self.aggregator.held(settings.site) if settings.most_queries else gone)
