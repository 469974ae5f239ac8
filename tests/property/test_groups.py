"""Searches from forms, which the index decides in groups, against the naive matcher."""

from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits
from tests.property.profiles import SEED, rounds
from tests.support.generators import search_forms
from tests.support.generators.pick import Pick, RandomPick


def searches(pick: Pick, count: int) -> list[dict[str, str]]:
    """Subscriptions from one form, and sometimes a few from a second one."""
    first = search_forms.form(pick)
    second = search_forms.form(pick) if pick.chance(30) else first
    chosen = [second if pick.chance(25) else first for _ in range(count)]
    return [
        {"id": f"{number % 7}\n{number}", "query": form.query(pick), "language": form.language}
        for number, form in enumerate(chosen)
    ]


def populated(rows: list[dict[str, str]], settings: BrokerSettings | None = None) -> tuple[Broker, Broker]:
    broker = Broker(settings)
    naive = Broker(matcher="naive")
    assert not broker.register_many(rows).refused
    naive.register_many(rows)
    return broker, naive


def assert_same(found: set[str], expected: set[str], rows: list[dict[str, str]], payload: str) -> None:
    differing = [row for row in rows if row["id"] in found ^ expected]
    assert not differing, f"{differing[0]} on {payload!r}: naive says {differing[0]['id'] in expected}"


@rounds(60, 3_000)
def test_answers_are_those_of_the_naive_matcher(count: int, tmp_path: Path) -> None:
    matched = asked = grouped = 0
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        rows = searches(pick, pick.of((200, 400, 800)))
        broker, naive = populated(rows)
        if seed % 5 == 0:
            broker.save(tmp_path / "searches.sdx")
            broker = Broker.load(tmp_path / "searches.sdx")
        grouped += broker.stats()["part_group_members_bytes"] > 0
        for payload in (search_forms.document(pick) for _ in range(12)):
            found = broker.match(payload)
            assert len(found) == len(set(found))
            expected = set(naive.match(payload))
            assert_same(set(found), expected, rows, payload)
            matched += len(expected)
            asked += len(rows)
    assert 0.03 < matched / asked < 0.9
    assert grouped > count / 2


@rounds(10, 500)
def test_edits_and_streams_keep_the_answers(count: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        rows = [row | {"stream": pick.of((None, "north", "south"))} for row in searches(pick, 300)]
        broker, naive = populated(rows)
        for step in range(3):
            edited = [pick.of(rows) | {"id": row["id"]} for row in rows if pick.chance(20)]
            removed = [row["id"] for row in rows if pick.chance(10)]
            for changed in (broker, naive):
                changed.register_many(edited)
                changed.unregister(removed)
            if step == 1:
                broker.compact()
            for payload in (search_forms.document(pick) for _ in range(4)):
                document = Document("1", payload, "north")
                assert sorted(broker.match(document)) == sorted(naive.match(document))


@rounds(10, 500)
@pytest.mark.parametrize("cost_limit", [30, 300, 3_000])
def test_a_small_budget_leaves_searches_undecided_but_none_wrong(count: int, cost_limit: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        rows = searches(pick, 200)
        broker, naive = populated(rows, BrokerSettings(limits=Limits(cost_limit=cost_limit)))
        for payload in (search_forms.document(pick) for _ in range(4)):
            done = broker.match_batch([payload])
            undecided = set(done.errors["subscription_id"].to_pylist())
            found = set(done.matches["subscription_id"].to_pylist())
            assert_same(found, set(naive.match(payload)) - undecided, rows, payload)


@rounds(10, 500)
def test_targets_are_those_of_the_naive_matcher(count: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        broker, naive = populated(searches(pick, 200))
        for payload in (search_forms.document(pick) for _ in range(6)):
            matches, errors = map(pa.record_batch, broker.index.route_batch(pa.array([payload], pa.binary())))
            targets = sorted(name[0] for name in matches["subscription_id"].to_pylist())
            assert (targets, len(errors)) == (sorted({name[0] for name in naive.match(payload)}), 0)
