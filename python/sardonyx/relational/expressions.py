"""Filters for evaluators that know nothing of a subscription's namespaces, such as PostgreSQL's `xpath()`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from sardonyx import _core
from sardonyx.model import Namespaces
from sardonyx.relational.numbers import Token, with_exact_numbers
from sardonyx.store.db.database import MAY_ROUND
from sardonyx.subscriptions.functions import RESULTS

__all__ = ["standalone"]

# Every character beyond ASCII that the core takes outside of a text belongs to a name.
_NAME = r"[^\x00-@\[-^`{-\x7f][^\x00-,/:-@\[-^`{-\x7f]*"
_TOKEN = re.compile(
    r"""(?P<text>"[^"]*"|'[^']*')|(?P<number>\d+(?:\.\d*)?|\.\d+)|(?P<space>\s+)"""
    rf"""|(?P<name>{_NAME}(?::(?!:)(?:{_NAME}|\*))?)|(?P<sign>::|\.\.|//|!=|<=|>=|.)""",
    re.DOTALL,
)
_OPERATORS = frozenset(("and", "or", "div", "mod", "*"))
_SIGNS = frozenset(("+", "-", "=", "!=", "<", "<=", ">", ">="))
_BEFORE_STEP = _SIGNS | {"", "@", "::", "(", "[", ",", "/", "//", "|"}
_DEEPER = frozenset(("and", "or", "|", "/", "//", "["))
"""Each of these may take libxml2 one call deeper; the core bounds how deep others go."""
_MOST_DEEP = 4000
"""libxml2 refuses a depth of 5,000. Versions before 2.9.11 have no limit, and their stack overflows."""


def standalone(query: str, namespaces: Namespaces | None = None, ignore_namespaces: bool = False) -> str | None:
    """A filter without prefixes, as a boolean expression of XPath 1.0; None if there is none that libxml2 can evaluate.

    The expression ends with `MAY_ROUND` if libxml2's rounding or formatting of numbers may change its answer.

    >>> standalone("/a:x[@id = 'a:x']", {"a": "urn:1"})
    'boolean(/self::node()[boolean(/*[local-name()="x" and namespace-uri()="urn:1"][@id = "a:x"])])'
    >>> standalone("count(//div) div 2 > 1", {"": "urn:1"})
    'boolean(/self::node()[boolean(count(//*[local-name()="div" and namespace-uri()="urn:1"]) div 2 > 1)])'
    >>> standalone("/a[lower-case(b) = 'c']") is None
    True
    """
    text = _core.check(query, namespaces, ignore_namespaces)
    known = {"xml": "http://www.w3.org/XML/1998/namespace", **(namespaces or {})}
    uris = {prefix: [uri] if isinstance(uri, str) else list(uri) for prefix, uri in known.items()}
    if any('"' in uri for several in uris.values() for uri in several):
        return None
    tokens = [match for match in _TOKEN.finditer(text) if match.lastgroup != "space"]
    # libxml2 rounds after each digit, so a long number equals that of a document only if both are spelt alike.
    spellings = {float(number): number for match in _TOKEN.finditer(query) if (number := match["number"])}
    parts, before, axis = [], "", ""
    for place, match in enumerate(tokens):
        token = match.group()
        after = tokens[place + 1].group() if place + 1 < len(tokens) else ""
        is_operator = before not in _BEFORE_STEP and token in _OPERATORS
        if match.lastgroup == "name" and not is_operator and after == "(":
            if token not in RESULTS:
                return None
        elif match.lastgroup == "name" and not is_operator and after != "::":
            is_attribute = before == "@" or (before == "::" and axis == "attribute")
            token = _tested(token, uris, is_attribute, ignore_namespaces)
        elif match.lastgroup == "number":
            token = spellings.get(float(token), token)
        parts.append(Token(token, "operator" if is_operator or token in _SIGNS else match.lastgroup or ""))
        # Behind an operator that could also be a name a step may follow, as behind a sign.
        before, axis = ("=" if is_operator else match.group()), (match.group() if after == "::" else axis)
    plain = " ".join(part.text for part in parts)
    # What is shorter cannot be that deep.
    if len(plain) > 2 * _MOST_DEEP and sum(match.group() in _DEEPER for match in _TOKEN.finditer(plain)) > _MOST_DEEP:
        return None
    if (exact := with_exact_numbers(parts)) is None:
        return None
    # Alone, an expression has no position() and no last() in libxml2.
    return f"boolean(/self::node()[boolean({exact.text})]){MAY_ROUND if exact.may_round else ''}"


def _tested(name: str, uris: Mapping[str, list[str]], is_attribute: bool, ignore_namespaces: bool) -> str:
    """The name test of a step, with the URI in place of the prefix."""
    prefix, _, local = name.rpartition(":")
    if ignore_namespaces:
        return "*" if local == "*" else f'*[local-name()="{local}"]'
    several = uris.get(prefix, []) if prefix or not is_attribute else []
    if several in ([], [""]) and not prefix and name.isascii():
        return name
    # libxml2 takes only letters of ASCII behind the first slash.
    several = several or [""]
    # A prefix may stand for several URIs, and for the beginning of some.
    tests = [
        f'starts-with(namespace-uri(), "{uri[:-1]}")' if uri.endswith("*") else f'namespace-uri()="{uri}"'
        for uri in several
    ]
    test = tests[0] if len(tests) == 1 else f"({' or '.join(tests)})"
    return f"*[{test}]" if local == "*" else f'*[local-name()="{local}" and {test}]'
