"""Candidates that are decided where they were found, against the naive matcher."""

from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Limits
from tests.property.profiles import SEED, rounds
from tests.support.generators import circuits
from tests.support.generators.pick import Pick, RandomPick


def populated(pick: Pick, settings: BrokerSettings) -> tuple[Broker, Broker, dict[str, str]]:
    """A broker, the naive one, and their filters: forms with one row, with several, and with enough for columns."""
    rows = []
    for count in (1, 1, 1, 1, 2, 3, 9, 9, 9, 9, 40):
        language = pick.of(("xpath", "xpath", "xpath3"))
        draw = circuits.form(pick, language == "xpath3")
        rows += [{"query": draw(), "language": language} for _ in range(count)]
    rows = [row | {"id": str(number)} for number, row in enumerate(rows)]
    broker, naive = Broker(settings), Broker(matcher="naive")
    assert len(broker.register_many(rows).refused) == len(naive.register_many(rows).refused) < len(rows)
    return broker, naive, {row["id"]: row["query"] for row in rows}


@rounds(12, 2_000)
def test_answers_are_those_of_the_naive_matcher(count: int, tmp_path: Path) -> None:
    matched = asked = located = 0
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        broker, naive, queries = populated(pick, BrokerSettings())
        if seed % 5 == 0:
            broker.save(tmp_path / f"{seed}.sdx")
            broker = Broker.load(tmp_path / f"{seed}.sdx")
        for payload in (circuits.document(pick) for _ in range(4)):
            expected = naive.match(payload)
            differing = set(broker.match(payload)) ^ set(expected)
            assert not differing, f"{queries[min(differing)]} on {payload!r}"
            matched, asked = matched + len(expected), asked + len(queries)
        located += sum(broker.explain(key, "<r/>").evaluation is not None for key in "0123" if key in broker)
    assert 0.03 < matched / asked < 0.9
    assert located > count


@rounds(4, 500)
@pytest.mark.parametrize("cost_limit", [300, 3_000, 30_000])
def test_a_small_budget_leaves_filters_undecided_but_none_wrong(count: int, cost_limit: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        broker, naive, queries = populated(pick, BrokerSettings(limits=Limits(cost_limit=cost_limit)))
        payload = circuits.document(pick)
        done = broker.match_batch([payload])
        found, undecided = (set(table["subscription_id"].to_pylist()) for table in (done.matches, done.errors))
        differing = found ^ (set(naive.match(payload)) - undecided)
        assert not differing, f"{queries[min(differing)]} on {payload!r}"


@rounds(4, 500)
def test_targets_are_those_of_the_naive_matcher(count: int) -> None:
    for seed in range(count):
        pick = RandomPick(SEED * 1_000_003 + seed)
        draw, broker, naive = circuits.form(pick, False), Broker(), Broker(matcher="naive")
        rows = [(f"{number % 7}\n{number}", draw()) for number in range(12)]
        for each in (broker, naive):
            each.register_many(rows)
        for payload in (circuits.document(pick) for _ in range(4)):
            matches, errors = map(pa.record_batch, broker.index.route_batch(pa.array([payload], pa.binary())))
            targets = sorted(name[0] for name in matches["subscription_id"].to_pylist())
            assert (targets, len(errors)) == (sorted({name[0] for name in naive.match(payload)}), 0), rows[0]
