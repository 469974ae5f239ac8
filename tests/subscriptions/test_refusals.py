"""A query that cannot mean what it says is refused where its author can answer, and stops nothing that works."""

from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest
from click.testing import CliRunner

import sardonyx
from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import MisleadingQueryError
from sardonyx.routing import Network
from sardonyx.store import Store

ALLOWING = BrokerSettings(limits={"allow_misleading_queries": True})
JOIN = "/s[k->a] JOIN{{a = b{}, 1 h}} /e[k->b][n->n]{}"
USELESS = [
    ("xpath", "/e[s = 'net' or 'dns']", 'write `s = "net" or s = "dns"`'),
    ("xpath", "/e[10 < n < 20]", "write `n > 10 and n < 20`"),
    ("xpath", "/e[k = 1][20 > n > 10]", "write `n < 20 and n > 10`"),
    ("xpath", "//e[@date > '2017-01-01']", "write `translate(@date, '-', '') > 20170101`"),
    ("xpath", "/e[not(@date > '2017-01-01')]", "is never true"),
    ("xpath", "/e[lower-case(s) = 'Net']", 'write "net"'),
    ("xpath", "//e[0]", "positions are 1, 2"),
    ("xpath", "/e[@id->a]", '"xscl"'),
    ("xpath", "/order->o[sku->a]", '"xscl"'),
    ("xpath3", "/e[@id->a]", '"xscl"'),
    ("xpath3", "/e[k = 1 and p gt 5]", "write `xs:decimal(p)`"),
    ("xpath3", "/e[string(p) + 1 > 5]", "always an error"),
    ("xquery", "for $e in /e where $e/p gt 5 return $e", "write `xs:decimal($e/p)`"),
    ("xquery", "/e/@id/text()", "an attribute has no `text()`"),
    ("xscl", JOIN.format("", "[@date > '2017-01-01']"), "compares numbers"),
    ("xscl", JOIN.format(" WHERE a != b", ""), "can never have a partner"),
]
WRONG = [
    ("xpath", "/e[active = true()]", "write `active = 'true'`"),
    ("xpath", "/e[owner != null]", "write `boolean(owner)`"),
    ("xpath", "/e[@id = 1234567890123456789]", "write `'1234567890123456789'`"),
    ("xpath", "/e[k = 1 and (s = 'net' or 'dns')]", "a condition of its own"),
    ("xpath", "/e[k = 1][10 < n < 20]", "a chain of comparisons"),
    ("xpath", "/e[k = 1 or @date > '2017-01-01']", "is never true"),
    # A doubt that comes first hides nothing.
    ("xpath", "//e[//k > 5]/f[active = true()]", "write `active = 'true'`"),
    ("xpath3", "/e[k = 1 or p gt 5]", "is never true"),
    ("xquery", "exists(/e)", "the result is a boolean"),
    ("xquery", "for $e in /e return <r>{$e/iban mod 97}</r>", "write `xs:integer($e/iban) mod 97`"),
    ("xquery", "for $e in /e return <r>{$e/@id/text()}</r>", "an attribute has no `text()`"),
    ("xscl", JOIN.format("", "[active = true()]"), "write `active = 'true'`"),
    ("xscl", "SELECT <r>{$n/@id/text()}</r> FROM " + JOIN.format("", ""), "an attribute has no `text()`"),
]


@pytest.mark.parametrize(("language", "query", "advice"), USELESS + WRONG)
def test_an_author_is_refused_and_keeps_the_former_query(language: str, query: str, advice: str) -> None:
    broker = Broker.open({"s": "/former"})
    with pytest.raises(MisleadingQueryError) as refusal:
        broker.register("s", query, language=language)
    assert advice in refusal.value.message
    assert broker.match("<former/>") == ["s"]
    with pytest.raises(MisleadingQueryError):
        sardonyx.check(query, language=language)
    with pytest.warns(UserWarning, match="subscription 's'"):
        Broker(ALLOWING).register("s", query, language=language)


@pytest.fixture(params=["broker", "store"])
def target(request: pytest.FixtureRequest) -> Iterator[Broker | Store]:
    with Store() if request.param == "store" else nullcontext(Broker()) as made:
        yield made


def test_loading_refuses_only_what_matches_always_or_never(target: Broker | Store) -> None:
    report = target.register_many([(query + language, query, language) for language, query, _ in USELESS + WRONG])
    assert {letter.subscription_id: letter.kind for letter in report.refused} == {
        query + language: "misleading_query" for language, query, _ in USELESS
    }
    assert len(target) == len(WRONG)
    assert [advice for *_, advice in WRONG if advice not in "".join(report.warnings)] == []


@pytest.mark.parametrize("query", ["//item[//price > 5]", "false()", "/e[k and false()]", "true()"])
def test_a_doubt_and_a_deliberate_constant_are_only_warnings(query: str) -> None:
    with pytest.warns(UserWarning, match="subscription 's'"):
        Broker().register("s", query)


@pytest.mark.parametrize(
    ("language", "query", "meant"),
    [
        ("xquery", "for $e in /e where $e/paid = true return $e", "`$e/paid = 'true'`"),
        ("xscl", JOIN.format("", "[paid = true()]"), "`paid = 'true'`"),
    ],
)
def test_the_spelling_suits_a_query_that_ignores_namespaces(language: str, query: str, meant: str) -> None:
    with pytest.raises(MisleadingQueryError) as refusal:
        sardonyx.check(query, language=language, ignore_namespaces=True)
    assert meant in refusal.value.message


def test_a_where_may_order_dates() -> None:
    report = Broker().register_many([("s", JOIN.format(" WHERE n > '2026-01-01'", ""), "xscl")])
    assert (report.registered, report.warnings) == (1, ())


def test_the_last_row_that_is_accepted_counts() -> None:
    broker = Broker()
    report = broker.register_many([("s", "/a"), ("s", "/a[0]"), ("t", "/a[1]"), ("s", "/a[2]")])
    assert [letter.kind for letter in report.refused] == ["misleading_query"] * 2
    assert broker.match("<a/>") == ["s", "t"]


def test_what_is_saved_loads_and_check_lists_it(tmp_path: Path) -> None:
    rows = [(str(at), query, language) for at, (language, query, _) in enumerate(USELESS + WRONG)]
    broker = Broker(ALLOWING)
    broker.register_many([("right", "/a"), *rows])
    broker.save(tmp_path / "index.sdx")
    assert len(Broker.load(tmp_path / "index.sdx")) == len(rows) + 1
    result = CliRunner().invoke(main, ["check", str(tmp_path / "index.sdx")])
    assert result.exit_code == 3
    assert result.stdout.endswith(f"1 subscription can be registered, {len(rows)} refused\n")


def test_check_refuses_what_match_still_loads(tmp_path: Path) -> None:
    (file := tmp_path / "alerts.csv").write_text("id,query\nflag,/e[active = true()]\nnever,//e[0]\n")
    result = CliRunner().invoke(main, ["check", str(file)])
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (3, "0 subscriptions can be registered, 2 refused")
    assert CliRunner().invoke(main, ["check", "--limit", "allow_misleading_queries=true", str(file)]).exit_code == 0
    result = CliRunner().invoke(main, ["match", "-s", str(file), "-"], input="<e><active>true</active></e>")
    assert "flag" in result.stdout


def test_a_stored_query_can_be_registered_again_but_not_under_another_id() -> None:
    with Store() as store:
        store.register_many([("s", "//e[0]")], judge=lambda: Broker(ALLOWING).index)
        report = store.register_many([{"id": name, "query": "//e[0]", "enabled": name == "t"} for name in "st"])
        assert (report.registered, [letter.subscription_id for letter in report.refused]) == (1, ["t"])


def test_sites_accept_what_a_neighbour_has_loaded() -> None:
    network = Network([("a", "b"), ("b", "c")], aggregate=True)
    network.register_many({"c": [Subscription("s", "/e[k = 1 and (s = 'net' or 'dns')]")]})
    assert list(network.publish("a", Document("d", "<e><k>1</k></e>")).notifications) == ["c"]
