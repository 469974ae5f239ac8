"""Conditions on long windows give the crossings of brute force, also for documents behind an advance."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from random import Random
from xml.etree.ElementTree import fromstring

import pytest

from sardonyx import Notification
from tests.joins.readings import START, at, broker_with, reading
from tests.support.oracles.join_queries import Aggregate, Comparison, Group, Junction, Message
from tests.support.oracles.totals import Share, crossing, written

WINDOWS = (20, 20, 2, 7, 13)
"""In seconds, which are the oracle's unit of time here."""
VALUES = [*map(str, range(-4, 9)), "0.5", "-2.25", "NaN", f"3.{'0' * 25}1"]
AGGREGATES = [Aggregate("count"), *(Aggregate(each, "v") for each in ("distinct", "sum", "avg", "avg", "min", "max"))]


def condition(random: Random, depth: int) -> Comparison | Junction:
    if depth and random.random() < 0.5:
        return Junction(random.choice(["and", "or"]), (condition(random, depth - 1), condition(random, depth - 1)))
    return Comparison(random.choice(AGGREGATES), random.choice(["<", "<=", ">", ">="]), str(random.randint(-2, 7)))


def text(having: Comparison | Junction) -> str:
    if isinstance(having, Junction):
        return f"({f' {having.word} '.join(map(text, having.operands))})"
    return f"{having.aggregate} {having.operator} {having.threshold}"


def described(found: Notification) -> tuple[tuple[str, int], list[str]]:
    assert found.due is not None
    totals = [each.text or "" for each in fromstring(found.result or "").iterfind("total")]
    return (found.subscription_id, int((found.due - START).total_seconds())), totals


@pytest.mark.parametrize("seed", range(6))
def test_each_crossing_that_time_has_passed_is_notified_once(seed: int, tmp_path: Path) -> None:
    random, lateness = Random(seed), [0, 8, 1000][seed % 3]
    broker, newest, found = broker_with(lateness=lateness), 0, list[Notification]()
    rules: dict[str, tuple[Group, list[Share]]] = {}
    expected: dict[tuple[str, int], list[str]] = {}
    form = Comparison(random.choice(AGGREGATES), random.choice("<>"), "0")

    def judge(start: int, end: int) -> None:
        for name, (group, shares) in rules.items():
            times = {each.message.timestamp_us + later for each in shares for later in (0, group.window_us or 0)}
            for time in (each for each in times if start <= each < end and (name, each) not in expected):
                if crossed := crossing(group, shares, time):
                    expected[name, time] = [written(each, crossed.window) for each in group.aggregates]

    for step in range(40):
        for number in range((4, 12)[seed % 2] if step == 0 else random.random() < 0.08):
            # A rule with a block of its own shares no series, so no other rule has its departures judged.
            name, having, own = f"q{step}.{number}", condition(random, 2), random.choice([0, number + 1])
            window = random.choice(WINDOWS)
            if seed % 2:
                # One form, so that the rules share a tree as well as a series.
                having, own = replace(form, threshold=str(random.randint(-2, 7))), 0
            query = f"/r[@v->v][{own} = {own}] GROUP{{{window} s}} HAVING {text(having)}"
            broker.register(name, query, language="xscl")
            rules[name] = Group((), window, having), []
        watermark, value = newest - lateness, random.choice(VALUES)
        time = max(watermark, newest + random.choice([-8, -3, 0, 0, 1, 1, 1, 2, 3, 25 if step % 9 == 0 else 1]))
        found += broker.publish(reading(time, value, name=f"d{step}"))
        message, newest = Message(f"d{step}", None, time, ""), max(newest, time) if step else time
        for _, shares in rules.values():
            shares += [Share(message, (), "", None), Share(message, (), value, "v")]
        judge(watermark, newest - lateness)
        if step == 39 or random.random() < 0.25:
            until = newest + random.choice([3, 10, 17, 100])
            found += broker.advance(at(until))
            judge(newest - lateness, until)
        if random.random() < 0.1:
            broker.save_state(tmp_path / "state")
            broker.restore_state(tmp_path / "state")
    assert sorted(map(described, found)) == sorted(expected.items()) != []
