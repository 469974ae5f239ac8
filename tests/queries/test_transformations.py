"""Transformations in Python: registered, answered, published, saved and explained."""

from pathlib import Path
from typing import Any, get_args

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Explanation, Limits, Subscription
from sardonyx import _core as core
from sardonyx.errors import (
    CostLimitError,
    DynamicError,
    NotWellFormedError,
    QuerySyntaxError,
    QueryTypeError,
    SettingsError,
    UnboundPrefixError,
    UnsupportedError,
)
from sardonyx.reports import MATCHES_SCHEMA
from sardonyx.settings import StrategyName

SHOP = "<shop><item><name>pen</name><price>5</price></item><item><name>ink</name><price>50</price></item></shop>"
CHEAP = "<cheap>{for $i in /shop/item where $i/price < 10 return $i/name}</cheap>"


@pytest.fixture
def broker() -> Broker:
    made = Broker()
    made.register("cheap", CHEAP, language="xquery")
    made.register("dear", "//price[. > 10]")
    return made


def test_results_stand_beside_matches(broker: Broker) -> None:
    assert broker.match(SHOP) == ["cheap", "dear"]
    assert broker.transform(SHOP) == {"cheap": "<cheap><name>pen</name></cheap>"}
    assert broker.match("<shop/>") == []
    assert broker.transform("<shop/>") == {}
    found = broker.match(SHOP, nodes=True)
    assert [(result.subscription_id, len(result.nodes)) for result in found] == [("cheap", 0), ("dear", 1)]


@pytest.mark.parametrize("threads", [1, 3])
def test_batches_have_results(broker: Broker, threads: int) -> None:
    report = broker.match_batch([SHOP, "<shop/>", "<shop>", SHOP.encode()], threads=threads)
    assert report.matches.schema == MATCHES_SCHEMA
    assert report.ids() == [["cheap", "dear"], [], [], ["cheap", "dear"]]
    one = {"cheap": "<cheap><name>pen</name></cheap>"}
    assert report.results() == [one, {}, {}, one]
    rows = report.matches.to_pylist()
    assert [row["result"] for row in rows if row["subscription_id"] == "dear"] == [None, None]
    assert report.errors["document"].to_pylist() == [2]


def test_batches_without_transformations_have_no_results() -> None:
    broker = Broker()
    broker.register("a", "/a")
    report = broker.match_batch([b"<a/>", "<a/>", b"<b/>"])
    assert report.matches.schema == MATCHES_SCHEMA
    assert report.matches["result"].null_count == report.matches.num_rows == 2
    assert report.results() == [{}, {}, {}]
    assert broker.match_batch([]).results() == []


def test_publishing_hands_results_over(broker: Broker) -> None:
    report = broker.publish_many([Document("m1", SHOP), Document("m2", b"<shop/>")])
    assert [(n.document_id, n.subscription_id, n.result) for n in report] == [
        ("m1", "cheap", "<cheap><name>pen</name></cheap>"),
        ("m1", "dear", None),
    ]


def test_who_is_told_of_empty_results() -> None:
    broker = Broker()
    query = "for $n in //name return $n"
    broker.register("some", query, language="xquery")
    broker.register(Subscription("always", query, "xquery", notify_empty=True))
    broker.register("constant", "<seen/>", language="xquery")
    assert broker.transform("<a/>") == {"always": "", "constant": "<seen/>"}
    assert broker.transform("<name/>") == {"always": "<name/>", "constant": "<seen/>", "some": "<name/>"}


@pytest.mark.parametrize("strategy", get_args(StrategyName))
@pytest.mark.parametrize(
    ("query", "nothing", "always"),
    [
        ("<w>{//z}</w>", None, "<w/>"),
        ("element w { //z }", None, "<w/>"),
        ("<w>{(//z)[1]}</w>", None, "<w/>"),
        ("<w>{//z | //y}</w>", None, "<w/>"),
        ("for $z in //z return <r/>, <t/>", None, "<t/>"),
        ("//z, <t/>", None, "<t/>"),
        ("<w><v>{for $z in //z return $z}</v>{count(//z)}</w>", None, "<w><v/>0</w>"),
        ("let $n := count(//z) where $n > 1 return $n", None, ""),
        ("reverse(//z)", None, ""),
        ("<w>{reverse(//z)}</w>", "<w/>", "<w/>"),
        ("<w n='{//z}'/>", '<w n=""/>', '<w n=""/>'),
        ("string(//z)", "", ""),
        ("<a/>, <b/>", "<a/><b/>", "<a/><b/>"),
    ],
)
def test_who_is_told_depends_on_the_query_alone(
    strategy: StrategyName, query: str, nothing: str | None, always: str
) -> None:
    """What a query gives on a document that has nothing for it, without and with `notify_empty`."""
    broker = Broker(BrokerSettings(strategy=strategy))
    broker.register("quiet", query, language="xquery")
    assert broker.transform("<a/>") == ({} if nothing is None else {"quiet": nothing})
    broker.register("told", query, language="xquery", notify_empty=True)
    assert broker.transform("<a/>") == ({} if nothing is None else {"quiet": nothing}) | {"told": always}


@pytest.mark.parametrize("strategy", get_args(StrategyName))
@pytest.mark.parametrize(
    ("query", "fails"),
    [
        ("for $c in /c where $c/a != 1 and $c/b = '2' return $c", False),
        ("for $c in /c where $c/a != 1 and $c/b = '1' return $c", True),
        ("for $c in /c[a != 1] where $c/b = '2' return $c", False),
        ("for $c in /c[a != 1], $d in $c/d return $d", False),
        ("for $c in /c where $c/a = 1 or $c/b = 1 return $c", False),
        ("for $c in /c where not($c/* = 1) return $c", False),
        ("for $c in /c let $n := $c/a + 1 where $c/b = 1 return $c", False),
        ("for $c in /c let $n := $c/a + 1 where $n > 1 return $c", True),
        ("/c[a != 1]/d", True),
        ("<w n='{/c/a + 1}'>{/c/d}</w>", True),
        ("//d, sum(/c/a)", True),
    ],
)
@pytest.mark.parametrize("told", [False, True])
def test_what_fails_depends_on_the_query_alone(strategy: StrategyName, query: str, fails: bool, told: bool) -> None:
    broker = Broker(BrokerSettings(strategy=strategy))
    broker.register("t", query, language="xquery", notify_empty=told)
    kinds = broker.match_batch(["<c><a>x</a><b>1</b></c>"]).errors["kind"].to_pylist()
    assert kinds == (["dynamic_error"] if fails else [])


def test_ways_to_register_notify_empty() -> None:
    rows = [{"id": "x", "query": "//n", "language": "xquery", "notify_empty": True}]
    for given in (rows, pa.Table.from_pylist(rows), [("x", "//n", "xquery", None, None, False, True)]):
        broker = Broker()
        assert broker.register_many(given).refused == ()
        assert broker.transform("<a/>") == {"x": ""}


def test_streams_and_namespaces() -> None:
    broker = Broker()
    broker.register("n", "<r>{/p:a/p:b}</r>", language="xquery", namespaces={"p": "urn:p"}, stream="news")
    text = "<a xmlns='urn:p'><b/></a>"
    assert broker.transform(text) == {}
    assert broker.transform(Document("d", text, stream="sport")) == {}
    assert broker.transform(Document("d", text, stream="news")) == {"n": '<r><b xmlns="urn:p"/></r>'}


def test_an_id_is_one_subscription_whatever_its_language(broker: Broker) -> None:
    broker.register("cheap", "/shop")
    assert (len(broker), broker.transform(SHOP), broker.match(SHOP)) == (2, {}, ["cheap", "dear"])
    broker.register("dear", CHEAP, language="xquery")
    assert (len(broker), list(broker.transform(SHOP))) == (2, ["dear"])
    assert broker.unregister(["dear", "nobody"]) == ["nobody"]
    assert (list(broker), "dear" in broker) == (["cheap"], False)


@pytest.mark.parametrize(
    ("query", "error"),
    [
        ("for $a in", QuerySyntaxError),
        ("", QuerySyntaxError),
        ("<a>{1}</b>", QuerySyntaxError),
        ("/p:a", UnboundPrefixError),
        ("$nothing", QueryTypeError),
        ("frobnicate(/a)", QueryTypeError),
        ("declare function local:f() { 1 }; local:f()", UnsupportedError),
    ],
)
def test_refusals_say_where(query: str, error: type[Exception]) -> None:
    with pytest.raises(error) as caught:
        Broker().register("t", query, language="xquery")
    assert caught.value.subscription_id == "t"  # type: ignore[attr-defined]
    assert caught.value.line == 1  # type: ignore[attr-defined]


def test_a_failing_transformation_spoils_no_other(broker: Broker) -> None:
    broker.register("sum", "for $n in //name return $n + 1", language="xquery")
    with pytest.raises(DynamicError, match="FORG0001"):
        broker.transform(SHOP)
    with pytest.raises(DynamicError, match="sum"):
        broker.match(SHOP)
    report = broker.publish_many([Document("m1", SHOP)])
    assert [n.subscription_id for n in report] == ["cheap", "dear"]
    (letter,) = report.dead_letters
    assert (letter.document_id, letter.subscription_id, letter.kind) == ("m1", "sum", "dynamic_error")
    assert letter.message.startswith("FORG0001: ")


def test_bad_documents_are_named(broker: Broker) -> None:
    with pytest.raises(NotWellFormedError) as caught:
        broker.transform(Document("d", b"<a>"))
    assert caught.value.document_id == "d"


def test_the_cost_is_bounded() -> None:
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=1000)))
    broker.register("square", "for $a in //a, $b in //a where $a/@k = $b/@k return 1", language="xquery")
    document = "<r>" + "<a k='1'/>" * 200 + "</r>"
    with pytest.raises(CostLimitError):
        broker.transform(document)
    assert broker.match_batch([document]).errors["kind"].to_pylist() == ["cost_limit"]


@pytest.mark.parametrize("strategy", get_args(StrategyName))
def test_strategies_change_no_answer(strategy: StrategyName, tmp_path: Path) -> None:
    settings = BrokerSettings(strategy=strategy)
    broker = Broker(settings)
    queries = [
        CHEAP,
        "for $i in //item where $i/name = 'ink' order by $i/price return <i n='{$i/name}'>{$i/price/text()}</i>",
        "<n>{count(//item)}</n>",
        "for $i in //item let $p := $i/price where $p > 10 and $i/name return ($i/name, sum($p))",
    ]
    broker.register_many([(str(number), query, "xquery") for number, query in enumerate(queries)])
    expected = {str(number): core.evaluate_xquery(query, SHOP) for number, query in enumerate(queries)}
    assert broker.transform(SHOP) == expected
    broker.save(tmp_path / "t.sdx")
    loaded = Broker.load(tmp_path / "t.sdx", settings)
    assert loaded.transform(SHOP) == expected
    assert loaded.stats()["transformations"] == len(queries)


def test_unknown_strategies_are_refused() -> None:
    with pytest.raises(SettingsError, match="it must be 'naive', 'F', 'FW', 'FWR' or 'shared'"):
        BrokerSettings(strategy="everything")  # type: ignore[arg-type]


SAID: dict[str, Any] = {
    "query": CHEAP,
    "strategy": "shared",
    "triggers": ["/shop/item", "/shop/item/price"],
    "plan": [
        {"operator": "construct", "detail": "<cheap>", "depth": 0, "shared_with": 0, "why": ""},
        {"operator": "for", "detail": "/shop/item", "depth": 1, "shared_with": 3, "why": "in document order"},
        {"operator": "where", "detail": "price < 10", "depth": 2, "shared_with": 1, "why": ""},
    ],
    "result": "<cheap>\n<name>pen\u009b</name>\n</cheap>",
    "matched": True,
    "error": None,
}


def explained(stream: str | None = None, **changes: Any) -> Explanation:
    subscription = Subscription("cheap", CHEAP, "xquery", stream=stream)
    return Explanation.of_transformation(subscription, None, {**SAID, **changes})


def test_plans_are_shown() -> None:
    explanation = explained()
    assert [part.depth for part in explanation.parts] == [0, 1, 2]
    text = str(explanation)
    for part in (
        "subscription cheap  matches",
        CHEAP,
        "for /shop/item  shared with 3 other plans  in document order",
        "where price < 10  shared with 1 other plan",
        "found by /shop/item or /shop/item/price",
        "<name>pen\\x9b</name>\n</cheap>",
    ):
        assert part in text
    assert text.index("construct") < text.index("for /shop") < text.index("where price")


def test_plans_without_result_are_shown() -> None:
    nothing = str(explained("news", result=None, matched=False, triggers=[]))
    assert "subscription cheap  does not match" in nothing
    assert "✗ stream news  the document has no stream" in nothing
    assert "found by nothing: it is evaluated on every document" in nothing
    failed = str(explained(result=None, matched=False, error="FORG0001: x"))
    assert "subscription cheap  fails" in failed
    assert "error FORG0001: x" in failed
    assert "... and 3,000 characters more" in str(explained(result="y" * 5000))


@pytest.mark.parametrize(
    ("strategy", "shared", "from_each"),
    [
        ("F", {"for"}, 3),
        ("FW", {"for"}, 1),
        ("FWR", {"for"}, 0),
        ("shared", {"for", "semi-join", "outer-join-select"}, 0),
    ],
)
def test_explain_shows_the_plan_of_the_strategy(strategy: str, shared: set[str], from_each: int) -> None:
    broker = Broker(BrokerSettings(strategy=strategy))
    query = "for $i in /shop/item where $i/price = {} and $i/price > 3 return <n>{{$i/name}}</n>"
    broker.register_many([(str(number), query.format(number), "xquery") for number in range(5)])
    explanation = broker.explain("4", SHOP)
    wanted, failing = explanation.found_by
    assert wanted == "/shop/item[price = 4][price > 3]"
    assert failing == "/shop/item[price[not(number(.) = number(.))]]"
    assert {part.text.split()[0]: part.shared_with for part in explanation.parts if part.shared_with} == dict.fromkeys(
        shared, 4
    )
    assert sum("from each binding" in part.reason for part in explanation.parts) == from_each


def test_explain_shows_that_naive_has_no_plan() -> None:
    broker = Broker(BrokerSettings(strategy="naive"))
    broker.register("q", "for $i in //item return $i/name", language="xquery")
    explanation = broker.explain("q", SHOP)
    assert [part.text for part in explanation.parts] == ["evaluate the query as it is"]
    assert explanation.found_by == ()


def test_explain(broker: Broker) -> None:
    explanation = broker.explain("cheap", Document("d", SHOP))
    assert (explanation.matched, explanation.language, explanation.error) == (True, "xquery", None)
    assert explanation.result == "<cheap><name>pen</name></cheap>"
    assert explanation.parts
    nothing = broker.explain("cheap", "<shop/>")
    assert (nothing.matched, "does not match" in str(nothing)) == (False, True)
    with pytest.raises(NotWellFormedError):
        broker.explain("cheap", "<a>")


@pytest.mark.parametrize("strategy", ["naive", "F", "FW", "FWR", "shared"])
@pytest.mark.parametrize("condition", ["$v/p + 1 = 2", "sum($v/p) = 3", "string-length($v/p) = 2", "$v/p eq 'x'"])
def test_a_condition_fails_whatever_the_result_depends_on(strategy: str, condition: str) -> None:
    broker = Broker(BrokerSettings(strategy=strategy))
    query = f"for $v in /a where {condition} return if ($v/d) then <x/> else ()"
    broker.register("q", query, language="xquery")
    (error,) = broker.match_batch(["<a><p>x</p><p>x</p></a>"]).errors["kind"].to_pylist()
    assert error == "dynamic_error"


STRING_RESULTS = [
    "<r n='a{string($o/x)}b'>{string($o/@k)}</r>",
    (
        "<r>{string($o/x)}{string($o/y)}-{string($o/x), string($o/none), string($o), "
        "$o/none, string($o/y), $o/y, string($o/x)}</r>"
    ),
    "string($o/x)",
    "(string($o/none), <e/>, string($o/y))",
    "<r>{string($o/none), $o/@k}</r>",
    "<r>{string($o/x), $o/@k}</r>",
    "<r>{string($o/x), 1, string(/a/o[1]/y), for $y in $o/y return string($y/text()[1])}</r>",
    "<r>{string($o/x[xs:int(.) > 1])}</r>",
]


@pytest.mark.parametrize("strategy", ["F", "shared"])
def test_string_of_a_path_gives_the_results_and_errors_of_the_evaluator(strategy: str) -> None:
    queries = [f"for $o in /a/o where $o/@k = 'k' return {result}" for result in STRING_RESULTS]
    queries += ["<r>{string(/a/o/x)}</r>", "<r>{string(/a/o/x), /a/o/y}</r>", "string(/a/none)"]
    payloads = [
        "<a><o k='k'><x>2</x><y>&lt;<i>b</i>c</y></o><o k='k'><y/></o><o><x>1</x><x>no</x></o></a>",
        "<a><o k='k'><x>3</x></o></a>",
        "<a><o k='k'><x>3</x><x>4</x><y/></o></a>",
    ]

    def outcome(strategy: str) -> tuple[Any, Any]:
        broker = Broker(BrokerSettings(strategy=strategy))
        assert not broker.register_many((str(n), query, "xquery") for n, query in enumerate(queries)).refused
        report = broker.match_batch(payloads)
        return report.results(), report.errors.to_pylist()

    results, errors = outcome(strategy)
    assert (results, errors) == outcome("naive")
    assert results[0]["2"] == "2 "
    assert sum("XPTY0004" in error["message"] for error in errors) > 5
