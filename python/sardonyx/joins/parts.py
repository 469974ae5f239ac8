"""The blocks, variables and clauses of a join that the core has accepted, for messages about the join."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

__all__ = ["Block", "Node", "Parts", "parts_of", "text_of"]

_NAME = r"[^\W\d](?:[\w.]|-(?!>))*"
_TOKEN = re.compile(rf"""\s+|'[^']*'|"[^"]*"|\(:|->|::|//|[<>!]=|[\d.]+|{_NAME}(?::(?:{_NAME}|\*))?|.""", re.DOTALL)
_COMMENT_MARK = re.compile(r"\(:|:\)")
_FROM = re.compile(rf"""(?<!-)>(?=\s*(?:\(:[^:]*:\)\s*)*from\b\s*(?:{_NAME}|'[^']*'|"[^"]*")?\s*/)""", re.IGNORECASE)
_SLASHES = ("/", "//")
_BEFORE_NAME = (*_SLASHES, "@", "::")
_NESTING = {"[": 1, "(": 1, "{": 1, "]": -1, ")": -1, "}": -1}
_LONGEST = 4000
"""Characters of a query that is taken apart."""


class Node(NamedTuple):
    """What a variable or an operand stands for."""

    block: int
    """The number of its block, from 0."""
    path: str
    """XPath from the root of the block."""
    names: tuple[str, ...]
    """The local names on that path, beginning with the root's."""
    variable: str | None = None
    """None if a path follows the variable."""


class Block(NamedTuple):
    """A block, as XPath without variables."""

    path: str
    """Selects a node in each document that the block matches."""
    root: str
    """Selects the block's roots."""
    name: str
    """The local name of the root, or `document`."""
    is_element: bool
    """Whether the root is certain to be an element."""


@dataclass(frozen=True, slots=True)
class Parts:
    """A join taken apart. The clauses are those of its last operator, or of its total."""

    blocks: tuple[Block, ...]
    variables: Mapping[str, Node]
    operators: tuple[str, ...]
    """The first keyword of each, in lower case."""
    keys: tuple[Node, ...]
    """The left operands of the equalities, or the operands of `GROUP`."""
    operands: tuple[Node, ...]
    """The operands of all equalities and of `GROUP`."""
    where: tuple[str | Node, ...]
    """The tokens of `WHERE`, with nodes in place of variables."""
    has_where: bool
    """Whether any operator has a `WHERE`."""
    aggregated: Node | None
    """The operand of `sum` or `count`."""
    select: str | None
    """The element constructor."""
    source: str
    """The text between `FROM` and `PUBLISH`, in which the root of the first block has the variable `root`."""
    root: str


@lru_cache(maxsize=1024)
def parts_of(query: str) -> Parts | None:
    """The parts of a valid join; None if it is very long, or if the end of its `SELECT` is in doubt.

    >>> parts = parts_of("shop/order[item[n > 1]/sku->a] NOT FOLLOWED BY{b = lower-case(a), 1 h} /ship/sku->b")
    >>> parts.keys
    (Node(block=0, path='./item[n > 1]/sku', names=('order', 'item', 'sku'), variable='a'),)
    >>> [block.path for block in parts.blocks]
    ['/order[item[n > 1]/sku]', '/ship/sku']
    """
    if len(query) > _LONGEST:
        return None
    select, tokens = None, list(_tokens(query))
    if tokens[0].lower() == "select" and tokens[1] == "<":
        if len(ends := [each.end() for each in _FROM.finditer(query)]) != 1:
            return None
        select, tokens = query[query.index("<") : ends[0]], list(_tokens(query[ends[0] :]))
    elif tokens[0].lower() == "select":
        tokens = tokens[2:]
    try:
        return _Reader(tokens[1:] if tokens[0].lower() == "from" else tokens).read(select)
    except (LookupError, RecursionError):  # a message does without the parts, and must not stop publishing
        return None


def _tokens(text: str) -> Iterator[str]:
    """Without spaces and comments."""
    at = 0
    while found := _TOKEN.match(text, at):
        at, depth = found.end(), int(found[0] == "(:")
        if not depth and not found[0].isspace():
            yield found[0]
        while depth and (mark := _COMMENT_MARK.search(text, at)):
            at, depth = mark.end(), depth + (1 if mark[0] == "(:" else -1)


def text_of(tokens: Sequence[str]) -> str:
    """Tokens with the spaces that XPath and readers need."""
    closing, opening = {*_BEFORE_NAME, "[", "]", "(", ")", ","} - {"@"}, {*_BEFORE_NAME, "[", "(", "$"}
    pairs = zip(["(", *tokens], tokens, strict=False)
    return "".join(each if before in opening or each in closing else f" {each}" for before, each in pairs)


def _split(tokens: Sequence[str], *separators: str) -> list[list[str]]:
    """Split outside brackets, at commas or at keywords that follow an operand."""
    pieces: list[list[str]] = [[]]
    depth = 0
    for each in tokens:
        own = pieces[-1]
        follows_operand = own and own[-1] not in (*_BEFORE_NAME, "->", "$", "=") and own[-1].lower() != "as"
        if not depth and each.lower() in separators and (follows_operand or each == ","):
            pieces.append([])
        else:
            own.append(each)
            depth += _NESTING.get(each, 0)
    return pieces


def _closing(tokens: Sequence[str], at: int) -> int:
    depth = 1
    while depth:
        at += 1
        depth += _NESTING.get(tokens[at], 0)
    return at


def _binds(tokens: Sequence[str], at: int) -> bool:
    """`AS` binds where it follows a step."""
    if tokens[at].lower() != "as":
        return tokens[at] == "->"
    before = tokens[at - 1] if at else "["
    return bool(re.search(r"[\w*\])]$", before)) and before not in ("and", "or") and tokens[at + 1][0].isidentifier()


def _plain(tokens: Sequence[str]) -> list[str]:
    """Without bindings."""
    kept, at = [], 0
    while at < len(tokens):
        if at + 1 < len(tokens) and _binds(tokens, at):
            at += 2
        else:
            kept.append(tokens[at])
            at += 1
    return kept


class _Step(NamedTuple):
    start: int
    test_end: int
    end: int
    name: str | None
    variable: str | None
    conditions: list[list[str]]
    """Those that bind variables."""


def _steps(tokens: Sequence[str]) -> Iterator[_Step]:
    """The steps of the path with which some tokens begin."""
    at = 0
    while at < len(tokens) and (not at or tokens[at] in _SLASHES):
        start, variable, conditions = at, None, list[list[str]]()
        at += tokens[at] in _SLASHES
        at += 1 if tokens[at] == "@" else 2 if tokens[at + 1 : at + 2] == ["::"] else 0
        name = tokens[at].rpartition(":")[2]
        if tokens[at + 1 : at + 2] == ["("]:
            name, at = "", at + 2
        test_end = at = at + 1
        while at + 1 < len(tokens) and (tokens[at] == "[" or tokens[at].lower() in ("->", "as")):
            if tokens[at] == "[":
                inner = list(tokens[at + 1 : (end := _closing(tokens, at))])
                conditions += (each for each in _split(inner, "and") if len(_plain(each)) < len(each))
                at = end + 1
            else:
                variable, at = tokens[at + 1], at + 2
        yield _Step(start, test_end, at, name if re.fullmatch(_NAME, name) else None, variable, conditions)


class _Reader:
    def __init__(self, tokens: list[str]) -> None:
        self._tokens = tokens
        self._blocks: list[Block] = []
        self._variables: dict[str, Node] = {}
        self._root, self._root_at = "", 0

    def read(self, select: str | None) -> Parts:
        tokens, operators, operands = self._tokens, list[str](), list[Node]()
        keys, where, has_where, aggregated = list[Node](), list[str](), False, None
        at = self._block(0)
        while at < len(tokens) and tokens[at].lower() != "publish":
            operators.append(tokens[at].lower())
            start = tokens.index("{", at)
            end = _closing(tokens, start)
            clauses = _split(tokens[start + 1 : end], ",")[:-1]
            if operators[-1] == "group":
                operands = keys = [self._operand(each) for each in clauses]
                inner = tokens[end + 4 : _closing(tokens, end + 3)]
                if inner := inner[tokens[end + 2].lower() == "count" :]:
                    aggregated = self._operand(inner)
                break
            at = self._block(end + 1)
            equalities = _split(clauses[0], "where")[0]
            where = clauses[0][len(equalities) + 1 :]
            has_where = has_where or bool(where)
            own = [self._operand(side) for each in _split(equalities, "and") for side in _split(each, "=")]
            operands += own
            keys = [each for each in own if each.block < len(self._blocks) - 1]
        source = tokens[:at]
        if not self._root:
            self._root = "root" + "_" * max(map(len, self._variables), default=0)
            source[self._root_at : self._root_at] = ["->", self._root]
        return Parts(
            tuple(self._blocks), self._variables, tuple(operators), tuple(dict.fromkeys(keys)), tuple(operands),
            tuple(self._condition(where)), has_where, aggregated, select, text_of(source), self._root,
        )  # fmt: skip

    def _block(self, at: int) -> int:
        """Read the block that begins at a token; returns where it ends."""
        at += self._tokens[at] not in _SLASHES
        tokens = self._tokens[at:]
        steps = list(_steps(tokens))
        root = next((each for each in steps if each.variable or each.conditions), steps[-1])
        if not self._blocks:
            self._root, self._root_at = root.variable or "", at + root.test_end
        node = Node(len(self._blocks), ".", (root.name or "document",))
        self._bind(root, node)
        self._follow(tokens[root.end : steps[-1].end], node)
        is_element = {"@", "attribute", "("}.isdisjoint(tokens[root.start : root.test_end])
        paths = (text_of(_plain(tokens[:end])) for end in (steps[-1].end, root.end))
        self._blocks.append(Block(next(paths), next(paths), node.names[0], is_element))
        return at + steps[-1].end

    def _bind(self, step: _Step, node: Node) -> None:
        if step.variable is not None:
            self._variables[step.variable] = node._replace(variable=step.variable)
        for each in step.conditions:
            self._follow(each[1:] if each[0] == "." else ["/", *each], node)

    def _follow(self, tokens: Sequence[str], node: Node) -> Node:
        """The node at the end of a path that begins with a slash."""
        for step in _steps(tokens):
            names = (*node.names, step.name) if step.name else node.names
            node = Node(node.block, node.path + text_of(_plain(tokens[step.start : step.end])), names)
            self._bind(step, node)
        return node

    def _operand(self, tokens: Sequence[str]) -> Node:
        while tokens[1:2] == ["("]:
            tokens = tokens[2:-1]
        name, *path = tokens[tokens[0] == "$" :]
        return self._follow(path, self._variables[name])

    def _condition(self, tokens: Sequence[str]) -> Iterator[str | Node]:
        depth = 0
        for before, each, after in zip(["", *tokens], tokens, [*tokens[1:], ""], strict=False):
            depth += (each == "[") - (each == "]")
            if each in self._variables and not depth and before not in _BEFORE_NAME and after not in ("(", "::"):
                node = self._variables[each]
                yield node.names[-1] if after in (*_SLASHES, "[") else node
            elif each != "$":
                yield each
