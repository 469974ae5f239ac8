"""Rewrites a filter so that libxml2 converts text to numbers as XPath 1.0 does.

libxml2 reads `1e3`, `7e` and `-` as numbers; in XPath 1.0 they are NaN. Every conversion of text gets a guard.
No guard can mend how libxml2 rounds and formats numbers, so the filters for which that matters are told apart.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from sardonyx.subscriptions.functions import RESULTS, Type

__all__ = ["Rewritten", "Token", "with_exact_numbers"]

_FIRST_NUMBER = {"number": 0, "floor": 0, "ceiling": 0, "round": 0, "substring": 1}
"""From which of its arguments on a function takes numbers."""
_COUNTS = ("last", "position", "count", "string-length")
_STRINGS = [name for name, result in RESULTS.items() if result == "string"]
_READ_TEXT = frozenset((*_STRINGS, "id", "string-length", "starts-with", "contains", "lang"))
"""The functions that turn an argument into text, unless `_FIRST_NUMBER` says otherwise."""
_EXACT_DIGITS = 15
_COUNT_DIGITS = 8
_NEGATION = "negation"
_LEVELS = ("or", "and", "= !=", "< <= > >=", "+ -", "* div mod", _NEGATION)
_PRECEDENCE = {operator: level for level, operators in enumerate(_LEVELS) for operator in operators.split()}
_MISREAD = "contains(., 'e') or contains(., 'E') or normalize-space() = '-'"
"""True of every node that only libxml2 takes for a number, and of no number."""
_MOST_COPIED = 100_000
"""Characters of a node-set that `!=` and `sum()` may repeat; each nesting doubles them."""


class Token(NamedTuple):
    """A token of a valid expression. A name test may have been replaced by a whole step."""

    text: str
    kind: str
    """`operator`, `text`, `number`, or anything else."""


class Rewritten(NamedTuple):
    """An expression for libxml2."""

    text: str
    may_round: bool
    """Whether libxml2's answer may be wrong even for a document whose numbers have at most 15 digits."""


class _Value(NamedTuple):
    text: str
    type: Type
    is_count: bool = False
    """Whether it is a small integer, which libxml2 reads, computes with and formats exactly."""
    may_round: bool = False


@dataclass(slots=True)
class _Bracket:
    """The state of operator-precedence parsing between a bracket and its counterpart."""

    function: str | None = None
    arguments: list[_Value] = field(default_factory=list)
    operands: list[_Value] = field(default_factory=list)
    operators: list[str] = field(default_factory=list)
    pieces: list[_Value] = field(default_factory=list)
    """Of the current operand: a path or a union if there are several."""

    def reduce(self, precedence: int = 0) -> None:
        """End the current operand, and apply the operators that bind at least so tightly."""
        path = _Value("".join(piece.text for piece in self.pieces), "nodes", may_round=_any_rounds(self.pieces))
        self.operands.append(self.pieces[0] if len(self.pieces) == 1 else path)
        self.pieces.clear()
        while self.operators and _PRECEDENCE[self.operators[-1]] >= precedence:
            operator, right = self.operators.pop(), self.operands.pop()
            if operator == _NEGATION:
                self.operands.append(right._replace(text=f"- {_number(right)}", type="number"))
            else:
                self.operands.append(_operation(operator, self.operands.pop(), right))

    def end_argument(self) -> list[_Value]:
        """The arguments so far."""
        if self.pieces:
            self.reduce()
            self.arguments.append(self.operands.pop())
        return self.arguments


def with_exact_numbers(tokens: Iterable[Token]) -> Rewritten | None:
    """The expression with its guards; None if it would grow too long.

    >>> with_exact_numbers([Token("a", "name"), Token(">", "operator"), Token("5", "number")]).text
    "(a)[not(contains(., 'e') or contains(., 'E') or normalize-space() = '-')] > 5"
    """
    # Not recursive, because stored queries may nest deeper than Python's calls.
    brackets = [_Bracket()]
    try:
        for text, kind in tokens:
            current = brackets[-1]
            if kind == "operator":
                if current.pieces:
                    current.reduce(_PRECEDENCE[text])
                is_binary = len(current.operands) > sum(each != _NEGATION for each in current.operators)
                current.operators.append(text if is_binary else _NEGATION)
            elif text in ("(", "["):
                is_call = text == "(" and current.pieces and current.pieces[-1].text in RESULTS
                brackets.append(_Bracket(current.pieces.pop().text if is_call else None))
            elif text == ",":
                current.end_argument()
            elif text in (")", "]"):
                brackets.pop()
                brackets[-1].pieces.append(_bracketed(text, current.function, current.end_argument()))
            elif kind == "number":
                is_count = text.isdecimal() and len(text) <= _COUNT_DIGITS
                current.pieces.append(_Value(text, "number", is_count, len(text.replace(".", "")) > _EXACT_DIGITS))
            else:
                current.pieces.append(_Value(text, "string" if kind == "text" else "nodes"))
        whole = brackets[0].end_argument()[0]
        return Rewritten(whole.text, whole.may_round)
    except OverflowError:
        return None


def _any_rounds(values: Iterable[_Value]) -> bool:
    return any(each.may_round for each in values)


def _bracketed(bracket: str, function: str | None, arguments: list[_Value]) -> _Value:
    """As `_closed`, with what is known of its rounding. libxml2 writes 15 digits, and exponents from 1e9 on."""
    texts = arguments[: _FIRST_NUMBER.get(function, len(arguments))] if function in _READ_TEXT else []
    formats = any(each.type == "number" and not each.is_count for each in texts)
    is_count = function in _COUNTS or (function is None and bracket == ")" and arguments[0].is_count)
    may_round = formats or function == "sum" or _any_rounds(arguments)
    return _closed(bracket, function, arguments)._replace(is_count=is_count, may_round=may_round)


def _operation(operator: str, left: _Value, right: _Value) -> _Value:
    """As `_applied`, with what is known of its rounding. libxml2 may misread the last bit of a fraction such as 1.14.

    That does not change the order of numbers, but it does change the results of arithmetic.
    """
    is_exact = left.is_count and right.is_count
    may_round = _any_rounds((left, right)) or (_PRECEDENCE[operator] >= _PRECEDENCE["+"] and not is_exact)
    is_count = is_exact and operator in ("+", "-", "mod")
    return _applied(operator, left, right)._replace(is_count=is_count, may_round=may_round)


def _closed(bracket: str, function: str | None, arguments: list[_Value]) -> _Value:
    """A predicate, an expression in parentheses, or a call."""
    if function is None:
        (inner,) = arguments
        return _Value(f"[{inner.text}]", "nodes") if bracket == "]" else _Value(f"({inner.text})", inner.type)
    if function == "sum":
        return _Value(f"(sum({arguments[0].text}) + 0 div not({_misread(arguments[0])}))", "number")
    if function == "number" and not arguments:
        arguments = [_Value(".", "nodes")]
    first = _FIRST_NUMBER.get(function, len(arguments))
    texts = [*(each.text for each in arguments[:first]), *map(_number, arguments[first:])]
    return _Value(f"{function}({', '.join(texts)})", RESULTS[function])


def _applied(operator: str, left: _Value, right: _Value) -> _Value:
    if _PRECEDENCE[operator] >= _PRECEDENCE["+"]:
        return _Value(f"{_number(left)} {operator} {_number(right)}", "number")
    types = {left.type, right.type}
    if operator in ("=", "!="):
        compares_numbers = "number" in types and "boolean" not in types
    else:
        compares_numbers = operator not in ("or", "and") and types != {"nodes", "boolean"}
    if not compares_numbers:
        return _Value(f"{left.text} {operator} {right.text}", "boolean")
    # NaN is unequal to every number, and satisfies no other comparison.
    a, b = (f"({each.text})[not({_MISREAD})]" if each.type == "nodes" else _number(each) for each in (left, right))
    if operator == "!=" and "nodes" in types:
        return _Value(f"({a} != {b} or {_misread(left if left.type == 'nodes' else right)})", "boolean")
    return _Value(f"{a} {operator} {b}", "boolean")


def _misread(nodes: _Value) -> str:
    if len(nodes.text) > _MOST_COPIED:
        raise OverflowError
    return f"({nodes.text})[{_MISREAD}]"


def _number(value: _Value) -> str:
    """A value as one number. Text loses its exponent's letter, and a lone minus sign is cut off."""
    if value.type in ("number", "boolean"):
        return value.text
    marked = f"concat('|', normalize-space(translate({value.text}, 'eE|', 'xxx')), '||-|')"
    return f"number(translate(substring-before({marked}, '|-|'), '|', ''))"
