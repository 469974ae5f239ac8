"""Each operator of joins beside Esper, with one subscription for each customer.

Both run live and in turns, and their answers must be equal. Ours is `publish_batch`, and `publish` for each document,
with the default settings: they parse XML, and make ids and XML results. Esper gets extracted fields in a warm JVM, one
event in each call. It answers with the ids of the documents, and its garbage collector is not charged. Its statement is
compiled once, and deployed with parameters.
"""

from __future__ import annotations

import statistics
import time
from collections import Counter
from collections.abc import Iterator
from random import Random

from tests.support.oracles.esper import Esper, Statement

from benchmarks.measure import Figure, median_ratio, on_one_core
from benchmarks.operators import OPERATORS, TYPES, Operator, Passes, broker_of

__all__ = ["beside_esper", "run"]

_SECONDS = 120
"""Of event time; each customer causes a document in 10 s."""


def beside_esper(esper: Esper, operator: Operator, customers: int, rounds: int) -> Iterator[Figure]:
    """The CPU time of both, after their answers have been compared. Without `rounds`, that is all that happens."""
    random, events = Random(2), operator.events(customers, _SECONDS)
    own = [(f"c{number}", *operator.typical(random)) for number in range(customers)]
    began = time.perf_counter()
    broker = broker_of(operator.text(f"[customer = '{name}']", window, least) for name, window, least in own)
    registering = time.perf_counter() - began
    passes = Passes(broker, events)
    given = ({"customer": name, "span": window + 1, "least": least} for name, window, least in own)
    deploying = esper.load(TYPES, (Statement(operator.epl, each) for each in given), events, passes.end_ms)
    rows = passes.run()[0].select(["subscription_id", "documents"]).to_pylist()
    found = Counter((int(row["subscription_id"]), tuple(row["documents"])) for row in rows)
    expected = Counter((each.statement, each.values) for each in esper.answers())
    assert found, operator.name
    assert found == expected, (operator.name, list(found - expected)[:3], list(expected - found)[:3])
    assert Counter((int(each.subscription_id), each.documents) for each in passes.run_singly()[0]) == expected
    if not rounds:
        return
    esper.warm_up()
    ours, singly, theirs = [], [], []
    for number in range(rounds):
        with on_one_core(number):
            ours.append(passes.run()[1])
            singly.append(passes.run_singly()[1])
            theirs.append(esper.cpu_seconds(1))
    title, details = f"{operator.name}, {customers:,} subscriptions", {"documents": len(events), "answers": len(rows)}
    for who, seconds, start in (("Sardonyx", ours, registering), ("Esper", theirs, deploying)):
        each = statistics.median(seconds) / len(events) * 1e6
        yield Figure("esper", f"{title}, {who}", each, "µs/document", details=details)
        yield Figure("esper", f"{title}, {who}, registering", start, "s")
    each = statistics.median(singly) / len(events) * 1e6
    yield Figure("esper", f"{title}, Sardonyx in single calls", each, "µs/document", details=details)
    for rate, seconds, aim in (("our rate", ours, 3), ("our rate in single calls", singly, 1)):
        ratio = median_ratio(theirs, seconds)
        yield Figure("esper", f"{title}, {rate} against Esper's", ratio, "times", aim, at_least=True)


def run(full: bool, size: int | None = None) -> Iterator[Figure]:
    """With `size` subscriptions; by default 1,000, or 10,000 if `full`."""
    for operator in OPERATORS:
        # A JVM of its own, so that the JIT compiler has seen no other workload.
        with Esper() as esper:
            yield from beside_esper(esper, operator, size or (10_000 if full else 1_000), 7 if full else 3)
