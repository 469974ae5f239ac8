"""`LocalSubscriptions`: the subscriptions of a site, as one of its processes holds them."""

from __future__ import annotations

from collections.abc import Mapping

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.model import Subscription
from sardonyx.routing.kafka.clients import LOG
from sardonyx.subscriptions import tabular

__all__ = ["LocalSubscriptions"]


class LocalSubscriptions:
    """Applies the records of `registrations` to brokers; for the thread of `Control`."""

    def __init__(self, site: str, broker: Broker, population: Broker | None = None) -> None:
        """`broker` gets no joins; `population`, if it is given, gets everything."""
        self._site, self._broker, self._population = site, broker, population
        self.joins: set[str] = set()
        """Joins that are registered here, which `broker` lacks."""

    def apply(self, changed: Mapping[str, Subscription | None]) -> None:
        """Register or replace subscriptions by id, and remove those that are None."""
        table = tabular.from_records((one, None) for one in changed.values() if one is not None).table
        # New ones first: who replaces a subscription by another one hears of a document twice rather than never.
        reports = [self._broker.register_many(table.filter(pc.not_equal(table["language"], "xscl")))]
        if self._population is not None:
            reports.append(self._population.register_many(table))
        # `register` writes nothing that is refused. If somebody else did, a former one of its id is gone from the
        # topic, and whoever starts later finds neither: so it is here.
        refused = {str(letter.subscription_id) for report in reports for letter in report.refused}
        table = table.filter(pc.invert(pc.is_in(table["subscription_id"], pa.array(sorted(refused), pa.string()))))
        gone = [name for name, one in changed.items() if one is None or name in refused]
        joins = table.filter(pc.equal(table["language"], "xscl"))["subscription_id"].to_pylist()
        self.joins = (self.joins - changed.keys()) | set(joins)
        self._broker.unregister([*gone, *joins])
        if self._population is not None:
            self._population.unregister(gone)
        elif joins:
            LOG.warning(
                "%s: joins are left out, for their state needs one process: %s; "
                "`sardonyx route run --spark` runs them", self._site, ", ".join(joins[:10])
            )  # fmt: skip
        for problem in dict.fromkeys(str(each) for report in reports for each in (*report.refused, *report.warnings)):
            LOG.warning("%s: %s", self._site, problem)
