"""Transformations give on the part of a document that somebody needs what they give on the whole."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping

import pyarrow as pa

from sardonyx import Broker, _core
from sardonyx.subscriptions import tabular
from tests.property.profiles import PROFILE, SEED
from tests.support.drivers import engine
from tests.support.generators import xquery_populations
from tests.support.generators.mixed import Mixed
from tests.support.generators.pick import RandomPick
from tests.support.generators.xquery_groups import groups

PAIRS = PROFILE.pairs // 10


def needs(query: str, namespaces: Mapping[str, str] | None = None) -> list[str] | None:
    """The lines that say what a transformation needs; None for everything."""
    row = {"subscription_id": "1", "query": query, "language": "xquery"}
    table = pa.Table.from_pylist([row | {"namespaces": json.dumps(namespaces or {})}], schema=tabular.SCHEMA)
    said = pa.record_batch(_core.conditions(table))["needs"][0].as_py()
    return None if said is None else [line for line in said.split("\n") if line]


def compare(
    queries: list[str], payloads: list[bytes], namespaces: Mapping[str, str] | None, told: Counter[str]
) -> None:
    """Projects documents to what these queries need together, and asks each of them."""
    lines = {query: found for query in queries if (found := needs(query, namespaces)) is not None}
    told["everything"] += len(queries) - len(lines)
    projection = _core.Projection(sorted({line for found in lines.values() for line in found}))
    for payload in payloads:
        part = projection.project(payload)
        assert part is not None
        told["bytes"] += len(payload)
        told["part"] += len(part)
        for query in lines:
            whole, same = (engine.evaluate(query, text, namespaces) for text in (payload, part))
            assert whole == same, f"{query}\n{lines}\n{payload.decode()}\n{part.decode()}"
            told["pairs"] += 1
            told["errors"] += whole.error is not None


def test_parts_are_enough() -> None:
    """Random queries of both kinds, alone and together, on documents with mixed content, comments and namespaces."""
    told: Counter[str] = Counter()
    number = SEED
    while told["pairs"] < PAIRS:
        for group in groups(number, 1):
            for at in range(20):
                pick = RandomPick(number * 1_000 + at)
                queries = [group.query(number * 10_000 + at * 10 + one) for one in range(1 + pick.below(3))]
                compare([one.text for one in queries], list(group.payloads), group.vocabulary.namespaces, told)
        mixed = Mixed(RandomPick(number))
        asked = [one.query for one in map(mixed.subscription, map(str, range(60))) if one.language == "xquery"]
        sound = [query for query in asked if not Broker().register_many([("1", query, "xquery")]).refused]
        payloads = [one.encode() if isinstance(one, str) else one for one in mixed.payloads]
        for at in range(0, len(sound), 2):
            compare(sound[at : at + 2], payloads, None, told)
        number += 1
    assert told["part"] < told["bytes"] * 0.8, told
    assert told["everything"] < told["pairs"] / 10, told


def test_items_that_stay_away_are_not_missed() -> None:
    """Conditions that compare with constants in every way, and often fail."""
    told: Counter[str] = Counter()
    pick = RandomPick(SEED)
    payloads = [xquery_populations.document(pick) for _ in range(5)]
    for _ in range(200):
        compare([xquery_populations.Overlapping(pick).query()], payloads, None, told)
    assert told["errors"] > 50, told
