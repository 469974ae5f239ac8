"""What a document of 10 kB costs with 10,000 subscriptions of a generated shape, none of which matches.

`python -m benchmarks.composed LANGUAGE SEEDS` prints single shapes with their work counters.
"""

from __future__ import annotations

import re
import statistics
import time
from collections.abc import Iterator
from functools import cache

import click
import pyarrow as pa
from tests.support.drivers.composed import BUDGET, Cost, Population, busy_key_costs, large_document_costs
from tests.support.generators.composed import LANGUAGES, compose
from tests.support.generators.composed.documents import document

from benchmarks.measure import Figure
from sardonyx import Broker, BrokerSettings, Document

__all__ = ["run"]

MOST_PARSES = 30
PATIENCE_S = 0.1
"""A shape whose document takes longer than this gets at most two more, and beyond three times as long none."""
_COST_WARNING = re.compile("one by one")


@cache
def _orders() -> list[Document]:
    return [Document(str(number), document(number)) for number in range(10, 22)]


def _parse_seconds() -> float:
    broker, payloads = Broker(BrokerSettings(threads=1)), pa.array([order.payload for order in _orders()] * 2)
    times = []
    for _ in range(3):
        start = time.process_time()
        broker.match_batch(payloads)
        times.append((time.process_time() - start) / len(payloads))
    return min(times)


def _measure(population: Population) -> tuple[Cost, float]:
    """The cost, and its time in parses. The first document fills caches, so new documents are timed if affordable."""
    cost = population.cost(patience_s=PATIENCE_S)
    if not population.is_join and cost.seconds < 3 * PATIENCE_S and not cost.errors["cost_limit"]:
        later = population.measure(_orders()[: None if cost.seconds < PATIENCE_S / 10 else 2])
        notifications = cost.notifications + later.notifications
        cost = Cost(cost.counters, later.seconds, notifications, cost.errors + later.errors)
    return cost, cost.seconds / _parse_seconds()


def _is_warned(population: Population) -> bool:
    return any(map(_COST_WARNING.search, population.warnings))


def run(full: bool) -> Iterator[Figure]:
    """200 shapes in each language if `full`, and otherwise 20."""
    for language in LANGUAGES:
        parses, exceeding, unwarned, notifying = {}, [], [], []
        for seed in range(200 if full else 20):
            population = Population(compose(language, seed), 10_000)
            cost, parses[seed] = _measure(population)
            if cost.errors["cost_limit"]:
                exceeding.append(seed)
            if parses[seed] > MOST_PARSES and not _is_warned(population):
                unwarned.append(seed)
            if cost.notifications:
                notifying.append(seed)
        median, details = statistics.median(parses.values()), {"parses": parses, "notifying": notifying}
        share = 100 * statistics.mean(ratio <= MOST_PARSES for ratio in parses.values())
        yield Figure("composed", f"{language}: median against the parse", median, "times", details=details)
        yield Figure("composed", f"{language}: within {MOST_PARSES} parses", share, "%", 90, at_least=True)
        for name, seeds in (("with cost_limit", exceeding), ("slow without a warning", unwarned)):
            yield Figure("composed", f"{language}: {name}", len(seeds), "shapes", 0, details={"seeds": seeds})


def _numbers(text: str) -> list[int]:
    ranges = [part.split("-") for part in text.split(",")]
    return [number for bounds in ranges for number in range(int(bounds[0]), int(bounds[-1]) + 1)]


@click.command()
@click.argument("language", type=click.Choice(LANGUAGES))
@click.argument("seeds", type=_numbers)
@click.option("--sizes", type=_numbers, help="Numbers of subscriptions, such as 1000,10000.")
@click.option("--busy", type=click.IntRange(8), help="Publish this many documents on one key of three joins.")
@click.option("--large", type=click.IntRange(4), help="Give one subscription a document with this many lines.")
@click.option("--budget", default=BUDGET, show_default=True, help="The cost_limit for --sizes.")
@click.option("--matching", is_flag=True, help="Use constants that partly match.")
def main(
    language: str,
    seeds: list[int],
    sizes: list[int] | None,
    busy: int | None,
    large: int | None,
    budget: int,
    matching: bool,
) -> None:
    """Print the shapes of SEEDS, such as 0-9,17, and the costs of a document that the options ask for."""
    for seed in seeds:
        print(shape := compose(language, seed, matching=matching), flush=True)
        for size in sizes or ():
            population = Population(shape, size, budget)
            cost, parses = _measure(population)
            verdict = " SLOW" * (parses > MOST_PARSES) + " warned" * _is_warned(population)
            print(f"  seed {seed}, {size:,} subscriptions: {parses:,.0f} parses{verdict} {cost}")
        growths = {}
        if busy:
            growths["busy key"] = busy_key_costs(shape, documents=busy)
        if large:
            growths["large document"] = large_document_costs(shape, lines=large)
        for name, costs in growths.items():
            quarter, whole = (f"{cost.seconds * 1e6:,.0f} us {cost}" for cost in costs)
            print(f"  seed {seed}, {name}: {quarter} -> at four times the size: {whole}")


if __name__ == "__main__":
    main()
