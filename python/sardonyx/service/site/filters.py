"""`SiteFilters`: the service's `NecessaryFilters` in the form that it registers at its site."""

from __future__ import annotations

import hashlib
import json
import logging
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import partial

import pyarrow as pa

from sardonyx.model import Subscription
from sardonyx.publishing.references import References
from sardonyx.routing.interests import EVERYTHING, conditions
from sardonyx.routing.necessary import NecessaryFilters
from sardonyx.service.wiring import Stages
from sardonyx.store.lookup import Lookup
from sardonyx.store.service import outbox
from sardonyx.subscriptions import tabular

__all__ = ["SiteFilters"]

_FIELDS = ("query", "namespaces", "ignore_namespaces", "stream", "sharper")
_LARGEST_BYTES = 200_000
"""Of a filter as JSON. A record that Kafka refuses would hold up the registrations of all subscribers."""
_logger = logging.getLogger("sardonyx")


class SiteFilters(NecessaryFilters):
    """Distinct filters. An id is a hash of its filter, so it names no subscriber. For one thread at a time."""

    def __init__(self, stages: Stages, prefix: str) -> None:
        super().__init__()
        self._stages, self._prefix = stages, prefix
        self._is_loaded = False
        self._by_subscription: dict[str, str] = {}
        self._by_profile: dict[str, str] = {}
        self._users: Counter[str] = Counter()
        self._filters: dict[str, str] = {}
        self._changed: set[str] = set()

    def __contains__(self, name: str) -> bool:
        return name in self._filters

    def __iter__(self) -> Iterator[str]:
        return iter(self._filters)

    def follow(self) -> set[str]:
        """Apply what has changed in the store; returns the ids that may have come or gone."""
        if self._stages.store.version != self.version or not self._is_loaded:
            self.update(self._stages.store, partial(_for_profiles, self._stages))
            self._is_loaded = True
        changed, self._changed = self._changed, set()
        return changed

    def candidates(self, name: str) -> list[Subscription]:
        """Three filters for an id, each to stand in where the site refuses the one before."""
        row = {"subscription_id": name, **json.loads(self._filters[name])}
        sharper = json.loads(row.pop("sharper") or "{}")
        exact = [
            tabular.subscription_of(each | {"namespaces": json.loads(each["namespaces"] or "null")})
            for each in (row | sharper, row)
        ]
        return [*exact, Subscription(name, EVERYTHING, stream=row["stream"])]

    def _remove(self, subscription_ids: Sequence[str]) -> None:
        for name in subscription_ids:
            self._release(self._by_subscription.pop(name, None))

    def _add(self, subscriptions: pa.Table) -> None:
        self._replace(self._by_subscription, subscriptions)

    def _set_profile_filters(self, filters: Sequence[Subscription]) -> None:
        while self._by_profile:
            self._release(self._by_profile.popitem()[1])
        self._replace(self._by_profile, tabular.table_of(filters))

    def _replace(self, owners: dict[str, str], subscriptions: pa.Table) -> None:
        for row in conditions(subscriptions).to_pylist():
            self._release(owners.pop(row["subscription_id"], None))
            if outbox.is_shared(row["stream"]):
                text = json.dumps({field: row[field] for field in _FIELDS})
                if len(text) > _LARGEST_BYTES:
                    said = "the subscription %r is too large for the site, which sends all of its stream instead"
                    _logger.warning(said, row["subscription_id"])
                    wide = {"query": EVERYTHING, "ignore_namespaces": False, "stream": row["stream"]}
                    text = json.dumps(dict.fromkeys(_FIELDS) | wide)
                name = self._prefix + hashlib.blake2b(text.encode(), digest_size=12).hexdigest()
                owners[row["subscription_id"]], self._filters[name] = name, text
                self._users[name] += 1
                self._changed.add(name)

    def _release(self, name: str | None) -> None:
        if name is not None:
            self._users[name] -= 1
            if not self._users[name]:
                del self._users[name], self._filters[name]
                self._changed.add(name)


def _for_profiles(stages: Stages, alert_streams: Collection[str | None]) -> Iterator[Subscription]:
    """Filters for what may concern subscribers without matching: updates, cancellations and envelopes."""
    population = stages.publishing.population
    references = References(population.streams, Lookup(stages.store))
    for stream, settings in population.streams.known.items():
        if (profile := population.profile(stream)) is None:
            continue
        is_followed = references.are_followed(stream)
        queries = [*profile.document.references] if is_followed else []
        if is_followed and {stream, None}.intersection(alert_streams):
            queries = [EVERYTHING]  # an update may have the area of its alert, and ends that alert's keys
        elif is_followed or settings.unwrap:
            queries += [f"/*[local-name() = '{each.root}']" for each in profile.envelopes]
        for query in queries:
            yield Subscription(f"{stream} {query}", query, namespaces=profile.prefixes("xpath"), stream=stream)
