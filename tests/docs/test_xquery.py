"""The tables of docs/reference/xquery.md say what queries give."""

import re
from collections.abc import Iterator

import pytest

from sardonyx import Broker, BrokerSettings, _core
from sardonyx.errors import DynamicError, SubscriptionError
from tests.releases import manual as released
from tests.support import manual

PAGE = "reference/xquery.md"
TABLES = ("Values of nodes", "Numbers", "Constructed content", "Namespaces")
TABLES += ("Groups, variables and names", "Copies without some parts")


def section(heading: str) -> str:
    return manual.read(PAGE, heading)


def rows(text: str, *columns: str) -> Iterator[list[str]]:
    """Cells of a page's tables, from those columns whose heads are given."""
    places: list[int] | None = None
    for line in text.splitlines():
        if not line.startswith("|"):
            places = None
        elif not line.startswith("|---"):
            cells = [cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
            if places is None:
                places = [cells.index(name) for name in columns]
            else:
                yield [cells[place] for place in places]


def examples() -> Iterator[tuple[str, str, str]]:
    """Documents, queries and what they give, on today's page and that of the last release."""
    ordinary = '<a k="1"><b>1</b><b>07</b><c>x</c><e/></a>'
    assert ordinary in section("Values of nodes")
    prefixed = '<q:a xmlns:q="urn:q"><b/></q:a>'
    assert prefixed in section("Namespaces")
    for heading in TABLES:
        document = prefixed if heading == "Namespaces" else ordinary
        tables = f"{section(heading)}\n{released.read(PAGE, heading)}"
        for example, gives in dict.fromkeys(map(tuple, rows(tables, "example", "gives"))):
            queries = example.strip("`").split("`, `")
            yield document, ", ".join(f"({query})" for query in queries) if queries[1:] else queries[0], gives


CONDITIONS = {"//b = 7", "//e = 7", "//b[2] < //b[1]", "/a/@k = true()", "//b[1] eq 1", "not(//e)", '//b != "1"'}
"""The examples for which the page asks for the setting."""


def test_tables_of_xquery_are_found() -> None:
    assert len(list(examples())) > 35


@pytest.mark.parametrize(("document", "query", "said"), list(examples()))
def test_what_queries_give(document: str, query: str, said: str) -> None:
    broker = Broker(BrokerSettings(limits={"allow_misleading_queries": query in CONDITIONS}))
    broker.register("q", query, language="xquery", notify_empty=True)
    error = re.fullmatch(r"error `(\w+)`", said)
    if error is None:
        assert _core.evaluate_xquery(query, document) == said.strip("`")
        assert broker.transform(document) == {"q": said.strip("`")}
        return
    with pytest.raises(DynamicError, match=f"^{error[1]}: "):
        _core.evaluate_xquery(query, document)
    with pytest.raises(DynamicError, match=error[1]):
        broker.transform(document)


REFUSED = [
    *rows(section("Registration errors"), "kind of error", "example"),
    *(["`unsupported`", example] for (example,) in rows(section("What is not available"), "example")),
]


@pytest.mark.parametrize(("kind", "query"), [(kind.strip("`"), query.strip("`")) for kind, query in REFUSED])
def test_refusals(kind: str, query: str) -> None:
    with pytest.raises(SubscriptionError) as caught:
        Broker().register("q", query.replace("9…9", "9" * 1000), language="xquery")
    assert caught.value.kind == kind


SIGNATURES = """
true() false() not(x) boolean(x) string(x?) concat(x, y, ...) string-join(x, separator?) substring(x, start, length?)
substring-before(x, y) substring-after(x, y) contains(x, y) starts-with(x, y) ends-with(x, y) string-length(x?)
normalize-space(x?) lower-case(x) upper-case(x) translate(x, from, to) compare(x, y) number(x?) abs(x) ceiling(x)
floor(x) round(x, precision?) sum(x, zero?) avg(x) min(x) max(x) count(x) empty(x) exists(x) distinct-values(x)
index-of(x, y) reverse(x) subsequence(x, start, length?) unordered(x) zero-or-one(x) one-or-more(x) exactly-one(x)
data(x?) name(x?) local-name(x?) namespace-uri(x?) root(x?) position() last() xs:string(x) xs:boolean(x) xs:integer(x)
xs:decimal(x) xs:double(x)
"""


def test_functions_take_the_arguments_of_their_signatures() -> None:
    calls = re.findall(r"([\w:-]+)\(([^)]*)\)", SIGNATURES)
    assert len(calls) == 51
    for name, parameters in calls:
        given = [one for one in parameters.split(", ") if one and one != "..."]
        least = sum(not one.endswith("?") for one in given)
        for count in range(least, len(given) + 1):
            _register(f"count(//a/{name}({', '.join(['.'] * count)}))")
        for wrong in [least - 1, *([] if parameters.endswith("...") else [len(given) + 1])]:
            query = f"{name}({', '.join(['1'] * wrong)})"
            if wrong >= 0:
                with pytest.raises(SubscriptionError) as caught:
                    _register(query)
                is_collation = wrong > least and "collation" in caught.value.message
                assert caught.value.kind == ("unsupported" if is_collation else "wrong_arguments")


def _register(query: str) -> None:
    Broker().register("q", query, language="xquery")
