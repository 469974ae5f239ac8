"""pugixml and simdxml: fast parsers with XPath 1.0 and no index. Neither checks all of well-formedness."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import simdxml
from pugixml import pugi

__all__ = ["LOOPS", "PARSERS"]

_tree = pugi.XMLDocument()


def _pugixml_parse(document: bytes) -> object:
    return _tree.load_buffer(document, len(document))


def _pugixml_loop(queries: Sequence[str]) -> Callable[[bytes], list[int]]:
    tests = [pugi.XPathQuery(query).evaluate_boolean for query in queries]
    root = pugi.XPathNode(_tree)  # the binding's first overload, and so its fastest

    def match(document: bytes) -> list[int]:
        _tree.load_buffer(document, len(document))
        return [number for number, test in enumerate(tests) if test(root)]

    return match


def _simdxml_loop(queries: Sequence[str]) -> Callable[[bytes], list[int]]:
    tests = [simdxml.compile(query).eval_exists for query in queries]

    def match(document: bytes) -> list[int]:
        tree = simdxml.parse(document)
        return [number for number, test in enumerate(tests) if test(tree)]

    return match


PARSERS: dict[str, Callable[[bytes], object]] = {"pugixml": _pugixml_parse, "simdxml": simdxml.parse}
"""Each returns something true for a document that it could parse."""

LOOPS = {"pugixml": _pugixml_loop, "simdxml": _simdxml_loop}
"""Each compiles queries into a function that returns the numbers of those that a document satisfies."""
