"""Joins in SQL refuse the constructs that they would answer wrongly."""

import pytest

from sardonyx import Broker
from sardonyx.relational.joins.reference import JoinReference


@pytest.mark.parametrize(
    ("operator", "named"),
    [
        ("JOIN{a = b WHERE p < q, 1 h}", "WHERE"),
        ("FOLLOWED BY{a = b WHERE p != q, 1 h}", "WHERE"),
        ("NEXT{a = b, 1 h}", "NEXT"),
        ("NOT FOLLOWED BY{a = b, 1 h}", "NOT FOLLOWED BY"),
    ],
)
def test_the_construct_is_named(operator: str, named: str) -> None:
    broker = Broker()
    broker.register("q", f"/order[id->a][n->p] {operator} /ship[id->b][n->q]", language="xscl")
    with pytest.raises(ValueError, match=f"has {named}, but joins in SQL know only"):
        JoinReference(broker.index.join_queries())


def test_a_quiet_period_is_refused() -> None:
    broker = Broker()
    broker.register("q", "/order[id->a] JOIN{a = b, 1 h} /ship[id->b] QUIET{a, 1 h}", language="xscl")
    with pytest.raises(ValueError, match="has QUIET, but joins in SQL know only"):
        JoinReference(broker.index.join_queries())
