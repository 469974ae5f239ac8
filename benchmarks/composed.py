"""What a document of 10 kB costs with 10,000 subscriptions of a generated shape, none of which matches.

`python -m benchmarks.composed LANGUAGE SEEDS` prints single shapes with their work counters.
With `--survey`, it runs this benchmark on those seeds.
"""

from __future__ import annotations

import re
import statistics
import time
from collections.abc import Iterable, Iterator
from functools import cache

import click
import pyarrow as pa
from tests.support.drivers.composed import BUDGET, Cost, Population, busy_key_costs, large_document_costs
from tests.support.generators.composed import LANGUAGES, compose
from tests.support.generators.composed.documents import document

from benchmarks.measure import Figure
from sardonyx import Broker, BrokerSettings, Document

__all__ = ["run"]

SUBSCRIPTIONS = 10_000
FIRST_SEED = 80_000
"""Tune the engine with other seeds, so that the benchmark measures shapes that are new to it."""
MOST_PARSES = 30
PATIENCE_S = 0.1
"""A filter or transformation whose document takes longer than this gets at most one more."""
_COST_WARNING = re.compile("one by one")
_FLAG_BARS = {
    "with cost_limit": 0,
    "with state_limit": 0,
    "slow without a warning": 0,
    "slow with a warning": None,
    "warned though cheap": None,
    "notifying": None,
}


@cache
def _orders() -> list[Document]:
    return [Document(str(number), document(number)) for number in range(10, 22)]


def _parse_seconds() -> float:
    """Measured beside each shape, because the speed of a shared machine drifts."""
    broker, payloads = Broker(BrokerSettings(threads=1)), pa.array([order.payload for order in _orders()] * 2)
    times = []
    for _ in range(3):
        start = time.process_time()
        broker.match_batch(payloads)
        times.append((time.process_time() - start) / len(payloads))
    return min(times)


def _measure(population: Population) -> tuple[Cost, float]:
    """The cost, and its time in parses. The first documents fill caches, so new documents are timed."""
    cost = population.cost(patience_s=PATIENCE_S)
    if not population.is_join and not cost.errors["cost_limit"]:
        later = population.measure(_orders()[:1])
        if later.seconds < PATIENCE_S / 10 and not later.errors and not later.notifications:
            later = population.measure(_orders()[1:])
        notifications = cost.notifications + later.notifications
        cost = Cost(cost.counters, later.seconds, notifications, cost.errors + later.errors)
    return cost, cost.seconds / _parse_seconds()


def _is_warned(population: Population) -> bool:
    return any(map(_COST_WARNING.search, population.warnings))


def _survey(language: str, seeds: Iterable[int]) -> Iterator[Figure]:
    """Print a line for each shape, and return the figures of all. After Ctrl-C, the finished shapes are summarised."""
    parses: dict[int, float] = {}
    flagged: dict[str, list[int]] = {flag: [] for flag in _FLAG_BARS}
    try:
        for seed in seeds:
            start = time.process_time()
            population = Population(compose(language, seed), SUBSCRIPTIONS)
            registered = time.process_time()
            cost, parses[seed] = _measure(population)
            flags = _flags(cost, parses[seed] > MOST_PARSES, _is_warned(population))
            for flag in flags:
                flagged[flag].append(seed)
            seconds = f"{registered - start:.1f} + {time.process_time() - registered:.1f} CPU s"
            print(f"{language} {seed}: {parses[seed]:,.1f} parses", *flags, seconds, sep=", ", flush=True)
    except KeyboardInterrupt:
        if parses:
            yield from _summary(language, parses, flagged)
        raise
    yield from _summary(language, parses, flagged)


def _flags(cost: Cost, is_slow: bool, is_warned: bool) -> list[str]:
    applies = {
        "with cost_limit": cost.errors["cost_limit"],
        "with state_limit": cost.errors["state_limit"],
        "slow without a warning": is_slow and not is_warned,
        "slow with a warning": is_slow and is_warned,
        "warned though cheap": is_warned and not is_slow,
        "notifying": cost.notifications,
    }
    return [flag for flag in _FLAG_BARS if applies[flag]]


def _summary(language: str, parses: dict[int, float], flagged: dict[str, list[int]]) -> Iterator[Figure]:
    median = statistics.median(parses.values())
    share = 100 * statistics.mean(ratio <= MOST_PARSES for ratio in parses.values())
    yield Figure("composed", f"{language}: median against the parse", median, "times", details={"parses": parses})
    yield Figure("composed", f"{language}: within {MOST_PARSES} parses", share, "%", 90, at_least=True)
    for flag, seeds in flagged.items():
        yield Figure(
            "composed", f"{language}: {flag}", len(seeds), "shapes", _FLAG_BARS[flag], details={"seeds": seeds}
        )


def run(full: bool) -> Iterator[Figure]:
    """200 shapes in each language if `full`, and otherwise 20."""
    for language in LANGUAGES:
        yield from _survey(language, range(FIRST_SEED, FIRST_SEED + (200 if full else 20)))


def _numbers(text: str) -> list[int]:
    ranges = [part.split("-") for part in text.split(",")]
    return [number for bounds in ranges for number in range(int(bounds[0]), int(bounds[-1]) + 1)]


@click.command()
@click.argument("language", type=click.Choice(LANGUAGES))
@click.argument("seeds", type=_numbers)
@click.option("--survey", is_flag=True, help="Only run the benchmark: a line for each shape, and a summary.")
@click.option("--sizes", type=_numbers, help="Numbers of subscriptions, such as 1000,10000.")
@click.option("--busy", type=click.IntRange(8), help="Publish this many documents on one key of three joins.")
@click.option("--large", type=click.IntRange(4), help="Give one subscription a document with this many lines.")
@click.option("--budget", default=BUDGET, show_default=True, help="The cost_limit for --sizes.")
@click.option("--matching", is_flag=True, help="Use constants that partly match.")
def main(
    language: str,
    seeds: list[int],
    survey: bool,
    sizes: list[int] | None,
    busy: int | None,
    large: int | None,
    budget: int,
    matching: bool,
) -> None:
    """Print the shapes of SEEDS, such as 0-9,17, and the costs of a document that the options ask for."""
    if survey:
        for figure in _survey(language, seeds):
            print(f"{figure.name}: {figure.value:.4g} {figure.unit}", *figure.details.get("seeds", ()))
        return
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
