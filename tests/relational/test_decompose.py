"""The tables of `_core.decompose`, row by row."""

from typing import Any

import pyarrow as pa
import pytest

from tests.support.drivers import engine
from tests.support.oracles.decomposed import tables


def _leaves(query: str, **fields: Any) -> list[tuple[Any, ...]]:
    found = tables(engine.table([{"subscription_id": "s", "query": query, **fields}]))
    assert found["errors"] == []
    return [tuple(leaf.values()) for leaf in found["leaves"]]


def test_a_tree_pattern() -> None:
    """Leaves say where they hang together, branches how these nest."""
    query = "/feed[@lang = 'en']//entry[price > 5][.//tag]/title"
    found = tables(engine.table([{"subscription_id": "s", "query": query}]))
    assert found["conjunctions"] == [{"row": 0, "conjunction": 0, "exact": True}]
    assert [tuple(leaf.values()) for leaf in found["leaves"]] == [
        (0, 1, "/feed/@lang", [1], "=", "en", None),
        (0, 2, "/feed//entry/price", [1, 2], ">", None, 5.0),
        (0, 2, "/feed//entry//tag", [1, 2], "exists", None, None),
        (0, 2, "/feed//entry/title", [1, 2], "exists", None, None),
    ]
    assert found["branches"] == [
        {"conjunction": 0, "branch": 1, "parent": 0, "depth": 1},
        {"conjunction": 0, "branch": 2, "parent": 1, "depth": 2},
    ]


def test_names() -> None:
    """Clark notation, with a star where namespaces are ignored."""
    namespaces = {"p": "urn:p"}
    assert [leaf[2] for leaf in _leaves("/p:a/p:*//b/@p:k", namespaces=namespaces)] == [
        "/{urn:p}a/{urn:p}*//b/@{urn:p}k"
    ]
    assert [leaf[2] for leaf in _leaves("//a/*/text()", ignore_namespaces=True)] == ["//{*}a/*/text()"]


@pytest.mark.parametrize(
    ("query", "exact", "leaves"),
    [
        ("/a[b = 1 or c != 'x']", [True, True], [("/a/b", "=", None, 1.0), ("/a/c", "!=", "x", None)]),
        ("/a[contains(b, 'x')]", [False], [("/a/b", "contains", "x", None)]),
        ("/a[starts-with(., 'x')]", [True], [("/a", "starts-with", "x", None)]),
        ("/a[normalize-space(b) = 'x']", [False], [("/a/b", "exists", None, None)]),
        ("/a/b[2]", [False], [("/a/b", "exists", None, None)]),
        ("/a/b/../c", [False], [("/a/b", "exists", None, None)]),
        ("/a[not(b)]", [False], [("/a", "exists", None, None)]),
        ("not(/a)", [False], []),
        ("/", [True], []),
    ],
)
def test_what_is_exact(query: str, exact: list[bool], leaves: list[tuple[Any, ...]]) -> None:
    """What cannot be said is left out and makes a conjunction inexact."""
    found = tables(engine.table([{"subscription_id": "s", "query": query}]))
    assert [conjunction["exact"] for conjunction in found["conjunctions"]] == exact
    columns = ("path", "operator", "text", "number")
    assert [tuple(leaf[column] for column in columns) for leaf in found["leaves"]] == leaves


def test_transformations_and_joins() -> None:
    """Of a transformation its conditions on the document; of a join one conjunction for each block."""
    queries = {
        "xquery": "for $b in /bib/book where $b/price > 5 return $b/title",
        "xscl": "//blog[@lang = 'en']->b[.//author->a] FOLLOWED BY{a = c, 1 d} //post->p[./author->c]",
    }
    columns = {"id": ["t", "j"], "query": list(queries.values()), "language": list(queries)}
    found = tables(pa.table(columns))
    assert found["errors"] == []
    assert not any(conjunction["exact"] for conjunction in found["conjunctions"])
    rows = {conjunction["conjunction"]: conjunction["row"] for conjunction in found["conjunctions"]}
    paths = [(rows[leaf["conjunction"]], leaf["path"], leaf["operator"]) for leaf in found["leaves"]]
    assert (0, "/bib/book/price", ">") in paths
    assert [path for path in paths if path[0] == 1] == [
        (1, "//blog/@lang", "="),
        (1, "//blog//author", "exists"),
        (1, "//post/author", "exists"),
    ]


def test_refused() -> None:
    """With the place of the fault, as registration reports it."""
    [error] = tables(engine.table([{"subscription_id": "s", "query": "/a["}]))["errors"]
    assert (error["row"], error["kind"], error["line"], error["column"]) == (0, "query_syntax", 1, 4)
