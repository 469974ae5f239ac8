"""The tables of docs/reference/xquery.md say what queries give."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from sardonyx import Broker, _core
from sardonyx.errors import DynamicError, SubscriptionError
from tests.releases.pages import frozen, versions
from tests.support import manual

DOCS = Path(__file__).parents[2] / "docs" / "reference"
RECENT = ("Groups, variables and names", "Copies without some parts")  # the pages of the releases lack these sections


def section(heading: str, page: Path = DOCS / "xquery.md") -> str:
    return manual.section(page.read_text(), heading)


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
    """Documents, queries and what they give, on today's page and those of the releases."""
    ordinary = '<a k="1"><b>1</b><b>07</b><c>x</c><e/></a>'
    assert ordinary in section("Values of nodes")
    prefixed = '<q:a xmlns:q="urn:q"><b/></q:a>'
    assert prefixed in section("Namespaces")
    for heading in ("Values of nodes", "Numbers", "Constructed content", "Namespaces", *RECENT):
        document = prefixed if heading == "Namespaces" else ordinary
        pages = [DOCS / "xquery.md"] if heading in RECENT else versions("xquery.md")
        tables = "\n\n".join(section(heading, page) for page in pages)
        for example, gives in dict.fromkeys(map(tuple, rows(tables, "example", "gives"))):
            queries = example.strip("`").split("`, `")
            yield document, ", ".join(f"({query})" for query in queries) if queries[1:] else queries[0], gives


def test_tables_of_xquery_are_found() -> None:
    assert len(list(examples())) > 45


@pytest.mark.parametrize(("document", "query", "said"), list(examples()))
def test_what_queries_give(document: str, query: str, said: str) -> None:
    broker = Broker()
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


WIDENED = {"data()", "string-join(1)", "round(1, 1)"}
"""Calls that XPath 3.1 has added to the functions of the release."""


def test_functions_take_the_arguments_that_the_release_says() -> None:
    calls = re.findall(r"`([\w:-]+)\(([^)]*)\)`", section("Functions", frozen("f61aa92", "xquery.md")))
    assert len(calls) == 51
    for name, parameters in calls:
        given = [one for one in parameters.split(", ") if one and one != "..."]
        least = sum(not one.endswith("?") for one in given)
        for count in range(least, len(given) + 1):
            _register(f"count(//a/{name}({', '.join(['.'] * count)}))")
        for wrong in [least - 1, *([] if parameters.endswith("...") else [len(given) + 1])]:
            query = f"{name}({', '.join(['1'] * wrong)})"
            if query in WIDENED:
                _register(query)
            elif wrong >= 0:
                with pytest.raises(SubscriptionError) as caught:
                    _register(query)
                is_collation = wrong > least and "collation" in caught.value.message
                assert caught.value.kind == ("unsupported" if is_collation else "wrong_arguments")


def _register(query: str) -> None:
    Broker().register("q", query, language="xquery")
