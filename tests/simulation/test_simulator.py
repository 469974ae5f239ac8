"""The simulator keeps its own promises, and notices a runner that is wrong."""

from dataclasses import replace

import pytest

from sardonyx import Broker, Document
from sardonyx.joins.engine import JoinEngine
from tests.support.simulator import delivery, scenario
from tests.support.simulator.checking import PropertyError, check
from tests.support.simulator.excuses import Excuses
from tests.support.simulator.model import CLOCK_SKEW, Event, Input, Query, World
from tests.support.simulator.oracle import Oracle
from tests.support.simulator.outcome import Outcome
from tests.support.simulator.properties import violations
from tests.support.simulator.runners.engine import EngineRunner


def test_a_seed_gives_one_scenario():
    assert scenario.generate(5, scenario.SWITCHES) == scenario.generate(5, scenario.SWITCHES)


@pytest.mark.parametrize("seed", range(5))
def test_inputs_are_in_order_and_report_true_progress(seed):
    made = scenario.generate(seed, set(scenario.SWITCHES) - {"retries"})
    unread, lateness = list(made.world.events), made.world.lateness
    for batch in (step for step in delivery.steps(made) if isinstance(step, delivery.Batch)):
        for event in batch.events:
            assert event == next(each for each in unread if each.input == event.input)
            assert event.written <= batch.second and event.input not in batch.failing
            unread.remove(event)
        for event in unread:
            progress = batch.behind.get(event.input, batch.second + CLOCK_SKEW[event.stream])
            assert progress is None or event.second >= progress - lateness
    assert (unread, batch.behind) == ([], {})


def absences(window, right, *events):
    query = Query("absent", f"s/request[id->a] NOT FOLLOWED BY{{a = b, {window}}} s/{right}[id->b]")
    written = [Event(f"{name}{at}", "s", "s", at, at, f"<{name}><id>1</id></{name}>") for name, at in events]
    oracle = Oracle(World(0, (Input("s", ("s",)),), tuple(written), (query,)))
    return sorted(answer.documents[0] for answer in oracle.answers()), len(oracle.decided_by_ties())


def test_the_oracle_admits_ties_unless_a_lower_bound_excludes_them():
    tie, overtaken = (("request", 5), ("reply", 5)), (("reply", 3), ("request", 5))
    assert absences("0.5 s TO 9 s", "reply", *tie) == (["request5"], 1)
    assert absences("9 s", "reply", *tie) == ([], 0)
    assert absences("9 s", "reply", *overtaken) == (["request5"], 1)
    assert absences("-2 s TO 9 s", "reply", *overtaken) == ([], 0)
    assert absences("-2 s TO 9 s", "request", ("request", 3), ("request", 5)) == (["request5"], 0)


class LosesShipments(EngineRunner):
    name = "faulty"

    def run(self, made):
        events = tuple(event for event in made.world.events if event.stream != "depot")
        return super().run(replace(made, world=replace(made.world, events=events)))


def test_a_failure_names_its_seed_and_a_small_case():
    with pytest.raises(PropertyError, match="seed 3 fails on faulty") as raised:
        check(scenario.generate(3, {"ties", "restarts"}), LosesShipments())
    small = str(raised.value).partition("A small case on faulty")[2]
    assert 1 <= small.count("written to") <= 3
    assert "Restart" not in small


class RefusesOneEventAndLosesShipments(LosesShipments):
    def run(self, made):
        outcome = super().run(made)
        outcome.dead_letters.append(("state_limit", "bill0"))
        return outcome


def test_a_dead_letter_excuses_only_the_answers_of_its_document():
    found = violations(scenario.generate(3, {"tight_state"}, 20), RefusesOneEventAndLosesShipments())
    assert any(rule == "silent loss" and detail.startswith("near:") for rule, detail in found)


def test_the_warning_of_a_full_state_excuses_only_later_ties():
    made = scenario.generate(3, {"ties", "marked_ties"})
    ties = sorted(
        (tie for tie in Oracle(made.world).decided_by_ties() if tie.query == "unshipped"), key=lambda tie: tie.due
    )
    warning = f"such as at the document {ties[-1].documents[0]!r}. Until it shrinks"
    excuses = Excuses(made, Outcome(), [warning])
    assert [excuses.explains_unmarked_tie(tie) for tie in (ties[0], ties[-1])] == [False, True]


def ignore_progress(patch):
    patch.setattr(JoinEngine, "report_progress", lambda *_: False)


def share_one_watermark(patch):
    """Each batch moves the clocks of all streams."""
    publish_many = Broker.publish_many

    def publish_everywhere(broker, documents, **options):
        report = publish_many(broker, documents, **options)
        if latest := max((each.timestamp for each in documents), default=None):
            publish_many(broker, [Document("clock", "<clock/>", stream, latest) for stream in CLOCK_SKEW])
        return report

    patch.setattr(Broker, "publish_many", publish_everywhere)


def report_each_witness_of_a_pause(patch):
    """An absence with a condition has no rule for pauses."""
    subscription = Query.subscription.fget

    def with_condition(query):
        is_silence = query.id == "silent"
        return subscription(replace(query, text=query.text.replace("b,", "b WHERE true(),")) if is_silence else query)

    patch.setattr(Query, "subscription", property(with_condition))


@pytest.mark.parametrize(
    ("fault", "switch"),
    [
        (ignore_progress, "backlogs"),
        (share_one_watermark, "slow_clock"),
        (report_each_witness_of_a_pause, "tied_pauses"),
    ],
)
def test_a_fault_of_time_is_found(fault, switch, monkeypatch):
    def play():
        for seed in range(3):
            check(scenario.generate(seed, {"ties", switch}), EngineRunner(), shrinks=False)

    play()
    fault(monkeypatch)
    with pytest.raises(PropertyError):
        play()
