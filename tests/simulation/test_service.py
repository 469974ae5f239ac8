"""The properties of time hold for the service, with a simulated clock, sources and tenants."""

from dataclasses import replace

import pytest

from sardonyx.service.joins.engines import replay
from tests.simulation.cases import check_mixes, check_switch, check_together, each_switch, mix
from tests.support.simulator import scenario
from tests.support.simulator.checking import check
from tests.support.simulator.disturbances import DISTURBANCES, Outage, Rebuild, Retry
from tests.support.simulator.runners.service import ServiceRunner

SMALL, SEED = 30, 6
"""In the world of this size and seed, each switch can change an answer."""
FEATURES = ("slow_clock", "fast_clock", "derived_streams", "marked_ties", "rules")
SUPPORTED = [switch for switch in (*DISTURBANCES, *FEATURES) if switch not in ServiceRunner.unsupported]


@pytest.mark.parametrize("switch", each_switch("service", SUPPORTED))
def test_one_switch(switch):
    check_switch(ServiceRunner(), switch, [SEED], SMALL)


def test_mixes():
    check_mixes(ServiceRunner(), range(3), SMALL)


def test_a_crash_moves_no_due_time_of_a_join_that_names_no_stream():
    check_together(ServiceRunner(), mix(436, last="rules"), 436)


def test_a_stream_with_a_slow_clock_keeps_no_quiet_period_of_other_streams():
    check_together(ServiceRunner(), mix(9, last="rules"), 9)


def test_an_edit_keeps_the_deadlines_that_a_source_without_progress_has_held():
    check_together(ServiceRunner(), mix(30, last="rebuilds"), 30)


@pytest.mark.parametrize("known_advances", [100, 2])
def test_an_edit_keeps_the_invoices_that_wait_for_a_bank_which_has_always_failed(known_advances, monkeypatch):
    monkeypatch.setattr(replay, "_RECENT_ADVANCES", known_advances)
    monkeypatch.setattr(replay, "_RELEASE_US", 0)  # advances are logged with the time of the machine
    made = scenario.generate(SEED, {"business_dates"}, 10)
    invoices = [event for event in made.world.events if event.stream == "invoices"]
    invoices.append(
        replace(invoices[-1], id="later", second=90, written=90, xml=invoices[-1].xml.replace("<id>", "<id>9"))
    )
    unpaid = tuple(query for query in made.world.queries if query.id == "invoice-unpaid")
    # The retry only lets the run outlast the wait that follows the outage.
    disturbances = Outage("bank", 0, 100), Rebuild(95, 96), Retry("bank", 150, 1)
    world = replace(made.world, events=tuple(invoices), queries=unpaid)
    check(replace(made, world=world, disturbances=disturbances), ServiceRunner(), shrinks=False)


def test_the_wait_for_retries_does_not_fill_a_tight_state():
    check_together(ServiceRunner(), mix(378, last="rebuilds"), 378)


def test_a_join_whose_path_never_occurs_does_not_stop_the_joins_of_a_tight_state():
    check_together(ServiceRunner(), mix(196, last="rebuilds"), 196)


def test_business_dates_make_no_invoice_late():
    check_switch(ServiceRunner(), "business_dates", [0], size=10)


@pytest.mark.parametrize("seed", [0, 1])
def test_downtime_moves_no_due_time_and_retried_transfers_count(seed):
    check_together(ServiceRunner(), {"business_dates", "downtime"}, seed, size=10)


@pytest.mark.parametrize("others", [("rules", "tenants", "backlogs"), ("business_dates", "downtime", "look_backs")])
def test_killed_replays_of_edited_joins_lose_and_repeat_nothing(others):
    check_together(ServiceRunner(), {"rebuilds", *others}, SEED, SMALL)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(20))
def test_a_backlog_does_not_fill_a_tight_state(seed):
    check_switch(ServiceRunner(), "tight_state", [seed], SMALL)


@pytest.mark.soak
@pytest.mark.parametrize("first", range(0, 500, 20))
def test_many_mixes(first):
    check_mixes(ServiceRunner(), range(first, first + 20))
