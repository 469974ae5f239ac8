"""The work that composed shapes cause, and assertions on how it grows."""

import math
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pyarrow as pa

from sardonyx import Broker, BrokerSettings, Document, Limits
from tests.support.generators.composed.documents import KINDS, LINES, NOW, events, order_of_each_country
from tests.support.generators.composed.slots import Shape

BUDGET = Limits().cost_limit
_COUNTERS = (
    *("candidate_rows", "columnar_rows", "verified_rows"),
    *("join_pairs", "join_proofs", "join_decision_misses", "join_threshold_searches"),
)


@dataclass(frozen=True)
class Cost:
    """The mean counters and CPU time of a document, and what all measured documents gave."""

    counters: dict[str, float]
    seconds: float
    notifications: int
    errors: Counter[str]

    @property
    def work(self) -> float:
        """The units of the budget that were spent."""
        return sum(count for name, count in self.counters.items() if name.endswith("_work"))

    def __str__(self) -> str:
        counts = {**self.counters, "notifications": self.notifications, **self.errors}
        return " ".join(f"{name}={count:,.0f}" for name, count in counts.items() if count)


class Population:
    """A broker with subscriptions of one shape, under the ids "0", "1" and so on."""

    def __init__(self, shape: Shape, count: int, budget: int = BUDGET, **settings: Any) -> None:
        self.is_join = shape.language == "xscl"
        self.broker = Broker(BrokerSettings(threads=1, limits=Limits(cost_limit=budget), **settings))
        ids, languages = list(map(str, range(count))), [shape.language] * count
        report = self.broker.register_many(pa.table({"id": ids, "query": shape.queries(count), "language": languages}))
        assert not report.refused, f"{shape}\n{report.refused[0]}"
        self.broker.compact()
        self.warnings = report.warnings

    def measure(self, documents: Sequence[Document]) -> Cost:
        payloads = pa.array([item.payload for item in documents], pa.binary())
        before, start = self.broker.stats(), time.process_time()
        if self.is_join:
            published = self.broker.publish_many(documents)
            seconds = time.process_time() - start
            notifications, kinds = len(published.notifications), [letter.kind for letter in published.dead_letters]
        else:
            matched = self.broker.match_batch(payloads, arrival=NOW)
            seconds = time.process_time() - start
            notifications, kinds = matched.matches.num_rows, matched.errors["kind"].to_pylist()
        counters = {
            name: (count - before.get(name, 0)) / len(documents)
            for name, count in self.broker.stats().items()
            if name in _COUNTERS or name.endswith("_work")
        }
        return Cost(counters, seconds / len(documents), notifications, Counter(kinds))

    def cost(self, lines: int = LINES, patience_s: float = math.inf) -> Cost:
        """The highest cost of an order from any country, or for joins of six documents that have earlier partners.

        If an earlier document exceeds a limit, or an order takes over `patience_s`, its cost is returned.
        The cost of a join grows with its state, so a slow join still gets all documents.
        """
        if not self.is_join:
            costs = []
            for order in order_of_each_country(lines):
                costs.append(cost := self.measure([Document("order", order)]))
                if cost.errors["cost_limit"] or cost.seconds > patience_s:
                    return cost
            return max(costs, key=lambda cost: (cost.errors.total(), cost.notifications, sum(cost.counters.values())))
        documents = events(20, lines, keys=2, gap=timedelta(minutes=1))
        for earlier in documents[:14]:
            cost = self.measure([earlier])
            if cost.errors["cost_limit"] or cost.errors["state_limit"]:
                return cost
        return self.measure(documents[14:])


def busy_key_costs(shape: Shape, count: int = 3, documents: int = 960) -> tuple[Cost, Cost]:
    """The costs of a small document on the only key of a join: up to a quarter of the documents, and up to all."""
    population, stream = Population(shape, count), events(documents, lines=1, keys=1, gap=timedelta(seconds=1))
    costs = [
        population.measure(stream[documents * start // 8 : documents * end // 8])
        for start, end in ((0, 1), (1, 2), (2, 4), (4, 8))
    ]
    return costs[1], costs[3]


def large_document_costs(shape: Shape, count: int = 1, lines: int = 1000) -> tuple[Cost, Cost]:
    """The costs of a document with a quarter of the lines, and with all."""
    documents = len(KINDS) if shape.language == "xscl" else 1
    small, large = (events(documents, size, keys=1, gap=timedelta(minutes=1)) for size in (lines // 4, lines))
    return Population(shape, count).measure(small), Population(shape, count).measure(large)


def assert_growth(shape: Shape, small: Cost, large: Cost, factor: float, allowance: float) -> None:
    """Nothing exceeds the budget, and the larger work is at most `factor` times the smaller plus `allowance`."""
    report = f"{shape}\nsmall: {small}\nlarge: {large}"
    assert not small.errors["cost_limit"] and not large.errors["cost_limit"], report
    counter = {"xquery": "transformation_work", "xscl": "join_work"}.get(shape.language, "filter_work")
    assert counter in large.counters, f"stats() lacks {counter}"
    assert large.work <= factor * small.work + allowance, report


def assert_shared(shape: Shape, factor: float = 3, allowance: float = BUDGET / 500) -> None:
    """10,000 subscriptions cause little more work than 1,000. The allowance pays for a few passes over a column."""
    assert_growth(shape, Population(shape, 1000).cost(), Population(shape, 10_000).cost(), factor, allowance)


def assert_flat_on_busy_key(shape: Shape, factor: float = 2, allowance: float = 50) -> None:
    """A document with four times as many earlier partners causes little more work."""
    assert_growth(shape, *busy_key_costs(shape), factor, allowance)


def assert_linear_in_document(shape: Shape, factor: float = 6, allowance: float = 10_000) -> None:
    """A document of four times the size causes about four times the work."""
    assert_growth(shape, *large_document_costs(shape), factor, allowance)
