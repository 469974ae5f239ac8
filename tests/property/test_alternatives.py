"""Nested conditions, which the index splits into alternatives, against the naive matcher."""

from datetime import UTC, datetime
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits
from tests.property.profiles import SEED, rounds
from tests.support.generators import nested_rules
from tests.support.generators.pick import Pick, RandomPick


def rules(pick: Pick, count: int) -> list[dict[str, str]]:
    """Filters in one language, some of which several subscriptions share."""
    language = pick.of(("xpath", "xpath3"))
    queries = [nested_rules.path(pick) for _ in range(count)]
    queries += [pick.of(queries) for _ in range(count // 10)]
    return [{"id": f"{at % 97}\n{at}", "query": query, "language": language} for at, query in enumerate(queries)]


def populated(rows: list[dict[str, str]], settings: BrokerSettings | None = None) -> tuple[Broker, Broker]:
    broker = Broker(settings)
    naive = Broker(matcher="naive")
    assert not broker.register_many(rows).refused
    naive.register_many(rows)
    assert broker.stats()["part_entry_origins_bytes"] > 0
    return broker, naive


def differences(found: list[str], expected: set[str], broker: Broker) -> list[str]:
    assert len(found) == len(set(found))
    return [broker[name].query for name in set(found) ^ expected]


@rounds(5, 500)
def test_answers_are_those_of_the_naive_matcher_through_edits_and_saving(count: int, tmp_path: Path) -> None:
    matched = asked = 0
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        rows = [
            row | {"stream": pick.of((None, None, "north", "south"))}
            for row in rules(pick, 3_000 if seed % 20 == 19 else 300)
        ]
        broker, naive = populated(rows)
        for step in range(3):
            for payload in (nested_rules.document(pick) for _ in range(5)):
                document = Document("1", payload, "north")
                expected = set(naive.match(document))
                assert differences(broker.match(document), expected, naive) == [], payload
                matched += len(expected)
                asked += len(naive)
            edited = [pick.of(rows) | {"id": row["id"]} for row in rows if pick.chance(20)]
            removed = [row["id"] for row in rows if pick.chance(10)]
            for changed in (broker, naive):
                changed.register_many(edited)
                changed.unregister(removed)
            if step == 1:
                broker.save(tmp_path / "rules.sdx")
                broker = Broker.load(tmp_path / "rules.sdx")
    assert 0.1 < matched / asked < 0.7


@rounds(5, 500)
@pytest.mark.parametrize("cost_limit", [100, 3_000, 30_000])
def test_a_small_budget_leaves_rules_undecided_once_but_none_wrong(count: int, cost_limit: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        broker, naive = populated(rules(pick, 150), BrokerSettings(limits=Limits(cost_limit=cost_limit)))
        for payload in (nested_rules.document(pick) for _ in range(4)):
            done = broker.match_batch([payload])
            undecided = done.errors["subscription_id"].to_pylist()
            assert len(undecided) == len(set(undecided))
            assert differences(done.ids()[0], set(naive.match(payload)) - set(undecided), naive) == [], payload


@rounds(5, 500)
def test_targets_are_those_of_the_naive_matcher(count: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        rows = rules(pick, 200)
        broker, naive = populated(rows)
        removed = [row["id"] for row in rows if pick.chance(20)]
        for changed in (broker, naive):
            changed.unregister(removed)
        for payload in (nested_rules.document(pick) for _ in range(6)):
            matches, errors = map(pa.record_batch, broker.index.route_batch(pa.array([payload], pa.binary())))
            found = matches["subscription_id"].to_pylist()
            expected = naive.match(payload)
            assert set(found) <= set(expected) and len(errors) == 0
            assert sorted(name.partition("\n")[0] for name in found) == sorted(
                {name.partition("\n")[0] for name in expected}
            )


@rounds(3, 200)
def test_transformations_give_the_results_and_errors_of_the_naive_strategy(count: int) -> None:
    def outcomes(queries: dict[str, str], payloads: list[str], strategy: str) -> tuple[set[tuple], set[tuple]]:
        broker = Broker(BrokerSettings(strategy=strategy))
        assert not broker.register_many((name, query, "xquery") for name, query in queries.items()).refused
        done = broker.match_batch(payloads)
        results = done.matches.select(["document", "subscription_id", "result"]).to_pylist()
        errors = done.errors.select(["document", "subscription_id"]).to_pylist()
        return {tuple(row.values()) for row in results}, {tuple(row.values()) for row in errors}

    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        queries = {str(at): f"for $f in {nested_rules.path(pick)} return <f>{{$f/@id}}</f>" for at in range(60)}
        payloads = [nested_rules.document(pick) for _ in range(10)]
        results, errors = outcomes(queries, payloads, "shared")
        assert results and (results, errors) == outcomes(queries, payloads, "naive")


@rounds(5, 200)
def test_joins_pair_the_nodes_that_the_evaluator_selects(count: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        conditions = {str(at): nested_rules.condition(pick) for at in range(80)}
        broker = Broker()
        naive = Broker(matcher="naive")
        join = "/ads/flat[{}][@id->a] FOLLOWED BY{{a = b, 1 s}} /visit[@flat->b]"
        assert not broker.register_many((name, join.format(each), "xscl") for name, each in conditions.items()).refused
        naive.register_many({name: f"/ads/flat[{each}][@id = '0']" for name, each in conditions.items()})
        for minute in range(8):
            payload = nested_rules.document(pick)
            broker.publish(Document(f"a{minute}", payload, timestamp=datetime(2026, 1, 1, 0, minute, 0, tzinfo=UTC)))
            visit = Document(
                f"v{minute}", '<visit flat="0"/>', timestamp=datetime(2026, 1, 1, 0, minute, 1, tzinfo=UTC)
            )
            found = [notification.subscription_id for notification in broker.publish(visit)]
            assert differences(found, set(naive.match(payload)), naive) == [], payload
