"""Rules with alternatives and other spellings, each beside the plain filters that give the same answers.

The floor of a rule is its alternatives, multiplied out and registered as separate subscriptions.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import product
from random import Random

from benchmarks.measure import Figure, cpu_ms_in_turns
from sardonyx import Broker

STATES = ["new", "paid", "open", "sent"]
CURRENCIES = ["EUR", "USD", "GBP"]
FILTER = "/order[{}]"
TRANSFORMATION = "for $o in /order[{}] return $o/total"
JOIN = "/order[{}][buyer/id->a] FOLLOWED BY{{a = b, 1 s}} /payment[payer->b]"

type Rule = tuple[str, list[str]]
"""A query, and the queries of its floor."""


def order(random: Random) -> str:
    """An order with ten lines."""
    lines = "".join(
        f"<line><sku>P{random.randrange(100_000)}</sku><price>{random.lognormvariate(3, 1):.2f}</price></line>"
        for _ in range(10)
    )
    return (
        f'<order currency="{random.choice(CURRENCIES)}"><status>{random.choice(STATES)}</status>'
        f"<buyer><id>C{random.randrange(20_000)}</id><zip>{random.randrange(100_000):05}</zip></buyer>"
        f"<country>L{random.randrange(20)}</country><total>{random.lognormvariate(6, 1.2):.2f}</total>"
        f"<lat>{random.uniform(36, 60):.3f}</lat><lon>{random.uniform(-9, 30):.3f}</lon>{lines}</order>"
    )


def rare(random: Random) -> str:
    """A condition that few orders satisfy."""
    return random.choice(
        [
            f"buyer/id = 'C{random.randrange(20_000)}'",
            f"line/sku = 'P{random.randrange(100_000)}'",
            f"starts-with(buyer/zip, '{random.randrange(10_000):04}')",
            f"total > {random.randint(20_000, 200_000)}",
            f"line/price > {random.randint(1500, 20_000)}",
        ]
    )


def common(random: Random) -> str:
    """A condition that many orders satisfy."""
    return random.choice(
        [
            f"@currency = '{random.choice(CURRENCIES)}'",
            f"status = '{random.choice(STATES)}'",
            f"country = 'L{random.randrange(20)}'",
            f"total > {random.randint(100, 2000)}",
        ]
    )


def _some(random: Random, most: int, make: Callable[[Random], str]) -> list[str]:
    return [make(random) for _ in range(random.randint(2, most))]


def _any(alternatives: list[str]) -> str:
    return " or ".join(f"({each})" for each in alternatives)


def _pair(random: Random) -> str:
    return f"{rare(random)} and {common(random)}"


def _box(random: Random) -> str:
    south = random.uniform(36, 60)
    west = random.uniform(-9, 30)
    return f"lat >= {south:.3f} and lat <= {south + 0.3:.3f} and lon >= {west:.3f} and lon <= {west + 0.4:.3f}"


def _postcodes(random: Random) -> str:
    first = random.randrange(99_980)
    return f"buyer/zip >= {first} and buyer/zip <= {first + 20}"


def _either(make: Callable[[Random], str], most: int, form: str = FILTER) -> Callable[[Random], Rule]:
    def rule(random: Random) -> Rule:
        alternatives = _some(random, most, make)
        return form.format(_any(alternatives)), [form.format(each) for each in alternatives]

    return rule


def _beside_common(make: Callable[[Random], str], most: int) -> Callable[[Random], Rule]:
    def rule(random: Random) -> Rule:
        shared = common(random)
        alternatives = _some(random, most, make)
        whole = FILTER.format(f"{shared} and ({_any(alternatives)})")
        return whole, [FILTER.format(f"{shared} and {each}") for each in alternatives]

    return rule


def _nested(form: str) -> Callable[[Random], Rule]:
    def rule(random: Random) -> Rule:
        branches = [(_some(random, 2, common), [rare(random), _pair(random)]) for _ in range(2)]
        whole = _any([f"({_any(left)}) and ({_any(right)})" for left, right in branches])
        return form.format(whole), [form.format(f"{a} and {b}") for sides in branches for a, b in product(*sides)]

    return rule


def _union(random: Random) -> Rule:
    paths = [FILTER.format(each) for each in _some(random, 5, _pair)]
    return " | ".join(paths), paths


def _by_local_names(random: Random) -> Rule:
    fields = [(("buyer", "id"), "C", 20_000), (("line", "sku"), "P", 100_000), (("buyer", "zip"), "", 100_000)]
    spelled = []
    plain = []
    for steps, prefix, count in random.choices(fields, k=random.randint(1, 3)):
        start, path = random.choice([("/", ("order", *steps)), ("//", steps), ("//", steps[1:])])
        test = f" = '{prefix}{random.randrange(count)}'"
        spelled.append(start + "/".join(f"*[local-name() = '{step}']" for step in path) + test)
        plain.append(start + "/".join(path) + test)
    return " or ".join(spelled), [" or ".join(plain)]


def _by_substring(random: Random) -> Rule:
    prefix = f"{random.randrange(100_000):05}"[: random.randint(3, 5)]
    whole = FILTER.format(f"substring(buyer/zip, 1, {len(prefix)}) = '{prefix}'")
    return whole, [FILTER.format(f"starts-with(buyer/zip, '{prefix}')")]


@dataclass(frozen=True)
class Population:
    """Rules of one kind."""

    name: str
    rule: Callable[[Random], Rule]
    language: str = "xpath"


POPULATIONS = [
    Population("two or three pairs of conditions", _either(_pair, 3)),
    Population("the same in xpath3", _either(_pair, 3), "xpath3"),
    Population("the same as transformations", _either(_pair, 3, TRANSFORMATION), "xquery"),
    Population("the same as joins", _either(_pair, 3, JOIN), "xscl"),
    Population("unions of up to five paths", _union),
    Population("conditions nested three deep", _nested(FILTER)),
    Population("nested conditions of joins", _nested(JOIN), "xscl"),
    Population("up to four boxes", _either(_box, 4)),
    Population("up to six ranges of postcodes", _either(_postcodes, 6)),
    Population("a common condition with rare alternatives", _beside_common(rare, 4)),
    Population("a common condition with boxes", _beside_common(_box, 3)),
    Population("local-name() with or", _by_local_names),
    Population("substring() as a prefix", _by_substring),
]


def _registered(queries: dict[str, str], language: str) -> tuple[Broker, float]:
    broker = Broker()
    began = time.process_time()
    report = broker.register_many((name, query, language) for name, query in queries.items())
    assert not report.refused
    return broker, time.process_time() - began


def _rules_found(broker: Broker, documents: list[bytes]) -> list[set[str]]:
    return [{name.partition("/")[0] for name in names} for names in broker.match_batch(documents).ids()]


def compare(population: Population, count: int) -> Figure:
    """The CPU time of matching with `count` rules, in multiples of their floor."""
    random = Random(1)
    documents = [order(random).encode() for _ in range(200)]
    rules = [population.rule(random) for _ in range(count)]
    whole, whole_seconds = _registered({str(at): query for at, (query, _) in enumerate(rules)}, population.language)
    parts = {f"{at}/{place}": query for at, (_, queries) in enumerate(rules) for place, query in enumerate(queries)}
    floor, floor_seconds = _registered(parts, population.language)
    details = {"registration against the floor": whole_seconds / floor_seconds}
    if population.language == "xscl":
        call = Broker.publish_batch
    else:
        call = Broker.match_batch
        assert _rules_found(whole, documents) == _rules_found(floor, documents), population.name
    if index_bytes := whole.stats()["index_bytes"]:
        details["bytes of the index for a rule"] = index_bytes / count
    brokers = {"whole": whole, "floor": floor}
    works = {name: partial(call, broker, documents, threads=1) for name, broker in brokers.items()}
    times = cpu_ms_in_turns(works, rounds=7, per=len(documents))
    details["µs for an order"] = 1000 * times["whole"]
    ratio = times["whole"] / times["floor"]
    return Figure("alternatives", f"{population.name}, {count:,} rules", ratio, "times", 1.5, details=details)


def run(full: bool, size: int | None = None) -> Iterator[Figure]:
    """All populations, with a tenth of the rules for joins."""
    for count in [size] if size else [10_000, 100_000] if full else [10_000]:
        for population in POPULATIONS:
            yield compare(population, count // 10 if population.language == "xscl" else count)
