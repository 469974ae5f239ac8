"""The W3C's QT3 suite as far as one untyped document goes: use cases, XMark, expressions; Saxon has the second word."""

import re
from collections import Counter
from dataclasses import replace
from functools import cache
from typing import Any

import pytest
from lxml import etree

from sardonyx import errors
from tests.support.cases import qt3
from tests.support.drivers import engine
from tests.support.drivers.engine import Outcome
from tests.support.oracles import saxon
from tests.support.shared_data import needs_data

pytestmark = needs_data

SETS = qt3.sets((qt3.ROOT,))
OWN = re.compile(r"declare\s+(?:variable|function)|\bimport\s+module")

# Cases for one untyped document, per test set.
CASES = {
    "app/UseCaseR": 3, "app/UseCaseSEQ": 5, "app/UseCaseTREE": 4, "app/UseCaseXMP": 11, "app/XMark": 19,
    "prod/AxisStep": 302, "prod/AxisStep.abbr": 22, "prod/AxisStep.ancestor": 43,
    "prod/AxisStep.ancestor-or-self": 31, "prod/AxisStep.following": 23, "prod/AxisStep.following-sibling": 30,
    "prod/AxisStep.preceding": 22, "prod/AxisStep.preceding-sibling": 23, "prod/AxisStep.unabbr": 26,
    "prod/DirElemConstructor": 65, "prod/GeneralComp.eq": 149, "prod/GeneralComp.gt": 100,
    "prod/GeneralComp.lt": 111, "prod/NameTest": 97, "prod/OrExpr": 366, "prod/Predicate": 178,
    "prod/WhereClause": 41,
}  # fmt: skip

# Why the other cases are none.
OUTSIDE = {
    "absent context": 17, "file not there": 23, "later or other language": 70, "own variables and functions": 105,
    "schemaImport": 21, "several documents": 72, "staticTyping": 15,
}  # fmt: skip

# Cases that have to run at least, per test set; the others are refused for what they use: types, paths into
# constructed nodes, functions that are not available.
FLOORS = {
    "app/UseCaseR": 3, "app/UseCaseSEQ": 5, "app/UseCaseTREE": 4, "app/UseCaseXMP": 11, "app/XMark": 19,
    "prod/AxisStep": 254, "prod/AxisStep.abbr": 21, "prod/AxisStep.ancestor": 28,
    "prod/AxisStep.ancestor-or-self": 21, "prod/AxisStep.following": 21, "prod/AxisStep.following-sibling": 21,
    "prod/AxisStep.preceding": 20, "prod/AxisStep.preceding-sibling": 21, "prod/AxisStep.unabbr": 26,
    "prod/DirElemConstructor": 62, "prod/GeneralComp.eq": 148, "prod/GeneralComp.gt": 99,
    "prod/GeneralComp.lt": 110, "prod/NameTest": 77, "prod/OrExpr": 191, "prod/Predicate": 173,
    "prod/WhereClause": 35,
}  # fmt: skip

# Later versions of the language allow what the suite expects to be an error, and Saxon knows only those.
SAXON_DIFFERS = {
    "Axes127", "K-FilterExpr-4", "K-FilterExpr-5", "K2-DirectConElem-53", "K2-WhereExpr-1",
}  # fmt: skip

# Cases whose outcome is another one here, and why.
KNOWN = {"K2-WhereExpr-1": "XQuery 3 allows two where clauses"}

# What refusing a query shows: errors that are found without a document.
STATIC = ("XPST", "XQST", "XPTY", "XQTY", "XPDY", "FORG", "FOAR", "FOCA", "FODC", "XQDY")


@cache
def _cases(test_set: str) -> tuple[qt3.Case, ...]:
    return tuple(
        replace(case, outside=case.outside or "own variables and functions") if OWN.search(case.query) else case
        for case in qt3.cases(test_set, "XQ10")
    )


def _inside(test_set: str) -> list[qt3.Case]:
    return [case for case in _cases(test_set) if case.outside is None]


def _shown(case: qt3.Case, outcome: Outcome) -> str:
    expected = etree.tostring(case.expected, encoding="unicode", with_tail=False)
    return f"{case.name}: {' '.join(case.query.split())}\n  expected {expected[:300]}\n  found {str(outcome)[:300]}"


def test_count() -> None:
    """The suite is there as it was when the floors were set."""
    assert {name: len(_inside(name)) for name in SETS if _inside(name)} == CASES
    assert Counter(case.outside for name in SETS for case in _cases(name) if case.outside) == OUTSIDE


@pytest.mark.parametrize("test_set", CASES)
def test_saxon_agrees_with_the_suite(test_set: str) -> None:
    """What is expected is right as this suite reads it: Saxon's outcomes are the expected ones."""
    wrong = []
    for case in _inside(test_set):
        outcome = saxon.run(case.query, case.payload, case.namespaces)
        if qt3.meets(case, outcome, saxon.run) == (case.name in SAXON_DIFFERS):
            wrong.append(_shown(case, outcome))
    assert wrong == []


def _evaluate(query: str, payload: bytes, namespaces: dict[str, str]) -> Outcome:
    try:
        return engine.evaluate(query, payload, namespaces)
    except errors.SubscriptionError as raised:
        raise qt3.RefusedError(f"{raised.kind}: {raised.message}") from raised


def _may_be_static(expected: Any) -> bool:
    codes = [found.get("code", "") for found in expected.iter("{*}error")]
    return any(code == "*" or code.startswith(STATIC) for code in codes)


def _wrong(case: qt3.Case) -> str | None:
    """What is wrong with a case, if anything; a case that is refused raises."""
    try:
        outcome = _evaluate(case.query, case.payload, case.namespaces)
    except qt3.RefusedError:
        if _may_be_static(case.expected):
            return None
        raise
    right = qt3.meets(case, outcome, _evaluate)
    if right and case.name not in SAXON_DIFFERS and outcome.text is not None:
        second = saxon.run(case.query, case.payload, case.namespaces)
        right = second.text is None or saxon.same(outcome.text, second.text)
    return None if right else _shown(case, outcome)


@pytest.mark.parametrize("test_set", CASES)
def test_suite(test_set: str, record_property: Any) -> None:
    """Every case whose query is accepted has the expected outcome, and enough are accepted."""
    refused: Counter[str] = Counter()
    ran = 0
    wrong: list[str] = []
    surprising: list[str] = []
    for case in _inside(test_set):
        try:
            found = _wrong(case)
        except qt3.RefusedError as raised:
            refused[str(raised)] += 1
            continue
        ran += 1
        if (found is not None) != (case.name in KNOWN):
            (wrong if found else surprising).append(found or case.name)
    record_property("refused", dict(refused.most_common()))
    print(f"{test_set}: {ran} ran, {refused.total()} refused: {dict(refused.most_common(20))}")
    assert wrong == []
    assert surprising == [], "these are right now: strike them from KNOWN"
    assert ran >= FLOORS[test_set], refused.most_common(10)
