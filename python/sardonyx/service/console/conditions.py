"""Conditions of a query and values of a document: where the values stand that a query asks for, and how a value becomes
a condition.

All of it is asked of a broker, so that the page and the service never disagree.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.explanation import Part, is_about_stream
from sardonyx.fields.drafts import Draft
from sardonyx.model import MatchedNode, Namespaces
from sardonyx.service.console.source_text import Mark
from sardonyx.service.rules import Prefixes
from sardonyx.service.value_paths import MOST_PATHS, occurrences, prefixes_in, selected_nodes, uris_of
from sardonyx.settings import BrokerSettings

__all__ = ["Condition", "conditions_of", "marks", "with_condition"]

_LONGEST_VALUE = 80
_DRAFTED_CHARACTERS = 1_000_000


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition that a value of a document satisfies."""

    element: str
    """The element that it is about, as a query names it."""
    text: str
    """The condition, in XPath."""
    start: int
    """Where the element or attribute stands in the document, in characters."""
    at: int
    """Where its value stands."""
    new_prefixes: Namespaces = field(default_factory=dict)
    """The prefixes that it needs, and that the query does not have yet."""


def marks(
    parts: Sequence[Part], text: str, namespaces: Namespaces | None, language: str = "xpath"
) -> tuple[list[Mark], dict[str, tuple[int, ...]]]:
    """What a filter selected in a document, and each value that it compares, with the outcome.

    Also the lines of these values, by the text of the comparison.

    >>> from sardonyx import Broker, Subscription
    >>> document = "<a><b>1</b><c>2</c></a>"
    >>> explanation = Broker().explain(Subscription("draft", "/a[b = 1 and c = 1]"), document)
    >>> found, lines = marks(explanation.parts, document, None)
    >>> [(document[mark.start : mark.end], mark.kind) for mark in found], lines
    ([('<b>1</b>', 'held'), ('<c>2</c>', 'failed')], {'b = 1': (1,), 'c = 1': (1,)})
    """
    found: dict[tuple[int, int], str] = {}
    whole = next((part for part in parts if not is_about_stream(part)), None)
    if whole is not None and whole.held:
        found.update((span, "selected") for span in _spans(whole.nodes) if span != (0, len(text)))
    comparisons = list(_compared(parts))
    queries: dict[str, str] = {}
    for number, (_, every, fitting) in enumerate(comparisons):
        queries[f"failed {number}"] = every
        queries[f"held {number}"] = fitting
    nodes = selected_nodes(queries, text, namespaces, language)
    compared = {span: "failed" for name in nodes if name.startswith("failed") for span in _spans(nodes[name])}
    compared |= {span: "held" for name in nodes if name.startswith("held") for span in _spans(nodes[name])}
    lines = {}
    for number, (comparison, _, _) in enumerate(comparisons):
        values = nodes.get(f"held {number}") or nodes.get(f"failed {number}", ())
        lines[comparison] = tuple(dict.fromkeys(node.line for node in values))
    return [Mark(*span, kind) for span, kind in (found | compared).items()], lines


def _compared(parts: Iterable[Part]) -> Iterator[tuple[str, str, str]]:
    """Each comparison with a constant, a query for all values that it looks at, and one for those that fit."""
    paths: dict[int, str] = {}
    inside: dict[int, str] = {}
    for part in parts:
        for above in [depth for depth in inside if depth >= part.depth]:
            del inside[above]
        outline = _core.clause_outline(part.text, inside[max(inside)] if inside else "")
        if outline["is_predicate"]:
            inside[part.depth] = paths.get(part.depth - 1, "")
            outline = _core.clause_outline(part.text, inside[part.depth])
        else:
            paths[part.depth] = outline["nodes"]
        if outline["comparison"] is not None:
            yield outline["text"], *outline["comparison"]


def _spans(nodes: Iterable[MatchedNode]) -> Iterator[tuple[int, int]]:
    return ((node.start, node.end) for node in nodes if node.start is not None and node.end is not None)


def conditions_of(text: str, namespaces: Namespaces | None) -> list[Condition]:
    """The conditions that the values of a document satisfy, in its order.

    >>> [found.text for found in conditions_of("<a><b>1</b><c name='x' value='5'/></a>", None)]
    ["b = '1'", "@name = 'x'", "@name = 'x' and @value = '5'"]
    """
    given = {prefix: uris for prefix, uris in (namespaces or {}).items() if prefix}
    prefixes = Prefixes(json.dumps(given))
    draft = Draft(BrokerSettings.from_environment(limits={"json_documents": True}).limits, prefixes.of)
    try:
        draft.add(text, _DRAFTED_CHARACTERS)
    except DocumentError:
        return []
    if not draft.roots:
        return []
    # The prefix `rss` covers names without a namespace, and also the other versions of the format.
    bare = next((f"{prefix}:" for prefix, uris in given.items() if "" in uris_of(uris)), "")
    root, paths = draft.roots[0], (value.path for value in islice(draft.values(), MOST_PATHS))
    found, name_tests = [], dict[str, str]()
    for path, node, start, at in occurrences(text, root, paths, prefixes.bound):
        if (value := _literal(node.value)) is None:
            continue
        steps = [root, *path.split("/")][-2:]
        element, name = (step if ":" in step or step[0] in "@." else bare + step for step in steps)
        test, parent = f"{name} = {value}", node.path.rpartition("/")[0]
        if name == "@name":
            name_tests[parent] = test
        elif name.startswith("@") and parent in name_tests:  # `value='5'` says little without the name beside it
            test = f"{name_tests[parent]} and {test}"
        missing = sorted(prefixes_in(steps) - {"xml", *given})
        found.append(Condition(element, test, start, at, {prefix: prefixes.bound[prefix] for prefix in missing}))
    return found


def _literal(value: str) -> str | None:
    """A value as a constant of XPath, which has no way to write both kinds of quotes in one."""
    if not value.strip() or len(value) > _LONGEST_VALUE or ("'" in value and '"' in value):
        return None
    return f'"{value}"' if "'" in value else f"'{value}'"


def with_condition(query: str, condition: Condition) -> str:
    """A query that asks for one condition more, of the same element if it asks for something of it already.

    Another value for what it compares already is an alternative: nothing is both severe and extreme.

    >>> severe = Condition("cap:info", "cap:severity = 'Severe'", 0, 0)
    >>> first = with_condition("", severe)
    >>> first
    "//cap:info[cap:severity = 'Severe']"
    >>> both = with_condition(first, Condition("cap:info", "cap:severity = 'Extreme'", 0, 0))
    >>> both
    "//cap:info[cap:severity = 'Severe' or cap:severity = 'Extreme']"
    >>> with_condition(both, Condition("cap:info", "cap:urgency = 'Past'", 0, 0))
    "//cap:info[(cap:severity = 'Severe' or cap:severity = 'Extreme') and cap:urgency = 'Past']"
    >>> with_condition(first, Condition("cap:info", "cap:urgency = 'Past'", 0, 0))
    "//cap:info[cap:severity = 'Severe' and cap:urgency = 'Past']"
    >>> with_condition(first, Condition("cap:alert", "cap:status = 'Actual'", 0, 0))
    "//cap:info[cap:severity = 'Severe'] and //cap:alert[cap:status = 'Actual']"
    """
    return _core.with_condition(query, condition.element, condition.text)
