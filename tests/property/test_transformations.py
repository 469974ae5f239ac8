"""Transformations against Saxon on random documents and queries, and all strategies against the exact evaluator."""

import io
import re
from collections import Counter
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from lxml import etree

from sardonyx import _core, errors
from sardonyx.inputs.element_graph import read_schema
from tests.property.profiles import PROFILE, SEED, few_or
from tests.support.drivers import engine
from tests.support.drivers.engine import STRATEGIES
from tests.support.generators.pick import RandomPick
from tests.support.generators.xquery import Query
from tests.support.generators.xquery_groups import Group, groups
from tests.support.oracles import saxon

ROUNDS = max(2, PROFILE.populations // 10)
PAIRS = few_or(1_000, 5_000)
QUERIES = few_or(8, 32)  # per group and kind
POPULATION = 25
EMPTY = re.compile(r"\s*(?:<[^<>]*/>)?\s*")
FUNCTIONS = re.compile(r'^\s+\w+ = "([^":]+)", [0-9]+ ?\.\.=', re.MULTILINE)
LIBRARY = Path(__file__).parents[2] / "rust" / "query" / "src" / "library" / "function.rs"

# What is wrong with the news of the YFilter suite: no element or attribute is missing or in the wrong place.
VALUES = {"DTD_ATTRIBUTE_VALUE", "DTD_ATTRIBUTE_DEFAULT", "DTD_ID_REDEFINED", "DTD_UNKNOWN_ENTITY"}

# Everything else that the generators have to reach, as it is written.
FORMS = (
    "for $", " at $", "let $", "where ", "order by", "stable order by", " descending", " empty greatest", "some $",
    "every $", "if (", " or ", " and ", " = ", " != ", " <= ", " eq ", " ne ", " lt ", " le ", " gt ", " ge ",
    " is ", " << ", " >> ", " + ", " - ", " * ", " div ", " idiv ", " mod ", " to ", "|", " union ", " intersect ",
    " except ", "child::", "descendant::", "descendant-or-self::", "self::", "parent::", "ancestor::",
    "ancestor-or-self::", "following::", "following-sibling::", "preceding::", "preceding-sibling::", "attribute::",
    "node()", "text()", "comment()", "processing-instruction()", "processing-instruction(go)", "element()", "*:",
    "p:*", "$doc", 'doc("', "element e {", "attribute c {", "text {", "<!--", "<?go", "xmlns:z=", "(: ",
    " ! ", " || ", " => ", " cast as ", " castable as ", " instance of ", " treat as ", "Q{", "xs:boolean(",
    "xs:decimal(", "xs:double(", "xs:integer(", "xs:string(", "xs:int(", "group by", "switch (", "element { ",
    "attribute { ", "declare variable",
)  # fmt: skip


@cache
def _groups() -> tuple[Group, ...]:
    return tuple(groups(SEED, ROUNDS))


def _drawn(group: Group, kind: str, at: int, count: int = QUERIES) -> list[Query]:
    make = group.brokering if kind == "brokering" else group.wide
    return [make((SEED + at) * 10_000 + number) for number in range(count)]


def _share(found: Counter[str], key: str) -> float:
    return found[key] / found["pairs"]


@pytest.mark.parametrize("kind", ["brokering", "wide"])
def test_material(kind: str) -> None:
    """Random queries mostly give a result and seldom an error, and only where they say that they may."""
    found: Counter[str] = Counter()
    unexpected = []
    for at, group in enumerate(_groups()[:8]):
        for query in _drawn(group, kind, at, 32):
            compiled, answers = saxon.Query(query.text, group.vocabulary.namespaces), []
            for payload in group.payloads:
                outcome = compiled.run(payload)
                found["pairs"] += 1
                found["errors"] += outcome.error is not None
                if outcome.error is not None and not query.may_fail:
                    unexpected.append((query.text, outcome))
                answers.append(outcome.text or "")
            found["queries"] += 1
            found["filled"] += any(not EMPTY.fullmatch(answer) for answer in answers)
    assert unexpected == []
    assert _share(found, "errors") < 0.1
    assert found["filled"] / found["queries"] >= 0.6
    assert [_drawn(group, kind, 1, 5) for group in _groups()[:3]] == [
        _drawn(group, kind, 1, 5) for group in groups(SEED, 1) if group.name != "nitf"
    ], "a seed decides everything"


def test_documents_are_valid() -> None:
    """The elements of a group with a DTD are as it says, so that plans may rely on its claims."""
    for group in _groups():
        if group.dtd is None:
            continue
        dtd = etree.DTD(io.StringIO(group.dtd))
        for payload in group.payloads:
            dtd.validate(etree.fromstring(payload))
            assert {error.type_name for error in dtd.error_log} <= (VALUES if group.name == "nitf" else set())


def test_material_is_complete() -> None:
    """The generators write every standard function of the language and every other form, so none goes untested."""
    kinds = [group for group in groups(0, 2) if group.name != "nitf"]
    written = "\n".join(group.wide(at * 1_000 + number).text for at, group in enumerate(kinds) for number in range(200))
    functions = FUNCTIONS.findall(LIBRARY.read_text(encoding="utf-8"))
    assert len(functions) > 90
    calls = [f"{name}(" for name in functions]
    assert [form for form in (*calls, *FORMS) if form not in written] == []
    assert re.search(r"[(, ]-(?:count|number|string-length|sum)\(", written), "unary minus"


@pytest.mark.parametrize("kind", ["brokering", "wide"])
def test_evaluator_agrees_with_saxon(kind: str) -> None:
    """The same results, and the same errors unless a query says that which of several ones is free."""
    wrong, found = [], Counter[str]()
    rounds = 1 + PAIRS // (2 * QUERIES * sum(len(group.payloads) for group in _groups()))
    for at, group in enumerate(_groups() * rounds):
        for query in _drawn(group, kind, at):
            compiled = saxon.Query(query.text, group.vocabulary.namespaces)
            for payload in group.payloads:
                ours = engine.evaluate(query.text, payload, group.vocabulary.namespaces)
                theirs = compiled.run(payload)
                found["pairs"] += 1
                if ours.text is not None and theirs.text is not None:
                    right = saxon.same(ours.text, theirs.text, scopes=group.name == "namespaced")
                else:
                    right = query.may_fail or (ours.text is None and theirs.text is None)
                    found["errors"] += 1
                    found["one-sided"] += (ours.text is None) != (theirs.text is None)
                if not right:
                    wrong.append((group.name, query.text, payload.decode(), ours, theirs))
    if wrong:
        shortest = sorted(wrong, key=lambda entry: len(entry[1]) + len(entry[2]) / 10)[:3]
        pytest.fail(f"{len(wrong)} of {found['pairs']} pairs differ, such as\n" + "\n\n".join(map(_shown, shortest)))
    assert found["pairs"] >= PAIRS // 2
    assert found["one-sided"] <= 5 + found["errors"] // 5, "freedom in evaluation explains a few, not many"


def _shown(entry: tuple[Any, ...]) -> str:
    name, query, payload, ours, theirs = entry
    return f"({name}) {query}\non {payload}\nours:  {ours}\nSaxon: {theirs}"


class _Population:
    """Transformations as they are registered, and what each has to give."""

    def __init__(self, group: Group, seed: int) -> None:
        self.group = group
        self.rows: dict[str, dict[str, Any]] = {}
        self.pick = RandomPick(seed)
        drawn = [group.query(seed * 100 + number) for number in range(POPULATION * 2)]
        self.queries = [query for query in drawn if not query.may_fail]

    def row(self, key: str) -> dict[str, Any]:
        """A subscription under a key; a third of the queries occurs more than once."""
        query = self.pick.of(self.queries[:5] if self.pick.chance(33) else self.queries)
        return {
            "subscription_id": key,
            "query": query.text,
            "namespaces": self.group.vocabulary.namespaces or None,
            "notify_empty": not query.deciding or self.pick.chance(25),
            "deciding": query.deciding,
        }

    def change(self, subjects: list[Any]) -> None:
        """Registers, replaces and unregisters in a random order, everywhere the same."""
        for _ in range(3):
            batch = {key: self.row(key) for key in (f"t{self.pick.below(POPULATION)}" for _ in range(10))}
            for subject in subjects:
                refused = subject.register(engine.transformation_table(batch.values()))
                assert refused == []
            self.rows.update(batch)
            gone = [key for key in sorted(self.rows) if self.pick.chance(15)]
            for subject in subjects:
                subject.unregister(gone)
            for key in gone:
                del self.rows[key]

    def is_told(self, row: dict[str, Any], payload: bytes) -> bool:
        """Whether a document makes a notification: always, or if a FLWR of the query gives something."""
        if row["notify_empty"]:
            return True
        asked = " or ".join(f"exists(({flwr}))" for flwr in row["deciding"])
        return bool(_core.evaluate_xquery(asked, payload, row["namespaces"]) == "true")

    def expected(self, payload: bytes) -> list[tuple[str, str]]:
        """What the exact evaluator gives."""
        found = []
        for key, row in sorted(self.rows.items()):
            if self.is_told(row, payload):
                found.append((key, _core.evaluate_xquery(row["query"], payload, row["namespaces"])))
        return found


def _schemas(group: Group) -> list[Any]:
    """No DTD, the group's own, and one that the group's documents do not follow, though it has their names."""
    if group.dtd is None:
        return [None]
    own = read_schema(group.dtd)
    chain = {name: [child] for name, child in pairwise(own[0])}
    return [None, own, (chain, [])]


def test_strategies_agree() -> None:
    """All strategies, with a DTD, a wrong one and without, give what the exact evaluator gives, in any order."""
    for at, group in enumerate(_groups()):
        population = _Population(group, SEED + at)
        subjects = {
            (strategy, number): engine.transformations(strategy=strategy, dtd=schema)
            for number, schema in enumerate(_schemas(group))
            for strategy in STRATEGIES
        }
        for _ in range(2):
            population.change(list(subjects.values()))
            for payload in group.payloads:
                expected = population.expected(payload)
                for name, subject in subjects.items():
                    assert [tuple(pair) for pair in subject.transform(payload)] == expected, (group.name, name, payload)
                told = {key for key, _ in expected}
                for strategy in STRATEGIES[:4]:
                    grouped = dict(subjects[strategy, 0].transformation_groups(payload)[0])
                    quiet = {key for key in told if not population.rows[key]["notify_empty"]}
                    assert quiet <= set(grouped) <= told, (group.name, strategy, payload)
        for key in population.rows:
            for (strategy, _), subject in subjects.items():
                explained = subject.explain_transformation(key, group.payloads[0])
                assert explained["plan"], key
                assert explained["strategy"] == strategy
                assert (explained["result"] is not None) == explained["matched"]


def test_order_of_registration_does_not_count() -> None:
    """One batch, one by one, or backwards: the same answers."""
    for at, group in enumerate(_groups()[:8]):
        population = _Population(group, SEED + 500 + at)
        rows = [population.row(f"t{number}") for number in range(POPULATION)]
        for strategy in STRATEGIES:
            together = engine.transformations(rows, strategy=strategy)
            single = engine.transformations(strategy=strategy)
            for row in reversed(rows):
                single.register(engine.transformation_table([row]))
            for payload in group.payloads:
                assert together.transform(payload) == single.transform(payload)


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_bad_ones_disturb_no_other(strategy: str) -> None:
    """What is refused is named with its row; what fails on a document takes nothing from the others."""
    rows = [
        {"subscription_id": "a", "query": "<a>{//x}</a>"},
        {"subscription_id": "bad", "query": "<a>{//x}</b>"},
        {"subscription_id": "fails", "query": "for $x in //x return <n>{$x + 1}</n>"},
        {"subscription_id": "z", "query": "for $x in //x return <z>{$x/text()}</z>"},
        {"subscription_id": "other", "query": "//x", "stream": "elsewhere"},
    ]
    subject = engine.transformations(strategy=strategy)
    assert [(row, key) for row, key, _ in subject.register(engine.transformation_table(rows))] == [(1, "bad")]
    results, failed = engine.transformed(subject, b"<r><x>1</x></r>", "here")
    assert (results, failed) == ([("a", "<a><x>1</x></a>"), ("fails", "<n>2</n>"), ("z", "<z>1</z>")], {})
    results, failed = engine.transformed(subject, b"<r><x>one</x></r>", "here")
    assert (results, failed) == ([("a", "<a><x>one</x></a>"), ("z", "<z>one</z>")], {"fails": "dynamic_error"})
    with pytest.raises(errors.EvaluationError, match=r"fails.*FORG0001"):
        subject.transform(b"<r><x>one</x></r>", stream="here")
    assert dict(subject.transform(b"<r><x>1</x></r>", stream="elsewhere"))["other"] == "<x>1</x>"
    with pytest.raises(errors.NotWellFormedError):
        subject.transform(b"<r><x>1</r>", stream="here")
    assert dict(subject.transform(b"<r><x>1</x></r>", stream="here"))["fails"] == "<n>2</n>"
