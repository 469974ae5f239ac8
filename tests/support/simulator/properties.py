"""What every runner promises about time. Each check yields the violations that it finds."""

import logging
from collections import Counter
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple

from tests.support.simulator import delivery
from tests.support.simulator.disturbances import HOLD_TIMEOUT, Outage
from tests.support.simulator.excuses import Excuses
from tests.support.simulator.oracle import Oracle


class Violation(NamedTuple):
    rule: str
    detail: str

    def __str__(self):
        return f"{self.rule}: {self.detail}"


def violations(scenario, runner):
    """Play a scenario, and check all properties."""
    run = _Run(runner.adapted(scenario), runner)
    checks = (_equals_the_sorted_whole, _is_independent, _admits_uncertainty, _drains)
    return [violation for check in checks for violation in check(run)]


class _Run:
    """An outcome beside the oracle's answers, for the subscriptions whose answers are promised."""

    def __init__(self, scenario, runner):
        self.scenario, self.runner, world = scenario, runner, scenario.world
        with _logged_warnings() as self.warnings:
            self.outcome = runner.run(scenario)
        self.oracle = Oracle(world)
        self.queries = world.queries
        self.found = list(self.outcome.answers(world))
        self.expected = Counter(map(self.shown, self.oracle.answers().elements()))
        is_long = any(each.end - each.start > HOLD_TIMEOUT for each in scenario.all(Outage))
        self.hold_has_ended = is_long and runner.has_clock
        self.exact = {query.id for query in self.queries if not self.hold_has_ended or _outlasts_holds(query)}
        # Documents wait in the store only until `hold_timeout`. After that, each loss needs a dead letter or a mark.
        self.may_overflow = world.state_bytes is not None and (is_long or not runner.stores_backlog)
        if self.may_overflow:  # a hold ends when the state is full, also for absences
            self.hold_has_ended, self.exact = True, {query.id for query in self.queries if query.language != "xscl"}

    def shown(self, answer):
        return answer if self.runner.names_all_documents else answer.with_last_document()


@contextmanager
def _logged_warnings():
    """Collect the warnings that Sardonyx logs in this process."""
    messages, logger, handler = [], logging.getLogger("sardonyx"), logging.Handler(logging.WARNING)
    handler.emit = lambda record: messages.append(record.getMessage())
    logger.addHandler(handler)
    try:
        yield messages
    finally:
        logger.removeHandler(handler)


def _outlasts_holds(query):
    """Filters need no hold, and a plain absence waits for a failing input however long it takes."""
    is_absence = "NOT FOLLOWED" in query.text and "NEXT" not in query.text
    return query.language != "xscl" or (is_absence and query.producer is None)


def _equals_the_sorted_whole(run):
    """Any batch size, backlog, outage or restart gives the notifications of the sorted whole."""
    found = Counter(answer for _, answer in run.found)
    for rule, answers in (("false notification", found - run.expected), ("missing notification", run.expected - found)):
        yield from (Violation(rule, str(answer)) for answer in answers if answer.query in run.exact)
    retried = delivery.retried(run.scenario)
    for kind, document in run.outcome.dead_letters:
        if kind == "state_limit" and run.may_overflow:
            continue
        # A duplicate behind the watermark is reported as late.
        if kind != "late_document" or not (document in retried or run.hold_has_ended):
            yield Violation("dead letter", f"{kind} for {document}")


def _is_independent(run):
    """Other streams, subscriptions and tenants change nothing: alone and undisturbed, a join gives the same ids."""
    joins = [query for query in run.queries if query.language == "xscl" and query.id in run.exact]
    if not (joins and run.runner.is_fast):
        return
    world, query = run.scenario.world, joins[run.scenario.seed % len(joins)]
    queries = tuple(each for each in world.queries if each.id in (query.id, query.producer))
    text = " ".join(f" {each.text}".replace(" /", f" {each.stream or '*'}/") for each in queries)
    events = tuple(event for event in world.events if f"{event.stream}/" in text or "*/" in text)
    alone = replace(run.scenario, world=replace(world, queries=queries, events=events), disturbances=())
    ids = {each.id: answer for each, answer in run.runner.run(alone).answers(world) if each.query == query.id}
    for each, answer in run.found:
        if answer in ids.values() and each.id not in ids:
            yield Violation("id depends on others", str(answer))


def _admits_uncertainty(run):
    """Where the runner could know that a partner may be missing, it says so."""
    tied = set(map(run.shown, run.oracle.decided_by_ties())) if "marked_ties" in run.scenario.switches else ()
    excuses = Excuses(run.scenario, run.outcome, run.warnings)
    added = list(run.runner.added_events(run.scenario))
    for each, answer in run.found:
        # A state that is nearly full forgets ties, and must then warn from which document on.
        is_unmarked_tie = not each.is_uncertain and answer in tied
        if is_unmarked_tie and not (run.may_overflow and excuses.explains_unmarked_tie(answer)):
            yield Violation("silent tie", str(answer))
        if not each.is_uncertain and answer not in run.expected and answer.query not in run.exact:
            yield Violation("certain past a failing input", str(answer))
        if each.kind == "absence" and not each.uncertainty and run.oracle.starts_before_first_event(answer, added):
            yield Violation("certain about the time before its join", str(answer))
    lost = run.expected - Counter(answer for _, answer in run.found)
    if any(answer.query not in run.exact for answer in lost):
        in_full = ((run.shown(answer), full) for answer, full in run.oracle.in_full())
        lost -= Counter(answer for answer, full in in_full if answer in lost and excuses.explains_loss(full))
    yield from (Violation("silent loss", str(answer)) for answer in lost if answer.query not in run.exact)


def _drains(run):
    """Once all inputs are caught up, every deadline fires and the state shrinks to its windows."""
    if run.outcome.left_over:
        yield Violation("state is left over", str(run.outcome.left_over))
