"""Transformations whose clauses, conditions and numbers nest freely, for the orders of `thresholds.py`.

A query is drawn as a form with `#` for each number, so that many subscriptions can have the same form.
"""

import re
from collections.abc import Callable
from random import Random

from tests.support.generators.thresholds import NUMBERS

Scope = list[tuple[str, bool]]
"""The variables in scope, innermost last, each with whether it is bound to nodes."""

_STEPS = [
    *["/p"] * 3, *["/q", "/line", ""] * 2, "/t", "/line/p", "/@cat", "/sku", "/../t", "/*", "/node()", "/p/text()",
    "//p", "/comment()", "/following-sibling::line/p",
]  # fmt: skip
_LITERALS = [*NUMBERS, "3e0", "2.9999999999999999", "1.0000000000000001", "20", "100", "4000000000000000000"]


def filled(form: str, random: Random) -> str:
    """A query of a form."""
    return re.sub("#", lambda _: random.choice(_LITERALS), form)


def _combined(left, operator, right):
    """An `except` whose right side can never be among its left side is refused."""
    return f"({left} except ({left} intersect {right}))" if operator == "except" else f"({left} {operator} {right})"


class Forms:
    """Draws forms; `depth` says how much further the parts of each may nest."""

    def __init__(self, random: Random) -> None:
        self._random, self._variables = random, 0

    def form(self) -> str:
        return self._query([], self._random.choice([1, 1, 2]))

    def _one(self, *choices: str | Callable[[], str]) -> str:
        chosen = self._random.choice(choices)
        return chosen if isinstance(chosen, str) else chosen()

    def _chance(self, share: float) -> bool:
        return self._random.random() < share

    def _variable(self) -> str:
        """Mostly a new name; the others may hide a variable."""
        self._variables += 1
        return f"$v{self._variables}" if self._chance(0.8) else "$v"

    def _operator(self) -> str:
        return self._one("<", ">", ">", ">=", "<=", "=", "=", "!=")

    def _predicate(self, scope: Scope, depth: int) -> str:
        inner = [*scope, (".", True), (".", True)]
        return self._one(
            *[lambda: self._condition(inner, depth - 1)] * 6,
            lambda: self._value(inner, depth - 1),
            *["1", "2", "last()", "last() > 2", "position() < 3", "position() mod 2 = 0", "position() > 1 and p > #"],
        )

    def _nodes(self, scope: Scope, depth: int) -> str:
        near = [name for name, is_nodes in scope if is_nodes][-2:]
        start = self._one(*near) if near and self._chance(0.8) else self._one("/order", "//line", "order/line")
        if depth <= 0 or self._chance(0.55):
            return start + self._one(*_STEPS)

        def nodes() -> str:
            return self._nodes(scope, depth - 1)

        def predicate() -> str:
            return f"[{self._predicate(scope, depth)}]"

        def step() -> str:
            name = self._one("p", "line", "line", "q", "*", "self::*")
            return f"{start}/{name}{predicate()}{self._one('', '', '/p', '/q', predicate)}"

        return self._one(
            step,
            step,
            lambda: f"({nodes()}){predicate()}{self._one('', '/p')}",
            lambda: f"{self._one('head', 'tail', 'reverse', 'data', 'distinct-values')}({nodes()})",
            lambda: f"subsequence({nodes()}, {self._one('1, 2', '2')})",
            lambda: f"({self._flwor(scope, depth - 1, lambda inner: self._nodes(inner, 0))})",
            lambda: _combined(nodes(), self._one("|", ",", "except"), nodes()),
            lambda: f"({nodes()})/p",
        )

    def _value(self, scope: Scope, depth: int) -> str:
        if (values := [name for name, is_nodes in scope if not is_nodes]) and self._chance(0.5):
            return self._one(*values)
        if depth <= 0:
            return "#" if self._chance(0.4) else self._nodes(scope, 0)

        def value() -> str:
            return self._value(scope, depth - 1)

        aggregate = self._one("sum", "sum", "count", "count", "avg", "min", "max", "number")
        function = self._one("abs", "round", "floor", "xs:double", "xs:decimal", "xs:integer", "xs:byte", "-", "number")
        return self._one(
            *[lambda: self._nodes(scope, depth)] * 2,
            *[lambda: f"({value()} {self._one('+', '-', '*', '*', 'div', 'div', 'mod')} {value()})"] * 3,
            *[lambda: f"{aggregate}({self._nodes(scope, depth - 1)})"] * 2,
            lambda: f"{aggregate}({self._flwor(scope, depth - 1, lambda inner: self._value(inner, depth - 1))})",
            lambda: f"{function}({value()})",
        )

    def _text(self, scope: Scope, depth: int) -> str:
        return self._one(
            lambda: self._nodes(scope, depth - 1),
            lambda: f"{self._one('string', 'lower-case', 'normalize-space')}({self._nodes(scope, depth - 1)})",
            lambda: f"concat({self._nodes(scope, 0)}, {self._nodes(scope, 0)})",
        )

    def _condition(self, scope: Scope, depth: int) -> str:
        def condition() -> str:
            return self._condition(scope, depth - 1)

        def value() -> str:
            return self._value(scope, depth - 1)

        def quantified() -> str:
            name, nodes = self._variable(), self._nodes(scope, depth - 1)
            satisfies = self._condition([*scope, (name, True)], depth - 1)
            return f"({self._one('some', 'every')} {name} in {nodes} satisfies {satisfies})"

        search = self._one("contains", "starts-with", "ends-with", "matches", "contains-token")
        tests = [
            *[lambda: f"{self._value(scope, depth)} {self._operator()} #"] * 5,
            *[lambda: f"{value()} {self._one('lt', 'eq', 'ne', 'ge', *[self._operator] * 4)} {value()}"] * 2,
            lambda: f"{self._text(scope, depth)} {self._operator()} '{self._one('A', 'c1', '3', '', '33')}'",
            lambda: f"{search}({self._text(scope, depth)}, '{self._one('3', 'A', '')}')",
            lambda: f"contains(' A 3 ', {self._text(scope, depth)})",
            lambda: self._nodes(scope, depth - 1),
            lambda: f"{self._one('exists', 'empty')}({self._nodes(scope, depth)})",
            lambda: f"{value()} = (1, #)",
        ]
        compounds = [
            *[lambda: f"not({condition()})"] * 2,
            *[lambda: f"({condition()} {self._one('and', 'and', 'or')} {condition()})"] * 4,
            lambda: f"(if ({condition()}) then {condition()} else {condition()})",
            quantified,
        ]
        return self._one(*tests, *(compounds if depth > 0 else []))

    def _flwor(self, scope: Scope, depth: int, result: Callable[[Scope], str]) -> str:
        clauses = []
        for _ in range(self._random.choice([1, 1, 1, 2, 2, 3])):
            name, is_for = self._variable(), self._chance(0.65)
            is_nodes = self._chance(0.9 if is_for else 0.5)
            bound = self._nodes(scope, depth) if is_nodes else self._value(scope, depth)
            clauses.append(f"for {name} in {bound}" if is_for else f"let {name} := {bound}")
            scope = [*(other for other in scope if other[0] != name), (name, is_nodes)]
        if self._chance(0.85):
            clauses.append(f"where {self._condition(scope, depth)}")
        if depth > 0 and self._chance(0.2):
            clauses.append(f"order by {self._value(scope, 1)}")
        return f"{' '.join(clauses)} return {result(scope)}"

    def _result(self, scope: Scope, depth: int) -> str:
        if depth >= 0 and self._chance(0.4):
            return self._query(scope, depth)
        return self._one("<r/>", "1", lambda: self._nodes(scope, 1), lambda: f"<r>{{{self._value(scope, 1)}}}</r>")

    def _query(self, scope: Scope, depth: int) -> str:
        def flwor() -> str:
            return self._flwor(scope, depth, lambda inner: self._result(inner, depth - 1))

        def branch() -> str:
            return self._one("()", lambda: self._result(scope, depth - 1), lambda: self._query(scope, 0))

        return self._one(
            *[flwor] * 6,
            *[lambda: f"if ({self._condition(scope, depth)}) then {branch()} else {branch()}"] * 2,
            lambda: f"({flwor()}, {self._one(flwor, branch)})",
            lambda: f"<a>{{{flwor()}}}</a>",
            lambda: f"{self._one('head', 'max', 'data')}({flwor()})",
            lambda: self._nodes(scope, depth + 1),
        )
