"""Random forms with arithmetic, aggregates, positions, strings and dates: columns against the naive matcher.

A form is drawn from a grammar, and has placeholders for the constants in which its rows differ. Constants and documents
draw from few values, so that rows lie exactly on the bounds of comparisons.
"""

import random
import re
from collections.abc import Callable

import pytest

from sardonyx import Broker, MatchReport
from tests.property.profiles import SEED, rounds

Grammar = dict[str, list[str]]

_HUGE = "9" * 400
_LARGE = [-(2**53) - 1, 0, 3, 2**24 + 1, 94_906_267, 2**53 - 1, 2**53, 2**53 + 1, 2**63]
_FRACTIONS = ["0.0", "0.05", "0.1", "0.25", "0.3", "0.299999999999999999999", "-0.5", "1.005", "2.5", "16777217.5"]
_WORDS = ["", "a", "b", "ab", "ba", "abc", "é", "aé", "bca b", "abcabcab", "b abcabcabc", "10", "9", "zz"]
_DAYS = [f"2026-05-{day:02}" for day in range(1, 12)]


def _repeat(pick: random.Random) -> str:
    return pick.choice(("", "$", f"{{{pick.randint(1, 3)},{pick.randint(3, 60)}}}"))


def _pattern(pick: random.Random) -> str:
    """A regular expression that may match the empty string, or need exponentially many merged states."""
    atoms = ("a", "b", "B", "É", ".", r"\w", r"\d", "[^a]", "(a|bc)", "(^| )", "( |$)", "(a|b)*a(a|b){7}")
    return "".join(f"({pick.choice(atoms)}){pick.choice(('', '', '', '?', '*', '+', '{2}'))}" for _ in range(3))


CONSTANTS: dict[str, Callable[[random.Random], object]] = {
    "n": lambda pick: pick.choice((pick.randint(-6, 12), pick.randint(-60, 120) / 10, pick.randint(0, 3))),
    "x": lambda pick: (
        pick.choice((_HUGE, "-" + _HUGE, "0", "-0", "0.1")) if pick.random() < 0.05 else pick.randint(1, 9)
    ),
    "i": lambda pick: pick.randint(1, 9),
    "z": lambda pick: pick.randint(-3, 40),
    "d": lambda pick: f"{pick.randint(-30, 90) / 10:.1f}",
    "e": lambda pick: f"{pick.randint(-30, 90)}e-1",
    "b": lambda pick: pick.choice(_LARGE),
    "f": lambda pick: pick.choice(_FRACTIONS),
    "w": lambda pick: repr(pick.choice(_WORDS[1:]) + pick.choice(("", "", "a", "b", "c"))),
    "k": lambda pick: repr(pick.choice(_WORDS[:4])),
    "q": lambda pick: repr(pick.choice(["a", "b", "ab", "10", "a OR 9", "b -a"])),
    "r": lambda pick: repr(
        pick.choice(("^", "", "a", "[ab]")) + pick.choice(("b", ".", "[^a]", "c|0")) + _repeat(pick)
    ),
    "p": lambda pick: repr(_pattern(pick)),
    "g": lambda pick: repr(pick.choice(("", "i", "m", "q"))),
    "t": lambda pick: repr(pick.choice(_DAYS)),
    "m": lambda pick: repr(f"{pick.choice(_DAYS)}T0{pick.randint(0, 2)}:00:00Z"),
    "h": lambda pick: repr(f"{pick.choice(('', '', '-'))}PT{pick.randint(0, 20) * 12}H"),
}

_COMMON: Grammar = {
    "filter": ["/r/s[{test}]", "//s[{test}]", "/r[{whole}]", "/r[{whole}]", "/r[not(s[{test}])]", "//s[{test}]/p"],
    "op": ["=", "!=", "<", "<=", ">", ">="],
    "sign": ["+", "-", "*", "div", "+", "-", "*", "mod"],
    "node": ["p", "q", "@v", "@v", "../@v", "p[1]", "q[. > #n]"],
    "number": ["{node}", "{node}", "#n", "#i", "({number} {sign} {number})", "({node} {sign} #n)", "-{node}", "{call}"],
    "call": ["{rounding}({number} * #d)", "(@v - $d) * (@v - $d)", "count(p[. > #n])", "number({number})"],
    "rounding": ["floor", "ceiling", "round"],
    "text": ["k", "@w", "@w", "concat(@w, 'b')", "string(k[. != #k])", "substring(@w, #i)"],
    "search": ["contains", "starts-with", "ends-with"],
    "test": [
        *["{number} {op} {number}", "{node} {op} #n", "{node} * #x {op} #x"] * 2,
        "{test} and {test}",
        "({test} or {test})",
        "not({test})",
        "{text} = #w",
        "{text} != #k",
        "{search}({text}, #w)",
        "{search}(#w, {text})",
        "({test}) = ({test})",
        "boolean({number})",
        "position() {op} #i",
        "matches(@w, #k)",
        "count(../s[{test}]) {op} #i",
        "preceding-sibling::s[{test}]",
    ],
    "nodes": ["s[{test}]", "s[k = #k]", "s[{test}][#i]", "s[{test}][last()]", "s[#i]", "(s[{test}] | s[@v > #n])"],
    "whole": [
        "count({nodes}) {op} #i",
        "sum({nodes}/@v) {op} #n",
        "{nodes}/@v {op} #n",
        "{nodes}/@v * 2 {op} {nodes}/q",
        "{nodes}/following-sibling::s[{test}]",
        "{nodes}/preceding-sibling::s[1]/@v {op} #n",
        "({nodes}/p)[#i] {op} #n",
        "string-length({nodes}/@w) {op} #i",
        "{search}({nodes}/@w, #w)",
        "not({whole})",
        "{whole} and {whole}",
    ],
}
_MODERN: Grammar = {
    "number": [
        "xs:decimal(@v)",
        "xs:integer(@v)",
        "#d",
        "#e",
        "#z",
        "abs({number})",
        "(if ({test}) then #z else {node})",
        "({number} idiv {number})",
        "(xs:integer(@v) {sign} #b)",
        "(xs:decimal(@v) {sign} #f)",
        "xs:{numeric type}({number} * #d)",
        "{precise rounding}({number} * #f, {precision})",
        "{aggregate}(({number}, #z))",
    ],
    "numeric type": ["integer", "decimal", "float", "double"],
    "precise rounding": ["round", "round-half-to-even"],
    "precision": ["-1", "0", "1", "2"],
    "moment": ["xs:date(@t)", "xs:date(#t)", "(xs:date(@t) + {duration})", "(xs:date(../@t) - {duration})"],
    "instant": ["xs:dateTime(@m)", "xs:dateTime(#m)", "(xs:dateTime(@m) + {duration})", "xs:dateTime(../@m)"],
    "duration": ["xs:dayTimeDuration(#h)", "xs:dayTimeDuration(#h)", "(xs:dayTimeDuration(#h) {scaling} {number})"],
    "scaling": ["*", "div"],
    "nodes": ["(s[{test}] intersect s[@v > #n])", "(s[@v > #n] except s[{test}])"],
    "value op": ["eq", "ne", "lt", "le", "gt", "ge"],
    "quantifier": ["some", "every"],
    "aggregate": ["sum", "avg", "min", "max"],
    "test": [
        "{text} {op} #w",
        "#w {value op} {text}",
        "{number} {value op} {number}",
        "xs:decimal(@v) {sign} #d {op} #d",
        "xs:integer(@v) mod #z {op} #i",
        "@v * (10 div #z) {op} #d",
        "{moment} {op} {moment}",
        "not(@t {op} xs:date(#t))",
        "{instant} {op} {instant}",
        "{instant} - {instant} {op} {duration}",
        "({instant} - {instant}) div {duration} {op} #d",
        "{node} {op} (#z, #z)",
        "not({text} = (#w, #w))",
        "not({text} = (#w, #w, #k))",
        "({quantifier} $v in p satisfies $v * #z {op} #d)",
        "({quantifier} $v in (@v + #z, q * #d) satisfies $v {op} #z)",
        "({quantifier} $v in tokenize(@w, 'c') satisfies $v {op} #w)",
        "(let $v := p[. > #z] return $v[1] > #z and ../s[@v = $v])",
        "exists({number})",
        "exists({duration})",
        "boolean((p[. > #n], k[. != #k]/string()))",
        "boolean((k[. != #k]/string(), p[. > #n]))",
        "p[if (. > #n) then {number} else (../k, #z)]",
    ],
    "whole": [
        "{aggregate}({nodes}/@v) {op} #z",
        "{aggregate}({nodes}/xs:decimal(@v)) {op} #d",
        "{aggregate}(for $s in {nodes} return $s/@v * #d) {op} #z",
        "{aggregate}(s ! abs(@v - #z)) * #d {op} {aggregate}(s/@v)",
        "{aggregate}({nodes}/xs:date(@t)) {op} {moment}",
        "{aggregate}(s/(if ({test}) then {number} else 0)) {op} #z",
        "{aggregate}(s ! (if ({test}) then {node} else 0)) {op} #z",
        "count({nodes}) {sign} #z {op} count({nodes})",
        "count(distinct-values({nodes}/k)) {op} #i",
        "({quantifier} $s in {nodes} satisfies $s/@v {op} #d)",
        "head({nodes})/@v {value op} #w",
        "{nodes}/@v - #z {op} 1",
        "boolean({nodes}/string(@w))",
        "not({nodes}/number(@v))",
        "s[p[. > #n]/xs:integer(.)]",
    ],
}
GRAMMARS: dict[str, Grammar] = {
    "xpath": _COMMON,
    "xpath3": {name: _COMMON.get(name, []) + _MODERN.get(name, []) for name in _COMMON | _MODERN},
}
_OPAQUE: Grammar = {
    "filter": ["/r/s[{test}][{test}]", "/r/s[{test} and {test} and {test}]", "/r[s[{test}] or s[{test}]]"],
    "text": ["substring({text}, #i, #i)", "concat({text}, #w)", "translate(k, #k, #w)", "substring-after(@w, #k)"] * 2,
    "number": ["string-length({text})", "number(substring(@v, #i))"] * 3,
    "test": ["matches({text}, #r)", "{text} = {text}", "{text} = #w", "{test} and {test}", "({test} or {test})"] * 4,
}
_MODERN_OPAQUE: Grammar = {
    "text": ["replace({text}, #r, #k)", "string-join(k, #k)", "name(subsequence(*, #i, 1))", "string({number})"],
    "node": ["subsequence(*, #i, 1)", "remove((p, q), #i)"],
    "nodes": ["subsequence(s, #i)", "reverse(s[{test}])", "s[index-of(k, #k)]"],
    "test": [
        "tokenize(@w, #r) = #w",
        "@v = (#i to #z)",
        "sx:contains-words(({text}, data(k)), #k)",
        "sx:search(head((data(k), {number})), #q)",
        "subsequence(k, #i mod 2, 2)/../@v {op} #n",
        "matches(string(position()), #r)",
        "round(xs:decimal(@v), #i - 2) {op} #d",
        "({quantifier} $v in (#r, #r) satisfies matches(@w, $v) and {test})",
        "({quantifier} $v in tokenize(@w, #r) satisfies concat($v, #k) {op} #w)",
        "(let $v := k[. != #k] return matches($v[1], #r) and $v[last()] = #k)",
    ]
    * 2,
}
OPAQUE_GRAMMARS: dict[str, Grammar] = {
    language: {name: rules + _OPAQUE.get(name, []) + added.get(name, []) for name, rules in GRAMMARS[language].items()}
    for language, added in (("xpath", {}), ("xpath3", _MODERN_OPAQUE))
}
"""These add operations that columns cannot evaluate, with few or many sets of constants."""


def _form(pick: random.Random, grammar: Grammar) -> str:
    def expanded(rule: str, depth: int) -> str:
        return re.sub(r"\{([a-z ]+)\}", lambda name: expanded(choice(name[1], depth), depth + 1), rule)

    def choice(name: str, depth: int) -> str:
        rules = grammar[name]
        return pick.choice([rule for rule in rules if depth < 3 or f"{{{name}}}" not in rule])

    while len(form := expanded("{filter}", 0)) > 220:
        pass
    return form


def _row(pick: random.Random, form: str) -> str:
    """Each `#d` is a constant of its own, and all `$d` are the same one."""
    form = form.replace("$d", str(CONSTANTS["d"](pick)))
    return re.sub(r"#(\w)", lambda kind: str(CONSTANTS[kind[1]](pick)), form)


def _document(pick: random.Random) -> str:
    """In every other document, values may be missing, repeated, infinite or no numbers."""
    is_odd = pick.random() < 0.5

    def number() -> object:
        if is_odd and pick.random() < 0.2:
            return pick.choice(("NaN", "", "x", "INF", "-INF", "-0", "0", _HUGE, "1e1", "0.30000000000000004"))
        if is_odd and pick.random() < 0.1:
            return pick.choice((*_LARGE, *_FRACTIONS))
        return pick.choice((pick.randint(-3, 9), pick.randint(-30, 90) / 10))

    def attributes() -> str:
        instant = f"{pick.choice(_DAYS)}T0{pick.randint(0, 2)}:00:00{pick.choice(('', '', '.0004', '.0007'))}Z"
        day = pick.choice(_DAYS) + pick.choice(("", "", "+02:00"))
        values = {"v": number(), "w": pick.choice(_WORDS), "t": day, "m": instant}
        return " ".join(f'{name}="{value}"' for name, value in values.items() if not is_odd or pick.random() < 0.9)

    def record() -> str:
        names = [name for name in "pqk" for _ in range(pick.choice((0, 1, 1, 2, 3)) if is_odd else 1)]
        children = (f"<{name}>{pick.choice(_WORDS[:5]) if name == 'k' else number()}</{name}>" for name in names)
        return f"<s {attributes()}>{''.join(children)}</s>"

    return f"<r {attributes()}>{''.join(record() for _ in range(pick.choice((0, 1, 1, 2, 3, 5, 20))))}</r>"


def _undecided(report: MatchReport, document: int) -> set[str]:
    return {error["subscription_id"] for error in report.errors.to_pylist() if error["document"] == document}


def _compare_with_naive(language: str, grammar: Grammar, count: int) -> tuple[int, int]:
    """Compare `count` forms, and return how many rows were decided by columns and how many one by one.

    Tables have no zones or two levels of them, lie in one segment, in two or merged, and have rows unregistered.
    """
    columnar = verified = divided = 0
    for round_ in range(count):
        pick = random.Random(f"{SEED} {language} {round_}")
        form = _form(pick, grammar)
        queries = [_row(pick, form) for _ in range(pick.choice((40, 300, 300, 300, 1_500)))]
        rows = [{"id": str(number), "query": query, "language": language} for number, query in enumerate(queries)]
        fast, naive = Broker(matcher="inverted"), Broker(matcher="naive")
        border = pick.choice((len(rows), len(rows) * 2 // 3))
        removed = pick.sample(range(len(rows)), 3)
        for broker in (fast, naive):
            refused = [row for part in (rows[:border], rows[border:]) for row in broker.register_many(part).refused]
            assert not refused, form
            for number in removed:
                broker.unregister(str(number))
        if round_ % 3 == 0:
            fast.compact()
        documents = [_document(pick) for _ in range(6)]
        found, expected = fast.match_batch(documents, threads=1), naive.match_batch(documents, threads=1)
        for number, (document, own, right) in enumerate(zip(documents, found.ids(), expected.ids(), strict=True)):
            # An overflow at one node stops the naive matcher, although a later node may satisfy the filter.
            undecided = _undecided(expected, number)
            assert _undecided(found, number) <= undecided, form
            differ = sorted((set(own) ^ set(right)) - undecided)
            assert not differ, f"round {round_}: {queries[int(differ[0])]} is {differ[0] in right} on {document}"
            assert len(own) == len(set(own)), form
            divided += 0 < len(right) < len(rows) - len(removed)
        columnar += fast.stats()["columnar_rows"]
        verified += fast.stats()["verified_rows"]
    assert divided > count, "too few documents tell the rows of a form apart"
    return columnar, verified


@pytest.mark.parametrize("language", GRAMMARS)
@rounds(usual=24, soak=3_000, few=12)
def test_formulas_judge_as_the_exact_evaluator(language: str, count: int) -> None:
    columnar, verified = _compare_with_naive(language, GRAMMARS[language], count)
    assert columnar > 2 * verified


@pytest.mark.parametrize("language", GRAMMARS)
@rounds(usual=12, soak=2_000, few=6)
def test_opaque_operations_judge_as_the_exact_evaluator(language: str, count: int) -> None:
    columnar, verified = _compare_with_naive(language, OPAQUE_GRAMMARS[language], count)
    assert columnar > verified


SHARED_TESTS = [
    "matches(@w, #p, #g)",
    "matches(k, #p)",
    "matches(@w, concat('[a-c]', #r))",
    "@v * #d > 9 and replace(@w, #r, '') = k",
    "matches(@w, concat(#r, substring('(', #i)))",
    "replace(@w, concat(#p, ''), 'a') = #w",
    "count(tokenize(@w, #r)) > 1",
    "substring-after(@w, #w) = k",
    "substring-before(k, #k) != #w",
    "contains-token((k, @w), #w)",
    "compare(#w, k) < #n",
    "round(@v * #d, if (@v > #n) then 1 else ()) > #n",
    "round-half-to-even(@v * #d, #i mod 3 - 1) > #n",
    "index-of((#w, #z, #k), k) > 1",
    "count(index-of(p/number(), #i)) = 1",
    "p = (#z to #z)",
    "xs:decimal(@v) * #i = (#i to #z)",
    "@v > #n and sum(../s[substring(@w, #i) != '']/@v) > #n",
    "@v > #n and following-sibling::s[xs:integer(@v) > #n or concat(@w, #k) = k]",
    "@v * #d > /r/s[k = #k]/p",
]
"""Conditions for each way in which rows or nodes share an evaluation."""


def _compare_shared(test: str, count: int, size: int) -> None:
    pick = random.Random(f"{SEED} {test}")
    for round_ in range(count):
        path = f"/r/s[{'not' * (round_ % 2)}({test})]"
        forms = {"xpath3": f"count({path}) = #i idiv 3", "xquery": f"for $found in {path} return <hit/>"}
        rows = [(f"{language}{n}", _row(pick, form), language) for language, form in forms.items() for n in range(size)]
        documents, outcomes = [_document(pick) for _ in range(5)], []
        for broker in (Broker(), Broker(matcher="naive")):
            assert len(broker.register_many(rows).refused) < len(rows) / 2
            report = broker.match_batch(documents, threads=1)
            outcomes.append([(set(ids), _undecided(report, number)) for number, ids in enumerate(report.ids())])
        assert outcomes[0] == outcomes[1], f"round {round_}"


@rounds(usual=2, soak=60)
@pytest.mark.parametrize("test", SHARED_TESTS)
def test_shared_evaluations_judge_as_the_exact_evaluator(test: str, count: int) -> None:
    _compare_shared(test, count, size=60)


@rounds(usual=2, soak=40)
@pytest.mark.parametrize(
    "test",
    [
        "matches(substring(@w, #z), #r)",
        "@v > #n and matches(string-join(p[xs:integer(.) > #z]), #r)",
        "matches(k[. != #w], #r)",
        "substring-after(replace(@w, #w, ''), #w) = #k",
        "replace(substring(@w, #i), #w, #k) = k",
    ],
)
def test_searches_in_many_subjects_judge_as_the_exact_evaluator(test: str, count: int) -> None:
    _compare_shared(test, count, size=400)


@rounds(usual=20, soak=1_000)
def test_opaque_operations_hide_no_error_of_a_transformation(count: int) -> None:
    """The filter that selects the candidates of a transformation also has to select those that raise an error."""
    failed = 0
    for round_ in range(count):
        pick = random.Random(f"{SEED} xquery {round_}")
        form = f"for $found in {_form(pick, OPAQUE_GRAMMARS['xpath3'])} return <hit/>"
        rows = [(str(number), _row(pick, form), "xquery") for number in range(pick.choice((40, 200)))]
        documents, outcomes = [_document(pick) for _ in range(6)], []
        for matcher in ("inverted", "naive"):
            broker = Broker(matcher=matcher)
            assert not broker.register_many(rows).refused, form
            report = broker.match_batch(documents, threads=1)
            outcomes.append([(set(ids), _undecided(report, number)) for number, ids in enumerate(report.ids())])
            failed += report.errors.num_rows
        assert outcomes[0] == outcomes[1], f"round {round_}: {form}"
    assert failed


@pytest.mark.parametrize(
    "form",
    [
        "/r/s[(xs:integer(@v) * #z) mod #i = 9]",
        "/r/s[xs:decimal(@v) mod (#z + 4.37) = #d + 50]",
        "/r/s[xs:decimal(@v) mod (#i + #d + 3.013) = 0]",
        "/r/s[@v idiv #i > #z]",
        "/r[count(s[@v > #z + 20]) * #i > count(s[@v > #z + 30])]",
        "/r/s[xs:integer(@v * #d) > #z]",
        "/r/s[xs:float(@v) + #d > #z]",
        "/r/s[round(@v * #d, 2) > #z + 0.005]",
        "/r/s[max((@v - #z, 0)) > #d]",
        "/r[sum(s ! (if (@v > #z) then @v else 0)) > #z]",
        "/r[sum(s/(if (@v > #z) then @v else 0)) > #z]",
        "/r[max(s[@v > #z]/xs:date(@t)) > xs:date(#t)]",
        "/r/s[xs:date(@t) - xs:date(../@t) > @v * xs:dayTimeDuration(#h) + xs:dayTimeDuration('PT1S') * #z]",
        "/r[not(s[@v > #z] except s[@v > #d])]",
    ],
)
def test_numbers_of_every_type_are_judged_without_evaluating_rows(form: str) -> None:
    pick = random.Random(form)
    rows = [{"id": str(number), "query": _row(pick, form), "language": "xpath3"} for number in range(400)]
    document = "<r t='2026-05-01'><s v='7' t='2026-05-09'/><s v='3.1415' t='2026-05-03'/></r>"
    fast, naive = Broker(), Broker(matcher="naive")
    for broker in (fast, naive):
        assert not broker.register_many(rows).refused
    assert sorted(fast.match(document)) == sorted(naive.match(document))
    assert fast.stats()["columnar_rows"] > 20 * fast.stats()["verified_rows"]


@pytest.mark.parametrize(("factor", "matches"), [("2", 50), ("NaN", 0), ("INF", 0)])
def test_a_duration_that_cannot_be_scaled_does_not_exist(factor: str, matches: int) -> None:
    queries = [f"/r[exists(xs:dayTimeDuration('PT{hours}H') * @v)]" for hours in range(1, 51)]
    broker = Broker()
    broker.register_many([{"id": query, "query": query, "language": "xpath3"} for query in queries])
    assert len(broker.match_batch([f"<r v='{factor}'/>"]).ids()[0]) == matches
