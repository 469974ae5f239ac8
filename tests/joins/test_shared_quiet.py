"""Subscriptions that share a quiet period keep their own budgets, and hold only the results that can notify."""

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
