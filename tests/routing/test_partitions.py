"""A document visits every partition that has something for it, and few others."""

from __future__ import annotations

import pyarrow as pa
import pytest

from sardonyx import Broker
from sardonyx.routing import Partitions
from sardonyx.subscriptions.tabular import SCHEMA, row_of
from tests.property.profiles import PROFILE, SEED
from tests.support.generators.mixed import Mixed
from tests.support.generators.pick import RandomPick


def test_nobody_is_missed() -> None:
    """Random filters and documents, also those with many values on one path."""
    visits = possible = 0
    for number in range(PROFILE.populations // 3):
        pick = RandomPick(SEED * 1_000_003 + number)
        mixed = Mixed(pick)
        made = [mixed.subscription(f"s{at}") for at in range(80)]
        broker = Broker()
        kept = [one for one in made if one.language != "xscl" and not broker.register_many([one]).refused]
        table = pa.Table.from_pylist([row_of(one) for one in kept], schema=SCHEMA)
        partitions = Partitions.of(table, 2 + pick.below(20), 1 + pick.below(5))
        places = dict(zip(table["subscription_id"].to_pylist(), partitions.place(table).to_pylist(), strict=True))
        for ids, visited in zip(
            broker.match_batch(mixed.payloads).ids(), partitions.visited(mixed.payloads), strict=True
        ):
            assert {places[name] for name in ids} <= visited <= set(range(partitions.count))
            visits += len(visited)
            possible += partitions.count
    assert visits < 0.9 * possible


def test_partitions_are_of_like_size() -> None:
    rows = [{"id": str(at), "query": f"/o[@k = {at}]" if at % 4 else f"/o[@m = 'v{at}']"} for at in range(8_000)]
    table = pa.Table.from_pylist(rows)
    partitions = Partitions.of(table, 17)
    assert [one.path for one in partitions.paths] == ["/o/@k", "/o/@m"]
    sizes = (
        pa.table({"at": partitions.place(table)}).group_by("at").aggregate([("at", "count")])["at_count"].to_pylist()
    )
    assert len(sizes) == 16
    assert max(sizes) < 1.5 * min(sizes)


def test_one_partition_is_none() -> None:
    with pytest.raises(ValueError, match="at least 2"):
        Partitions.of(pa.table({"subscription_id": ["1"], "query": ["/a"]}), 1)
