"""Subscriptions that share a quiet period keep their own budgets, and hold only the results that can notify."""

from collections import Counter
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits
from tests.joins.readings import at, broker_with, reading


@pytest.mark.parametrize("values", [range(40), range(39, -1, -1)])
@pytest.mark.parametrize(
    "limits", [Limits(output_bytes=40_000), Limits(cost_limit=300_000), Limits(cost_limit=450_000)]
)
def test_a_costly_member_does_not_leave_its_group_undecided(limits: Limits, values: range) -> None:
    broker = Broker(BrokerSettings(limits=limits))
    thresholds = {"strict": 38, **{f"loose{n}": n / 100 for n in range(60)}}
    for name, threshold in thresholds.items():
        broker.register(name, f"/all/r->r[@v > {threshold}][@v->v] QUIET{{v, 1 h}}", language="xscl")
    xml = f"<all>{''.join(f'<r v={str(n)!r}/>' for n in values)}</all>"
    report = broker.publish_many([Document("d", xml, timestamp=at(0))])
    undecided = {letter.subscription_id for letter in report.dead_letters}
    notified = [result.subscription_id for result in broker.advance(at(9))]
    assert undecided and "strict" not in undecided
    for name, threshold in thresholds.items():
        assert notified.count(name) == (0 if name in undecided else 39 - int(threshold))


def test_results_in_reverse_order_are_not_all_held() -> None:
    broker = broker_with("/r[@host->h] QUIET{h, 1 h}", lateness=1000)
    broker.publish_many(reading(second) for second in range(200, 0, -1))
    assert broker.stats()["join_deadlines"] == 1
    assert [result.document_id for result in broker.advance(at(9999))] == ["A1"]


def test_groups_that_have_become_one_keep_their_own_periods(tmp_path) -> None:
    def rule(threshold, equalities):
        absence = f"/r[@v > {threshold}][@host->a][@v->p] NOT FOLLOWED BY{{{equalities}, 1 s}} /x[@host->b][@v->q]"
        return f"SELECT <r>{{string($a), string($p)}}</r> FROM {absence} QUIET{{a, 1 h}}"

    before = broker_with(rule(1, "a = b AND p = q"))
    before.register("q1", rule(5, "p = q AND a = b"), language="xscl")
    assert len(before.publish_many([reading(0, 3), reading(0, 9, "B"), reading(5, 0)])) == 3
    before.save_state(tmp_path / "state")
    after = broker_with(rule(1, "a = b AND p = q"), rule(5, "a = b AND p = q"))
    after.restore_state(tmp_path / "state")
    found = after.publish_many([reading(10, 9), reading(10, 9, "B"), reading(20, 0)])
    assert [(result.subscription_id, result.document_id) for result in found] == [("q1", "A10")]


def test_a_removed_member_frees_the_keys_that_only_it_needed() -> None:
    broker = broker_with(*(f"/r[@v > {threshold}][@host->h] QUIET{{h, INF}}" for threshold in (1, 100, 200)))
    broker.publish_many(reading(second, 150 if second < 3 else 5, f"h{second}") for second in range(50))
    broker.unregister("q0")
    broker.publish(reading(60, 0))
    assert broker.stats()["join_state_quiet_periods"] == 3


def test_a_long_reply_is_not_compared_with_each_group() -> None:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=200_000)), lateness=0)
    rule = "SELECT <r>{0}</r> FROM /r[@host->a] NOT FOLLOWED BY{{a = b WHERE w > {1}, 5 s}} /x[@host->b][p->w]"
    rule += " QUIET{{a, 1 h}}"
    broker.register_many((f"q{n}", rule.format(n // 2, n), "xscl") for n in range(200))
    reply = Document("x", f"<x host='A'>{''.join(f'<p>{n}</p>' for n in range(200))}</x>", timestamp=at(1))
    report = broker.publish_many([reading(0), reply, reading(9)])
    assert ([result.subscription_id for result in report], len(report.dead_letters)) == (["q199"], 0)


def test_narrow_bands_notify_once_although_their_timeline_overflows() -> None:
    broker = broker_with(*(f"/r[@v >= {n}][@v < {n + 1}][@host->h] QUIET{{h, 1 d}}" for n in range(400)))
    values = Random(0).choices(range(400), k=2000)
    found = [*broker.publish_many(map(reading, range(2000), values, strict=False)), *broker.advance(at(2000))]
    expected = Counter((f"q{value}", f"A{values.index(value)}") for value in set(values))
    assert Counter((result.subscription_id, result.document_id) for result in found) == expected
    assert broker.stats()["join_state_quiet_periods"] > 1


def test_a_suppressed_pair_in_a_narrow_band_does_not_scan_the_timeline() -> None:
    rule = "/r[@host->a][@v->p] FOLLOWED BY{{a = b WHERE q - p > {} and q - p < {}, 1 min}} /r[@host->b][@v->q]"
    broker = broker_with(*(rule.format(n, n + 2) + " QUIET{a, 1 d}" for n in range(600)))
    readings = list(map(reading, range(300), Random(0).choices(range(1000), k=300), strict=False))
    broker.publish_many(readings[:200])
    before = broker.stats()["join_work"]
    broker.publish_many(readings[200:])
    assert (broker.stats()["join_work"] - before) / 100 < 10_000


def test_a_newer_subscription_is_not_marked_for_a_reply_that_it_has_not_seen() -> None:
    broker = broker_with(rule := "/r[@host->a] NOT FOLLOWED BY{a = b, 5 s} /x[@host->b]")
    broker.publish(Document("x", "<x host='A'/>", timestamp=at(0)))
    broker.register("newer", rule, language="xscl")
    broker.publish(reading(1))
    assert {one.subscription_id: one.uncertainty for one in broker.advance(at(9))} == {"q0": "tie", "newer": None}
