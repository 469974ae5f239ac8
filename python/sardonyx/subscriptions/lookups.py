"""Filters that call `sx:lookup(NAME, KEY)`, translated into filters that the core takes.

Looked-up values become attributes beside their key, in a private copy of the document, and the call becomes a path to
those attributes. Their names are random, so that no document forges them and no other query reads them.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.errors import QueryTypeError, SubscriptionError, UnsupportedError
from sardonyx.model import FILTER_LANGUAGES
from sardonyx.subscriptions.tokens import Token, error_at, is_path, split, tokens_of

__all__ = [
    "FUNCTION",
    "MARK",
    "Translation",
    "Use",
    "has_lookup",
    "label",
    "rows_with_lookups",
    "translate",
    "weakened",
    "with_queries",
]

FUNCTION = "sx:lookup"
MARK = f"sx{secrets.token_hex(6)}"
"""A part of the name of every attribute that holds a looked-up value."""

_SHAPE_CHARACTERS = 4096
"""The translations of longer queries are not cached."""
_SECRET = secrets.token_bytes(16)
_CALL = re.compile(rf"""('[^']*'|"[^"]*")|(?<![\w.:]){FUNCTION}\s*\(""")
_CONSTANT = re.compile(r"""('[^']*'|"[^"]*"|(?<![-.\w\x80-\U0010ffff])[0-9][0-9.]*(?:[eE][-+]?[0-9]+)?)""")
_IRREGULAR = re.compile(r"[{}\0]|\(:")
"""Where `_CONSTANT` may be wrong, or a format string would be."""
_USAGE = f"write {FUNCTION}('name', path), with a path that ends in the name of the key's element or attribute"
_BOOLEAN_OPERATORS = frozenset(("or", "and", "=", "!", "<", ">", "eq", "ne", "lt", "le", "gt", "ge"))
_PLAIN_OPERATORS = _BOOLEAN_OPERATORS | {"+", "-", "*", "div", "idiv", "mod", "|"}
"""With any other, as in `some $x in a satisfies b or c`, `or` may not be the outermost operator."""
_BOOLEAN_FUNCTIONS = frozenset(
    ("not", "true", "boolean", "exists", "contains", "starts-with", "ends-with", "matches")
) | {"sx:contains-words", "sx:search"}


class Use(NamedTuple):
    """A look-up, and the nodes whose values may be its keys."""

    lookup: str
    local_name: str
    is_attribute: bool


class Translation(NamedTuple):
    """A filter with look-ups, as three without."""

    uses: frozenset[Use]
    enriched: str
    """Has the filter's answer on a document that is enriched for `uses`."""
    necessary: str
    """True for every document that satisfies the filter, whatever the look-ups give."""
    stand_in: str
    """Has the keys in place of the calls, and so the filter's other mistakes at their lines and columns."""


@lru_cache(4096)
def label(lookup: str) -> str:
    """What the names of a look-up's attributes start with; for a key in an attribute, after that name and a dot."""
    return f"{MARK}{hashlib.blake2b(lookup.encode(), key=_SECRET, digest_size=6).hexdigest()}."


def translate(query: str, language: str | None = None, ignore_namespaces: bool = False) -> Translation | None:
    """None for a query without a look-up, and for other languages than those of filters. Raises `SubscriptionError`.

    >>> found = translate("/order[@region = 'north' and total > sx:lookup('credit_limit', customer/@id)]")
    >>> found.necessary, *found.uses
    ("/order[@region = 'north' and true()]", Use(lookup='credit_limit', local_name='id', is_attribute=True))
    """
    if FUNCTION not in query or (language or "xpath") not in FILTER_LANGUAGES:
        return None
    pieces = _CONSTANT.split(query)
    if (
        _IRREGULAR.search(query)
        or len(query) > _SHAPE_CHARACTERS
        or (forms := _forms(_shape(pieces), ignore_namespaces)) is None
    ):
        return _Translator(query, ignore_namespaces).run()
    return Translation(forms.uses, *(form.format(*pieces) for form in forms[1:]))


def _shape(pieces: Sequence[str]) -> str:
    """The query with a placeholder for each constant, except for the names of look-ups."""
    return "".join(
        f"'\0{at}\0'" if at % 2 and not pieces[at - 1].endswith(f"{FUNCTION}(") else piece
        for at, piece in enumerate(pieces)
    )


@lru_cache(1024)
def _forms(shape: str, ignore_namespaces: bool) -> Translation | None:
    """The translation of all queries of a shape, as format strings; None if each must be translated by itself."""
    try:
        found = _Translator(shape, ignore_namespaces).run()
    except SubscriptionError:
        return None
    if found is None or any("\0" in use.lookup for use in found.uses):
        return None
    return Translation(found.uses, *(re.sub("'\0([0-9]+)\0'", r"{\1}", text) for text in found[1:]))


def rows_with_lookups(subscriptions: pa.Table) -> list[int]:
    """The rows for which `has_lookup` is true."""
    queries = subscriptions["query"]
    rows = pc.indices_nonzero(pc.match_substring(queries, FUNCTION).combine_chunks())
    found = subscriptions.select(["query", "language"]).take(rows).to_pydict().values()
    return [row for row, query, language in zip(rows.to_pylist(), *found, strict=True) if has_lookup(query, language)]


def has_lookup(query: str, language: str | None) -> bool:
    """Whether a filter calls a look-up, rightly or wrongly."""
    if FUNCTION not in query or (language or "xpath") not in FILTER_LANGUAGES:
        return False
    if language != "xpath3" or "(:" not in query:
        return any(found[1] is None for found in _CALL.finditer(query))
    try:
        return translate(query, language) is not None
    except SubscriptionError:
        return True


def weakened(subscriptions: pa.Table) -> pa.Table:
    """The same rows, in which a filter with look-ups is replaced by its necessary condition.

    >>> rows = {"query": ["/a[b = 1][c > sx:lookup('limit', @id)]", "/d"], "language": ["xpath", "xpath"]}
    >>> weakened(pa.table(rows))["query"].to_pylist()
    ['/a[b = 1][true()]', '/d']
    """
    queries = dict.fromkeys(rows_with_lookups(subscriptions), "/*")
    for row in queries:
        with suppress(SubscriptionError):
            if (found := translate(subscriptions["query"][row].as_py())) is not None:
                queries[row] = found.necessary
    return with_queries(subscriptions, queries)


def with_queries(subscriptions: pa.Table, by_row: Mapping[int, str]) -> pa.Table:
    """The same rows, some with another query."""
    if not by_row:
        return subscriptions
    queries = [by_row.get(row, query) for row, query in enumerate(subscriptions["query"].to_pylist())]
    field = subscriptions.schema.field("query")
    return subscriptions.set_column(subscriptions.column_names.index("query"), field, pa.array(queries, field.type))


class _Test(NamedTuple):
    """The name test of a step."""

    name: str
    is_attribute: bool


_Edit = tuple[int, int, str]


class _Translator:
    def __init__(self, query: str, ignore_namespaces: bool) -> None:
        self._query, self._ignore_namespaces = query, ignore_namespaces
        self._uses: set[Use] = set()
        self._calls: list[int] = []
        self._edits: list[_Edit] = []
        self._blanks: list[_Edit] = []
        self._revealing: Token | None = None

    def run(self) -> Translation | None:
        query, tokens = self._query, tokens_of(self._query)
        self._walk(tokens, None)
        if not self._uses:
            return None
        if (call := self._revealing) is not None:
            raise error_at(UnsupportedError, f"a filter with a look-up cannot use {call.text}()", query, call.start)
        return Translation(
            frozenset(self._uses), _edited(query, self._edits), self._weaken(tokens), _edited(query, self._blanks)
        )

    def _walk(self, tokens: Sequence[Token], context: _Test | None) -> None:
        """Note the edits; `context` is the step that selected the context node, where that is known."""
        step = None
        for at, token in enumerate(tokens):
            if token.kind == "[":
                self._walk(token.inner, step)
                continue
            step = _test(tokens, at)
            if token.kind in ("call", "("):
                own = None if at and tokens[at - 1].text in ("/", "//", "!") else context
                if token.text == FUNCTION:
                    self._call(token, own)
                elif _local_name(token.text) in ("attribute", "deep-equal"):  # they would see the added attributes
                    self._revealing = token
                self._walk(token.inner, own)
            is_wildcard = token.text == "node" if token.kind == "call" else token.text[-1] == "*"
            if is_wildcard and _axis(tokens, at) == "attribute":
                self._edits.append((token.end, token.end, f"[not(contains(name(), '{MARK}'))]"))

    def _call(self, call: Token, context: _Test | None) -> None:
        query, arguments = self._query, list(split(call.inner, ","))
        name, key = arguments if len(arguments) == 2 else ((), ())
        if len(name) != 1 or name[0].text[0] not in "'\"" or not key or any(each.kind == "operator" for each in key):
            raise error_at(QueryTypeError, _USAGE, query, call.start)
        last, is_context = key[-1], len(key) == 1 and key[0].text == "."
        steps = [at for at, each in enumerate(key) if each.kind != "["]
        test = context if is_context else _test(key, max(steps, default=0))
        if test is None or (test.is_attribute and last.kind == "["):
            raise error_at(QueryTypeError, _USAGE, query, key[0].start)
        use = Use(name[0].text[1:-1], _local_name(test.name), test.is_attribute)
        if test.is_attribute:
            prefix = "" if self._ignore_namespaces else test.name.removesuffix(use.local_name)
            function = "local-name" if prefix or self._ignore_namespaces else "name"
            start = f"{use.local_name}.{label(use.lookup)}"
            step = f"{prefix.removeprefix('*:')}*[starts-with({function}(), '{start}')]"
            self._edits.append((last.start, last.end, f"../@{step}" if is_context else step))
        else:
            self._edits.append((call.end - 1, call.end - 1, f"/@*[starts-with(name(), '{label(use.lookup)}')]"))
        self._edits.append((call.start, key[0].start, "("))
        self._blanks.append((call.start, key[0].start, "(" + re.sub(".", " ", query[call.start + 1 : key[0].start])))
        self._uses.add(use)
        self._calls.append(call.start)

    def _has_call(self, tokens: Sequence[Token]) -> bool:
        return bool(tokens) and bisect_left(self._calls, tokens[0].start) < bisect_left(self._calls, tokens[-1].end)

    def _text(self, tokens: Sequence[Token]) -> str:
        return self._query[tokens[0].start : tokens[-1].end] if tokens else ""

    def _weaken(self, tokens: Sequence[Token]) -> str:
        """A condition without look-ups that is true wherever this one is."""
        if not self._has_call(tokens):
            return self._text(tokens)
        if not _operators(tokens) <= _PLAIN_OPERATORS:
            return "true()"
        for operator in ("or", "and"):
            if len(operands := list(split(tokens, operator))) > 1:
                return f" {operator} ".join(map(self._weaken, operands))
        if len(tokens) == 1 and tokens[0].kind == "(":
            return f"({self._weaken(tokens[0].inner)})"
        return "".join(self._weaken_path(tokens)) if is_path(tokens) else "true()"

    def _weaken_path(self, tokens: Sequence[Token]) -> Iterator[str]:
        is_wider = False
        for token in tokens:
            if token.kind != "[":
                is_wider = False
                yield self._text([token])
            # After a weakened predicate, the nodes have other positions.
            elif not (is_wider and _may_count(token.inner)):
                is_wider = is_wider or self._has_call([token])
                yield f"[{self._weaken(token.inner)}]"


def _operators(tokens: Sequence[Token]) -> set[str]:
    return {each.text for each in tokens if each.kind == "operator"}


def _may_count(predicate: Sequence[Token]) -> bool:
    """Whether a predicate may depend on the position of its node."""

    def asks_position(tokens: Sequence[Token]) -> bool:
        calls = (each for each in tokens if each.kind in ("call", "("))
        return any(_local_name(each.text) in ("position", "last") or asks_position(each.inner) for each in calls)

    operators = _operators(predicate)
    is_boolean = (
        # Alone, `!` is the mapping operator.
        operators <= _PLAIN_OPERATORS and not operators.isdisjoint(_BOOLEAN_OPERATORS - {"!"})
        if operators
        else is_path(predicate) or (len(predicate) == 1 and predicate[0].text in _BOOLEAN_FUNCTIONS)
    )
    return not is_boolean or asks_position(predicate)


def _axis(tokens: Sequence[Token], at: int) -> str:
    before = tokens[at - 1].text if at else ""
    return "attribute" if before == "@" else tokens[at - 2].text if before == "::" else "child"


def _test(path: Sequence[Token], at: int) -> _Test | None:
    """The token as a test, if it names an element or attribute."""
    if path[at].kind != "name" or path[at].text[-1] == "*" or _axis(path, at) == "namespace":
        return None
    return _Test(path[at].text, _axis(path, at) == "attribute")


def _local_name(name: str) -> str:
    return name.rpartition("}")[2].rpartition(":")[2]


def _edited(query: str, edits: Sequence[_Edit]) -> str:
    pieces, at = list[str](), 0
    for start, end, text in sorted(edits):
        pieces += (query[at:start], text)
        at = end
    return "".join(pieces) + query[at:]
