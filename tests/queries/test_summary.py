"""What the core tells Python about the text of a query."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sardonyx import _core
from sardonyx.errors import SubscriptionError
from sardonyx.subscriptions.lookups import MARK, translate

PIECES = [
    *"()[]{}<>'\"/@$*.,:=!?|-’ \né1\0\ud800",
    *(
        "(:",
        ":)",
        "Q{",
        "<a",
        "</a>",
        "/>",
        "<!--",
        "xmlns=",
        "::",
        "->",
        " or ",
        "SELECT ",
        "sx:lookup(",
        "'l',",
        "1e",
    ),
]


@pytest.mark.parametrize(
    ("query", "language", "strings"),
    [
        ("/a[b = '\"]' or c = \"(: '\"]", "xpath", ['"]', "(: '"]),
        ("/a[(: it's (: 'no' :) :) b = 'it''s']", "xpath3", ["it's"]),
        ("/a[b<c and d = 'e' and f>1]", "xquery", ["e"]),
        ("<a b='c''{'d'}' e=\"\">it's {{'f'}} <g/><!-- {'h'} --><![CDATA[{'i'}]]>{'j'}</a>, 'k'", "xquery", [*"djk"]),
        ("for $a in /a order by $a descending return <b>it's {$a = 'c'}</b>", "xquery", ["c"]),
        ("/a[b->x'][c = 'd'] JOIN{x' = y'', 1 h} /e[f->y''][g or'h']", "xscl", ["d", "h"]),
        ("SELECT <a>it's {$x'/b[. = 'c']}</a> FROM /a->x' JOIN{1 h} /d->y WHERE x'<y or y = 'e'", "xscl", ["c", "e"]),
    ],
)
def test_string_literals(query, language, strings):
    assert [value for _, value in _core.query_summary(query, language)["strings"]] == strings


@pytest.mark.parametrize(
    ("query", "is_join"),
    [
        ("/a->x' JOIN{x' = y, 1 h} /b->y", True),
        ("/a NOT FOLLOWED (: soon :) BY {1 h} /b", True),
        ("/a QUIET{1 h}", True),
        ("/a[. = ' JOIN{'] (: NEXT{ :) and", False),
    ],
)
def test_the_operators_of_joins(query, is_join):
    assert _core.query_summary(query, "xscl")["has_join_operator"] == is_join


def test_names_and_functions():
    query = "/p:संख्या[@q:a][child::or or *:b/text()][not (Q{urn:c}d)]/e[sx:search(., 'f:g(')] (: h:i(j) :)"
    found = _core.query_summary(query, "xpath3")
    assert found["names"] == ["p:संख्या", "q:a", "child", "or", "*:b", "Q{urn:c}d", "e"]
    assert (found["functions"], found["later_functions"]) == (["not", "sx:search"], ["sx:search"])


def test_alternatives_and_steps():
    assert _core.query_summary("a[b | c]|d[. = ' | ']\n| e")["alternatives"] == ["a[b | c]", "d[. = ' | ']", "e"]
    steps = {"/p:संख्या/*/c": 3, "/a": 1, "/a//b": 0, "/a/b[1]": 0, "/a/@b": 0, "a/b": 0, "/a/..": 0}
    assert {path: _core.query_summary(path)["child_steps"] for path in steps} == steps


@pytest.mark.parametrize(
    ("query", "is_literal", "is_constant"),
    [("'it''s'", True, True), ("true (: a :) ()", True, True), ("not(1 > .5) or 'a'", False, True),
     ("'a' or b", False, False), ("'a' or or", False, False), ("", False, False)],
)  # fmt: skip
def test_constants(query, is_literal, is_constant):
    found = _core.query_summary(query)
    assert (found["is_literal"], found["is_constant"]) == (is_literal, is_constant)


@given(st.lists(st.sampled_from(PIECES), max_size=25).map("".join))
def test_any_text_can_be_read(text):
    for language in ("xpath", "xquery", "xscl"):
        _core.query_summary(text, language)
    _core.clause_outline(text)
    assert "b = '1'" in _core.with_condition(text, "a", "b = '1'")
    try:
        translate(f"sx:lookup('l', {text})")
    except SubscriptionError as error:
        assert error.kind != "internal"  # noqa: PT017  a text may also be valid


@pytest.mark.parametrize("piece", ["(", "[a", "<a>", "<a b='{", "Q{", "'", "(:", ")", "a or "])
def test_a_long_text_needs_neither_recursion_nor_much_time(piece):
    text = piece * 50_000
    assert not _core.query_summary(text, "xquery")["functions"]
    assert _core.with_condition(text, "a", "b = 1").endswith("[b = 1]")
    assert not _core.is_added_for_lookups(text, MARK)
