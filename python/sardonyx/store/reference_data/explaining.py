"""The explanation of a filter with look-ups, in the subscriber's terms rather than those of the enriched document."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from sardonyx import _core
from sardonyx.explanation import Explanation, Part
from sardonyx.model import MatchedNode
from sardonyx.store.reference_data.enrichment import Enrichment, shown
from sardonyx.store.reference_data.queries import Values
from sardonyx.subscriptions.lookups import MARK, label

__all__ = ["as_written"]

_SHOWN = 10
_ADDED_NODE = re.compile(rf"(?:/@|\.){MARK}[0-9a-f]+\.\d+$")
"""How the location of an added attribute ends."""


def as_written(said: Explanation, query: str, enrichment: Enrichment, values: Mapping[str, Values]) -> Explanation:
    """The core's explanation of the translated filter, with the calls restored and a last part for each look-up."""
    names = {label(name): name for name in values}

    def restored(text: str) -> str:
        return _core.restore_lookups(text, MARK, names)

    def original(node: MatchedNode) -> MatchedNode:
        if MARK in node.path:
            return MatchedNode(_ADDED_NODE.sub("", node.path), node.line, node.value)
        return enrichment.original_node(node)

    parts = []
    for part in _written(said.parts):
        reason = "selects nothing" if MARK in restored(part.reason) else restored(part.reason)
        parts.append(replace(part, text=restored(part.text), reason=reason, nodes=tuple(map(original, part.nodes))))
    for name in sorted(values):
        keys = dict.fromkeys(key for lookup, key in enrichment.all_keys() if lookup == name)
        parts.append(Part(f"look-up {name}", 0, None, _found(keys, values[name])))
    found_by = tuple(each for each in map(restored, said.found_by) if MARK not in each)
    hints = tuple(each for each in said.hints if MARK not in each)
    return replace(said, query=query, parts=tuple(parts), found_by=found_by, hints=hints)


def _written(parts: Sequence[Part]) -> Iterator[Part]:
    """Without the predicates that the translation added, and the wildcard steps that they belong to."""
    for part, following in zip(parts, (*parts[1:], None), strict=True):
        own = (part, following) if following is not None and following.depth > part.depth else (part,)
        if not any(_core.is_added_for_lookups(each.text, MARK) for each in own):
            yield part


def _found(keys: Collection[str], values: Values) -> str:
    said = [
        f"{shown(key)} gives {', '.join(map(repr, (values.get(key) or ())[:_SHOWN])) or 'no value'}"
        for key in list(keys)[:_SHOWN]
    ]
    more = f"; and {len(keys) - _SHOWN:,} more keys" if len(keys) > _SHOWN else ""
    return "; ".join(said) + more or "the document has no key"
