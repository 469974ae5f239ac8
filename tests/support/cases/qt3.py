"""The W3C's QT3 suite: its cases over at most one document, and whether an outcome is what they expect."""

import os
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from lxml import etree

from tests.support.drivers.engine import Outcome
from tests.support.oracles import saxon
from tests.support.shared_data import DATA

ROOT = DATA / "suites" / "qt3"
ROOTS = (DATA / "modern-filters" / "qt3", ROOT)
"""Two selections of test sets, which together are one tree of files."""
_NAMESPACE = "{http://www.w3.org/2010/09/qt-fots-catalog}"
NO_DOCUMENT = b"<no-document/>"
FREE_ATTRIBUTE = "SENR0001"  # an attribute can not be serialised, but counted and asked for its value

# What cases can depend on, and the values that hold here. No optional feature does.
_PROVIDED = {
    "xsd-version": {"1.1"},
    "xml-version": {"1.0"},
    "unicode-normalization-form": {"NFC", "NFD", "NFKC", "NFKD"},
}
OTHER_LANGUAGE = "later or other language"
# The declarations of variables with which a query begins, if their values have no semicolons but in strings.
_SPACE = r"(?:\s|\(:.*?:\))*"
_VARIABLES = re.compile(rf"""\A(?:{_SPACE}declare{_SPACE}variable(?:[^;"']|"[^"]*"|'[^']*')*;)*""", re.DOTALL)

Evaluate = Callable[[str, bytes, dict[str, str]], Outcome]


class RefusedError(Exception):
    """The evaluator under test does not accept the query; the argument is the kind of error and its message."""


@dataclass(frozen=True)
class Case:
    """A case: a query, its document and what it has to give. `outside`: why it is no case for one untyped document."""

    test_set: str
    name: str
    query: str
    expected: Any
    folder: Path
    payload: bytes = NO_DOCUMENT
    namespaces: dict[str, str] = field(default_factory=dict)
    outside: str | None = None


def sets(roots: tuple[Path, ...] = ROOTS) -> list[str]:
    """The test sets that are there, as `folder/name`."""
    paths = (
        path for root in roots for part in ("app", "fn", "op", "prod", "xs") for path in root.glob(f"{part}/*.xml")
    )
    return sorted(f"{path.parent.name}/{path.stem}" for path in paths)


def _tag(name: str) -> str:
    return _NAMESPACE + name


@cache
def _read(folder: Path, file: str) -> bytes | None:
    """A file of the suite, whichever selection has it."""
    paths = (Path(os.path.normpath(root / folder / file)) for root in ROOTS)
    return next((path.read_bytes() for path in paths if path.is_file()), None)


@cache
def _tree(file: str) -> Any:
    return etree.fromstring(_read(Path(), file) or b"", etree.XMLParser(remove_comments=True))


def cases(test_set: str, language: str) -> Iterator[Case]:
    """The cases of a set, read for a language as the suite names them: `XQ10`, `XQ31`, `XP31`."""
    tree, folder = _tree(f"{test_set}.xml"), Path(test_set).parent
    known = {found.get("name"): (found, Path()) for found in _tree("catalog.xml").findall(_tag("environment"))}
    known.update({found.get("name"): (found, folder) for found in tree.findall(_tag("environment"))})
    general = tree.findall(_tag("dependency"))
    for case in tree.findall(_tag("test-case")):
        yield _case(test_set, case, known, _unmet([*general, *case.findall(_tag("dependency"))], language))


def _case(test_set: str, case: Any, known: dict[Any, Any], outside: str | None) -> Case:
    test, folder = case.find(_tag("test")), Path(test_set).parent
    query = test.text or ""
    if test.get("file"):
        query = (_read(folder, test.get("file")) or b"").decode()
        outside = outside or (None if query else "file not there")
    environment, base = case.find(_tag("environment")), folder
    if environment is None:
        environment = etree.Element("environment")
    elif environment.get("ref"):
        environment, base = known[environment.get("ref")]
    namespaces = {found.get("prefix"): found.get("uri") for found in environment.findall(_tag("namespace"))}
    if environment.find(_tag("schema")) is not None:
        outside = outside or "schema"
    if environment.find(_tag("param")) is not None:
        outside = outside or "external variables"
    sources = environment.findall(_tag("source"))
    used = [found for found in sources if found.get("role") == "." or _uses(query, found.get("role", ""))]
    payload = _read(base, used[0].get("file")) if used else NO_DOCUMENT
    if len(used) > 1:
        outside = outside or "several documents"
    elif payload is None:
        outside = outside or "file not there"
    elif used and (role := used[0].get("role")) != ".":
        query = re.sub(rf"declare\s+variable\s+\{role}\b[^;]*;", "", query)
        query = re.sub(rf"\{role}\b", "$doc", query)
    elif not used and "XPDY0002" in {found.get("code") for found in case.iter(_tag("error"))}:
        outside = outside or "absent context"
    expected = case.find(_tag("result"))[0]
    return Case(test_set, case.get("name"), query, expected, folder, payload or NO_DOCUMENT, namespaces, outside)


def _uses(query: str, role: str) -> bool:
    return role.startswith("$") and re.search(rf"\{role}\b", query) is not None


def _unmet(dependencies: list[Any], language: str) -> str | None:
    """The declared dependency that does not hold, if there is one; that on a language comes first."""
    for found in sorted(dependencies, key=lambda found: found.get("type") != "spec"):
        kind, values = found.get("type"), found.get("value").split()
        if kind == "spec":
            if not any(_includes(value, language) for value in values):
                return OTHER_LANGUAGE
        elif _PROVIDED.get(kind, set()).isdisjoint(values) != (found.get("satisfied") == "false"):
            return str(values[0] if kind == "feature" else kind)
    return None


def _includes(versions: str, language: str) -> bool:
    """Whether `XP20` or `XP20+` covers a language."""
    return versions == language or (versions[:2] == language[:2] and versions[4:] == "+" and versions[:4] <= language)


def meets(case: Case, outcome: Outcome, evaluate: Evaluate, expected: Any = None) -> bool:
    """Whether an outcome is as expected; types, counts and values are asked from the same evaluator."""
    assertion = case.expected if expected is None else expected
    kind = etree.QName(assertion).localname
    if kind in {"any-of", "all-of"}:
        found = (meets(case, outcome, evaluate, inner) for inner in assertion)
        return any(found) if kind == "any-of" else all(found)
    if kind == "not":
        return not meets(case, outcome, evaluate, assertion[0])
    if kind == "error":
        return outcome.error is not None and assertion.get("code") in {outcome.error, "*"}
    if outcome.text is None and outcome.error != FREE_ATTRIBUTE:
        return False
    try:
        return _holds(case, kind, assertion, outcome.text or "", evaluate)
    except RefusedError:  # the question is refused, not the query: Saxon answers, if its result is the same
        second = saxon.run(case.query, case.payload, case.namespaces).text
        if outcome.text is None or second is None:
            return False
        return saxon.same(outcome.text, second) and _holds(case, kind, assertion, second, saxon.run)


def _holds(case: Case, kind: str, assertion: Any, text: str, evaluate: Evaluate) -> bool:
    value = assertion.text or ""

    def asked(question: str) -> str | None:
        version, prolog, body = saxon.parts(case.query)
        variables = "".join(_VARIABLES.findall(body)[:1])
        body = body.removeprefix(variables)
        query = f"{version}{prolog}{variables}let $result := (\n{body}\n) return ({question})"
        return evaluate(query, case.payload, case.namespaces).text

    if kind in {"assert-true", "assert-false"}:
        return text == kind.removeprefix("assert-") and asked("$result instance of xs:boolean") == "true"
    if kind == "assert-xml":
        file = assertion.get("file")
        wanted = (_read(case.folder, file) or b"").decode() if file else value
        return saxon.same(text, re.sub(r"^<\?xml.*?\?>\s*", "", wanted)) or _equal_but_edges(text, wanted)
    if kind == "assert-string-value":
        found = asked('string-join(for $item in $result return string($item), " ")')
        if assertion.get("normalize-space") in {"true", "1"}:
            return found is not None and _text(found).split() == value.split()
        return found is not None and _text(found) == value
    return asked(_QUESTIONS[kind].format(value)) == "true"


_QUESTIONS = {
    "assert": "boolean(({}))",
    "assert-count": "count($result) = {}",
    "assert-deep-eq": "deep-equal($result, ({}))",
    "assert-empty": "empty($result)",
    "assert-eq": "deep-equal(data($result), ({}))",
    "assert-type": "$result instance of {}",
    "assert-permutation": (
        "let $wanted := ({}) return count($result) = count($wanted) and (every $item in $wanted satisfies "
        "count($result[deep-equal(., $item)]) = count($wanted[deep-equal(., $item)]))"
    ),
}


def _text(serialised: str) -> str:
    """What a serialised string says."""
    return str(etree.fromstring(f"<s>{serialised}</s>").text or "")


def _equal_but_edges(text: str, wanted: str) -> bool:
    """White space around the whole expected result does not count."""
    return saxon.same(text.strip(), wanted.strip())
