"""Random subscriptions with case, words, patterns, numbers and dates, and documents on which these matter."""

from __future__ import annotations

import random

from sardonyx import Subscription

WORDS = ("Python", "python", "PYTHON in", "İs", "is", "ſK", "sk", "\u212a", "Straße", "STRASSE", "ΟΔΟΣ", "οδος", "café")
WORDS += ("cafe\u0301", "ﬁn", "fin", "Ｐython", "new york", "New-York", "Мир", "")
NUMBERS = ("5", "5.0", " 7 ", "1e1", "+6", "-INF", "INF", "NaN", "4.99999999999999999999", "5.00000000000000000001")
DATES = ("2020-05-01T11:30:00Z", "2020-04-01T00:00:00+02:00")
OPERATORS = ("=", "!=", "<", "<=", ">", ">=")


class Generator:
    """Filters and documents over the names `a`, `b` and `@c`."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.of = self.random.choice

    def document(self) -> str:
        def value() -> str:
            return self.of(self.of((WORDS, WORDS, NUMBERS, NUMBERS, DATES)))

        def element(depth: int) -> str:
            name, attribute = self.of("ab"), self.of(("", f' c="{value()}"'))
            inside = children(depth - 1) if depth and self.random.random() < 0.3 else value()
            return f"<{name}{attribute}>{inside}</{name}>"

        def children(depth: int) -> str:
            return "".join(element(depth) for _ in range(self.of((0, 1, 2, 2, 3))))

        return f"<r>{children(2)}</r>"

    def nodes(self, depth: int, is_modern: bool) -> str:
        if depth and self.random.random() < 0.35:
            form = self.of(("a[{}]", "*[{}]", "*[{}][1]", "*[2][{}]", "(a | b)[{}]", "a[{}]/@c", "(.//b[{}])[last()]"))
            return form.format(self.condition(depth - 1, is_modern))
        return self.of(("a", "b", "@c", ".", "a/@c", "*", "a[1]", "/r/b", "(a | @c)"))

    def condition(self, depth: int, is_modern: bool) -> str:
        forms = [
            "{search}({case}({n}), '{w}')", "{search}({n}, '{w}')", "{case}({n}) {equality} '{w}'", "{n} = '{w}'",
            "{search}(normalize-space({case}({n})), '{w}')", "matches({n}, '{p}', '{flags}')", "exists({n})", "{n}",
            "sx:contains-words({n}, '{w}')", "replace({n}, 'y', 'i') = '{w}'", "{n} {op} {k}", "count({n}) {op} 1",
        ]  # fmt: skip
        if is_modern:
            forms += [
                "{n} eq '{w}'", "{n} = ('{w}', 'is')", "{case}({n}) = ('{w}', 'is')", "{n} {op} ({k}, 7)", "empty({n})",
                "xs:{type}({n}) {op} {k}", "{k} {op} number({n})", "{n} + 1 {op} {k}", "{n} {op} {m}", "{n} ne '{w}'",
                "xs:byte({n}) > 1", "not(xs:int({n}) = 1)", "format-number({n}, '0') != '1'",
                "tokenize({n}) = '{w}'", "{n} castable as xs:decimal", "{n}/lower-case(.) = '{w}'", "{n} except {m}",
                "xs:dateTime({n}) {op} current-dateTime() - xs:dayTimeDuration('PT1H')", "exists({n} ! @c)",
                "{quantifier} $x in {n} satisfies {search}({case}($x), '{w}')", "for $x in {n} return $x/@c",
                "{quantifier} $x in {n} satisfies ($x = '{w}' or b)", "let $x := {n} return *[. = $x] or $x {op} {k}",
            ]  # fmt: skip
        if depth:
            nested = ["not({x})", "not({x})", "({x}) and ({y})", "({x}) or ({y})", "({x}) and not({y})"]
            nested += ["if ({x}) then ({y}) else {n}", "let $y := ({x}) return not($y)"] if is_modern else []
            forms = self.of((forms, nested))
        form, of = self.of(forms), self.of
        inner = {name: self.condition(depth - 1, is_modern) for name in "xy" if f"{{{name}}}" in form}
        inner |= {name: self.nodes(depth, is_modern) for name in "nm" if f"{{{name}}}" in form}
        word = of(WORDS)
        return form.format(
            **inner,
            w=of((word, word.lower(), word.lower(), word.upper(), word.lower()[1:3])),
            p=of(("pyth?on", "^is$", "sk|new\\s+york", "stra(ss|ß)e", "\\d+", "a*", "οδος", "ми.")),
            k=of(("5", "5.0", "6", "10", "-1")),
            op=of(OPERATORS),
            equality=of(OPERATORS[:2]),
            flags=of(("", "i")),
            type=of(("decimal", "double", "integer", "float")),
            search=of(("contains", "starts-with", "ends-with")),
            case=of(("lower-case", "upper-case")),
            quantifier=of(("some", "every")),
        )

    def subscription(self, name: str) -> Subscription:
        language = self.of(("xpath", "xpath3", "xpath3", "xquery"))
        condition, path = self.condition(self.of((0, 1, 2, 3)), language != "xpath"), self.of(("/r", "/r", "//a"))
        if language == "xquery":
            form = self.of(("for $i in {}[{}] return $i", "for $i in {} where $i/({}) return $i"))
        else:
            form = self.of(("{}[{}]", "{}[{}]", "not({}[{}])"))
        return Subscription(name, form.format(path, condition), language)
