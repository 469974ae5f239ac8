"""QT3 for XPath 3.1 and XQuery 3.1: the share of cases that pass, within the stated subsets and of all.

A case is outside a subset only if it declares a dependency or an environment that is not provided (a schema, several
documents, no context item), or if it is refused for a feature of `LEFT_OUT`. Such a refusal never counts as a pass,
even where an error is expected. Errors have to have the expected code. `pytest -s` prints the figures.
"""

import re
from collections import Counter
from dataclasses import replace
from functools import cache
from xml.sax.saxutils import escape

import pytest
from lxml import etree

from sardonyx import _core, errors
from tests.support.cases import qt3
from tests.support.drivers import engine
from tests.support.drivers.engine import Outcome
from tests.support.shared_data import needs_data

pytestmark = needs_data

NOW = 1_798_200_000_000_000
PASSED, FAILED = "passed", "failed"

OTHER_TYPES = (
    "anyURI|QName|NOTATION|base64Binary|hexBinary|gYearMonth|gYear|gMonthDay|gMonth|gDay|normalizedString|token|language|"
    "Name|NCName|NMTOKEN|ID|IDREF|ENTITY|anyType|anySimpleType|untyped"
)
OTHER_FUNCTIONS = r"QName|namespace-uri-from-QName|node-name|doc-available|parse-xml|for-each-pair|Q\{[^}]*math\s*\}pi"

# What the references of the languages list as left out, and how a refusal as `unsupported` begins that names it.
UNSUPPORTED = {
    "other types": rf"the (type|function) xs:({OTHER_TYPES})\b|schema types|\w+\(\) with a name as a type",
    "tests for derived integer types": "derived integer types",
    "other functions": rf"the function (fn:)?({OTHER_FUNCTIONS})\(",
    "maps, arrays, function items": "map |arrays|function items|inline functions|lookups",
    "collations": "collations",
    "namespace nodes": "namespace nodes|the namespace axis",
    "own functions and external variables": "user-defined functions|external variables",
    "other declarations": "a default function namespace|copy-namespaces|options",
    "other constructors": r"(document|namespace|processing-instruction|comment) \{",
    "paths into constructed nodes": "paths into constructed nodes",
    "other expressions": "typeswitch|types of variables|extension expressions|allowing empty|the count clause",
}
LEFT_OUT = {feature: f"unsupported: ({start})" for feature, start in UNSUPPORTED.items()} | {
    "back-references": "query_syntax: .*: back-references are not supported"
}

# The codes for which the kinds of refusal stand, unless the message ends in one.
CODES = {
    "query_syntax": r"XPST0003|XQST\d+",
    "unbound_prefix": "XPST0081",
    "unknown_function": "XPST0017",
    "wrong_arguments": "XPST0017",
    "variable": "XPST0008",
    "query_type": r"XPST0051|XPST0080|XPTY0004|XQST\d+|XQDY\d+",
    "query_limit": "FOAR0002",
}

# The cases of each language, and how many have to pass: none may slip out of the subset.
FIGURES = {"XP31": (11_861, 9_385), "XQ31": (13_891, 9_947)}

# The cases within the subsets that fail.
KNOWN = {
    "RangeExpr-(409[cd]|411d)": "a range of half a million long integers or more exceeds the cost limit",
    "cbcl-matches-038": "a pattern is too large",
    "cbcl-codepoints-to-string-021": "the cost limit has no error code",
    "cbcl-codepoints-to-string-027": "XQuery reads the carriage return in the expected value as a line feed",
}


def _xpath3(query: str, payload: bytes, namespaces: dict[str, str]) -> Outcome:
    """The items of an expression, serialised as those of a transformation are."""
    # The cases name a document `$doc` that is not the context item in the suite.
    bound = f"let $doc := . return ({query})" if "$doc" in query else query
    try:
        items = _core.evaluate_xpath3(bound, payload, namespaces, NOW)
    except errors.DynamicError as raised:
        return Outcome(error=raised.message.partition(":")[0], message=raised.message)
    text, after_value = "", False
    for kind, item in items:
        if kind == "attribute()":
            return Outcome(error=qt3.FREE_ATTRIBUTE)
        is_value = kind.startswith("xs:")
        text += " " * (is_value and after_value) + (escape(item, {"\r": "&#xD;"}) if is_value else item)
        after_value = is_value
    return Outcome(text=text)


def _verdict(case: qt3.Case, language: str) -> tuple[str, str]:
    """Passed, failed, or why the case is outside; and what it gave."""

    def evaluate(query: str, payload: bytes, namespaces: dict[str, str]) -> Outcome:
        try:
            return (_xpath3 if language == "XP31" else engine.evaluate)(query, payload, namespaces)
        except errors.SubscriptionError as raised:
            raise qt3.RefusedError(f"{raised.kind}: {raised.message}") from raised
        except errors.EvaluationError as raised:
            return Outcome(error=raised.kind, message=raised.message)

    if case.outside:
        return case.outside, ""
    try:
        outcome = evaluate(case.query, case.payload, case.namespaces)
    except qt3.RefusedError as raised:
        return _verdict_of_refusal(case, str(raised)), str(raised)
    return PASSED if qt3.meets(case, outcome, evaluate) else FAILED, str(outcome)


def _verdict_of_refusal(case: qt3.Case, refusal: str) -> str:
    for feature, pattern in LEFT_OUT.items():
        if re.match(pattern, refusal):
            return feature
    named = re.search(r"\(([A-Z]{4}\d{4})\)$", refusal)
    kind = "query_syntax" if "XQuery, not xpath3" in refusal else refusal.partition(":")[0]
    codes = named[1] if named else CODES.get(kind)
    expected = (found.get("code") for found in case.expected.iter("{*}error"))
    return PASSED if codes and any(code == "*" or re.fullmatch(codes, code) for code in expected) else FAILED


@cache
def _cases(language: str) -> list[qt3.Case]:
    return [case for name in qt3.sets() for case in qt3.cases(name, language) if case.outside != qt3.OTHER_LANGUAGE]


@pytest.mark.parametrize("language", FIGURES)
def test_share(language: str) -> None:
    """At least 98 % of the cases within the subset pass, and those that do not are known."""
    verdicts = {case.name: _verdict(case, language) for case in _cases(language)}
    counts = Counter(verdict for verdict, _ in verdicts.values())
    passed, within = counts[PASSED], counts[PASSED] + counts[FAILED]
    print(
        f"\n{language}: {passed} pass of {within} within the subset ({passed / within:.2%}), "
        f"of {len(verdicts)} in all ({passed / len(verdicts):.1%}); {dict(counts.most_common())}"
    )
    failed = {name: found for name, (verdict, found) in verdicts.items() if verdict == FAILED}
    assert {name: found for name, found in failed.items() if not re.fullmatch("|".join(KNOWN), name)} == {}
    assert passed >= 0.98 * within
    assert len(verdicts) == FIGURES[language][0]
    assert passed >= FIGURES[language][1]


@pytest.mark.parametrize("query", ["xs:time('01:23:45'), 'wrong'", "xs:date('2000-01-01') div 0", "1 +"])
def test_wrong_answers_fail(query: str) -> None:
    """Assertions that a value or an error code is a certain one are not met by just anything."""
    kinds = {"assert-true", "assert-eq", "assert-deep-eq", "assert-string-value", "assert-empty", "assert-xml"}
    cases = [
        replace(case, query=query)
        for case in _cases("XP31")[::10]
        if etree.QName(case.expected).localname in kinds or case.expected.get("code", "").startswith("FO")
    ]
    assert len(cases) > 500
    assert [case.name for case in cases if _verdict(case, "XP31")[0] == PASSED] == []
