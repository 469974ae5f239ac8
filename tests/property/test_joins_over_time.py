"""WHERE, NEXT, absences and totals in a `Broker` against their definition, on random scenarios."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import timedelta
from functools import cache, partial
from itertools import chain
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, JoinSettings, Limits
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.generators.join_rules import scenario_with_rules, without_ties
from tests.support.generators.join_text import to_text
from tests.support.generators.joins import Action, Scenario
from tests.support.generators.joins_over_time import among_released, scenario_over_time
from tests.support.oracles.join_queries import Comparison, Group, Query
from tests.support.oracles.joins import TooManyError

QUICK = 160
LEAST = 3
HELD_BACK = [f"held back by {part}" for part in ("WHERE", "NEXT", "a partner", "HAVING")]
END = Action("advance", time_us=10**16)
each_generator = pytest.mark.parametrize("make", [scenario_over_time, scenario_with_rules])


@cache
def _expected(seed: int, make: Callable[[int], Scenario]) -> tuple[Scenario, join_runs.Outcome] | None:
    try:
        return without_ties(make(seed), most=600)
    except TooManyError:
        return None


def _cases(
    count: int, make: Callable[[int], Scenario] = scenario_over_time
) -> Iterator[tuple[Scenario, join_runs.Outcome]]:
    return filter(None, (_expected(seed, make) for seed in range(SEED, SEED + count)))


@each_generator
@rounds(64, 2_400, few=32)
def test_agrees_with_definition(tmp_path: Path, count: int, make: Callable[[int], Scenario]) -> None:
    """Each call gives the same notifications, due times and dead letters, also with restarts and shuffled batches."""
    plays = (
        join_runs.played,
        partial(join_runs.played, restart=tmp_path / "state", restarts=3),
        partial(join_runs.played, shuffled=True),
    )
    for way, play in enumerate(plays):
        cases = (case for case in _cases(count, make) if case[0].seed % len(plays) == way)
        failures = [made for made, told in cases if join_runs.fault(made, told, play) is not None]
        assert not failures, join_runs.smallest(failures, play)


def _features(query: Query) -> set[str]:
    found = {each.kind + " WHERE" * (each.where is not None) for each in query.operators}
    found |= {f"{each.kind} in a chain" for each in query.operators if len(query.operators) > 1}
    if query.group is not None:
        found |= {query.group.aggregates[0].function, f"{len(query.group.keys)} keys"}
    kind = "total" if query.group else "absence" if query.is_absence else "match"
    return found | {f"{kind} with {name}" for name in ("select", "publish") if getattr(query, name) is not None}


def _answers(made: Scenario, name: str, query: Query | None = None) -> set[tuple[object, ...]]:
    """The documents of one subscription's notifications, if it had that query."""
    actions = (
        replace(action, subscription=replace(action.subscription, query=query))
        if query is not None and action.subscription is not None and action.subscription.id == name
        else action
        for action in made.actions
    )
    told = join_runs.expected(replace(made, actions=tuple(actions))).told
    return {documents for counter in told for subscription_id, documents, _ in counter if subscription_id == name}


def _near_misses(made: Scenario, name: str, query: Query) -> set[str]:
    """Which parts of a query that notifies have also kept it from notifying."""
    if query.group is not None:
        loosened = {
            "HAVING": replace(query, group=Group(query.group.keys, 0, Comparison(query.group.aggregates[0], ">", "0")))
        }
    else:
        *earlier, last = query.operators
        changes = {"WHERE": replace(last, where=None)} if last.where and not query.is_absence else {}
        if last.kind == "NEXT":
            changes["NEXT"] = replace(last, kind="FOLLOWED BY")
        elif query.is_absence:
            changes["a partner"] = replace(last, where="false()")
        loosened = {part: replace(query, operators=(*earlier, changed)) for part, changed in changes.items()}
    alone = (each for each in made.actions if each.subscription is None or each.subscription.id == name)
    made = replace(made, actions=tuple(alone))
    return {
        f"held back by {part}"
        for part, looser in loosened.items()
        if _answers(made, name, looser) - _answers(made, name)
    }


def test_material() -> None:
    """Even the quick scenarios have every operator firing and not firing, and every cause of firing."""
    found: Counter[str] = Counter()
    for made, told in _cases(QUICK):
        subscriptions = [action.subscription for action in made.actions if action.subscription is not None]
        ids = Counter(each.id for each in subscriptions)
        queries = {each.id: each.query for each in subscriptions if ids[each.id] == 1}
        seen = {"late"} if any(told.late) else set()
        seen |= {"repeated"} if any(told.repetitions) else set()
        seen |= {"no number"} if told.unsummed else set()
        seen |= {f"{kind} by {made.actions[number].kind}" for number, _, kind, _ in told.due}
        notifying = set()
        for action, counter in zip(made.actions, told.told, strict=True):
            for name, documents, _ in counter:
                if (query := queries.get(name)) is None:
                    continue
                notifying.add(name)
                seen |= _features(query)
                if any(not isinstance(each, str) for each in documents):
                    seen.add("of derived documents")
                if query.group is not None and len(documents) > 1:
                    seen.add("total of simultaneous documents")
                if action.kind == "advance" and query.operators and query.operators[-1].kind == "NEXT":
                    seen.add("NEXT by advance")
        for name in notifying if min(found[each] for each in HELD_BACK) < LEAST else ():
            seen |= _near_misses(made, name, queries[name])
        found.update(seen)
    wanted = [
        *(f"{kind}{how}" for kind in ("NEXT", "NOT FOLLOWED BY") for how in ("", " WHERE", " in a chain")),
        *(f"{kind} with {clause}" for kind in ("match", "absence", "total") for clause in ("select", "publish")),
        *(f"{kind} by {cause}" for kind in ("absence", "total") for cause in ("publish", "advance")),
        *HELD_BACK,
        *("JOIN WHERE", "FOLLOWED BY WHERE", "NEXT by advance", "count", "distinct", "sum", "2 keys", "no number"),
        *("late", "repeated", "of derived documents", "total of simultaneous documents"),
    ]
    assert {name: found[name] for name in wanted if found[name] < LEAST} == {}, found


def test_material_of_rules() -> None:
    """Even the quick scenarios have every kind of rule firing."""
    found: Counter[str] = Counter()
    for made, told in _cases(QUICK, scenario_with_rules):
        notifying = {name for counter in told.told for name, _, _ in counter}
        for query in (own.query for each in made.actions if (own := each.subscription) and own.id in notifying):
            kind = "total" if query.group else query.operators[-1].kind
            keys = query.group.keys if query.group else query.operators[-1].equalities
            found.update([f"quiet {kind}"] * bool(query.quiet) + [f"{kind} without a key"] * (not keys))
            comparisons = query.group.having.comparisons if query.group else []
            found.update([each.aggregate.function + each.operator[0] for each in comparisons])
            found.update(["several conditions"] * (len(comparisons) > 1))
    wanted = [
        *(f"quiet {kind}" for kind in ("total", "JOIN", "FOLLOWED BY", "NEXT", "NOT FOLLOWED BY")),
        *(function + sign for function in ("count", "distinct", "sum", "avg", "min", "max") for sign in "<>"),
        *("total without a key", "NOT FOLLOWED BY without a key", "several conditions"),
    ]
    assert {name: found[name] for name in wanted if found[name] < LEAST} == {}, found


@each_generator
@rounds(20, 300)
def test_ids_survive_restarts_and_disorder(tmp_path: Path, count: int, make: Callable[[int], Scenario]) -> None:
    for made, _ in _cases(count, make):
        again = join_runs.played(made, tmp_path / "state", shuffled=True, restarts=4)
        assert sorted(again.ids) == sorted(join_runs.played(made).ids), made.seed


def _lasting(made: Scenario) -> tuple[list[Action], list[Action]]:
    """A scenario's subscriptions, each once and without PUBLISH, and its documents and advances."""
    lasting = {}
    for action in made.actions:
        if action.subscription is not None:
            one = replace(action.subscription, query=replace(action.subscription.query, publish=None))
            lasting[one.id] = Action("register", one, to_text(one.query))
    return list(lasting.values()), [action for action in made.actions if action.kind in ("publish", "advance")]


@rounds(20, 300)
def test_advances_lose_nothing(count: int) -> None:
    """An advance may be too early, but all that the documents give without advances is reported, under the same id."""
    for made, _ in _cases(count):
        # What is published too early rightly changes the answers that depend on it, so nothing publishes.
        lasting, rest = _lasting(made)
        hurried = replace(made, actions=(*lasting, *rest, END))
        patient = replace(made, actions=(*lasting, *(each for each in rest if each.messages), END))
        assert set(join_runs.played(patient).ids) <= set(join_runs.played(hurried).ids), made.seed


@rounds(30, 500)
def test_other_joins_are_unaffected(count: int) -> None:
    """JOIN and FOLLOWED BY give the same notifications at the same calls, whatever is registered and advances."""
    compared = 0
    for seed in range(SEED, SEED + count):
        alone, mixed = (join_runs.played(each) for each in among_released(seed))
        told = [Counter({one: n for one, n in each.items() if not one[0].startswith("new")}) for each in mixed.told]
        assert list(filter(None, told)) == list(filter(None, alone.told)), seed
        assert set(alone.ids) <= set(mixed.ids), seed
        # A document may also be late for a new join. A slower join keeps ids for longer, so a repetition that would
        # be late is then known as a repetition.
        not_late = Counter(chain(*alone.late)) - Counter(chain(*mixed.late))
        assert not_late.total() <= max(sum(mixed.repetitions) - sum(alone.repetitions), 0), seed
        compared += bool(alone.ids) and len(mixed.ids) > len(alone.ids)
    assert compared > count // 5


def _within_limits(made: Scenario, cost_limit: int, state_bytes: int) -> tuple[set[str], set[str]]:
    """The ids of the absences that a broker with these limits reports, and the kinds of its dead letters."""
    joins = JoinSettings(lateness=timedelta(days=100), state_bytes=state_bytes)
    broker = Broker(BrokerSettings(joins=joins, limits=Limits(cost_limit=cost_limit), threads=1))
    lasting, rest = _lasting(made)
    rows = [
        join_runs.subscribed(each.subscription, each.text)
        for each in lasting
        # NEXT rightly takes another partner if the first is refused.
        if each.subscription is not None and all(one.kind != "NEXT" for one in each.subscription.query.operators)
    ]
    assert join_runs.register_many(broker, rows) == []
    reports = [
        broker.publish_many(map(join_runs.document, each.messages), together=made.together)
        if each.messages
        else broker.advance(join_runs.timestamp(each.time_us))
        for each in (*rest, END)
    ]
    absences = {one.notification_id for report in reports for one in report if one.kind == "absence"}
    return absences, {letter.kind for report in reports for letter in report.dead_letters}


@rounds(20, 300)
def test_limits_give_no_false_absence(count: int) -> None:
    """Tight limits invent no absence, and withhold none without a dead letter."""
    withheld: Counter[str] = Counter()
    for made, told in _cases(count):
        if not any(kind == "absence" for _, _, kind, _ in told.due):
            continue
        true, _ = _within_limits(made, 10**9, 10**9)
        for limits in ((10**9, 4_000), (10**9, 12_000), (10**9, 40_000), (200, 10**9), (2_000, 10**9)):
            found, letters = _within_limits(made, *limits)
            assert found <= true, (made.seed, limits)
            letters &= {"cost_limit", "state_limit"}
            assert found == true or letters, (made.seed, limits)
            withheld.update(letters if found != true else ())
    assert set(withheld) == {"cost_limit", "state_limit"}
