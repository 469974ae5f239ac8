"""The costliest input: what one document may take with the default budget, and whether the parsers stay linear."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from tests.hostile.cases import CASES
from tests.hostile.measure import measure

from benchmarks.measure import Figure
from sardonyx import Broker, BrokerSettings, Limits, SardonyxError, check

__all__ = ["run"]

DOCUMENTS: dict[str, Callable[[int], str]] = {
    "attributes": lambda n: "<a " + "".join(f"a{i}='' " for i in range(n)) + "/>",
    "prefixed attributes": lambda n: "<a xmlns:p='u' " + "".join(f"p:a{i}='' " for i in range(n)) + "/>",
    "<": lambda n: "<a>" + "<" * n,
    "&": lambda n: "<a>" + "&" * n,
    "comments": lambda n: "<a>" + "<!---->" * n + "</a>",
    "open comments": lambda n: "<a>" + "<!--" * n,
    "]]": lambda n: "<a>" + "]]" * n + "</a>",
    "references": lambda n: "<a b='" + "&lt;" * n + "'/>",
    "content model": lambda n: "<!DOCTYPE a [<!ELEMENT a " + "(" * n,
    "open tags in an entity": lambda n: "<!DOCTYPE a [<!ENTITY e '" + "<b>" * n + "'>]><a>&e;</a>",
    "depth": lambda n: "<x>" * n + "</x>" * n,
    "CR": lambda n: "\r" * n,
}
JOINS: dict[str, Callable[[int], str]] = {
    "open comments": lambda n: "(:" * n,
    "comments": lambda n: "//a->x" + " (: ':) " * n,
    "nested predicates": lambda n: "//a" + "[a" * n + "->x" + "]" * n,
    "positions": lambda n: "//a" + "[1]" * n,
    "constructors": lambda n: "SELECT <a>" + "{<a b='" * n,
    "variables": lambda n: "//a" + "".join(f"[b->x{i}]" for i in range(n)),
    "equalities": lambda n: "//a->x JOIN{" + "x/c = y//d AND " * n + "x = y, 1} //b->y",
    "steps": lambda n: "//a" + "/a" * n + "->x",
    "conjuncts": lambda n: "//a[" + "b and " * n + "b->x]",
    "blocks": lambda n: "//a->x0" + "".join(f" JOIN{{x0 = x{i}, 1}} //a->x{i}" for i in range(1, n)),
}


def _growth(read: Callable[[str], object], shape: Callable[[int], str], size: int) -> float:
    """CPU time at four times the size, over that at the size: 4 if linear, 16 if quadratic."""

    def seconds(text: str) -> float:
        began = time.thread_time()
        with suppress(SardonyxError):
            read(text)
        return time.thread_time() - began

    small, large = zip(*((seconds(shape(size)), seconds(shape(4 * size))) for _ in range(3)), strict=True)
    return min(large) / min(small)


def run(full: bool) -> Iterator[Figure]:
    """The same sizes with and without `full`."""
    broker = Broker(BrokerSettings(limits=Limits(attributes=100_000, depth=60_000)))
    for name, shape in DOCUMENTS.items():
        yield Figure("documents of four times the size", name, _growth(broker.match, shape, 12_500), "×", 8)
    for name, shape in JOINS.items():
        growth = _growth(lambda text: check(text, language="xscl"), shape, 5_000)
        yield Figure("joins of four times the size", name, growth, "×", 8)
    for name in CASES:
        cost = measure(name)
        yield Figure("CPU time of one document", name, cost.seconds, "s", 10, details={"undecided": cost.undecided})
        yield Figure("memory of one document", name, cost.megabytes, "MiB", 1_000)
