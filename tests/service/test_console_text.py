"""How documents are shown, and where queries are marked in them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sardonyx import Broker, Subscription
from sardonyx.inputs.encoding import as_text
from sardonyx.profiles import Profile
from sardonyx.service.console.clauses import essential
from sardonyx.service.console.conditions import Condition, conditions_of, marks, with_condition
from sardonyx.service.console.source_text import Mark, lines

CAP = Profile.load("cap")
STORM = as_text(CAP.sample("storm.xml"))


def shown(text: str, found: list[Mark]) -> set[tuple[str, str]]:
    return {(text[mark.start : mark.end], mark.kind) for mark in found}


@given(st.text(alphabet="<>/ab=\"' \n!-?[]&;é", max_size=60))
def test_every_character_of_any_text_is_shown_once(text: str) -> None:
    found, left_out = lines(text)
    assert left_out == 0
    assert "\n".join("".join(run.text for run in line.runs) for line in found) == text


@pytest.mark.parametrize("start", ["<!--", "<?", "<![CDATA[", "<!DOCTYPE["])
def test_what_does_not_end_is_read_once(start: str) -> None:
    """Searching for the end again from each start would hold up the whole service for minutes."""
    text = start * 20_000
    found, _ = lines(text)
    assert [run.text for line in found for run in line.runs] == [text]


def test_a_text_in_an_encoding_that_is_none_is_shown() -> None:
    text = "<?xml version='1.0' encoding='idna'?><é/>"
    assert as_text(text.encode()) == text


def test_a_document_on_one_line_is_shown_on_many() -> None:
    text = "<a>" + "<b x='1'>text</b><c/><d></d>" * 20 + "</a>"
    found, _ = lines(text)
    assert [line.number for line in found[:3]] == [1, None, None]
    assert ["".join(run.text for run in line.runs) for line in found[:4]] == [
        "<a>",
        "<b x='1'>text</b>",
        "<c/>",
        "<d></d>",
    ]
    assert [line.depth for line in found[:4]] == [0, 1, 1, 1]
    assert found[-1].depth == 0
    assert "".join(run.text for line in found for run in line.runs) == text


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (
            "//cap:info[cap:severity = 'Severe' and cap:urgency = 'Past']",
            {("<severity>Severe</severity>", "held"), ("<urgency>Immediate</urgency>", "failed")},
        ),
        ("/cap:alert/cap:status[. = 'Actual']", {("<status>Actual</status>", "held")}),
        ("/cap:alert/cap:status", {("<status>Actual</status>", "selected")}),
        ("//cap:info[contains(cap:event, 'hail')]", {("<event>Severe thunderstorm</event>", "failed")}),
        (
            "//cap:status = 'Test' or //cap:scope = 'Public'",
            {("<status>Actual</status>", "failed"), ("<scope>Public</scope>", "held")},
        ),
        ("count(//cap:info) > 5", set()),
    ],
)
def test_values_that_a_query_looks_at_are_marked(query: str, expected: set[tuple[str, str]]) -> None:
    draft = Subscription("draft", query, namespaces=CAP.namespaces)
    parts = Broker().explain(draft, STORM).parts
    found = shown(STORM, marks(parts, STORM, CAP.namespaces)[0])
    assert {(text, kind) for text, kind in found if "<info>" not in text} == expected


@pytest.mark.parametrize("name", Profile.names())
def test_every_condition_that_is_offered_holds(name: str) -> None:
    profile = Profile.load(name)
    for sample in profile.samples():
        text = as_text(profile.sample(sample))
        query = ""
        offered = conditions_of(text, profile.namespaces)
        assert offered
        for condition in offered:
            broker = Broker()
            broker.register("one", with_condition("", condition), namespaces=profile.namespaces)
            assert broker.match(text) == ["one"], condition
            query = with_condition(query, condition)
        broker = Broker()
        broker.register("all", query, namespaces=profile.namespaces)
        several_of_a_kind = len({condition.element for condition in offered}) < len(offered)
        assert broker.match(text) == ["all"] or several_of_a_kind


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("/a[संख्या = 'x = \"1\"]']", {'<संख्या>x = "1"]</संख्या>': "held"}),
        ("/a[b[c > -2]]", {"<c>1</c>": "held"}),
        ("/a[b[c = 1]/d = 3]", {"<d>2</d>": "failed", "<c>1</c>": "held"}),
        ("/a[starts-with(or, 'a, b')]", {"<or>a or b</or>": "failed"}),
        ("/a[b/c + 1 = 3]", {}),
    ],
)
def test_marks_do_not_depend_on_what_names_and_literals_look_like(query: str, expected: dict[str, str]) -> None:
    text = '<a><संख्या>x = "1"]</संख्या><b><c>1</c><d>2</d></b><or>a or b</or></a>'
    found = shown(text, marks(Broker().explain(Subscription("draft", query), text).parts, text, None)[0])
    assert dict(found) == expected


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("/a[or = 1 and b = 'not(x) or y']", ["/a", "or = 1", 'b = "not(x) or y"']),
        ("/a[or = 2 or b]", ["/a[or = 2 or b]", "/a", "or = 2 or b", "or = 2", "b"]),
        ("stream = 'x' or /a", ['stream = "x" or /a', 'stream = "x"', "/a"]),
    ],
)
def test_only_an_operator_keeps_a_clause_beside_its_parts(query: str, expected: list[str]) -> None:
    parts = Broker().explain(Subscription("draft", query), "<a><or>1</or></a>").parts
    assert [part.text for part in essential(parts)] == expected


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("//é[b='1']", "//é[b='1' or b = '2']"),
        ('//é[b = "2"]', '//é[b = "2"]'),
        ("//é[c and (b = '1' or d)]", "//é[c and (b = '1' or b = '2' or d)]"),
        ("//é[b = '1' and c]", "//é[(b = '1' or b = '2') and c]"),
        ("//é[c = \"b = '1'\"]", "//é[c = \"b = '1'\" and b = '2']"),
        ("//é[c = '] or [']", "//é[c = '] or [' and b = '2']"),
        ("//é[(: it's b = '1' or ] :) c]", "//é[(: it's b = '1' or ] :) c and b = '2']"),
        ("//é[not(b = '1')]", "//é[not(b = '1') and b = '2']"),
        ("//é[c[b = '1']]", "//é[c[b = '1'] and b = '2']"),
        ("//é[c/b = '1' or d]", "//é[(c/b = '1' or d) and b = '2']"),
        ("//é[2]", "//é[2][b = '2']"),
        ("//or", "//or and //é[b = '2']"),
        ("/", "(/) and //é[b = '2']"),
        ("/a[. = \"//é[b = '1']\"]", "/a[. = \"//é[b = '1']\"] and //é[b = '2']"),
        ("some $x in //a satisfies $x/c", "(some $x in //a satisfies $x/c) and //é[b = '2']"),
    ],
)
def test_a_condition_joins_the_query_and_leaves_the_rest_as_written(query: str, expected: str) -> None:
    assert with_condition(query, Condition("é", "b = '2'", 0, 0)) == expected
    Broker().register(Subscription("valid", expected, "xpath3"))
