"""A flat chain of `or`, `and` or `|` is one level of nesting."""

import pytest

from sardonyx import Broker, BrokerSettings
from sardonyx.errors import QueryLimitError, UnsupportedError

LENGTH = 3000
ANY = " or ".join(f"zip = '{number}'" for number in range(LENGTH))
ALL = " and ".join(f"zip != 'x{number}'" for number in range(LENGTH))
PARTS = " | ".join(f"//f{number}" for number in range(LENGTH))
AD = f"<ad><zip>{LENGTH - 1}</zip><f{LENGTH - 1}/></ad>"


@pytest.mark.parametrize("chain", [ANY, ALL, PARTS], ids=["or", "and", "union"])
@pytest.mark.parametrize(
    ("language", "form"), [("xpath", "/ad[{}]"), ("xpath3", "/ad[{}]"), ("xquery", "for $a in /ad[{}] return $a/zip")]
)
def test_a_chain_is_as_deep_as_two_operands(language: str, form: str, chain: str) -> None:
    broker = Broker(BrokerSettings(limits={"query_depth": 8}))
    broker.register("s", form.format(chain), language=language)
    assert (broker.match(AD), broker.match("<ad/>")) == (["s"], [])


def test_many_parts_are_removed() -> None:
    broker = Broker()
    broker.register("s", f"sx:without(., {PARTS})", language="xquery")
    assert [each.result for each in broker.publish(AD)] == [f"<ad><zip>{LENGTH - 1}</zip></ad>"]


@pytest.mark.parametrize("language", ["xpath", "xpath3", "xquery"])
def test_chains_inside_chains_are_still_limited(language: str) -> None:
    with pytest.raises(QueryLimitError):
        Broker().register("s", "/a[b or c and d | e[" * 5000 + "f" + "]]" * 5000, language=language)


def test_constructed_nodes_are_refused_anywhere_in_a_union() -> None:
    with pytest.raises(UnsupportedError, match="constructed nodes"):
        Broker().register("s", "/a | /b | <c/> | /d", language="xquery")
