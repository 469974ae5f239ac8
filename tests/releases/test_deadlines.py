"""Deadlines, totals and quiet periods in the state files of releases fire at the same step and under the same ids."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.joins.rebuilt import copy_joins
from sardonyx.joins.reception import Reception
from tests.releases.archives import extract
from tests.releases.writers import deadlines, late_replies
from tests.releases.writers.deadlines import PLAIN_WINDOWS, QUERIES, SINCE_0_4, SINCE_0_6, Step, play

FIXTURES = Path(__file__).with_name("fixtures")
FORMATS = {
    "65502f1": b"SDXJOIN4",
    "be2618e": b"SDXJOIN5",
    "49b9b82": b"SDXJOIN6",
    "cc5db0b": b"SDXJOIN7",
    "30c70b4": b"SDXJOIN8",
}
EXPECTED = {release: json.loads((FIXTURES / release / "deadlines/expected.json").read_text()) for release in FORMATS}
# This total may lack a refused document. The release said so only in a dead letter, and now the total is marked too.
EXPECTED["be2618e"]["undecided"][1][-1] = "unread_input"
# The late shipment of order 5 now ends its deadlines, so the reader of the absences counts only two.
for recorded in (EXPECTED[release] for release in ("65502f1", "be2618e", "49b9b82")):
    recorded["out of order"] = [
        row for row in recorded["out of order"] if ["order 5 at 5"] not in row and row[1] != "reader"
    ]
# A reply with the timestamp of its request now counts, whether it was stored or comes after the upgrade.
for recorded in (EXPECTED[release] for release in FORMATS if "two clocks" in EXPECTED[release]):
    recorded["two clocks"] = [row for row in recorded["two clocks"] if row[-1] != "tie"]
TIED = "replies in the second of their requests"


def with_former_lateness(scenario: deadlines.Scenario) -> deadlines.Scenario:
    """The scenario with the default `lateness` of the releases, under which each result comes at the same step."""
    joins = scenario.settings.joins
    if "lateness" not in joins.model_fields_set:
        joins = joins.model_copy(update={"lateness": timedelta(0)})
    return scenario._replace(settings=scenario.settings.model_copy(update={"joins": joins}))


SCENARIOS = {name: with_former_lateness(scenario) for name, scenario in deadlines.ALL_SCENARIOS.items()}

CASES = [(release, name) for release in FORMATS for name in EXPECTED[release] if name != TIED]

each_scenario = pytest.mark.parametrize(("release", "name"), CASES)


@pytest.fixture
def state(release: str, name: str, tmp_path: Path) -> Path:
    extract(FIXTURES / release / "deadlines" / "states.tar.xz", tmp_path)
    return tmp_path / f"{name}.state"


def answers(broker: Broker, steps: list[Step], release: str) -> list[list[Any]]:
    """What the steps report. The notifications of 65502f1 lack the last two fields, `key` and `uncertainty`."""
    return [row[:7] if release == "65502f1" else row for row in play(broker, steps)]


@each_scenario
def test_a_state_continues_with_its_index(release: str, name: str, state: Path) -> None:
    settings, _, after = SCENARIOS[name]
    content = state.read_bytes()
    if content.startswith(b"SDXJOINZ"):  # a line with the time zones
        content = content.partition(b"\n")[2]
    assert content.startswith(FORMATS[release])
    broker = Broker.load(state.with_suffix(".sdx"), settings)
    broker.restore_state(state)
    assert answers(broker, after, release) == EXPECTED[release][name]


@each_scenario
def test_a_state_continues_when_registered_and_saved_again(release: str, name: str, state: Path) -> None:
    settings, before, after = SCENARIOS[name]
    broker = Broker(settings)
    assert not broker.register_many(step for step in reversed(before) if isinstance(step, Subscription)).refused
    broker.restore_state(state)
    broker.save_state(state)
    broker.restore_state(state)
    assert answers(broker, after, release) == EXPECTED[release][name]


@each_scenario
def test_a_state_continues_with_queries_that_have_gained_a_comment(release: str, name: str, state: Path) -> None:
    settings, before, after = SCENARIOS[name]
    broker = Broker.load(state.with_suffix(".sdx"), settings)
    joins = [step for step in before if isinstance(step, Subscription) and step.language == "xscl"]
    assert not broker.register_many(replace(each, query=f"(: new :) {each.query}\n") for each in joins).refused
    broker.restore_state(state)
    assert answers(broker, after, release) == EXPECTED[release][name]


@pytest.mark.parametrize(("release", "name"), [("30c70b4", "local times")])
def test_a_stored_join_keeps_utc_across_saves(release: str, name: str, state: Path) -> None:
    settings, _, _ = SCENARIOS[name]
    for _ in range(2):
        broker = Broker.load(state.with_suffix(".sdx"), settings)
        broker.restore_state(state)
        broker.save_state(state)
    now = datetime.now(UTC).replace(microsecond=0)
    broker.publish(f"<order><id>77</id><at>{now - timedelta(minutes=1):%FT%T}</at></order>", stream="shop")
    report = broker.publish(f"<ship><id>77</id><at>{now.isoformat()}</at></ship>", stream="shop")
    assert (report.dead_letters, [each.subscription_id for each in report]) == ((), ["redacted", "shipped"])


@pytest.mark.parametrize(("release", "name"), [("30c70b4", "local times")])
def test_a_stored_join_keeps_utc_when_it_is_rebuilt(release: str, name: str, state: Path) -> None:
    broker = Broker.load(state.with_suffix(".sdx"), SCENARIOS[name].settings)
    broker.restore_state(state)
    engine = broker.joins.new_engine()
    copy_joins(broker.joins.index, ["shipped"], engine.index)
    now = datetime.now(UTC)
    order = Document("order", f"<order><id>77</id><at>{now - timedelta(minutes=1):%FT%T}</at></order>", "shop")
    ship = Document("ship", f"<ship><id>77</id><at>{now.isoformat()}</at></ship>", "shop")
    output = engine.join(Reception(broker.settings.joins).receive([order, ship], now))
    assert (output.errors.num_rows, output.notifications.num_rows) == (0, 1)


@each_scenario
def test_a_replay_of_all_documents_gives_the_ids_of_the_release(release: str, name: str) -> None:
    settings, before, after = SCENARIOS[name]
    if name == "an unrelated stream":  # the release let that stream fire deadlines, which now only `shop` does
        before = [*before[:-1], replace(before[-1], stream="shop")]
    # Without a stored state, local times need their zone beside the times of the advances.
    play(broker := Broker(settings, time_zone="UTC" if name == "local times" else None), before)
    assert answers(broker, after, release) == EXPECTED[release][name]


@pytest.mark.parametrize(
    ("release", "name", "queries"),
    [
        ("65502f1", "in order", QUERIES),
        ("be2618e", "quiet periods and averages", SINCE_0_4),
        ("cc5db0b", "forms, keyless totals and names", SINCE_0_6),
        ("30c70b4", "plain windows", PLAIN_WINDOWS),
    ],
)
def test_every_join_of_the_fixture_depends_on_the_state(release: str, name: str, queries: dict[str, str]) -> None:
    settings, before, after = SCENARIOS[name]
    play(broker := Broker(settings), [step for step in before if isinstance(step, Subscription)])
    without_state = answers(broker, after, release)
    with_state = EXPECTED[release][name]
    missed = {row[1] for row in with_state if row not in without_state}
    suppressing = {join for join, query in queries.items() if "QUIET" in query or "NOT PRECEDED BY" in query}
    unsuppressed = {row[1] for row in without_state if row not in with_state} & suppressing
    assert missed | unsuppressed >= queries.keys()


@pytest.mark.parametrize(("release", "name"), [("30c70b4", TIED)])
def test_stored_joins_count_the_replies_in_the_second_of_their_requests(release: str, name: str, state: Path) -> None:
    settings, _, after = SCENARIOS[name]
    broker = Broker.load(state.with_suffix(".sdx"), settings)
    broker.restore_state(state)
    found = answers(broker, after, release)
    assert [(row[1], row[4][0]) for row in found if row not in EXPECTED[release][name]] == [
        ("redacted", "order 2 at 09:00:30"),
        ("shipped", "order 2 at 09:00:30"),
    ]
    assert [(row[1], row[4][0]) for row in EXPECTED[release][name] if row not in found] == [
        ("gap", "beat 1 at 09:00:10"),
        ("unshipped", "order 2 at 09:00:30"),
        ("unshipped", "order 1 at 09:00:00"),
    ]


@each_scenario
def test_the_default_lateness_changes_only_when_results_come(release: str, name: str, state: Path) -> None:
    settings, _, after = deadlines.ALL_SCENARIOS[name]
    broker = Broker.load(state.with_suffix(".sdx"), settings)
    broker.restore_state(state)
    found, wanted = answers(broker, after, release), EXPECTED[release][name]
    assert sorted(repr(row[1:]) for row in found) == sorted(repr(row[1:]) for row in wanted)


@pytest.mark.parametrize("lateness", [None, "5 min"])
@pytest.mark.parametrize("name", deadlines.SCENARIOS_SINCE_0_7)
@pytest.mark.parametrize("release", ["30c70b4"])
def test_nothing_that_the_release_has_reported_is_reported_again(
    release: str, name: str, lateness: str | None, state: Path
) -> None:
    """Even if all documents are sent again, and if `lateness` is raised with the upgrade."""
    settings, before, after = deadlines.ALL_SCENARIOS[name]
    broker = Broker.load(state.with_suffix(".sdx"), settings, lateness=lateness)
    broker.restore_state(state)
    again = [step for step in before if not isinstance(step, Subscription)]
    found = play(broker, again + after)
    reported = json.loads((FIXTURES / release / "deadlines/reported.json").read_text())[name]
    notification_ids = [row[3] for row in reported + found if row[1]]
    assert len(notification_ids) == len(set(notification_ids))
    due = [row for row in EXPECTED[release][name] if row[1] and (name != TIED or row[1] == "silent")]
    assert set(notification_ids) >= {row[3] for row in due} != set()


def test_a_late_reply_that_the_release_did_not_count_still_marks_its_absence() -> None:
    broker = late_replies.registered()
    broker.restore_state(FIXTURES / "49b9b82" / "late_replies" / "joins.state")
    broker.joins.restore(broker.joins.save())
    found = {(each.subscription_id, each.key[0], each.uncertainty) for each in broker.advance(deadlines.at(99))}
    assert found == {(name, *row) for name in late_replies.QUERIES for row in (("1", "unread_input"), ("2", None))}
