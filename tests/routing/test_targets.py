"""Of all filters that lead to one target, one that is satisfied is found if there is any."""

from __future__ import annotations

from collections import Counter

import pyarrow as pa

from sardonyx import _core
from tests.property.profiles import PROFILE, SEED, few_or
from tests.support.drivers import engine
from tests.support.generators import documents, populations
from tests.support.generators.expressions import NAMESPACES
from tests.support.generators.pick import Pick, RandomPick


def target(name: str) -> str:
    return name.partition("\n")[0]


def routed(index: _core.Index, payload: bytes, stream: str | None) -> tuple[list[str], list[str]]:
    """The matches, and what could not be evaluated."""
    found = index.route_batch(pa.array([payload], pa.binary()), pa.array([stream], pa.string()))
    matches, errors = (pa.record_batch(table)["subscription_id"].to_pylist() for table in found)
    return matches, errors


def compare(index: _core.Index, document: documents.Document, stream: str | None) -> tuple[int, int]:
    """How many targets want a document, and how many filters do."""
    satisfied = index.match(document.payload, stream, "naive")
    matches, errors = routed(index, document.payload, stream)
    assert set(matches) <= set(satisfied), document.text
    assert sorted(map(target, matches)) == sorted(set(map(target, satisfied))), document.text
    assert errors == []
    return len(matches), len(satisfied)


def registered(pick: Pick, names: int, count: int) -> list[dict[str, object]]:
    """Filters of some targets, as rows."""
    made = (populations.subscription(pick, 200) for _ in range(count))
    return [
        {
            "subscription_id": f"{'tuvwxyz'[pick.below(names)]}\n{one.subscription_id}",
            "query": one.query.text(),
            "namespaces": NAMESPACES,
            "stream": one.stream,
            "ignore_namespaces": one.ignore_namespaces,
        }
        for one in made
    ]


def test_targets_are_those_of_the_naive_matcher() -> None:
    """With filters that come and go, in several segments, and several streams."""
    told: Counter[str] = Counter()
    for number in range(few_or(5, PROFILE.populations // 3)):
        pick = RandomPick(SEED * 1_000_003 + number)
        index, targets = _core.Index(), 1 + pick.below(7)
        for _ in range(5):
            index.register(engine.table(registered(pick, targets, pick.of((3, 30, 120)))))
            for _ in range(6):
                wanted, satisfied = compare(index, documents.generate(pick, 12), pick.of((None, "S", "T")))
                told["wanted"] += wanted
                told["satisfied"] += satisfied
            ids = pa.array(index.ids()).to_pylist()
            index.unregister([name for name in ids if pick.chance(40)])
            compare(index, documents.generate(pick, 12), None)
    assert told["satisfied"] > 2 * told["wanted"] > 500


def test_removed_filters_are_represented_by_others() -> None:
    """A document was led to one filter of each target; when that is gone, others are found, until none is left."""
    index = _core.Index()
    rows = [{"subscription_id": f"{'xy'[number % 2]}\n{number}", "query": "/a"} for number in range(40)]
    index.register(engine.table([*rows, {"subscription_id": "z\n", "query": "/b"}]))
    for left in range(20, 0, -1):
        matches, _ = routed(index, b"<a/>", None)
        assert sorted(map(target, matches)) == ["x", "y"], left
        index.unregister(matches)
    assert routed(index, b"<a/>", None) == ([], [])
    assert routed(index, b"<b/>", None) == (["z\n"], [])


def test_what_cannot_be_decided_is_told_once() -> None:
    """A target with a satisfied filter is decided, however much others would cost."""
    index = _core.Index(cost_limit=20_000)
    costly = "count(//x[count(following::x[position() > {}]) > 1]) > 5"
    rows = [{"subscription_id": f"{name}\n{at}", "query": costly.format(at)} for name in "ab" for at in range(3)]
    index.register(engine.table([*rows, {"subscription_id": "a\ncheap", "query": "//x"}]))
    matches, errors = routed(index, b"<r>" + b"<x/>" * 400 + b"</r>", None)
    assert matches == ["a\ncheap"]
    assert [target(name) for name in errors] == ["b"]
