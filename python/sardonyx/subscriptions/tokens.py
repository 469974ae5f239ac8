"""The tokens of a filter, nested by their brackets: enough structure to rewrite it. The core checks the grammar."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple, TypeVar

from sardonyx.errors import QueryLimitError, QuerySyntaxError, SubscriptionError

__all__ = ["Token", "error_at", "is_path", "split", "tokens_of"]

_Error = TypeVar("_Error", bound=SubscriptionError)

_DEPTH = 100
_NAME = r"[A-Za-z_\x80-\U0010ffff][-.\w\x80-\U0010ffff]*"
_TOKEN = re.compile(
    r"""[ \t\r\n]*(?:
    (?P<comment>\(:) | (?P<open>[(\[]) | (?P<close>[)\]])
    | (?P<literal>(?:'[^']*')+ | (?:"[^"]*")+ | (?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)
    | (?P<variable>\$[ \t\r\n]*NAME(?::NAME)?)
    | (?P<name>(?:Q\{[^{}]*\}|NAME:)?(?:NAME|\*(?!:NAME)) | \*:NAME)
    | (?P<step>\.\.?) | (?P<link>//?|::|@) | (?P<operator>[^ \t\r\n]))""".replace("NAME", _NAME),
    re.VERBOSE,
)
_COMMENT = re.compile(r"\(:|:\)")
_OPERANDS = frozenset(("name", "literal", "variable", "step", "call", "(", "["))
_NODE_TESTS = frozenset(("node", "text", "comment", "processing-instruction"))


class Token(NamedTuple):
    """A token, or a pair of brackets with what is between them."""

    kind: str
    """`name` (a name test or an axis), `literal`, `variable`, `step` (`.`, `..`), `link` (`/`, `//`, `::`, `@`),
    `operator`, `call`, `(` or `[`."""
    text: str
    """Of a call, the function's name."""
    start: int
    end: int
    inner: Sequence[Token] = ()


def tokens_of(query: str) -> list[Token]:
    """The outermost tokens. Raises `QuerySyntaxError` for unbalanced brackets, and `QueryLimitError` for deep ones.

    >>> [(each.kind, each.text) for each in tokens_of("/or[1] or not(*)")]
    [('link', '/'), ('name', 'or'), ('[', '['), ('operator', 'or'), ('call', 'not')]
    """
    level: list[Token] = []
    around: list[tuple[list[Token], str, int]] = []
    at = 0
    while found := _TOKEN.match(query, at):
        kind = str(found.lastgroup)
        start, at = found.span(kind)
        text = query[start:at]
        if kind == "comment":
            at = _after_comment(query, start)
        elif kind == "open":
            if len(around) == _DEPTH:
                raise error_at(QueryLimitError, f"a filter with a look-up may nest {_DEPTH} brackets", query, start)
            around.append((level, text, start))
            level = []
        elif kind == "close":
            if not around or around[-1][1] + text not in ("()", "[]"):
                raise error_at(QuerySyntaxError, f"found {text!r}, which closes nothing", query, start)
            inner, (level, bracket, start) = level, around.pop()
            if bracket == "(" and level and level[-1].kind == "name":
                level[-1] = Token("call", level[-1].text, level[-1].start, at, inner)
            else:
                level.append(Token(bracket, bracket, start, at, inner))
        else:
            is_operator = kind == "name" and level and level[-1].kind in _OPERANDS
            level.append(Token("operator" if is_operator else kind, text, start, at))
    if around:
        raise error_at(QuerySyntaxError, f"{around[-1][1]!r} is never closed", query, around[-1][2])
    return level


def _after_comment(query: str, start: int) -> int:
    depth = 0
    for found in _COMMENT.finditer(query, start):
        depth += 1 if found[0] == "(:" else -1
        if not depth:
            return found.end()
    raise error_at(QuerySyntaxError, "the comment is never closed", query, start)


def split(tokens: Sequence[Token], operator: str) -> Iterator[Sequence[Token]]:
    """The operands of an operator; all tokens if it is not among them."""
    start = 0
    for at, token in enumerate(tokens):
        if token.kind == "operator" and token.text == operator:
            yield tokens[start:at]
            start = at + 1
    yield tokens[start:]


def is_path(tokens: Sequence[Token]) -> bool:
    """Whether tokens are a location path: steps along axes, with predicates."""
    return all(
        each.kind in ("name", "step", "link", "[") or (each.kind == "call" and each.text in _NODE_TESTS)
        for each in tokens
    )


def error_at(kind: type[_Error], message: str, query: str, at: int) -> _Error:
    """An error at a character of a query."""
    line, column = query.count("\n", 0, at) + 1, at - query.rfind("\n", 0, at)
    return kind(message, line=line, column=column, offset=len(query[:at].encode()))
