"""Deadlines and totals in the state files of release 65502f1 fire at the same step and under the same ids."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from sardonyx import Broker, Subscription
from tests.releases.archives import extract
from tests.releases.writers.deadlines import QUERIES, SCENARIOS, play

FIXTURE = Path(__file__).with_name("fixtures") / "65502f1" / "deadlines"
EXPECTED = json.loads((FIXTURE / "expected.json").read_text())

each_scenario = pytest.mark.parametrize("name", SCENARIOS)


@pytest.fixture
def state(name: str, tmp_path: Path) -> Path:
    extract(FIXTURE / "states.tar.xz", tmp_path)
    return tmp_path / f"{name}.state"


@each_scenario
def test_a_state_continues_with_its_index(name: str, state: Path) -> None:
    settings, _, after = SCENARIOS[name]
    assert state.read_bytes().startswith(b"SDXJOIN4")
    broker = Broker.load(state.with_suffix(".sdx"), settings)
    broker.restore_state(state)
    assert play(broker, after) == EXPECTED[name]


@each_scenario
def test_a_state_continues_when_registered_and_saved_again(name: str, state: Path) -> None:
    settings, before, after = SCENARIOS[name]
    broker = Broker(settings)
    assert not broker.register_many(step for step in reversed(before) if isinstance(step, Subscription)).refused
    broker.restore_state(state)
    broker.save_state(state)
    broker.restore_state(state)
    assert play(broker, after) == EXPECTED[name]


@each_scenario
def test_a_state_continues_with_queries_that_have_gained_a_comment(name: str, state: Path) -> None:
    settings, before, after = SCENARIOS[name]
    broker = Broker.load(state.with_suffix(".sdx"), settings)
    joins = [step for step in before if isinstance(step, Subscription) and step.language == "xscl"]
    assert not broker.register_many(replace(each, query=f"(: new :) {each.query}\n") for each in joins).refused
    broker.restore_state(state)
    assert play(broker, after) == EXPECTED[name]


@each_scenario
def test_a_replay_of_all_documents_gives_the_ids_of_the_release(name: str) -> None:
    settings, before, after = SCENARIOS[name]
    play(broker := Broker(settings), before)
    assert play(broker, after) == EXPECTED[name]


def test_every_join_of_the_fixture_depends_on_the_state() -> None:
    settings, before, after = SCENARIOS["in order"]
    play(broker := Broker(settings), [step for step in before if isinstance(step, Subscription)])
    without_state = play(broker, after)
    assert {row[1] for row in EXPECTED["in order"] if row not in without_state} >= QUERIES.keys()
