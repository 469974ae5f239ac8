"""A document's text is a number wherever Saxon casts it to an `xs:double`, except for INF and NaN."""

import math
import operator
from contextlib import closing
from datetime import UTC, datetime
from functools import cache

import pytest

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.relational import Matcher, install
from sardonyx.routing import Network
from sardonyx.store import Store
from tests.support.databases import sql
from tests.support.oracles import saxon
from tests.support.stored_documents import notified

TEXTS = [
    "110", "+110", "1.1e2", "11E+1", " +1100e-1 ", "110.e0", ".11e3", "3.99e-09", "399e-11", "-3.99E-9", "+.5", "+0",
    "-0e0", "1e999", "-1e999", "1e-999", "1e+0000002", "1.7e308", "1.8e308", "1e99999999999999999999", "7",
    "", "+", "-", "+.", "7e", "7e+", "e7", "+e7", "-e7", ".e7", "7+", "7+3", "+-7", "-+7", "++7", "+ 7", "7e++1",
    "7e1.0", "7e1e1", "7 e1", "7d1", "+x", "INF", "-INF", "+INF", "NaN", "Infinity", "0x10",
]  # fmt: skip
DOCUMENTS = [Document(str(at), f"<a v='{text}'><k>1</k><v>{text}</v><w>8</w></a>") for at, text in enumerate(TEXTS)]
OPERATORS = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
CONDITIONS = {
    f"{path} {sign} {bound}": lambda number, holds=holds, bound=bound: holds(number, float(bound))
    for path in ("v", "@v")
    for sign, holds in OPERATORS.items()
    for bound in ("110", "0", "0.00000000399")
} | {
    "v >= '1.1e2'": lambda number: number >= 110,
    "v < '+1'": lambda number: number < 1,
    "v > w": lambda number: number > 8,
    "v != count(w) * 110": lambda number: number != 110,
    "v * 2 > 15": lambda number: number > 7.5,
    "string(v) < 100.5": lambda number: number < 100.5,
    "sum(v | w) > 8.25": lambda number: number > 0.25,
}


@cache
def number_of(text: str) -> float:
    if text.strip("+-") in ("INF", "NaN"):
        return math.nan
    return float(saxon.run("string(number(/v))", f"<v>{text}</v>").text)


def expected() -> dict[str, list[str]]:
    return {
        document.document_id: sorted(name for name, holds in CONDITIONS.items() if holds(number_of(text)))
        for document, text in zip(DOCUMENTS, TEXTS, strict=True)
    }


def filters(form: str = "/a[{}]") -> list[tuple[str, str]]:
    return [(condition, form.format(condition)) for condition in CONDITIONS]


@pytest.mark.parametrize("matcher", ["naive", "inverted", "xpush"])
def test_every_matcher(matcher: str) -> None:
    broker = Broker.open(filters(), settings=BrokerSettings(matcher=matcher))
    assert {each.document_id: broker.match(each) for each in DOCUMENTS} == expected()


@pytest.mark.parametrize("form", ["/a[v > {}]", "/a[k = 1 and (v > {} or x)]", "/a[v * 2 > {} * 2]"])
def test_many_filters_of_one_form(form: str) -> None:
    bounds = range(-100, 200)
    broker = Broker.open([(bound, form.format(bound)) for bound in bounds])
    for document, text in zip(DOCUMENTS, TEXTS, strict=True):
        assert set(broker.match(document)) == {str(bound) for bound in bounds if number_of(text) > bound}, text


@pytest.mark.parametrize(
    "join", ["/s[k->a] JOIN{{a = b, 1 h}} /a[{}][k->b]", "/s[k->a] JOIN{{a = b WHERE x[{}], 1 h}} /a->x[k->b]"]
)
def test_joins(join: str) -> None:
    broker = Broker.open([(name, query, "xscl") for name, query in filters(join)])
    noon = datetime(2026, 5, 1, 12, tzinfo=UTC)
    broker.publish(Document("s", "<s><k>1</k></s>", timestamp=noon))
    found = {
        each.document_id: broker.publish(Document(each.document_id, each.payload, timestamp=noon)) for each in DOCUMENTS
    }
    assert {name: sorted(each.subscription_id for each in own) for name, own in found.items()} == expected()


@pytest.mark.parametrize("shards", [None, 4])
def test_sites(shards: int | None) -> None:
    network = Network([("a", "b")], shards=shards)
    network.register_many({"b": [Subscription(*each) for each in filters()]})
    found = {name: [] for name in expected()}
    for each in network.publish("a", *DOCUMENTS).notifications["b"]:
        found[each.document_id].append(each.subscription_id)
    assert {name: sorted(own) for name, own in found.items()} == expected()


def test_a_site_gets_the_exponent_on_which_a_decimal_fails() -> None:
    network = Network([("a", "b")])
    network.register("b", "s", "for $a in /a where xs:decimal($a/v) > 5 return $a/k", language="xquery")
    assert [each.kind for each in network.publish("a", Document("d", "<a><v>1e0</v></a>")).dead_letters["b"]] == [
        "dynamic_error"
    ]


def test_matching_with_sql(store: Store) -> None:
    store.register_many(filters())
    with closing(Matcher(store)) as matcher:
        found = matcher.match_batch(DOCUMENTS).ids()
    assert [sorted(each) for each in found] == list(expected().values())


@pytest.mark.parametrize("form", ["/a[{}]", "/a[not(not({})) or not(w)]"], ids=["by joins", "by libxml2"])
def test_matching_in_postgresql(postgresql_store: Store, store_database: str, form: str) -> None:
    postgresql_store.register_many(filters(form))
    install(postgresql_store)
    rows = ", ".join(f"('{each.document_id}', $${each.payload}$$)" for each in DOCUMENTS)
    sql(store_database, f"INSERT INTO document (document_id, payload) VALUES {rows}")
    assert sql(store_database, "SELECT message FROM dead_letter") == []
    found, meant = notified(postgresql_store), expected()
    differences = {
        (TEXTS[int(name)], condition) for name in meant for condition in set(found.get(name, ())) ^ set(meant[name])
    }
    # The bound depends on the document, so libxml2's own reading counts. The insert warns of that.
    assert differences <= {("1.1e2", "v != count(w) * 110"), (".11e3", "v != count(w) * 110")}


def test_the_function_of_postgresql(postgresql_store: Store, store_database: str) -> None:
    install(postgresql_store)
    extremes = ["2.4e-324", "2.5e-324", "1.7976931348623158e308", "1.7976931348623159e308", "0e999", "9" * 400]
    texts = [*TEXTS, *extremes, f"-.{'0' * 400}1e401", f"9007199254740993.{'0' * 900}1"]
    found = sql(store_database, f"SELECT xpath_number(t) FROM unnest(ARRAY{texts}) AS t")
    assert [number for (number,) in found] == [None if math.isnan(each) else each for each in map(number_of, texts)]


def test_postgresql_gives_up_on_a_sum_of_plus_signs(postgresql_store: Store, store_database: str) -> None:
    postgresql_store.register_many([("sum", "/a[sum(v) > 5]")])
    install(postgresql_store)
    sql(store_database, "INSERT INTO document (document_id, payload) VALUES ('d', '<a><v>+3</v><v>+4</v></a>')")
    ((name, message),) = sql(store_database, "SELECT subscription_id, message FROM dead_letter")
    assert (name, "plus sign" in message) == ("sum", True), message
