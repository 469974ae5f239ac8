"""Turns what a visitor has typed into a search box into a filter."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from sardonyx import _core
from sardonyx.errors import QuerySyntaxError
from sardonyx.quoting import literal

__all__ = ["search_filter"]

_QUOTES = str.maketrans("“”„«»", '"""""')
_NOT_IN_XML = re.compile("[\x00-\x1f\ud800-\udfff\ufffe\uffff]")


def search_filter(text: str, fields: Mapping[str, str], *, default: Iterable[str] | None = None) -> str:
    """Make a filter of a visitor's search, which may name fields: `title:word`, `title:(a OR b)` or `word[title]`.

    `fields` maps each name to an XPath 1.0 path. A relative path starts at the root element, and is the fastest.
    Names count in any case, and no other word is a field. A term without a field is looked for in the fields that
    `default` names, or in all. The filter has the language `xpath`, and runs wherever filters do.

    Raises `QuerySyntaxError` if the search is malformed, is ambiguous or only excludes; its `message` is for the
    visitor. Raises `ValueError` if there is no field, or `default` has a name that `fields` lacks. Thread-safe.

    >>> search_filter("title:aspirin stroke* -mice", {"title": "head/title", "text": "body"})
    "/*[sx:search(head/title, 'aspirin') and sx:search(head/title | body, 'stroke* NOT mice')]"
    >>> search_filter("stroke in men or women", {"text": "."})
    Traceback (most recent call last):
        ...
    sardonyx.errors.QuerySyntaxError: ...write `stroke in (men OR women)` or `(stroke in men) OR women`
    """
    searched = list(fields if default is None else [default] if isinstance(default, str) else default)
    if unknown := [name for name in searched if name not in fields]:
        raise ValueError(f"default has {unknown[0]!r}, which is not one of the fields: {', '.join(fields)}")
    if not searched or "" in fields:
        raise ValueError("a search needs at least one field for its terms, and each field needs a name")
    try:
        tree, only_excludes = _core.search_by_field(_NOT_IN_XML.sub(" ", text).translate(_QUOTES), list(fields))
    except ValueError as error:
        raise QuerySyntaxError(str(error)) from None
    if only_excludes:
        raise QuerySyntaxError("the search only excludes, so it finds nearly everything: add a word to look for")
    paths: dict[int | None, str] = dict(enumerate(fields.values()))
    paths[None] = " | ".join(dict.fromkeys(fields[name] for name in searched))
    return f"/*[{_condition(tree, paths)}]"


def _condition(tree: tuple[str, Any], paths: Mapping[int | None, str]) -> str:
    match tree:
        case "search", (field, search):
            return f"sx:search({paths[field]}, {literal(search)})"
        case "not", [operand]:
            return f"not({_condition(operand, paths)})"
    operator, operands = tree
    conditions = (f"({_condition(each, paths)})" if each[0] == "or" else _condition(each, paths) for each in operands)
    return f" {operator} ".join(conditions)
