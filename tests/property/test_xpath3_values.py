"""Random expressions against Saxon: the values and filters of `xpath3`, and the functions that `xpath` has of it."""

import json
import re
import unicodedata
from collections import Counter
from collections.abc import Iterator
from xml.sax.saxutils import unescape

import pytest
from saxonche import PySaxonApiError

from sardonyx import Broker, Subscription, _core, errors
from sardonyx.model import to_microseconds
from tests.property.profiles import SEED, rounds
from tests.support.generators import typed_documents
from tests.support.generators.grammar import CONSTANTS, filled
from tests.support.generators.pick import RandomPick
from tests.support.generators.typed_documents import ARRIVAL, NAMESPACES
from tests.support.generators.xpath3 import EXPRESSIONS
from tests.support.oracles import saxon

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

Items = list[tuple[str, str]]

DOCUMENTS = 6
_TYPES = (
    "decimal", "double", "float", "boolean", "untypedAtomic", "dateTime", "date", "time", "dayTimeDuration",
    "yearMonthDuration", "duration", "string",
)  # fmt: skip
_TYPE_OF = (
    "typeswitch (.) " + "".join(f"case xs:{name} return 'xs:{name}' " for name in _TYPES) + "default return 'node'"
)


def tamed(text: str) -> str:
    """Without what Saxon gets wrong, and without numbers whose precision is left to the implementation.

    It has no final sigma in `lower-case`, takes İ for a case of i and a whole decimal for an integer, and finds the
    text NaN greater than 3.
    """
    text = text.replace("instance of xs:integer", "instance of xs:decimal")
    text = text.replace("Σ", "N").replace("ς", "n").replace("İ", "J")
    text = re.sub(r"N((?:<[^>]*>)*)a((?:<[^>]*>)*)N", r"I\1N\2F", text)
    return text.replace("90071992547409", "90").replace("99999999999", "9").replace("00000000000", "0")


def by_saxon(expression: str, documents: list[str]) -> list[Items | None]:
    """For each document the type and the string of each item; None for an error."""
    for name in ("dateTime", "date", "time"):
        expression = expression.replace(f"current-{name}()", f"xs:{name}(xs:dateTime('{ARRIVAL.isoformat()}'))")
    items = f"array {{ ({expression}) ! [{_TYPE_OF}, string(.)] }}"
    query = saxon.Query(f"serialize(try {{ {items} }} catch * {{ () }}, map {{ 'method': 'json' }})", NAMESPACES)
    found: list[Items | None] = []
    for document in documents:
        try:
            outcome = query.run(document)
        except PySaxonApiError:  # a fault of its own
            return [None] * len(documents)
        if outcome.text is None:  # found when it was compiled
            return [None] * len(documents)
        listed = json.loads(unescape(outcome.text))
        found.append(None if listed is None else [(kind, text) for kind, text in listed])
    return found


def by_us(expression: str, document: str) -> Items | str:
    """As Saxon's, or the message of the error."""
    typed = f"({expression}) ! (if (. instance of node()) then ('node', string()) else ('atom', .))"
    try:
        items = _core.evaluate_xpath3(typed, document, NAMESPACES, to_microseconds(ARRIVAL))
    except (errors.DynamicError, errors.SubscriptionError) as error:
        return str(error)
    # For Saxon a whole decimal is an integer.
    pairs = zip(items[::2], items[1::2], strict=True)
    return [(kind.replace("integer", "decimal") if tag == "atom" else tag, text) for (_, tag), (kind, text) in pairs]


def are_same(found: Items, expected: Items, expression: str) -> bool:
    """Saxon makes a decimal of all digits of a double, we of those that it is written with."""
    if found and expected and expression.endswith("cast as xs:decimal?)"):
        return float(found[0][1]) == pytest.approx(float(expected[0][1]), rel=1e-6)
    if not expected and re.search(r" (=|!=|<=?|>=?) ", expression):
        # It takes a general comparison with what it knows to be empty for a value comparison.
        return set(found) <= {("xs:boolean", "false")}
    # The canonical form of no xs:duration is PT0S.
    return found == [(kind, "PT0S" if (kind, text) == ("xs:duration", "P0M") else text) for kind, text in expected]


def cases(kind: str, first: int, count: int) -> Iterator[tuple[list[str], list[str]]]:
    for number in range(count):
        pick = RandomPick(SEED * 1_000_003 + first + number)
        expressions = [filled(pick, EXPRESSIONS.form(pick, kind, pick.of((1, 2, 2, 3, 4)))) for _ in range(50)]
        yield list(map(tamed, expressions)), [tamed(typed_documents.generate(pick)) for _ in range(DOCUMENTS)]


@rounds(8, 300, few=4)
def test_values(count: int) -> None:
    """Where only one of the two raises an error, the other may have skipped what fails (XPath 3.1, 2.3.4)."""
    seen: Counter[str] = Counter()
    for expressions, documents in cases("value", 0, count):
        for expression in expressions:
            # Saxon takes some `!` for `/`, and drops constants behind it, unless it cannot see what follows.
            hidden = "{} ! array {{ {} }}?*".format(*expression.split(" ! ", 1))
            for document, expected in zip(documents, by_saxon(hidden, documents), strict=True):
                found = by_us(expression, document)
                if isinstance(found, str) or expected is None:
                    seen["errors" if isinstance(found, str) and expected is None else "one error"] += 1
                else:
                    assert are_same(found, expected, expression), f"{expression} on {document}"
                    seen["values" if found else "empty"] += 1
    assert seen["values"] > 0.5 * seen.total()
    assert seen["errors"] > 0.1 * seen.total()
    assert seen["one error"] < 0.02 * seen.total()


@rounds(6, 200, few=3)
def test_filters(count: int) -> None:
    """Wherever strict evaluation raises no error, a filter matches if its effective boolean value is true."""
    seen: Counter[bool | None] = Counter()
    for expressions, documents in cases("filter", 100_000, count):
        broker = Broker()
        broker.register_many(Subscription(one, one, namespaces=NAMESPACES, language="xpath3") for one in expressions)
        matched = broker.match_batch(documents, threads=1, arrival=ARRIVAL).ids()
        for expression in expressions:
            strict = f"boolean({expression})"
            for document, ids, expected in zip(documents, matched, by_saxon(strict, documents), strict=True):
                if expected is None or isinstance(by_us(strict, document), str):
                    seen[None] += 1
                else:
                    held = expected == [("xs:boolean", "true")]
                    assert (expression in ids) == held, f"{expression} on {document}"
                    seen[held] += 1
    assert min(seen[True], seen[False]) > 0.25 * seen.total()
    assert seen[None] > 0.05 * seen.total()


_ARGUMENTS = {
    "t": "string(t[1])",
    "(p:t | c)": "string((p:t | c)[1])",
    "@k": "string(@k)",
    ".": "string(.)",
    "count(t) div 2": "string(count(t) div 2)",
    "c = 'a'": "string(c = 'a')",
}
"""Arguments of XPath 1.0, and the strings that it makes of them."""
_CALLS = (
    "lower-case(#)", "upper-case(#)", "ends-with(#, {PART})", "matches(#, {PATTERN})", "matches(#, {PATTERN}, {FLAGS})",
    "replace(#, {PATTERN}, '[$1$0]')", "replace(#, {PATTERN}, {CODE}, {FLAGS})", "exists(*[ends-with(#, {PART})])",
)  # fmt: skip


@rounds(300, 10_000)
def test_functions_that_xpath_has_of_later_versions(count: int) -> None:
    pick = RandomPick(SEED + 200_000)
    for _ in range(count):
        call, (argument, string) = tamed(filled(pick, pick.of(_CALLS))), pick.of(list(_ARGUMENTS.items()))
        documents = [tamed(typed_documents.generate(pick)) for _ in range(3)]
        answers = by_saxon(f"/r/i[1] ! string({call.replace('#', string)})", documents)
        for document, expected in zip(documents, answers, strict=True):
            assert expected is not None, call
            query = f'/r/i[1][string({call.replace("#", argument)}) = "{expected[0][1]}"]'
            assert _core.Document.parse(document.encode()).evaluate(query, NAMESPACES), f"{query} on {document}"


def words(text: str) -> list[str]:
    folded = unicodedata.normalize("NFKC", text).casefold().replace("i\u0307", "i")
    return re.findall(r"(?:[^\W_]|[\u0300-\u036f])+", folded)


@rounds(5, 200)
@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_contains_words(language: str, count: int) -> None:
    """Some one of the nodes has the words of the phrase, next to each other."""
    seen: Counter[bool] = Counter()
    for number in range(count):
        pick = RandomPick(SEED + 300_000 + number)
        phrases = {CONSTANTS[pick.of(("PHRASE", "PART"))](pick) for _ in range(100)}
        broker = Broker()
        rows = [{"id": one, "query": f"sx:contains-words(/r/t, {one})", "language": language} for one in phrases]
        broker.register_many({**row, "id": str(at)} for at, row in enumerate(rows))
        for _ in range(30):
            texts = [typed_documents.text(pick) for _ in range(pick.below(4))]
            matched = broker.match(f"<r>{''.join(f'<t>{text}</t>' for text in texts)}</r>")
            for at, phrase in enumerate(phrases):
                wanted = words(phrase)
                runs = (own[start : start + len(wanted)] for own in map(words, texts) for start in range(len(own)))
                held = bool(wanted) and wanted in runs
                assert (str(at) in matched) == held, f"{phrase} in {texts}"
                seen[held] += 1
    assert seen[True] > 0.03 * seen.total()
