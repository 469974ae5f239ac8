"""Joins whose subscribers choose among optional conditions share their nodes, and keep their own answers."""

from collections import Counter
from collections.abc import Callable
from dataclasses import astuple
from functools import partial
from pathlib import Path
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Subscription
from tests.joins.sharing import BrokerWithFixedConditions, broker_without_sharing
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.generators.join_forms import RULES, scenario_with_forms
from tests.support.generators.join_rules import without_ties
from tests.support.generators.joins import Scenario

MakeBroker = Callable[[BrokerSettings], Broker]


def seeds(count: int) -> range:
    """`count` seeds for each rule."""
    return range(SEED, SEED + count * len(RULES))


@rounds(3, 60)
def test_answers_equal_the_definition_across_edits_and_restarts(tmp_path: Path, count: int) -> None:
    notified = 0
    for seed in seeds(count):
        scenario, expected = without_ties(scenario_with_forms(seed), most=20_000)
        for play in (join_runs.played, partial(join_runs.played, restart=tmp_path / "state", restarts=3)):
            assert join_runs.fault(scenario, expected, play) is None, str(scenario)
        notified += sum(told.total() for told in expected.told)
    assert notified > 20 * len(seeds(count))


def outcomes(scenario: Scenario, first: MakeBroker, second: MakeBroker) -> Counter[str]:
    """All notifications, and the dead letters of subscriptions. Halfway, `second` takes over the state."""
    settings = join_runs.settings(scenario.lateness_us, threads=1)
    broker = first(settings)
    queries: dict[str, str] = {}
    found: Counter[str] = Counter()
    for number, action in enumerate(scenario.actions):
        if number == len(scenario.actions) // 2:
            saved = broker.joins.save()
            broker = second(settings)
            rows = [(name, text, "xscl") for name, text in queries.items()]
            assert not broker.register_many(Random(number).sample(rows, len(rows))).refused
            assert broker.joins.restore(saved) == ([], [])
        if action.subscription is not None:
            if action.subscription.id in queries:  # the release would not keep the state of an equal join
                broker.unregister(action.subscription.id)
            queries[action.subscription.id] = action.text
            broker.register(action.subscription.id, action.text, language="xscl")
        elif queries.pop(action.name, None):
            broker.unregister(action.name)
        reports = [broker.publish_many([join_runs.document(message)]) for message in action.messages]
        reports += [broker.advance(join_runs.timestamp(action.time_us))] if action.kind == "advance" else []
        for report in reports:
            found.update(repr((number, astuple(item))) for item in report)
            letters = [letter for letter in report.dead_letters if letter.subscription_id]
            found.update(repr((number, letter.subscription_id, letter.kind)) for letter in letters)
    return found


@rounds(3, 60)
def test_failed_casts_and_late_documents_affect_only_the_subscribers_who_accept_them(count: int) -> None:
    separate = broker_without_sharing
    marks = Counter[str]()
    for seed in seeds(count):
        scenario = scenario_with_forms(seed, has_faults=True)
        expected = outcomes(scenario, separate, separate)
        found = outcomes(scenario, Broker, Broker)
        assert (found - expected, expected - found) == ({}, {}), str(scenario)
        marks.update(mark for mark in ("unreadable_value", "unread_input") for row in found if mark in row)
    assert len(marks) == 2


@pytest.mark.parametrize("rule", ["pair", "next", "absence", "absence of lines", "sum", "quiet pair"])
@rounds(1, 10)
def test_hot_keys_give_the_answers_of_separate_blocks(rule: str, count: int) -> None:
    separate = broker_without_sharing
    seeds_with_outcomes = 0
    for seed in seeds(count + 5):
        if list(RULES)[seed % len(RULES)] == rule and seeds_with_outcomes < count:
            scenario = scenario_with_forms(seed, is_busy=True)
            expected = outcomes(scenario, separate, separate)
            assert outcomes(scenario, Broker, Broker) == expected, seed
            seeds_with_outcomes += bool(expected)
    assert seeds_with_outcomes == count


@rounds(1, 20)
def test_new_subscribers_join_a_state_with_the_layout_of_release_0_6(count: int) -> None:
    former = BrokerWithFixedConditions
    for seed in seeds(count):
        scenario = scenario_with_forms(seed)
        assert outcomes(scenario, former, Broker) == outcomes(scenario, former, former), str(scenario)


@rounds(1, 20)
def test_buckets_give_the_rows_of_a_broker(tmp_path: Path, count: int) -> None:
    buckets = pytest.importorskip("tests.support.drivers.join_buckets")
    rows = 0
    for seed in seeds(count):
        scenario = scenario_with_forms(seed)
        settings = join_runs.settings(scenario.lateness_us).joins
        oracle = buckets.Oracle(settings)
        cluster = buckets.Cluster(tmp_path / str(seed), settings, 2)
        subscriptions: dict[str, Subscription] = {}
        batch = []
        for action in scenario.actions:
            if action.subscription is not None:
                subscriptions[action.subscription.id] = Subscription(action.subscription.id, action.text, "xscl")
            subscriptions.pop(action.name, None)
            batch += map(join_runs.document, action.messages)
            if len(batch) == 4:
                for runner in (oracle, cluster):
                    runner.change(list(subscriptions.values()))
                found = cluster.publish(batch)
                assert found == oracle.publish(batch), str(scenario)
                rows += found.total()
                batch = []
        end_us = scenario.actions[-1].time_us
        assert cluster.advance(end_us) == oracle.advance(end_us), str(scenario)
    assert rows > 10 * len(seeds(count))
